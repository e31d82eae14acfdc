"""A system some of whose roles are systems themselves, such as the etcd that it relies on.

A *role* is a named group of nodes. The systems that roles run are called *parts* here, the user's
system is `__wrapped__`, and their combination is the *whole*.

The harness sees one `System`. What concerns hosts and daemons is combined from all of them. What
concerns clients and promises comes from the user's own, since only its author can speak for the
whole. A method that none of them implements stays unimplemented in the whole, because the harness
checks which methods exist to learn what a system can do.

- `install`, `daemons`, `to_restart`: each node uses the method of the system that it runs.
- `after_start`, `after_end`, `primaries`: every system's method is called.
- `unsettled`: the run waits for every system. If the user's lacks this method, missing data also
  gets `recovery_bound_s` to reappear.
- `packages`, `mounts`, `code_packages`, `kept_by_wipe`, `log_lines`: the lists are merged.
- `needed_memory_mb`, `refuses_root`: the strictest requirement applies.
- `recovery_bound_s`, `settle_limit_s`: the user's value applies. Without one, the longest value
  applies, but at least the default.
- All others: the user's value applies.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import ExitStack
from dataclasses import replace
from operator import attrgetter
from typing import TYPE_CHECKING

from splitbrain.core.host import Host, Topology
from splitbrain.core.plugin import computed_default, implemented, members_of
from splitbrain.core.roles import Roles
from splitbrain.core.system import (
    DEFAULT_RECOVERY_BOUND_S,
    DaemonSpec,
    LogLines,
    System,
    needed_packages,
    recovery_bound_s,
)
from splitbrain.core.value import Value


def _concatenate_attribute(name: str) -> Callable[[WithRoleSystems], Sequence[str]]:
    return lambda whole: [item for system in whole.systems for item in getattr(system, name)]


def _with_packages_of_parts(whole: WithRoleSystems, own: Iterable[str]) -> Sequence[str]:
    """Return the user's Debian packages, followed by those that the parts need.

    A *home* is a directory with a system's programs. A part with a default release has one, and
    then needs only its `packages_with_home`.
    """
    packages = [*own]
    for part in whole.parts.values():
        packages += needed_packages(part, has_home=part.default_release is not None)
    return tuple(packages)


def _log_lines(whole: WithRoleSystems) -> LogLines:
    lines = [system.log_lines or LogLines() for system in whole.systems]
    return LogLines(
        alarming=tuple(pattern for item in lines for pattern in item.alarming),
        ordinary=tuple(pattern for item in lines for pattern in item.ordinary),
    )


def _facts(whole: WithRoleSystems) -> Mapping[str, Value]:
    """Return the user's facts, with a recovery bound added if they lack one and a part is slow.

    The added bound is the longest among the parts, and is used only if it exceeds the default.
    """
    user_facts = whole.__wrapped__.facts
    bound_s = max(recovery_bound_s(part.facts) for part in whole.parts.values())
    return (
        {"recovery_bound_s": bound_s, **user_facts}
        if bound_s > DEFAULT_RECOVERY_BOUND_S
        else user_facts
    )


def _settle_limit_s(whole: WithRoleSystems) -> float | None:
    """Return the user's limit, or else that of the slowest part if it exceeds the bound."""
    longest_s = max(part.settle_limit_s or 0.0 for part in whole.parts.values())
    if whole.__wrapped__.settle_limit_s is None and longest_s > recovery_bound_s(whole.facts):
        return longest_s
    return whole.__wrapped__.settle_limit_s


