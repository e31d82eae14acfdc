"""Reads the optional attributes and methods of a system; no other module looks for them.

A system may use these names for purposes of its own, and may be older than some of them. So a
member of another type is ignored, and a misspelt one is not refused; both give a warning.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, fields
from difflib import get_close_matches
from functools import cache, lru_cache
from os import PathLike
from typing import Any

from splitbrain.core.crash import located_error
from splitbrain.core.errors import ContractError, HarnessError
from splitbrain.core.evidence import Trace
from splitbrain.core.host import Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin_calls import guarded
from splitbrain.core.plugin_methods import METHODS
from splitbrain.core.replica import Replica
from splitbrain.core.roles import Role, Roles
from splitbrain.core.system import AdminCommand, LogLines, ReleaseSource
from splitbrain.core.value import Value

SIMILARITY = 0.85
"""From this ratio of `difflib` on, a name is taken for a misspelling: `guarantees`, `unsetled`."""


def _value(kind: str, fits: Callable[[Any], bool], default: object = None) -> Any:  # noqa: ANN401
    return field(default_factory=lambda: default, metadata={"kind": kind, "fits": fits})


def _method(*parameters: str, needs: str | None = None) -> Any:  # noqa: ANN401
    """Declare a method. needs: another one, without which it is of no use."""

    def fits(value: Any) -> bool:  # noqa: ANN401
        try:
            inspect.signature(value).bind(*parameters)
        except TypeError:
            return False
        except ValueError:
            pass  # a builtin without a signature
        return True

    kind = f"a method that takes ({', '.join(parameters)})"
    return field(default=None, metadata={"kind": kind, "fits": fits, "needs": needs})


def _is(*types: type) -> Callable[[object], bool]:
    return lambda value: isinstance(value, types) and not isinstance(value, bool)


def _are_texts(value: object) -> bool:
    is_list = isinstance(value, Collection) and not isinstance(value, (str, Mapping))
    return is_list and all(map(_is(str, PathLike), value))  # type: ignore[call-overload]


def _are_roles(value: object) -> bool:
    return isinstance(value, Mapping) and all(map(_is(Role), value.values()))


@dataclass(frozen=True, slots=True, kw_only=True)
class Abilities:
    """What a system has beside its required members; `splitbrain.core.system` describes each."""

    default_workload: str = _value("a string", _is(str), "register")
    checkers: Sequence[str] = _value("a list of names", _are_texts, ())
    functions: Collection[str] | None = _value("a set of names", _are_texts)
    usual_nodes: int | None = _value("a number", _is(int))
    needed_memory_mb: int = _value("a number", _is(int), 0)
    roles: Roles = _value("a mapping of names to Role", _are_roles, {})
    packages: Sequence[str] = _value("a list of names", _are_texts, ())
    packages_with_home: Sequence[str] = _value("a list of names", _are_texts, ())
    refuses_root: bool = _value("true or false", lambda it: isinstance(it, bool), default=False)
    driver_may_crash: bool = _value("true or false", lambda it: isinstance(it, bool), default=False)
    releases: ReleaseSource | None = _value("a source of releases", lambda it: hasattr(it, "fetch"))
    default_release: str | None = _value("a string", _is(str))
    mounts: Sequence[str] = _value("a list of paths", _are_texts, ())
    documentation: str | None = _value("a link", _is(str))
    log_lines: LogLines | None = _value("a LogLines", lambda it: hasattr(it, "alarming"))
    goals: Mapping[str, Value] = _value("a mapping", _is(Mapping), {})
    thresholds: Mapping[str, int] = _value("a mapping", _is(Mapping), {})
    settle_limit_s: float | None = _value("a number of seconds", _is(int, float))
    admin_commands: Mapping[str, AdminCommand] = _value("a mapping", _is(Mapping), {})
    failpoint_port: int | None = _value("a number", _is(int))
    kept_by_wipe: Sequence[str] = _value("a list of patterns", _are_texts, ())

    version: Callable[[Topology], str] | None = _method("topology")
    supports_upgrade: Callable[[str, str], bool] | None = _method("old", "new")
    clients_share: Callable[[Vocabulary], bool] | None = _method("vocabulary")
    after_start: Callable[[Topology], None] | None = _method("topology")
    after_end: Callable[[Topology], None] | None = _method("topology")
    judged_by: Callable[[str, Mapping[str, Value]], Sequence[str]] | None = _method(
        "workload", "params"
    )
    guarantee: Callable[[str, Topology], object] | None = _method("workload", "topology")
    drawable_options: Callable[[str], Mapping[str, Sequence[Value]]] | None = _method("workload")
    primaries: Callable[[Topology], tuple[str, ...]] | None = _method("topology")
    members: Callable[[Topology], tuple[str, ...]] | None = _method("topology")
    change_members: Callable[[Topology, str, str], str | None] | None = _method(
        "topology", "wish", "node", needs="members"
    )
    can_change_members: Callable[[Topology], bool] | None = _method("topology")
    to_restart: Callable[[Topology, str], Sequence[str]] | None = _method("topology", "node")
    unsettled: Callable[[Topology], str | None] | None = _method("topology")
    survives_wipe: Callable[[Topology], bool] | None = _method("topology", needs="unsettled")
    survives_corruption: Callable[[Topology], bool] | None = _method("topology")
    dump: Callable[[Topology], Mapping[str, Value]] | None = _method("topology")
    read_replica: Callable[[Topology, str], Replica | Iterable[Replica]] | None = _method(
        "topology", "node"
    )
    trace_path: Callable[[str], str] | None = _method("node", needs="read_trace")
    read_trace: Callable[[str, bytes], Trace] | None = _method("node", "data", needs="trace_path")
    read_trace_pieces: (
        Callable[[str, Iterable[bytes]], Iterator[Mapping[str, Value] | str]] | None
    ) = _method("node", "pieces", needs="read_trace")

    takes_home: bool = False
    """Whether it has the attribute `home`, which is set to the programs to run."""
    ignored: Mapping[str, object] = field(default_factory=dict)
    """The members that have another type, by name."""
    warnings: tuple[str, ...] = ()
    """One line for each member that is ignored or seems misspelt."""

    def compares_replicas(self, topology: Topology) -> bool:
        """Return whether the dumps of a run come from `read_replica`."""
        return self.read_replica is not None and self.dump is None and len(topology.nodes) > 1

    def needed_packages(self, *, has_home: bool) -> Sequence[str]:
        """Return the Debian packages that its hosts need. has_home: it was given a home."""
        return self.packages_with_home if has_home else self.packages


_MEMBERS = {item.name: item.metadata for item in fields(Abilities) if item.metadata}
_NAMES = (*_MEMBERS, "weaker_levels", "client_options")
"""With the two methods that subclasses of `Database` override."""


def abilities_of(system: object) -> Abilities:
    """Return the abilities of a system; they are read again only once it has another `home`.

    Raises: ContractError if a property of the system fails.
    """
    return _read(_Identity((id(system), str(getattr(system, "home", None))), system))


@dataclass(frozen=True, slots=True)
class _Identity:
    """A key for a system, which need not be hashable."""

    key: tuple[int, str]
    system: object = field(compare=False)


@lru_cache(maxsize=2)  # a run's system, and that of an upgrade
def _read(identity: _Identity) -> Abilities:
    system = identity.system
    given = {name: value for name in _MEMBERS if (value := _member(system, name)) is not None}
    ignored = {name: value for name, value in given.items() if not _MEMBERS[name]["fits"](value)}
    usable = {name: value for name, value in given.items() if name not in ignored}
    usable |= {name: guarded("system", system, name) for name in usable.keys() & METHODS["system"]}
    if complete := getattr(_member(system, "client"), "complete_abilities", None):
        usable = complete(usable, _member(system, "facts") or {})  # as that of a known protocol
    for name, member in _MEMBERS.items():
        if member.get("needs") not in (None, *usable):
            usable.pop(name, None)
    # What the constructor stores under a method's name is an option: `self.version = "1.2"`.
    warnings = [
        f"the system's {name!r} is ignored: it is not {_MEMBERS[name]['kind']}"
        for name in ignored
        if hasattr(type(system), name) or "needs" not in _MEMBERS[name]
    ]
    return Abilities(
        **usable,
        takes_home=hasattr(system, "home"),
        ignored=ignored,
        warnings=(*warnings, *_misspellings(getattr(system, "__wrapped__", system))),
    )


def _member(system: object, name: str) -> Any:  # noqa: ANN401
    try:
        return getattr(system, name, None)
    except HarnessError:
        raise
    except Exception as error:
        message = f"{getattr(system, 'name', 'the system')}: {name}: {located_error(error)}"
        raise ContractError(message) from error


def _misspellings(system: object) -> Iterator[str]:
    """Yield a warning for each name that resembles a member which its class does not define."""
    stored = getattr(system, "__dict__", {})
    defined = {*stored}
    for owner in type(system).__mro__:
        defined |= {*vars(owner)}
        for name in (*vars(owner), *(stored if owner is type(system) else ())):
            meant = _resembled(name)
            if meant is None or meant in defined:
                continue
            # An option `threshold=5` is no attempt at `thresholds`.
            fits = _MEMBERS[meant]["fits"] if meant in _MEMBERS else callable
            if name not in stored or fits(stored[name]):
                defined.add(meant)
                yield f"the system's {name!r} is not used: did you mean {meant!r}?"


@cache
def _resembled(name: str) -> str | None:
    if name.startswith("_") or name in _NAMES:
        return None
    return next(iter(get_close_matches(name.lower(), _NAMES, 1, SIMILARITY)), None)
