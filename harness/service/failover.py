"""Tells a node that has stopped serving from one that has handed its work over.

The problem: a former primary that is now a follower is right to refuse, and then more operations
succeed at the other nodes. But that alone proves no takeover. If all nodes are equal peers and one
breaks down, the others also succeed more often, because its transactions no longer conflict with
theirs.

A *proper reply* is a success, or a refusal that a healthy system gives too. A node's *share* is the
fraction of its own clients' operations that got a proper reply. A *follower* refuses almost
everything that its primary serves, be that all keys or those of some shards, and the two never
serve a key side by side.

The method: for each kind of operation, compare the shares during the outage with those at the
beginning of the run. A takeover is *likely* if the other nodes together have gained at least half
of the failing node's initial share. It is *proved* if, in addition, the nodes that gained were
followers at first, or the failing node itself began as a follower.

Say that n1, n2 and n3 begin with the shares 1, 0 and 0. If n1 then fails while n2 has 0.9, n2 has
gained more than half of what n1 lost, and was a follower: the takeover is proved.

The *kind* of an operation is its name, such as `read`. Sets of operations are masks over the
history. `Service` has ready-made ones, such as `node_masks[node]` for the clients of a node and
`is_final` for the final phase. An `Outage` is a series of failures, its `rows`, with no answer
between them. It lies within one of the `quiet_periods`, in which no fault is active.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cached_property

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.episode import failover_s
from splitbrain.core.history import FAIL_CODE
from splitbrain.core.operation import Function
from splitbrain.service.model import NEVER, NS, Outage, Service

SERVING_SHARE = 0.6
"""A node whose share is above this is taken to serve all keys. A follower stays below it, and so
does a node that leads only one of several shards."""
FOLLOWER_SHARE = 0.05
"""The largest share of a follower's operations that succeed, as during the first election."""
FOLLOWER_CHANCE = 0.01
"""The significance level for calling a node a follower. Primaries fail too, through conflicts, so
the chance that a primary would fail as many times in a row must be at most this."""
TURNS = 4
"""Two nodes that take this many turns on a key, without a fault, serve it side by side."""


def others_serve(service: Service, node: str, outage: Outage) -> bool:
    """Return whether other nodes served a kind of operation that failed in a node's outage."""
    return bool(_find_takeovers(service, node, outage))


def has_handed_over(service: Service, node: str, outage: Outage) -> bool:
    """Return whether others have provably taken over each failing kind that they serve."""
    takeovers = _find_takeovers(service, node, outage)
    return bool(takeovers) and all(takeover.is_proved() for takeover in takeovers)


def may_have_handed_over(service: Service, node: str, outage: Outage) -> bool:
    """Return whether others have likely taken over each failing kind that they serve."""
    takeovers = _find_takeovers(service, node, outage)
    return bool(takeovers) and all(takeover.is_likely() for takeover in takeovers)


def refuses_like_follower(service: Service, node: str, outage: Outage) -> bool:
    """Return whether a node refuses what others serve, in a system where that was usual.

    Reads do not fail through conflicts. So if many reads were refused before any fault, this is a
    system in which only the leader of a key serves it. The node may then be a follower that is
    right to refuse, even if the shares of the other nodes have hardly grown.
    """
    is_refusal = service.history.outcome == FAIL_CODE
    reads = _select_kinds(service, only_reads=True)

    # Look only at the reads between the first success of the run and its first fault.
    elected_ns = service.started_ns[service.is_ok].min(initial=NEVER)
    first_fault_ns = service.quiet_periods[0].until_ns
    reads &= (service.started_ns >= elected_ns) & (service.ended_ns <= first_fault_ns)
    were_refused = (reads & is_refusal).sum() > (1 - SERVING_SHARE) * reads.sum()
    still_refuses = is_refusal[outage.rows[-1]]
    return bool(were_refused and still_refuses) and others_serve(service, node, outage)


