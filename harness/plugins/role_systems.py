"""A system some of whose roles are systems themselves, such as the etcd that it relies on."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from splitbrain.core.host import Host, Topology
from splitbrain.core.plugin import implemented
from splitbrain.core.roles import Roles
from splitbrain.core.system import DaemonSpec, LogLines, System, needed_packages, recovery_bound_s


class WithRoleSystems:
    """Hands the nodes of such roles to their systems, and everything else to the user's own.

    parts: the systems by role. Each sees a topology of its own nodes.
    """

    def __init__(self, own: System, parts: Mapping[str, System]) -> None:
        self.__wrapped__, self.parts = own, parts
        bound_s = max(recovery_bound_s(system.facts) for system in (own, *parts.values()))
        self.facts = {"recovery_bound_s": bound_s, **own.facts}
        needed = [
            package
            for part in self.parts.values()
            for package in needed_packages(part, has_home=part.default_release is not None)
        ]
        self.packages = (*own.packages, *needed)
        self.packages_with_home = (*own.packages_with_home, *needed)
        everyone = (own, *self.parts.values())
        self.mounts = [path for part in everyone for path in part.mounts]
        self.code_packages = [name for part in everyone for name in part.code_packages]
        self.refuses_root = any(part.refuses_root for part in everyone)
        lines = [part.log_lines or LogLines() for part in everyone]
        self.log_lines = LogLines(
            alarming=tuple(pattern for item in lines for pattern in item.alarming),
            ordinary=tuple(pattern for item in lines for pattern in item.ordinary),
        )

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        return getattr(self.__wrapped__, name)

    @property
    def home(self) -> Any:  # noqa: ANN401
        return self.__wrapped__.home

    @home.setter
    def home(self, path: str) -> None:
        self.__wrapped__.home = path

    def _at(self, node: str, topology: Topology) -> tuple[System, Topology]:
        """Return the system of a node, and the topology that it sees."""
        role = topology.role_of(node)
        is_part = role in self.parts
        return (self.parts[role], topology.of(role)) if is_part else (self.__wrapped__, topology)

    def install(self, host: Host, topology: Topology) -> None:
        system, seen = self._at(host.node, topology)
        system.install(host, seen)

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Return the daemons of a node; the user's own start after those of the other systems."""
        system, seen = self._at(node, topology)
        specs = system.daemons(node, seen)
        if system is not self.__wrapped__:
            return specs
        firsts = [topology.of(role).nodes[0] for role in self.parts]
        before = [spec.name for first in firsts for spec in self.daemons(first, topology)]
        return [replace(spec, after=(*before, *spec.after)) for spec in specs]

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        found = [*self.__wrapped__.primaries(topology)]
        for role, part in self.parts.items():
            found += part.primaries(topology.of(role))
        return tuple(found)

    def unsettled(self, topology: Topology) -> str | None:
        for role, part in self.parts.items():
            if reason := part.unsettled(topology.of(role)):
                return f"{role}: {reason}"
        return self.__wrapped__.unsettled(topology)

    def to_restart(self, topology: Topology, node: str) -> Sequence[str]:
        system, seen = self._at(node, topology)
        return system.to_restart(seen, node)


def parts_of(system: object) -> Mapping[str, System]:
    """Return the systems that are roles of a system, by role."""
    return system.parts if isinstance(system, WithRoleSystems) else {}


def own_system(system: System) -> System:
    """Return a system without those that are its roles."""
    return system.__wrapped__ if isinstance(system, WithRoleSystems) else system


def reports_leader(system: System) -> bool:
    """Return whether a system has `primaries` for its own nodes."""
    return bool(implemented(own_system(system).primaries))


def leading_roles(system: System, roles: Roles, *, guesses: bool = False) -> frozenset[str]:
    """Return the roles whose leader can be found; the system's only own one need not say so.

    guesses: whether the run guesses leaders that the system does not report. If no role says that
    it has one, any with several nodes may.
    """
    parts = parts_of(system)
    found = {role for role, part in parts.items() if implemented(part.primaries)}
    own = [name for name in roles if name not in parts]
    declared = {name for name in own if roles[name].leader or len(own) == 1}
    if reports_leader(system):
        found |= declared
    elif guesses:
        found |= declared or {name for name in own if roles[name].count > 1}
    return frozenset(found)
