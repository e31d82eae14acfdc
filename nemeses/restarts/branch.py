"""Branches: an emulated machine is saved at a rare state, and each seed continues from there.

Everything before the branch is the same for all seeds, and is performed once. Afterwards each run
has random numbers and faults of its own. The start of the fault says what is rare: a condition on
the history, the logs or the traces (docs/reference/schedules.md).
"""

from collections.abc import Sequence
from typing import Annotated

import msgspec

from splitbrain.core.facets import Testbed
from splitbrain.core.fault import BRANCH, ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.nemeses.shared.node_fault import NodeFault, require_facet


class BranchParameters(msgspec.Struct, frozen=True, kw_only=True):
    """What leads to the branch."""

    seed: Annotated[int, msgspec.Meta(ge=0)] = 0
    """The seed of everything before it."""


class Branch(NodeFault[BranchParameters]):
    """Saves the machine; the proof is the seed with which it continues."""

    kind = BRANCH
    effects = ()
    own_times = True
    parameters = BranchParameters
    facet = "branches"
    unavailable_reason = "only an emulated machine can be saved: use --cluster replay"

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Draw no faults: only the user knows which state is worth a branch."""
        return ()

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        return ResolvedFault(fault=fault, nodes=view.nodes)

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        seed = require_facet(testbed.branches, self.unavailable_reason).branch()
        return Injection(resolved=resolved, proof={"seed": seed})

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Do nothing: it changed nothing."""
