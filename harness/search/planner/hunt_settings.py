"""The settings that hold for all runs of a hunt.

*Usual* means as the user configured the hunt, before a run varies anything.
"""

import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass

from splitbrain import catalog
from splitbrain.core.cluster_kind import ClusterKind
from splitbrain.core.quorum import Quorum
from splitbrain.core.run import Plan
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.search.planner.fault_kinds import CRASH, FaultKind
from splitbrain.search.planner.weights import Weights
from splitbrain.user_code.role_systems import reports_leader


@dataclass(frozen=True, slots=True, kw_only=True)
class HuntSettings:
    """What the planner is given, as opposed to what it learns."""

    plans: Mapping[str, Plan]
    """The usual plan of each workload."""
    usual: Experiment
    """The system, workload and cluster of the first of those plans."""
    cluster_kind: ClusterKind
    fixed: frozenset[str]
    """The names of the fields of a `Plan` that must not be varied."""
    limit_s: float
    """The length of the hunt, which may be infinite."""
    has_peers: bool
    """Whether the system usually has several nodes."""
    weights: Weights

    def is_reduced_to_one_node(self, plan: Plan) -> bool:
        """Return whether a plan has one node, although the system usually has several."""
        return plan.node_count == 1 and self.has_peers

    def may_reduce_to_one_node(self, kinds: Sequence[FaultKind]) -> bool:
        """Return whether some runs may have one node, although the system usually has several."""
        if not self.has_peers or "node_count" in self.fixed or self.usual.roles:
            return False
        if self.usual.plan.upgrade_to is not None:
            return False  # one node cannot have mixed versions
        return any(kind.effect == CRASH for kind in kinds)

    def list_tolerant_roles(self) -> Sequence[str | None]:
        """Return the roles that promise to serve without one of their nodes.

        For a system without roles, the result is `[None]` if it makes that promise.
        """
        quorum = Quorum.of(self.usual.facts)
        roles = self.usual.roles
        if roles:
            return [name for name, role in roles.items() if quorum.promises(role.nodes[:1])]
        return [None] if quorum.promises(self.usual.cluster.topology.nodes[:1]) else []


def make_hunt_settings(
    plans: Sequence[Plan],
    usual: Experiment,
    fixed: Collection[str],
    limit_s: float | None,
    weights: Weights,
) -> HuntSettings:
    """Return the settings of a hunt, adapted to its system and its cluster."""
    has_peers = plans[0].node_count > 1
    if not has_peers:
        weights = weights.for_one_node()
    elif not reports_leader(usual.system):
        weights = weights.for_guessed_leader()
    return HuntSettings(
        plans={plan.workload: plan for plan in plans},
        usual=usual,
        cluster_kind=catalog.cluster_kind(plans[0].cluster),
        fixed=frozenset(fixed) | _list_unvarying_fields(plans[0]),
        limit_s=limit_s or math.inf,
        has_peers=has_peers,
        weights=weights,
    )


def _list_unvarying_fields(usual: Plan) -> set[str]:
    """Return the fields of a plan that no run on its cluster can vary."""
    # These two shape random schedules, and the planner writes scenarios instead.
    fields = {"drawing", "interval_s"}
    cluster = catalog.cluster_kind(usual.cluster)
    if not (cluster.is_local or cluster.is_simulated):
        fields.add("node_count")
    if usual.cluster_options.get("attach"):
        # A service that is already running has its own members and settings.
        fields |= {"node_count", "options"}
    return fields
