"""Membership changes: removes nodes from the cluster and adds them, by the system's own requests.

`params["wish"]` is "remove" (the default; healing adds the nodes again), "add" (nodes that the
system started without; they stay members) or "transfer" (make the first node the leader; there is
nothing to heal).
Each change is requested until the system accepts it, one node at a time. A removal never leaves
less than a majority of all nodes as members.

With `"wait": false`, a transfer counts as active as soon as it is requested, and is requested again
until the system accepts it or the fault is healed. Use that for a transfer that cannot finish, such
as one to a node that is down.

On real nodes, requests are sent from a thread. The simulator has no threads: there `testbed.later`
is set, and schedules each further request in virtual time.

The scheduler repeats `inject` and `heal` while they raise NotInjectedYetError or NotHealedYetError.
`BackgroundAttempts` runs `_inject` and `_heal` in the thread, and raises that error for as long as
they are busy. Both use `MemberChanges`, which compares the members with the wish and sends the
next request.

For example, take the removal of n3 on real nodes. The first `_inject` finds n3 among the members,
requests its removal, and raises. A later one finds n3 gone, and returns the proof. `_heal` then
requests that n3 be added, until it is a member again.
"""

from collections.abc import Mapping, Sequence
from functools import partial
from typing import Literal

import msgspec

from splitbrain.core.effects import Effect
from splitbrain.core.errors import HarnessError, NotHealedYetError, NotInjectedYetError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.fault_slots import in_turn
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.member_requests import UNAVAILABLE_REASON, MemberChanges, repeat_transfer
from splitbrain.nemeses.shared.attempts import BackgroundAttempts
from splitbrain.nemeses.shared.node_fault import (
    NodeFault,
    get_valid_nodes,
    read_detail,
    require_facet,
)
from splitbrain.nemeses.shared.repetition import Repetition

ANSWER_S = 0.5
"""How long one call of `inject` waits for its thread, before the scheduler can serve other
faults."""
TURN_S = 1.0
"""The same limit for one call of `heal`. The thread goes on after the call has ended."""


class MembershipParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Which change is requested; see the module."""

    wish: Literal["remove", "add", "transfer"] = "remove"
    wait: bool = True

    def __post_init__(self) -> None:
        if not self.wait and self.wish != "transfer":
            raise ValueError('"wait": false needs "wish": "transfer"')


class Membership(NodeFault[MembershipParameters]):
    """Removes members and adds them again."""

    kind = "membership"
    effects = (Effect.CHANGES_MEMBERS,)
    parameters = MembershipParameters
    facet = "members"
    unavailable_reason = UNAVAILABLE_REASON

    def __init__(self) -> None:
        self._removed_nodes: dict[str, frozenset[str]] = {}
        """The nodes that each active fault keeps out of the cluster."""
        self._members_before: dict[str, tuple[str, ...]] = {}
        """The members before each fault. A fault has an entry from its first attempt until
        healing."""
        self._faults_with_request: set[str] = set()
        """The faults that have sent a request."""
        self._attempts = BackgroundAttempts()
        self._transfers: dict[str, Repetition] = {}
        """The transfers with `"wait": false`, by fault id."""

    def draw(self, rng: Keyed, shape: DrawContext) -> Sequence[Fault]:
        """Draw removals of less than half of the nodes, which takes at least three nodes."""
        context = shape
        if len(context.nodes) < 3:
            return []

        targets = ["one"]
        if len(context.nodes) >= 5:
            targets.append("minority")
        if "primaries" in context.powers:  # the system can tell which node leads
            targets.append("leader")
        return [slot.fault(self.kind, target) for slot, target in in_turn(rng, context, targets)]

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Choose a random wish. A majority cannot be removed, so such a target becomes one node."""
        target = "one" if fault.target in ("majority", "all") else fault.target
        transfer_if_possible = "transfer" if context.can_transfer_leadership else "remove"
        # "remove" is listed twice to make it the most frequent wish.
        params: dict[str, Value] = {
            "wish": rng.choice(("remove", "remove", "add", transfer_if_possible))
        }
        return msgspec.structs.replace(fault, target=target, params=params)

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value] | None:
        """Return parameters for a hunt: remove a node, or make a follower the leader."""
        if target == "all" or len(context.nodes) < 3:
            return None
        may_transfer = context.can_transfer_leadership and target != "leader"
        return {"wish": "transfer" if may_transfer and rng.integer(2) else "remove"}

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        wish = self.read_parameters(fault).wish
        resolved = super().resolve(fault, view)
        assert isinstance(resolved.detail, dict)
        resolved.detail["wish"] = wish
        return resolved

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Request the change until it is done; the proof is the members before and after.

        In virtual time the proof is that the system accepted the first change; the others follow.

        Raises: NotInjectedYetError until then, HarnessError when a removal would leave no majority,
        when none of the nodes is a member, or for a transfer that the system does not have.
        """
        if read_detail(resolved, "wish", str) == "transfer" and not testbed.can_transfer_leadership:
            raise HarnessError("this system cannot transfer leadership")
        if not self.read_parameters(resolved.fault).wait:
            return self._start_background_transfer(testbed, resolved)
        if testbed.later is not None:
            return self._inject(testbed, resolved)

        attempt = partial(self._inject, testbed, resolved)
        key = (resolved.fault.id, "inject")
        return self._attempts.start_or_poll(key, attempt, ANSWER_S, NotInjectedYetError)

    def _start_background_transfer(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        node = get_valid_nodes(testbed, resolved)[0]
        requests = repeat_transfer(testbed, node)
        self._transfers[resolved.fault.id] = Repetition(testbed, "transfer", requests)
        return Injection(resolved=resolved, proof={"wish": "transfer", "requested": node})

    def _inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Make one attempt at the change. Raises: NotInjectedYetError if another is needed."""
        nodes = get_valid_nodes(testbed, resolved)
        fault_id = resolved.fault.id
        wish = read_detail(resolved, "wish", str)
        members = require_facet(testbed.members, UNAVAILABLE_REASON)
        current_members = members.current()
        if wish == "remove":
            if not self._is_under_way(fault_id):
                _require_some_member(nodes, current_members)
            self._require_majority_without(testbed, nodes)
            self._removed_nodes[fault_id] = frozenset(nodes)

        # For the proof, keep the members that the first attempt saw. If no node answered then, that
        # list is empty, and the current one replaces it.
        before = self._members_before.get(fault_id) or current_members
        self._members_before[fault_id] = before

        def list_nodes_until_healed() -> tuple[str, ...]:
            # In virtual time, timers go on sending requests after `_inject` has returned. Once the
            # fault is healed, the empty result makes them stop.
            return nodes if self._is_under_way(fault_id) else ()

        changes = MemberChanges(testbed, wish, list_nodes_until_healed)
        is_injected = changes.request_next()
        if changes.has_requested:
            self._faults_with_request.add(fault_id)
        if not is_injected:
            raise NotInjectedYetError(f"the system did not take it up: {changes.reason}")

        proof: dict[str, Value] = {"wish": wish}
        proof |= {"before": list(before), "after": list(members.current())}
        if fault_id not in self._faults_with_request:
            proof["unproved"] = "it was so already, and nothing was requested"
        return Injection(resolved=resolved, proof=proof)

    def _is_under_way(self, fault_id: str) -> bool:
        """Return whether a fault has had its first attempt, and has not been healed."""
        return fault_id in self._members_before

    def _require_majority_without(self, testbed: Testbed, nodes: Sequence[str]) -> None:
        """Check that a majority remains without these nodes and those removed by other faults."""
        removed = frozenset(nodes).union(*self._removed_nodes.values())
        if 2 * len(removed) >= len(_list_possible_members(testbed, nodes)):
            message = f"without {', '.join(sorted(removed))} there would be no majority of all"
            raise HarnessError(message)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Add the removed nodes again, except those that another fault keeps out."""
        # `injection.layer` is the id of the fault.
        if transfer := self._transfers.get(injection.layer):
            if not transfer.stop(limit_s=0):
                raise NotHealedYetError("a request to transfer leadership is still open")
            return None
        if testbed.later is not None:
            return self._heal(testbed, injection)
        self._attempts.drop((injection.layer, "inject"))
        attempt = partial(self._heal, testbed, injection)
        return self._attempts.start_or_poll(
            (injection.layer, "heal"), attempt, TURN_S, NotHealedYetError
        )

    def _heal(self, testbed: Testbed, injection: Injection) -> None:
        """Forget the fault, and request every member that no other fault keeps out."""
        self._removed_nodes.pop(injection.layer, None)
        self._members_before.pop(injection.layer, None)
        if self.read_parameters(injection.resolved.fault).wish == "transfer":
            return

        def list_wanted_members() -> tuple[str, ...]:
            still_removed = frozenset().union(*self._removed_nodes.values())
            possible_members = _list_possible_members(testbed, injection.resolved.nodes)
            return tuple(node for node in possible_members if node not in still_removed)

        changes = MemberChanges(testbed, "add", list_wanted_members)
        if not changes.request_all():
            raise NotHealedYetError(f"the members are not all back: {changes.reason}")


def _require_some_member(nodes: Sequence[str], current_members: Sequence[str]) -> None:
    """Check that there is a node to remove, unless the members are unknown (empty)."""
    if current_members and set(nodes).isdisjoint(current_members):
        raise HarnessError(f"there is nothing to remove: {', '.join(nodes)} is not a member")


def _list_possible_members(testbed: Testbed, nodes: Sequence[str]) -> Sequence[str]:
    """Return all nodes of the role to which these nodes belong, or else the whole cluster."""
    for role in testbed.roles.values():
        if any(node in role.nodes for node in nodes):
            return role.nodes
    return testbed.nodes
