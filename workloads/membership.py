"""Reads of membership views while members change their metadata, leave and rejoin.

A view is one node's list of the cluster's members. At most one node is away at a time.
"""

from collections.abc import Sequence

import msgspec

from splitbrain.core.evidence import LEAVE_OPERATION
from splitbrain.core.generator import Context, Generator, Invocation
from splitbrain.core.operation import MEMBERSHIP
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators.base import Steady, Step
from splitbrain.workloads.final_reads import final_reads
from splitbrain.workloads.keyed import Count, KeyedWorkload, Positive, at_rate

WORKER_RATE_HZ = 10.0
"""Default operations per second and worker: more views would show nothing more."""

REJOIN_AFTER = 20
"""Number of operations after which a node that left rejoins."""


class Departure(msgspec.Struct, frozen=True):
    """A node that has left, and the number of the operation with which it did."""

    node: str
    number: int


class Membership(Steady, frozen=True):
    """Each worker stays at its node: it reads the view there, and occasionally changes it."""

    rng: Keyed
    nodes: tuple[str, ...]
    weights: tuple[int, int, int]
    """The relative weights of reading a view, updating metadata, and leaving to rejoin later."""
    number: int = 0
    """How many operations have been generated so far, by all workers together."""
    away: Departure | None = None
    """The node that has left and not yet rejoined, if any."""

    def step(self, context: Context) -> Step:
        number = self.number + 1
        node = self.nodes[context.worker % len(self.nodes)]
        views, updates, moves = self.weights
        draw = self.rng.integer(views + updates + moves, number)  # `number` labels the draw

        f = "view"
        argument = None
        away = self.away
        if away is not None and away.node == node and number - away.number >= REJOIN_AFTER:
            f = "join"
            away = None
        elif draw < updates:
            f = "update"
            argument = number  # the new metadata, which differs for each update
        elif draw < updates + moves and away is None:
            f = "leave"
            away = Departure(node, number)

        next_state = Membership(self.rng, self.nodes, self.weights, number, away)
        return Invocation(f, node, argument), next_state


class MembershipParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the membership workload.

    views, updates, moves: relative weights; a move is leaving and rejoining.
    """

    views: Positive = 40
    updates: Count = 3
    moves: Count = 1


class MembershipWorkload(KeyedWorkload[MembershipParameters]):
    """Clients read the membership view of each node; nodes change metadata, leave and rejoin.

    The checker `membership` compares the nodes' traces and answers with the faults.
    """

    name = "membership"
    # The load must not go on after the final reads, since members would leave again.
    can_resume = False
    vocabulary = MEMBERSHIP
    # Tells checkers that "leave" takes a node out of service. An operation's key is its node.
    facts = {LEAVE_OPERATION: "leave"}
    parameters = MembershipParameters
    needs_contention = False  # views are checked against the faults, not against other clients
    # The values that hunts may try besides the defaults. These are choices, not ranges.
    drawable_parameters = {"updates": (0, 40), "moves": (0, 10)}

    def operations(self, load: Load, parameters: MembershipParameters, rng: Keyed) -> Generator:
        operations = Membership(
            rng=rng.child("operations"),
            nodes=load.nodes,
            weights=(parameters.views, parameters.updates, parameters.moves),
        )
        return at_rate(operations, load, rng, WORKER_RATE_HZ)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        return final_reads(load, (Invocation("view", node) for node in load.nodes))

    def judges(self, parameters: MembershipParameters) -> Sequence[Checker]:
        # The checker `membership` comes with the system, in its `checkers`.
        return []
