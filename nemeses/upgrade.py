"""Upgrades: a node's daemons are stopped, and those of another build start on the same data.

The nodes of `target` are upgraded one after the other, each once the one before it is ready, as
operators do it. The other build is a release, a directory of programs, or other options. A fault
that names none takes that of `--upgrade-to`, or else the newest release.

Healing does not undo an upgrade; another fault with `rollback` does. The group of nemeses "all"
does not include this fault, since it needs a second build: request it by name.

A `Build` holds only what differs from the start of the run, so an empty one is the first build. Its
`home` is the directory of the programs. In a system with *roles* (named groups of nodes), a build
may be for one role only. A `Move` is the pair of a node's old and new build.
"""

from __future__ import annotations

import contextvars
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Protocol

from msgspec import structs

from splitbrain.core.builds import Build, Move, name_build
from splitbrain.core.effects import Effect
from splitbrain.core.errors import DaemonStartError, StillInjectingError, UsageError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import (
    ClusterView,
    DrawContext,
    Fault,
    Injection,
    ResolvedFault,
)
from splitbrain.core.fault_slots import slots
from splitbrain.core.fault_targets import nodes_of
from splitbrain.core.randomness import Keyed
from splitbrain.core.roles import require_role
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.nemeses.attempts import BackgroundAttempts
from splitbrain.nemeses.node_fault import NodeFault, get_valid_nodes, require_facet, require_ready
from splitbrain.nemeses.rolling_restart import (
    RollingParameters,
    await_rejoin,
    confirm_all_nodes_joined,
    raise_if_interrupted,
)
from splitbrain.util.polling import tries

_POLL_S = 0.1


class UpgradeParameters(RollingParameters, frozen=True, kw_only=True):
    """The other build, as in `Build`."""

    release: str | None = None
    home: str | None = None
    options: Mapping[str, Any] = {}
    role: str | None = None
    rollback: bool = False
    """Whether the nodes return to the build that the run began with."""


class Builds(Protocol):
    """The builds that a run can use. Its methods raise UsageError for any other."""

    def complete(self, build: Build) -> Build:
        """Return a build with its home and all its options."""

    def create_system(self, build: Build) -> System:
        """Return the system with the programs and options of a build."""


