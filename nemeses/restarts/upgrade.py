"""Upgrades: a node's daemons are stopped, and those of another build start on the same data.

The nodes of `target` are upgraded one after the other, each once the one before it is ready, as
operators do it, and in the system's `upgrade_order` if it has one. The other build is a release, a
directory of programs, or other options. A fault that names none takes that of `--upgrade-to`, or
else the newest release.

Healing does not undo an upgrade; another fault with `rollback` does. The group of nemeses "all"
does not include this fault, since it needs a second build: request it by name.

A `Build` holds only what differs from the start of the run, so an empty one is the first build. Its
`home` is the directory of the programs. In a system with *roles* (named groups of nodes), a build
may be for one role only. A `Move` is the pair of a node's old and new build. `deployment.py` knows
the build of each node, and the moves that the system forbids.
"""

import contextvars
import time
from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from msgspec import structs

from splitbrain.core.builds import Build, name_build
from splitbrain.core.effects import Effect
from splitbrain.core.errors import (
    ERRORS_AND_EXITS,
    DaemonStartError,
    HarnessError,
    StillInjectingError,
    UsageError,
)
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
from splitbrain.core.moves import FailedMove
from splitbrain.core.nemesis import resolved_by
from splitbrain.core.plugin import implemented
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.nemeses.restarts.deployment import Builds, Deployment, list_nodes_for_build
from splitbrain.nemeses.restarts.rolling_restart import (
    RollingParameters,
    await_rejoin,
    confirm_all_nodes_joined,
    raise_if_interrupted,
)
from splitbrain.nemeses.shared.attempts import BackgroundAttempts
from splitbrain.nemeses.shared.node_fault import (
    NodeFault,
    get_valid_nodes,
    require_facet,
    require_ready,
)
from splitbrain.user_code.tracebacks import located_error
from splitbrain.util.polling import tries

_POLL_S = 0.1
_FINALIZE_PAUSE_S = 0.5
_PRIMARY_LIMIT_S = 3.0
"""How long an upgrade with an order waits for some node to report that it leads."""


class UpgradeParameters(RollingParameters, frozen=True, kw_only=True):
    """The other build, as in `Build`."""

    release: str | None = None
    home: str | None = None
    options: Mapping[str, Any] = {}
    role: str | None = None
    rollback: bool = False
    """Whether the nodes return to the build that the run began with."""
    finalize: bool = False
    """Whether the system's `finalize_upgrade` follows. Nodes that have the build stay up."""
    spared: bool = False
    """Whether the target may include nodes of spared roles, if the build changes their commands."""
    only_next: bool = False
    """Whether only one node moves: of those that lack the build, the next in `upgrade_order`."""


