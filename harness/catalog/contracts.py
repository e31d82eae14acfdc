"""The required attributes and methods of each role, checked before anything is started.

A plug-in that lacks a method, has the wrong parameters or has no name is refused in one line,
instead of failing in the middle of a run.
"""

from __future__ import annotations

import inspect
import math
import re
from collections.abc import Collection, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import Any

from splitbrain.core.abilities import abilities_of
from splitbrain.core.crash import located_error
from splitbrain.core.errors import ContractError, HarnessError, UsageError
from splitbrain.core.evidence import Need
from splitbrain.core.host import Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin_calls import as_plugin_error


@dataclass(frozen=True, slots=True, kw_only=True)
class Contract:
    """The requirements of a role."""

    role: str
    attributes: Mapping[str, type] = field(default_factory=dict)
    """The type of each."""
    methods: Mapping[str, int] = field(default_factory=dict)
    """The number of arguments in a call of each, without self."""


SYSTEM = Contract(
    role="system",
    attributes={"name": str, "facts": Mapping},
    methods={"install": 2, "daemons": 2, "client": 2},
)
IN_CONTAINERS = replace(SYSTEM, methods={"client": 2})
"""The contract of a system that is not installed, since containers have it."""
FOR_COMMANDS = replace(SYSTEM, methods={"install": 2, "daemons": 2})
"""The contract of a system whose workloads bring their own clients."""
CHECKER = Contract(role="checker", attributes={"name": str}, methods={"check": 1})
CLUSTER = Contract(
    role="cluster",
    attributes={"name": str, "topology": Topology},
    methods={"entered": 0, "up": 0, "down": 0, "host": 1, "start": 1, "stop": 0, "log_paths": 2},
)

_KINDS = {str: "a string", Mapping: "a mapping", Vocabulary: "a Vocabulary", Topology: "a Topology"}


def require(thing: object, name: str, contract: Contract) -> None:
    """Check that an object meets the contract of its role. name: as the user gave it.

    Raises: ContractError naming everything that is missing, or the first attribute of a wrong type.
    """
    wanted = (*contract.attributes, *contract.methods)
    missing = [item for item in wanted if not hasattr(thing, item)]
    if missing:
        raise ContractError(f"{name} is not a {contract.role}: it lacks {', '.join(missing)}")
    for attribute, kind in contract.attributes.items():
        value = getattr(thing, attribute)
        if not isinstance(value, kind) or value == "":
            raise ContractError(f"{name}: {attribute!r} must be {_KINDS[kind]}, not {value!r}")
    for method, count in contract.methods.items():
        _require_call(getattr(thing, method), f"{name}: {method}", count)


def require_system(thing: object, name: str) -> None:
    """Check a system, including the types of the attributes that the harness reads.

    Raises: ContractError in one line.
    """
    lacks_client = hasattr(thing, "daemons") and not hasattr(thing, "client")
    whole = FOR_COMMANDS if lacks_client else SYSTEM
    require(thing, name, IN_CONTAINERS if is_for_containers(thing) else whole)
    facts: Mapping[str, object] = getattr(thing, "facts", {})
    abilities = abilities_of(thing)
    limits: dict[str, Any] = {
        "'recovery_bound_s' of the facts": facts.get("recovery_bound_s", 1.0),
        "'failover_s' of the facts": facts.get("failover_s", 1.0),
        "'settle_limit_s'": 1.0 if abilities.settle_limit_s is None else abilities.settle_limit_s,
    }
    for what, limit_s in limits.items():
        if type(limit_s) not in (int, float) or not 0 < limit_s < math.inf:
            raise ContractError(f"{name}: {what} must be a number of seconds, not {limit_s!r}")
    _require_packages(abilities.ignored.get("packages", abilities.packages), name)
    for role, item in abilities.roles.items():
        if type(item.count) is not int or item.count < 1 or not re.fullmatch(r"[\w-]+", str(role)):
            message = f"{name}: the role {role!r} needs a name of one word, and a count from 1 on"
            raise ContractError(message)
    thresholds = abilities.ignored.get("thresholds", abilities.thresholds)
    if not isinstance(thresholds, Mapping) or not all(map(_is_least, thresholds.items())):
        raise ContractError(
            f"{name}: 'thresholds' must be a mapping of options to least values, not {thresholds!r}"
        )


def is_for_containers(system: object) -> bool:
    """Return whether a system has only clients, since containers have its daemons."""
    return hasattr(system, "client") and not (
        hasattr(system, "install") or hasattr(system, "daemons")
    )


def require_daemons(system: object, name: str, *, is_attached: bool) -> None:
    """Check that a system has daemons for hosts. Raises: ContractError, UsageError."""
    if getattr(system, "only_connects", False) and not is_attached:
        message = f"{name} only connects to a server, and starts none"
        raise UsageError(message, advice="add --cluster compose.yaml, or --attach and your hosts")
    if is_for_containers(getattr(system, "__wrapped__", system)):
        message = f"{name} has no `install` and `daemons`, so it runs only in containers"
        raise ContractError(message, advice="add --cluster compose.yaml")


def _require_packages(found: object, name: str) -> None:
    named = isinstance(found, (tuple, list)) and all(map(_is_package, found))
    if not named:
        message = f"{name}: 'packages' must be a list of names of Debian packages, not {found!r}"
        raise ContractError(message)


def _is_package(name: object) -> bool:
    return isinstance(name, str) and re.fullmatch(r"[a-z0-9][a-z0-9+.-]+", name) is not None


def _is_least(item: tuple[object, object]) -> bool:
    option, least = item
    return isinstance(option, str) and type(least) is int and least >= 0


def require_checker(thing: object, name: str) -> None:
    """Check a checker, and that its needs are known kinds of evidence.

    Raises: ContractError in one line.
    """
    require(thing, name, CHECKER)
    needs: object = getattr(thing, "needs", ())
    if not isinstance(needs, Collection) or any(type(need) is not Need for need in needs):
        known = ", ".join(f"Need.{need.name}" for need in Need)
        raise ContractError(f"{name}: 'needs' must be a set of {known}, not {needs!r}")


@contextmanager
def plugin_code(source: str) -> Iterator[None]:
    """Name the plug-in whose code fails before the run; errors of the harness pass unchanged.

    Raises: ContractError in one line.
    """
    try:
        yield
    except HarnessError:
        raise
    except Exception as error:
        raise as_plugin_error(error) or ContractError(
            f"{source}: {located_error(error)}"
        ) from error


def _require_call(found: object, name: str, count: int) -> None:
    if not callable(found):
        raise ContractError(f"{name} must be a method, not {found!r}")
    try:
        inspect.signature(found).bind(*range(count))
    except TypeError as error:
        many = f"{count} argument{'' if count == 1 else 's'}"
        raise ContractError(f"{name} must take {many} in addition to self ({error})") from error
    except ValueError:
        return  # a builtin without a signature
