"""A system some of whose roles are systems themselves, such as the etcd that it relies on."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from splitbrain.core.abilities import abilities_of
from splitbrain.core.host import Host, Topology
from splitbrain.core.plugin_calls import guarded
from splitbrain.core.roles import Roles
from splitbrain.core.system import DaemonSpec, LogLines, System, recovery_bound_s


class WithRoleSystems:
    """Hands the nodes of such roles to their systems, and everything else to the user's own.

    parts: the systems by role. Each sees a topology of its own nodes.
    """

    def __init__(self, own: Any, parts: Mapping[str, System]) -> None:  # noqa: ANN401
        self.__wrapped__, self.parts = own, parts
        self._own = own_can = abilities_of(own)
        self._can = {role: abilities_of(part) for role, part in parts.items()}
        bound_s = max(recovery_bound_s(system.facts) for system in (own, *parts.values()))
        self.facts = {"recovery_bound_s": bound_s, **own.facts}
        needed = [
            package
            for can in self._can.values()
            for package in can.needed_packages(has_home=can.default_release is not None)
        ]
        self.packages = (*own_can.packages, *needed)
        self.packages_with_home = (*own_can.packages_with_home, *needed)
        everyone = (own_can, *self._can.values())
        self.mounts = [path for can in everyone for path in can.mounts]
        self.refuses_root = any(can.refuses_root for can in everyone)
        lines = [can.log_lines or LogLines() for can in everyone]
        self.log_lines = LogLines(
            alarming=tuple(pattern for item in lines for pattern in item.alarming),
            ordinary=tuple(pattern for item in lines for pattern in item.ordinary),
        )
        self.roles = own_can.roles

    def __getattr__(self, name: str) -> Any:  # noqa: ANN401
        return getattr(self.__wrapped__, name)

    @property
    def home(self) -> Any:  # noqa: ANN401
        return self.__wrapped__.home

    @home.setter
    def home(self, path: str) -> None:
        self.__wrapped__.home = path

    def _at(self, node: str, topology: Topology) -> tuple[Any, Topology]:
        """Return the system of a node, and the topology that it sees."""
        role = topology.role_of(node)
        is_part = role in self.parts
        return (self.parts[role], topology.of(role)) if is_part else (self.__wrapped__, topology)

    def install(self, host: Host, topology: Topology) -> None:
        system, seen = self._at(host.node, topology)
        guarded("system", system, "install")(host, seen)

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Return the daemons of a node; the user's own start after those of the other systems."""
        system, seen = self._at(node, topology)
        specs: Sequence[DaemonSpec] = guarded("system", system, "daemons")(node, seen)
        if system is not self.__wrapped__:
            return specs
        firsts = [topology.of(role).nodes[0] for role in self.parts]
        before = [spec.name for first in firsts for spec in self.daemons(first, topology)]
        return [replace(spec, after=(*before, *spec.after)) for spec in specs]

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        found = [*self._own.primaries(topology)] if self._own.primaries else []
        for role, can in self._can.items():
            found += can.primaries(topology.of(role)) if can.primaries else ()
        return tuple(found)

    def unsettled(self, topology: Topology) -> str | None:
        for role, can in self._can.items():
            if can.unsettled and (reason := can.unsettled(topology.of(role))):
                return f"{role}: {reason}"
        return self._own.unsettled(topology) if self._own.unsettled else None

    def to_restart(self, topology: Topology, node: str) -> Sequence[str]:
        system, seen = self._at(node, topology)
        to_restart = abilities_of(system).to_restart
        return to_restart(seen, node) if to_restart else ()


def parts_of(system: object) -> Mapping[str, System]:
    """Return the systems that are roles of a system, by role."""
    return system.parts if isinstance(system, WithRoleSystems) else {}


def reports_leader(system: object) -> bool:
    """Return whether a system has `primaries` for its own nodes."""
    return bool(abilities_of(getattr(system, "__wrapped__", system)).primaries)


def leading_roles(system: object, roles: Roles, *, guesses: bool = False) -> frozenset[str]:
    """Return the roles whose leader can be found; the system's only own one need not say so.

    guesses: whether the run guesses leaders that the system does not report. If no role says that
    it has one, any with several nodes may.
    """
    parts = parts_of(system)
    found = {role for role, part in parts.items() if abilities_of(part).primaries}
    own = [name for name in roles if name not in parts]
    declared = {name for name in own if roles[name].leader or len(own) == 1}
    if reports_leader(system):
        found |= declared
    elif guesses:
        found |= declared or {name for name in own if roles[name].count > 1}
    return frozenset(found)