class Upgrade(NodeFault[UpgradeParameters]):
    """Moves nodes to another build; see the module."""

    kind = "upgrade"
    effects = (Effect.UPGRADES,)
    own_times = True
    parameters = UpgradeParameters
    facet = "upgrade"
    unavailable_reason = "splitbrain does not start programs on this cluster"

    def __init__(self) -> None:
        # These two are set before the run.
        self.builds: Builds | None = None
        self.default = Build()
        """The build of a fault that names none."""
        self._running: dict[str, Build] = {}
        """The build of each node that was moved."""
        self._attempts = BackgroundAttempts()

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Draw one upgrade for each node, so that releases are mixed for some time."""
        order = rng.child("nodes").shuffled(shape.nodes)
        turns = zip(slots(rng, shape), order, strict=False)
        return [slot.fault(self.kind, [node], self._pin_release()) for slot, node in turns]

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        return structs.replace(fault, params=self._pin_release())

    def read_build(self, fault: Fault, detail: Value = None) -> Build:
        """Return the build to which a fault moves its nodes.

        detail: `ResolvedFault.detail`, if available. It records the release that was chosen, so
        that a replay uses the same one even if a newer release exists by then.
        Raises: UsageError for parameters that contradict each other.
        """
        parameters = self.read_parameters(fault)
        build = Build(
            release=parameters.release,
            home=parameters.home,
            options=parameters.options,
            role=parameters.role,
        )
        _reject_contradictions(parameters, build)

        # The first that applies is used: the build that the parameters name, the run's first build
        # for a rollback (an empty `Build`), the release of a stored run, or the default.
        if not build.is_empty:
            return build
        role = parameters.role or self.default.role
        if parameters.rollback:
            return Build(role=role)
        if isinstance(detail, dict) and isinstance(release := detail.get("release"), str):
            return structs.replace(self.default, release=release, home=None, role=role)
        return structs.replace(self.default, role=role)

    def refused(self, fault: Fault, testbed: Testbed) -> str | None:
        """Return why the fault's build cannot be used in this run, or None."""
        build = self.read_build(fault)
        if build.is_empty and not self.read_parameters(fault).rollback:
            return "it names no build: pass upgrade_to=... to splitbrain.start"
        try:
            self._get_builds().create_system(build)
        except UsageError as error:
            return str(error)
        return None

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        build = self.read_build(fault)
        shape = "rollback" if self.read_parameters(fault).rollback else build.release or ""
        detail: dict[str, Value] = {"shape": shape, "release": build.release, "rolling": True}
        return ResolvedFault(fault=fault, nodes=_choose_nodes(fault, view, build), detail=detail)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Upgrade the nodes; the proof is the version that each reports before and after.

        Raises: StillInjectingError while the upgrade is in progress, so that other faults are
        healed meanwhile; HarnessError when daemons of the other build do not get ready.
        """
        attempt = partial(contextvars.copy_context().run, self._inject, testbed, resolved)
        return self._attempts.start_or_poll(
            (resolved.fault.id, "inject"), attempt, _POLL_S, StillInjectingError
        )

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Start daemons if the upgrade failed half-way. Raises: NotReadyYetError until ready."""
        testbed.daemons.heal(injection.layer)
        require_ready(testbed, injection.resolved.nodes)

    def _inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Restart each node with the new build in turn. This runs in a background thread.

        In the proof, "moves" lists which node changed its build when, and "stays" says that healing
        does not undo that.
        """
        upgrade = require_facet(testbed.upgrade, self.unavailable_reason)
        builds = self._get_builds()
        build = self.read_build(resolved.fault, resolved.detail)
        system = builds.create_system(build)
        first_build = builds.complete(Build(role=build.role))
        min_ready_s = self.read_parameters(resolved.fault).min_ready_s

        # If a node is missing already, for example because of another fault, it is pointless to
        # wait after each upgrade until all nodes have rejoined.
        had_all_nodes = confirm_all_nodes_joined(testbed)
        proof: dict[str, Value] = {}
        moves: list[Value] = []
        for node in get_valid_nodes(testbed, resolved):
            raise_if_interrupted()
            move = Move(self._running.get(node, first_build), builds.complete(build))
            # `name_build(a, b)` describes what distinguishes `a` from `b`. If the node already runs
            # the new build, there is no such name, and no move is recorded.
            old_name = name_build(move.old, move.new)
            new_name = name_build(move.new, move.old)
            begun_ns = time.monotonic_ns()
            self._running[node] = move.new  # also if it then fails to start
            try:
                proof[node] = upgrade(resolved.fault.id, node, system, move)
            except DaemonStartError as error:
                raise DaemonStartError(f"with {new_name or 'the same build'}, {error}") from error

            if new_name:
                times: Value = [begun_ns, time.monotonic_ns()]
                moves.append({"node": node, "from": old_name, "to": new_name, "between_ns": times})
            if had_all_nodes:
                await_rejoin(testbed)
            for _ in tries(min_ready_s * testbed.pace, _POLL_S):
                raise_if_interrupted()
        return Injection(resolved=resolved, proof={**proof, "stays": True, "moves": moves})

    def _get_builds(self) -> Builds:
        return require_facet(self.builds, "no other build was prepared before the run")

    def _pin_release(self) -> Mapping[str, Value]:
        """Return parameters that name the default release, so that a replay uses the same one.

        They are empty unless the default build consists of a release and nothing else.
        """
        release = self.default.release
        if release is None or self.default != Build(release=release):
            return {}
        return {"release": release}


def _reject_contradictions(parameters: UpgradeParameters, build: Build) -> None:
    if parameters.release is not None and parameters.home is not None:
        raise UsageError("`release` and `home` cannot be combined")
    if parameters.home == "":
        raise UsageError("`home` is empty", advice="name the directory of the build")
    if parameters.rollback and not build.is_empty:
        message = "`rollback` returns to the build that the run began with"
        raise UsageError(message, advice="leave out `release`, `home` and `options`")


def _list_nodes_for_build(build: Build, view: ClusterView) -> tuple[str, ...]:
    """Return the nodes of the build's role, or else all nodes of the tested system."""
    if build.role is not None:
        return require_role(build.role, view.roles).nodes

    # A role with a `system` runs a different one, such as a database behind the tested service.
    nodes_of_other_systems = {
        node for role in view.roles.values() if role.system for node in role.nodes
    }
    return tuple(node for node in view.everyone if node not in nodes_of_other_systems)


def _choose_nodes(fault: Fault, view: ClusterView, build: Build) -> tuple[str, ...]:
    """Return the nodes of a fault's target among those that the build is for.

    For example, with a build for the role "proxy", the target "one" means one of the proxies. A
    target that lists a proxy and a database node is narrowed to the proxy.

    Raises: UsageError if the target has only other nodes.
    """
    nodes_for_build = _list_nodes_for_build(build, view)
    # `view.everyone` is the whole cluster, and `view.nodes` are the nodes that this fault may hit.
    candidates = tuple(node for node in view.nodes if node in nodes_for_build)
    if not candidates:
        # The build is for none of the nodes that the fault may hit. If the build names a role, that
        # may be one which faults normally spare, so use its nodes anyway. Otherwise the fault is
        # aimed at another system's role, which is reported below.
        candidates = view.nodes if build.role is None else nodes_for_build
    targets = nodes_of(fault, replace(view, nodes=candidates, cluster=view.everyone))

    nodes = tuple(node for node in targets if node in nodes_for_build)
    if not nodes:
        role = next(name for name, role in view.roles.items() if targets[0] in role.nodes)
        message = f"the build is not for {targets[0]}, which has the role {role}"
        raise UsageError(message, advice=f'for a build of that role, set `role` to "{role}"')
    return nodes