def serves_leader_only_kind(service: Service, node: str) -> bool:
    """Return whether a node has served, in the final phase, a kind that followers refuse."""
    served = service.node_masks[node] & service.is_proper_reply & service.is_final
    return any(
        (served & is_kind).any() and service.measure_usual_failure_share(kind) > 1 - SERVING_SHARE
        for kind, is_kind in service.kind_masks.items()
    )


def still_writes_failing_keys(service: Service, node: str, outage: Outage) -> bool:
    """Return whether a node has changed, in the final phase, a key on which it fails.

    It leads that key, so a takeover does not explain the failures: it may grant a lock, say, and
    never release it.
    """
    final_failures = outage.rows[service.is_final[outage.rows]]
    is_write = service.meanings.rows(service.history, _is_declared_write)
    changes = is_write & service.history.took_effect & service.node_masks[node] & service.is_final
    return bool(np.isin(service.key_codes[final_failures], service.key_codes[changes]).any())


def _select_kinds(service: Service, *, only_reads: bool) -> Booleans:
    """Return the operations of all kinds that only read, or else those of all other kinds."""
    selected = np.zeros_like(service.is_ok)
    for kind, is_kind in service.kind_masks.items():
        if service.meanings[kind].only_reads == only_reads:
            selected |= is_kind
    return selected


def _count_most_turns(service: Service, replies: Booleans, node: str) -> int:
    """Return the largest number of turns that two nodes took on any one key.

    replies: those of `node` and of one other node. A turn is two successive replies on a key that
    came from different nodes, so n1, n2, n2, n1 has two turns.
    """
    rows = np.flatnonzero(replies)
    rows = rows[np.argsort(service.key_codes[rows], kind="stable")]
    keys = service.key_codes[rows]
    is_at_node = service.node_masks[node][rows]
    is_turn = (keys[1:] == keys[:-1]) & (is_at_node[1:] != is_at_node[:-1])
    _, turns_by_key = np.unique(keys[1:][is_turn], return_counts=True)
    return int(turns_by_key.max(initial=0))


def _is_declared_write(function: Function) -> bool:
    # A transaction may only have read, which a follower can serve.
    return function.is_declared and function.writes and not function.is_transaction


def _find_takeovers(service: Service, node: str, outage: Outage) -> list[_Takeover]:
    """Return a takeover to examine for each kind that failed at a node while others served it."""
    # Look from the start of the outage, or of the final phase if that is earlier, until the node
    # answered again or the next fault began.
    from_ns = min(outage.from_ns, service.final_start_ns)
    until_ns = min(outage.served_again_ns or NEVER, outage.period.until_ns)
    during_outage = (
        service.has_ended & (service.started_ns >= from_ns) & (service.ended_ns <= until_ns)
    )
    served_elsewhere = during_outage & service.is_proper_reply & ~service.node_masks[node]
    failed_ns = int(service.started_ns[outage.rows[0]])
    return [
        _Takeover(service, node, kind, failed_ns, during_outage & is_kind)
        for kind, is_kind in service.kind_masks.items()
        if is_kind[outage.rows].any() and (is_kind & served_elsewhere).any()
    ]