class Upgrade(NodeFault[UpgradeParameters]):
    """Moves nodes to another build; see the module."""

    kind = "upgrade"
    effects = (Effect.UPGRADES,)
    own_times = True
    parameters = UpgradeParameters
    facet = "upgrade"
    unavailable_reason = "splitbrain does not start programs on this cluster"

    def __init__(self) -> None:
        # These three are set before the run.
        self.deployment: Deployment | None = None
        self.default = Build()
        """The build of a fault that names none."""
        self.approved: Collection[str] = ()
        """The ids of the faults whose sequence was checked before the run."""
        self._attempts = BackgroundAttempts()

    @property
    def builds(self) -> Builds:
        """The builds that the run can use."""
        return self._get_deployment().builds

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Draw one upgrade for each node, so that releases are mixed for some time."""
        order = rng.child("nodes").shuffled(shape.nodes)
        turns = zip(slots(rng, shape), order, strict=False)
        if self.deployment is not None and self.deployment.has_order(self.default):
            params = {**self._pin_release(), "only_next": True}
            return [slot.fault(self.kind, [*shape.nodes], params) for slot, _ in turns]
        return [slot.fault(self.kind, [node], self._pin_release()) for slot, node in turns]

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        kept = {"only_next": True} if fault.params.get("only_next") else {}
        return structs.replace(fault, params={**self._pin_release(), **kept})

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
            self.builds.create_system(build)
        except UsageError as error:
            return str(error)
        return None if fault.id in self.approved else self.explain_forbidden(fault)

    def explain_forbidden(self, fault: Fault) -> str | None:
        """Return why the system forbids a fault with the builds that its nodes have, or None."""
        return self._explain_forbidden(fault, self.read_build(fault), self._foresee_nodes(fault))

    def assume_done(self, fault: Fault) -> None:
        """Note the moves of a fault without making them, so that later faults can be checked."""
        build = self.read_build(fault)
        for node in self._foresee_nodes(fault):
            self._get_deployment().note_move(node, build)
        if self.read_parameters(fault).finalize:
            self._get_deployment().note_finalized(build)

    def _foresee_nodes(self, fault: Fault) -> tuple[str, ...]:
        """Return nodes that a fault could hit; none if its target depends on the run."""
        topology = self._get_deployment().get_topology()
        nodes = topology.nodes
        view = ClusterView(nodes=nodes, primaries=nodes, rng=Keyed.of(0), roles=topology.roles)
        try:
            return resolved_by(self, fault, view).nodes
        except HarnessError:  # a wrong target is reported when the fault is validated
            return ()

    def _explain_forbidden(self, fault: Fault, build: Build, nodes: Sequence[str]) -> str | None:
        deployment = self._get_deployment()
        if self.read_parameters(fault).finalize and nodes:
            owner = self.builds.create_owner(build)
            if not implemented(owner.finalize_upgrade):
                return f"{owner.name} has no `finalize_upgrade`: define it, or leave out `finalize`"
            if others := [old for old in deployment.list_nodes_without(build) if old not in nodes]:
                return f"`finalize` needs all nodes upgraded: upgrade {' '.join(others)} first"
        return deployment.explain_forbidden(nodes, build)

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        build = self.read_build(fault)
        parameters = self.read_parameters(fault)
        shape = "rollback" if parameters.rollback else build.release or ""
        detail: dict[str, Value] = {"shape": shape, "release": build.release, "rolling": True}
        if parameters.spared:
            view = replace(view, nodes=self._add_spared_nodes(view, build))
        nodes = _choose_nodes(fault, view, build)
        if parameters.only_next:
            nodes = (self._choose_next(nodes, view, build),)
        # Not in the proof, since an upgrade that fails has none.
        if self.deployment and (doubts := self.deployment.describe_doubts(nodes, build)):
            detail["doubts"] = [*doubts]
        return ResolvedFault(fault=fault, nodes=nodes, detail=detail)

    def _choose_next(self, nodes: Sequence[str], view: ClusterView, build: Build) -> str:
        """Return the node whose turn it is to get a build; any if they all have it."""
        deployment = self._get_deployment()
        behind = deployment.list_nodes_without(build)
        candidates = [node for node in nodes if node in behind] or nodes
        return deployment.sort_nodes(view.rng.shuffled(candidates), build, view.primaries)[0]

    def _add_spared_nodes(self, view: ClusterView, build: Build) -> tuple[str, ...]:
        """Return the nodes of a view, and the spared ones that a move to a build would change."""
        changed = self._get_deployment().list_changed_nodes(build)
        return tuple(node for node in view.everyone if node in view.nodes or node in changed)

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
        deployment = self._get_deployment()
        parameters = self.read_parameters(resolved.fault)
        build = self.read_build(resolved.fault, resolved.detail)
        system = self.builds.create_system(build)
        nodes = get_valid_nodes(testbed, resolved)
        if reason := self._explain_forbidden(resolved.fault, build, nodes):
            raise HarnessError(reason)

        # If a node is missing already, for example because of another fault, it is pointless to
        # wait after each upgrade until all nodes have rejoined.
        had_all_nodes = confirm_all_nodes_joined(testbed)
        proof: dict[str, Value] = {}
        moves: list[Value] = []
        for node in self._put_in_order(testbed, nodes, build):
            raise_if_interrupted()
            move = deployment.plan_move(node, build)
            # `name_build(a, b)` describes what distinguishes `a` from `b`. If the node already runs
            # the new build, there is no such name, and no move is recorded.
            old_name = name_build(move.old, move.new)
            new_name = name_build(move.new, move.old)
            if parameters.finalize and not new_name:
                continue
            begun_ns = time.monotonic_ns()
            deployment.note_move(node, build)  # also if it then fails to start
            try:
                proof[node] = node_proof = upgrade(resolved.fault.id, node, system, move)
            except DaemonStartError as error:
                if not new_name:
                    raise DaemonStartError(f"with the same build, {error}") from error
                why = str(error).removeprefix(f"{node}: ")
                raise DaemonStartError(str(FailedMove(node, new_name, old_name, why))) from error

            evidence = node_proof.pop("evidence", None) if isinstance(node_proof, dict) else None
            if new_name:
                times: Value = [begun_ns, time.monotonic_ns()]
                names = {"node": node, "from": old_name, "to": new_name}
                moves.append({**names, "between_ns": times, "evidence": evidence})
            if had_all_nodes:
                await_rejoin(testbed)
            for _ in tries(parameters.min_ready_s * testbed.pace, _POLL_S):
                raise_if_interrupted()

        if parameters.finalize:
            self._finalize(build, recovery_bound_s(testbed.facts) * testbed.pace)
            proof["finalized"] = True
        return Injection(resolved=resolved, proof={**proof, "stays": True, "moves": moves})

    def _put_in_order(self, testbed: Testbed, nodes: Sequence[str], build: Build) -> Sequence[str]:
        """Sort nodes by the system's order. Raises: HarnessError if others must come first."""
        deployment = self._get_deployment()
        if not deployment.has_order(build):
            return nodes
        primaries = _await_primaries(testbed)
        if reason := deployment.explain_wrong_order(nodes, build, primaries):
            raise HarnessError(reason)
        return deployment.sort_nodes(nodes, build, primaries)

    def _finalize(self, build: Build, limit_s: float) -> None:
        """Call the new build's `finalize_upgrade` until it returns. Raises: HarnessError."""
        deployment = self._get_deployment()
        deployment.note_finalized(build)  # also if it fails, perhaps half-way
        topology = deployment.get_topology()
        if build.role is not None and topology.roles[build.role].system:
            topology = topology.of(build.role)

        owner = self.builds.create_owner(build)
        why = ""
        for _ in tries(limit_s, _FINALIZE_PAUSE_S):
            raise_if_interrupted()
            try:
                owner.finalize_upgrade(topology)
            except ERRORS_AND_EXITS as error:  # an election may be under way
                why = located_error(error)
            else:
                return
        raise HarnessError(f"`finalize_upgrade` kept failing for {limit_s:g} s: {why}")

    def _get_deployment(self) -> Deployment:
        return require_facet(self.deployment, "no other build was prepared before the run")

    def _pin_release(self) -> Mapping[str, Value]:
        """Return parameters that name the default release, so that a replay uses the same one.

        They are empty unless the default build consists of a release and nothing else.
        """
        release = self.default.release
        if release is None or self.default != Build(release=release):
            return {}
        return {"release": release}


