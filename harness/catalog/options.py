"""The options of a system and the parameters of a workload, as their classes describe them."""

import dataclasses
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Literal, get_args, get_origin, get_type_hints

import msgspec

from splitbrain.catalog.field_docs import described
from splitbrain.catalog.lookup import system_factory, workload
from splitbrain.core.errors import UsageError
from splitbrain.core.plugin import read_signature


@dataclasses.dataclass(frozen=True, slots=True)
class Option:
    """A name that `--option` or `--parameter` takes."""

    name: str
    default: str | None
    """In JSON, as on the command line; None if a value must be given."""
    meaning: str
    """Empty if the class does not say."""


def system_options(name: str) -> list[Option]:
    """Return the options of a system. Raises: UsageError if the name is unknown."""
    factory = system_factory(name)
    if not callable(factory):
        return []
    # A constructor with `**options` does not show them, so its class may name those that do.
    classes = factory.option_classes() if hasattr(factory, "option_classes") else [factory]
    options = [option for kind in classes for option in _options(kind)]
    return [option for option in options if option.name != "seed"]  # the run gives the seed


def workload_parameters(name: str) -> list[Option]:
    """Return the parameters of a workload: the fields of the struct in its `parameters`.

    Raises: UsageError if the name is unknown, or the workload does not declare its parameters.
    """
    declared = getattr(workload(name), "parameters", None)
    if not (isinstance(declared, type) and issubclass(declared, msgspec.Struct)):
        message = f"the workload {name!r} does not declare its parameters"
        raise UsageError(message, advice="look for `params` in its source")
    return _options(declared)


def _options(factory: Callable[..., object]) -> list[Option]:
    meanings = described(factory)
    types = _types(factory)
    default_factories = _default_factories(factory)
    options = []
    for name, parameter in read_signature(factory).parameters.items():
        if parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
            continue

        # Users write values as JSON, in which None is null.
        meaning = meanings.get(name, "").replace("None: ", "null: ")
        if get_origin(types.get(name)) is Literal:
            meaning += f" One of {', '.join(f'`{value}`' for value in get_args(types[name]))}."
        value = default_factories[name]() if name in default_factories else parameter.default
        default = None if value is parameter.empty else json.dumps(value, default=_to_json_value)
        options.append(Option(name, default, meaning.strip()))
    return options


def _default_factories(kind: object) -> Mapping[str, Callable[[], object]]:
    """Return what makes the mutable defaults of a class, which its signature does not show."""
    fields: Sequence[Any] = ()
    if dataclasses.is_dataclass(kind):
        fields = dataclasses.fields(kind)
    elif isinstance(kind, type) and issubclass(kind, msgspec.Struct):
        fields = msgspec.structs.fields(kind)
    return {
        field.name: field.default_factory for field in fields if callable(field.default_factory)
    }


def _to_json_value(value: object) -> object:
    return sorted(value, key=str) if isinstance(value, (set, frozenset)) else str(value)


def _types(factory: Callable[..., object]) -> Mapping[str, object]:
    try:
        return get_type_hints(factory)
    except NameError, TypeError:  # such as a type that is imported only for type checkers
        return {}