class _Takeover:
    """Who served one kind of operation before a node's outage, and who did during it.

    It compares each node's share in `_baselines`, early in the run, with that in `during_outage`.
    The failing node has *lost* its whole initial share, and another node's *gain* is the growth of
    its own.

    If n1 led at first and n2 has replaced it, the sets of operations lie like this:

        first success      fault    n1's last reply              failed_ns
        |-- _baselines ----|        |                            |
        |-- _before_outage ---------|-- n2's early leadership ---|-- during_outage --

    node: the failing node.
    failed_ns: when the first failed operation of the outage began.
    during_outage: the operations of this kind at all nodes, while the outage lasted.
    """

    def __init__(
        self, service: Service, node: str, kind: str, failed_ns: int, during_outage: Booleans
    ) -> None:
        self._service = service
        self._failing_node = node
        self._kind = kind
        self._failed_ns = failed_ns
        self._during_outage = during_outage

    def is_likely(self) -> bool:
        """Return whether the other nodes have gained half of the share that this node lost."""
        nodes = self._service.node_masks
        if all(share > SERVING_SHARE for share in self._initial_shares.values()):
            return False  # all nodes served from the start, so there is no role to hand over

        lost = self._initial_shares[self._failing_node]
        gained = 0.0
        for other in self._other_nodes:
            if (nodes[other] & self._during_outage).any():
                gained += self._measure_gain(other)
            else:  # a node that nobody asked may have taken over too
                gained += max(0.0, lost - self._initial_shares[other])
        return gained >= lost / 2

    def is_proved(self) -> bool:
        """Return whether the takeover is likely, and a primary and a follower changed roles."""
        if not self.is_likely():
            return False

        lost = self._initial_shares[self._failing_node]
        if lost <= FOLLOWER_SHARE:
            # The node served almost nothing at first. If it began as a follower, it may have led
            # for a while, and has now returned to its first role.
            return any(
                self._was_follower(self._failing_node, primary=other) for other in self._other_nodes
            )

        followers = [
            node
            for node in self._other_nodes
            if self._was_follower(node, primary=self._failing_node)
        ]
        gained = sum(map(self._measure_gain, followers))
        return gained >= lost / 2

    # The beginning of the run.

    @cached_property
    def _before_outage(self) -> Booleans:
        """The operations from the first success of any node until the last one of this node."""
        service = self._service
        served = (
            service.node_masks[self._failing_node]
            & service.is_proper_reply
            & (service.ended_ns <= self._failed_ns)
        )
        last_ns = service.ended_ns[served].max(initial=0)
        return self._skip_election(service.has_ended & (service.ended_ns <= last_ns))

    @cached_property
    def _baselines(self) -> list[Booleans]:
        """Samples of operations that show which nodes served at first, the most specific first.

        They are the operations of this kind, those of all reading or all writing kinds, and all
        operations. The wider samples are needed because a rare kind has too few operations.

        A sample counts only if every node was asked in it. All samples come from the first period
        without faults that has such a sample. If no period has one, the list is empty.
        """
        service = self._service
        only_reads = service.meanings[self._kind].only_reads
        is_alike = _select_kinds(service, only_reads=only_reads)

        for period in service.quiet_periods:
            is_within = (service.started_ns >= period.from_ns) & (
                service.ended_ns <= period.until_ns
            )
            operations = self._skip_election(self._before_outage & is_within)
            samples = (
                operations & service.kind_masks[self._kind],
                operations & is_alike,
                operations,
            )
            if baselines := [sample for sample in samples if self._covers_all_nodes(sample)]:
                return baselines
        return []

    @cached_property
    def _initial_shares(self) -> dict[str, float]:
        """The share of successes that each node had at first; 0 if it was not asked."""
        baseline = self._baselines[0] if self._baselines else self._before_outage
        return {
            node: self._measure_share(at_node & baseline)
            for node, at_node in self._service.node_masks.items()
        }

    @property
    def _other_nodes(self) -> list[str]:
        return [node for node in self._initial_shares if node != self._failing_node]

    def _was_follower(self, node: str, *, primary: str) -> bool:
        """Return whether a node followed another one at first. One of them is the failing node."""
        return self._refused_at_first(node, primary) and not self._serve_side_by_side(node, primary)

    def _refused_at_first(self, node: str, primary: str) -> bool:
        """Return whether, in some baseline, a node refused what `primary` served.

        Failures alone do not show that, since a primary's operations fail too, through conflicts.
        So the node's operations are compared with those of primaries on the same keys. It is enough
        if they differ clearly for one baseline and one guess at these keys.
        """
        service = self._service
        # The healthy one of the two may lead during the outage. So its operations at that time are
        # further evidence of how often a primary fails.
        healthy_node = node if primary == self._failing_node else primary
        at_later_primary = self._skip_election(
            service.node_masks[healthy_node] & self._during_outage & ~service.is_final
        )

        for baseline in self._baselines:
            at_first_primary = service.node_masks[primary] & baseline
            for on_led_keys in self._guess_led_keys(at_first_primary):
                at_follower = service.node_masks[node] & baseline & on_led_keys
                at_primaries = (at_first_primary | at_later_primary) & on_led_keys
                if self._fails_unlike_primaries(at_follower, at_primaries):
                    return True
        return False

    def _guess_led_keys(self, at_primary: Booleans) -> Iterator[Booleans]:
        """Yield two guesses at the keys that a primary led, each as the operations on these keys.

        It may have led all keys or, if there are shards, only those that it served. A node that
        served nothing led nothing.
        """
        service = self._service
        served_keys = service.key_codes[at_primary & service.is_proper_reply]
        if len(served_keys):
            yield service.has_ended  # the operations on all keys
            yield np.isin(service.key_codes, served_keys)

    def _fails_unlike_primaries(self, at_follower: Booleans, at_primaries: Booleans) -> bool:
        """Return whether nearly all of a node's operations failed, unlike those of primaries.

        If primaries failed in 2 of 9 operations, their rate is taken as 2.5 / 10. Three failures of
        the node then have the chance 0.016, which is above `FOLLOWER_CHANCE`. Four are enough.
        """
        if self._measure_share(at_follower) > FOLLOWER_SHARE:
            return False

        failed = ~self._service.is_proper_reply
        # Estimate how often a primary fails. Half a failure is added so that the rate is never 0: a
        # few successes do not show that conflicts are impossible.
        primary_failures = int((at_primaries & failed).sum()) + 0.5
        usual_failure_rate = primary_failures / (int(at_primaries.sum()) + 1)
        follower_failures = int((at_follower & failed).sum())
        chance_as_primary = usual_failure_rate**follower_failures
        return chance_as_primary <= FOLLOWER_CHANCE

    def _serve_side_by_side(self, node: str, other: str) -> bool:
        """Return whether two nodes ever took turns in serving a key, while no fault was active.

        Then neither follows the other. One that failed at first may just have started slowly.
        """
        service = self._service
        at_either = service.node_masks[node] | service.node_masks[other]
        served = at_either & service.kind_masks[self._kind] & service.is_proper_reply
        # After a partition, a former primary needs a moment to learn of its successor.
        step_down_ns = failover_s(service.evidence.facts, service.bound_s) * NS

        for period in service.quiet_periods:
            follows_fault = bool(period.after_fault)
            from_ns = period.from_ns + (step_down_ns if follows_fault else 0)
            is_within = (service.started_ns >= from_ns) & (service.ended_ns <= period.until_ns)
            if _count_most_turns(service, served & is_within, node) >= TURNS:
                return True
        return False

    # Shares of successes.

    def _measure_gain(self, node: str) -> float:
        """Return by how much a node's share of successes has grown during the outage."""
        operations = self._skip_election(self._service.node_masks[node] & self._during_outage)
        share = self._measure_share(operations)
        if share > 0 and self._was_follower(node, primary=self._failing_node):
            # A successor may itself fail for a while after healing, which is judged separately. So
            # its share right after it took over counts instead, if that is higher.
            share = max(share, self._measure_share(self._select_early_leadership(node)))
        return max(0.0, share - self._initial_shares[node])

    def _select_early_leadership(self, node: str) -> Booleans:
        """Return a successor's operations from the old primary's last answer until the outage."""
        service = self._service
        replaced_ns = service.ended_ns[self._before_outage].max(initial=0)
        is_between = (service.started_ns > replaced_ns) & (service.started_ns < self._failed_ns)
        return self._skip_election(
            service.select(self._kind, node) & service.has_ended & is_between
        )

    def _measure_share(self, operations: Booleans) -> float:
        replies = int((operations & self._service.is_proper_reply).sum())
        return replies / max(1, int(operations.sum()))

    def _covers_all_nodes(self, operations: Booleans) -> bool:
        return all((operations & at_node).any() for at_node in self._service.node_masks.values())

    def _skip_election(self, operations: Booleans) -> Booleans:
        """Leave out the failures before the first success, when nobody had been elected yet."""
        service = self._service
        elected_ns = service.ended_ns[operations & service.is_proper_reply].min(initial=NEVER)
        later: Booleans = operations & (service.ended_ns >= elected_ns)
        return later
