"""Reads the members of a plug-in, some of whose names a user may have taken for something else."""

from collections.abc import Mapping
from typing import Any, get_origin

from splitbrain.core.added_names import find_release
from splitbrain.core.errors import HarnessError
from splitbrain.core.plugin import Member, find_base_class, is_harness_module, members_of
from splitbrain.core.type_checks import misfit
from splitbrain.core.value import Value


def explain_other_use(plugin: object, base: type, member: Member) -> str | None:
    """Return why a plug-in's member is not the one that a release added to its base class.

    None means that it fits, or that its name is not in `ADDED_NAMES`.
    """
    if find_release(base.__name__, member.name) is None:
        return None
    try:
        value = getattr(plugin, member.name, None)
    except HarnessError:
        raise
    except Exception as error:  # noqa: BLE001 - a user's property may work only during the run
        return f"reading it raises {type(error).__name__}"
    expected_type = None if value is None else misfit(member, value)
    return None if expected_type is None else f"it is not {expected_type}"


def read_builtin_value(plugin: object, name: str) -> Any:  # noqa: ANN401
    """Return a member as the nearest built-in parent of a plug-in has it, or None."""
    for owner in type(plugin).__mro__:
        if is_harness_module(owner.__module__) and name in vars(owner):
            value = vars(owner)[name]
            return value.__get__(plugin, type(plugin)) if hasattr(value, "__get__") else value
    return None


def collect_promises(plugin: object) -> Mapping[str, Value]:
    """Return the promises of a plug-in or its class as facts.

    A promise that is a mapping becomes one fact for each of its keys.
    """
    facts: dict[str, Value] = {}
    base = find_base_class(plugin if isinstance(plugin, type) else type(plugin))
    for member in members_of(base).values():
        if member.spec.is_promise:
            read = read_builtin_value if explain_other_use(plugin, base, member) else getattr
            facts |= promise_to_facts(member, read(plugin, member.name))
    return facts


def promise_to_facts(promise: Member, value: Any) -> Mapping[str, Value]:  # noqa: ANN401
    """Return the facts under which a promise is stored."""
    if get_origin(promise.type) is Mapping and isinstance(value, Mapping):
        return value
    return {} if value is None else {promise.name: value}