class WithRoleSystems(System):
    """Hands the nodes of such roles to their systems, and everything else to the user's own.

    Attributes are computed when they are read, since they may depend on a `home` that is set later.
    parts: the systems by role. Each sees a topology of its own nodes. Their `after_start` is called
    by `controller/start_up.py`, before the user's daemons start.
    """

    # `computed_default(f)` is like `property(f)`, except that the attribute can be assigned to.
    facts = computed_default(_facts)
    recovery_bound_s = computed_default(lambda whole: whole.facts.get("recovery_bound_s"))
    settle_limit_s = computed_default(_settle_limit_s)
    packages = computed_default(
        lambda whole: _with_packages_of_parts(whole, whole.__wrapped__.packages)
    )
    packages_with_home = computed_default(
        lambda whole: _with_packages_of_parts(whole, whole.__wrapped__.packages_with_home)
    )
    mounts = computed_default(_concatenate_attribute("mounts"))
    code_packages = computed_default(_concatenate_attribute("code_packages"))
    kept_by_wipe = computed_default(_concatenate_attribute("kept_by_wipe"))
    log_lines = computed_default(_log_lines)
    refuses_root = computed_default(
        lambda whole: any(system.refuses_root for system in whole.systems)
    )
    needed_memory_mb = computed_default(
        lambda whole: max(system.needed_memory_mb for system in whole.systems)
    )

    def __init__(self, own: System, parts: Mapping[str, System]) -> None:
        self.__wrapped__ = own
        self.parts = parts
        self.systems = (own, *parts.values())

        # `implemented(method)` is false only for a default that is inherited from `System`. This
        # class overrides `primaries`, for example, so the whole would always seem to know its
        # leaders. If no system implements such a method, hide the override behind the default.
        for name, member in members_of(System).items():
            is_method = member.parameters is not None
            if is_method and not any(implemented(getattr(system, name)) for system in self.systems):
                setattr(self, name, getattr(own, name))

    # Hidden from type checkers, which would accept any attribute if they saw `__getattr__`.
    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> object:
            """Return an attribute of the user's system that `System` does not declare."""
            return getattr(vars(self).get("__wrapped__"), name)

    @property
    def home(self) -> str | None:
        return self.__wrapped__.home

    @home.setter
    def home(self, path: str | None) -> None:
        self.__wrapped__.home = path

    def _get_system_of(self, node: str, topology: Topology) -> tuple[System, Topology]:
        """Return the system of a node, and the topology that it sees."""
        role = topology.role_of(node)
        is_part = role in self.parts
        return (self.parts[role], topology.of(role)) if is_part else (self.__wrapped__, topology)

    def install(self, host: Host, topology: Topology) -> None:
        system, visible_topology = self._get_system_of(host.node, topology)
        system.install(host, visible_topology)

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Return the daemons of a node; the user's own start after those of the other systems."""
        system, visible_topology = self._get_system_of(node, topology)
        specs = system.daemons(node, visible_topology)
        if system is not self.__wrapped__:
            return specs

        # `spec.after` names the daemons to wait for. One node of each part supplies these names.
        first_nodes = [topology.of(role).nodes[0] for role in self.parts]
        part_daemons = [
            spec.name for first in first_nodes for spec in self.daemons(first, topology)
        ]
        return [replace(spec, after=(*part_daemons, *spec.after)) for spec in specs]

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        leaders = [*self.__wrapped__.primaries(topology)]
        for role, part in self.parts.items():
            leaders += part.primaries(topology.of(role))
        return tuple(leaders)

    def unsettled(self, topology: Topology) -> str | None:
        for role, part in self.parts.items():
            if reason := part.unsettled(topology.of(role)):
                return f"{role}: {reason}"
        return self.__wrapped__.unsettled(topology)

    def to_restart(self, topology: Topology, node: str) -> Sequence[str]:
        system, visible_topology = self._get_system_of(node, topology)
        return system.to_restart(visible_topology, node)

    def after_end(self, topology: Topology) -> None:
        """End the user's system and then the others, even if one of them raises."""
        with ExitStack() as stack:
            for role, part in self.parts.items():
                stack.callback(part.after_end, topology.of(role))
            self.__wrapped__.after_end(topology)


# Forward every member that the class does not define to the user's system. `__getattr__` cannot do
# that, because Python would find the default inherited from `System` first.
for _name in members_of(System).keys() - vars(WithRoleSystems).keys():
    setattr(WithRoleSystems, _name, computed_default(attrgetter(f"__wrapped__.{_name}")))


def parts_of(system: object) -> Mapping[str, System]:
    """Return the systems that are roles of a system, by role."""
    return system.parts if isinstance(system, WithRoleSystems) else {}


def own_system(system: System) -> System:
    """Return a system without those that are its roles."""
    return system.__wrapped__ if isinstance(system, WithRoleSystems) else system


def reports_leader(system: System) -> bool:
    """Return whether a system has `primaries` for its own nodes."""
    return bool(implemented(own_system(system).primaries))


def reports_settling(system: System) -> bool:
    """Return whether a result of None from `unsettled` proves that the system has caught up.

    That requires the user's own system to implement it, since a part knows only about itself.
    """
    return bool(implemented(own_system(system).unsettled))


def leading_roles(system: System, roles: Roles, *, guesses: bool = False) -> frozenset[str]:
    """Return the roles whose leader can be found.

    A part's role counts if the part implements `primaries`. A role of the user's system counts if
    it declares a leader or is that system's only role, provided that leaders are reported or
    guessed.

    guesses: whether the run guesses leaders that the system does not report. If no role declares a
    leader, each of the user's roles with several nodes then counts.
    """
    parts = parts_of(system)
    leading = {role for role, part in parts.items() if implemented(part.primaries)}
    user_roles = [name for name in roles if name not in parts]
    declared = {name for name in user_roles if roles[name].leader or len(user_roles) == 1}
    if reports_leader(system):
        leading |= declared
    elif guesses:
        leading |= declared or {name for name in user_roles if roles[name].count > 1}
    return frozenset(leading)