def _await_primaries(testbed: Testbed) -> Sequence[str]:
    """Return the nodes that lead; none if the system cannot tell, or names none for a while."""
    if testbed.primaries is None:
        return ()
    for _ in tries(_PRIMARY_LIMIT_S * testbed.pace, _POLL_S):
        raise_if_interrupted()
        if primaries := testbed.primaries():
            return primaries
    return ()


def _reject_contradictions(parameters: UpgradeParameters, build: Build) -> None:
    if parameters.release is not None and parameters.home is not None:
        raise UsageError("`release` and `home` cannot be combined")
    if parameters.home == "":
        raise UsageError("`home` is empty", advice="name the directory of the build")
    if parameters.rollback and not build.is_empty:
        message = "`rollback` returns to the build that the run began with"
        raise UsageError(message, advice="leave out `release`, `home` and `options`")
    if parameters.rollback and parameters.finalize:
        raise UsageError("`rollback` and `finalize` cannot be combined")


def _choose_nodes(fault: Fault, view: ClusterView, build: Build) -> tuple[str, ...]:
    """Return the nodes of a fault's target among those that the build is for.

    For example, with a build for the role "proxy", the target "one" means one of the proxies. A
    target that lists a proxy and a database node is narrowed to the proxy.

    Raises: UsageError if the target has only other nodes.
    """
    nodes_for_build = list_nodes_for_build(build, view.roles, view.everyone)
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
