"""Counts the nodes that serve a kind of operation, before the faults and after them.

The problem: a former primary is right to refuse requests, and a broken node does the same.

The method: compare how many nodes serve, not which. If n1 alone took writes before the faults and
n2 alone does now, the system is no worse. If all three did and n1 has stopped, it is.

A node counts as serving before the faults unless it clearly was a *follower*: it answered nothing,
and failed too often for the conflicts that the other nodes had. With a primary for each shard, all
nodes answer something. The count is then taken for each key, and is 1.

Sets of operations are masks over the history, or arrays of its rows.
"""

from collections.abc import Collection, Sequence
from functools import cache

import numpy as np

from splitbrain.analysis.recovery.chance import Tally, estimate_chance
from splitbrain.analysis.recovery.kinds import LEAST_SAMPLE
from splitbrain.analysis.recovery.model import NEVER, Outage, Service
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.episode import failover_s
from splitbrain.core.load_meter import NS

FOLLOWER_CHANCE = 0.01
"""A follower's failures must be at most this likely for a node that serves."""
SERVING_SHARE = 0.6
"""A node that answers more than this share of its requests serves all keys. A follower stays below
it, and so does a node that leads only one of several shards."""


def _list_baselines(service: Service, kind: str) -> list[Integers]:
    """Return the operations before the faults of a kind, of similar kinds, and of all kinds.

    Kinds are similar if both only read, or both do not. A rare kind needs the wider baselines.
    """
    is_similar = service.is_read == service.meanings[kind].only_reads
    selections = (service.kind_masks[kind], is_similar, service.has_ended)
    return [np.flatnonzero(selected & service.is_before_faults) for selected in selections]


def find_baseline(service: Service, kind: str) -> Integers:
    """Return the narrowest baseline of a kind in which every node was asked often enough."""
    nodes = service.node_masks.values()
    own, similar, widest = _list_baselines(service, kind)
    for rows, least_size in ((own, LEAST_SAMPLE), (similar, 1)):
        if len(rows) >= least_size and all(at_node[rows].any() for at_node in nodes):
            return rows
    return widest


def _count_servers(service: Service, rows: Integers) -> int:
    # Mark the operations at a node that has answered them on their key, or on any key.
    answered = rows[service.is_proper_reply[rows]]
    keys = service.key_codes[rows]
    is_at_primary = np.zeros(len(rows), np.bool_)
    is_at_server = np.zeros(len(rows), np.bool_)
    served_keys: list[int] = []
    for at_node in service.node_masks.values():
        own_keys = np.unique(service.key_codes[answered[at_node[answered]]])
        is_at_primary |= at_node[rows] & np.isin(keys, own_keys)
        is_at_server |= at_node[rows] & bool(len(own_keys))
        served_keys += own_keys.tolist()

    has_one_server_per_key = len(served_keys) == len({*served_keys})
    is_at_other = ~is_at_primary & np.isin(keys, served_keys)
    if has_one_server_per_key and _are_followers(
        service, rows[is_at_other], rows[is_at_primary], choices=len(served_keys)
    ):
        return 1
    return sum(
        not _are_followers(service, rows[at_node[rows] & ~is_at_server], rows[is_at_server], 1)
        for at_node in service.node_masks.values()
    )


def _are_followers(service: Service, refused: Integers, at_servers: Integers, choices: int) -> bool:
    """Return whether so many failures in a row are unlike those of the nodes that serve.

    choices: how many of these nodes' answers were used to choose them, and so prove nothing.
    """
    failures, attempts = Tally.of(~service.is_proper_reply[at_servers])
    usual = Tally(failures, max(failures, attempts - choices))
    return estimate_chance(Tally(len(refused), len(refused)), usual) <= FOLLOWER_CHANCE


def _list_weak_nodes(service: Service, kind: str) -> Collection[str]:
    """Return the nodes that were not seen to answer most requests before the faults."""
    rows = find_baseline(service, kind)
    return [
        node
        for node, at_node in service.node_masks.items()
        if service.is_proper_reply[rows[at_node[rows]]].sum() <= SERVING_SHARE * at_node[rows].sum()
    ]


def list_others(service: Service, outage: Outage) -> dict[str, Sequence[str]]:
    """Return the nodes that served meanwhile, for each failing kind that had any."""
    # Look from the start of the outage, or of the final phase if that is earlier, until the
    # node answered again or the next fault began.
    from_ns = min(outage.from_ns, service.final_start_ns)
    until_ns = min(outage.served_again_ns or NEVER, outage.period.until_ns)
    served = service.is_proper_reply & (service.started_ns >= from_ns)
    served &= (service.ended_ns <= until_ns) & ~service.node_masks[str(outage.node)]
    return {
        kind: [node for node, at_node in service.node_masks.items() if at_node[rows].any()]
        for kind, is_kind in service.kind_masks.items()
        if is_kind[outage.rows].any() and (rows := is_kind & served).any()
    }


def may_have_swapped_parts(service: Service, outage: Outage) -> bool:
    """Return whether a former follower may serve now, or this node may have been one."""
    is_meanwhile = service.started_ns >= outage.from_ns
    unasked = [node for node, at in service.node_masks.items() if not at[is_meanwhile].any()]
    others_by_kind = list_others(service, outage)
    at_node = service.node_masks[str(outage.node)]
    was_silent = not service.is_proper_reply[at_node & service.is_before_faults].any()
    return bool(others_by_kind) and all(
        was_silent or not {*others, *unasked}.isdisjoint(_list_weak_nodes(service, kind))
        for kind, others in others_by_kind.items()
    )


class Servers:
    """The questions that need the count of servers before the faults, which is costly."""

    def __init__(self, service: Service) -> None:
        self._service = service
        self._are_followers_declared = service.facts.followers_refuse
        self.count_before_faults = cache(self._count_before_faults)

    def _count_before_faults(self, kind: str) -> int:
        """Return how many nodes served a kind of operation on the same key."""
        if self._are_followers_declared and _list_weak_nodes(self._service, kind):
            return 1
        return min(
            _count_servers(self._service, rows) for rows in _list_baselines(self._service, kind)
        )

    # During the outage of a node.

    def has_swapped_parts(self, outage: Outage) -> bool:
        """Return whether as many nodes serve as before the faults, although this one does not."""
        others_by_kind = list_others(self._service, outage)
        are_enough = all(
            len(others) >= max(self.count_before_faults(kind), self._count_side_by_side(kind))
            for kind, others in others_by_kind.items()
        )
        return bool(others_by_kind) and are_enough and not self.still_leads(outage)

    def still_leads(self, outage: Outage) -> bool:
        """Return whether a failing node shows in the final phase that it is no follower.

        It does if it serves something that only one node served before the faults. For example, it
        may grant a lock, and never release it.
        """
        service = self._service
        served = service.node_masks[str(outage.node)] & service.history.took_effect
        served &= service.started_ns >= max(service.final_start_ns, outage.from_ns)
        return outage.is_open and any(
            (served & is_kind).any() and self.count_before_faults(kind) == 1
            for kind, is_kind in service.kind_masks.items()
        )

    def _count_side_by_side(self, kind: str) -> int:
        """Return the most nodes that served a kind in both halves of any time without faults.

        This corrects the count for a peer that started slowly, and so looked like a follower. It is
        0 if no node looked like one.
        """
        service = self._service
        is_answer = service.kind_masks[kind] & service.is_proper_reply
        answering = np.unique(service.node_indexes[is_answer & service.is_before_faults])
        if self._are_followers_declared or len(answering) == len(service.node_masks):
            return 0

        # After a partition, a former primary needs a moment to learn of its successor.
        step_down_ns = failover_s(service.evidence.facts, service.bound_s) * NS
        counts = []
        for period in service.quiet_periods:
            is_within = service.started_ns >= period.from_ns + step_down_ns
            is_within &= service.ended_ns <= min(period.until_ns, service.final_start_ns)
            first, second = np.array_split(service.node_indexes[is_answer & is_within], 2)
            counts.append(len(np.intersect1d(first, second)))
        return max(counts)

    # In a sample of operations.

    def leave_out_followers(self, kind: str, rows: Integers, has_failed: Booleans) -> Integers:
        """Return the operations of a kind that count for the share of failures.

        They are those at the best nodes, as many as served before the faults. If more nodes than
        that answer, each leads some shards, or has led for a while. Then a refusal counts only if
        the next answer on its key comes from the same node.
        """
        service = self._service
        count = self.count_before_faults(kind)
        ranked = service.rank_nodes(rows, has_failed)
        answering = [node_rows for node_rows in ranked.values() if not has_failed[node_rows].all()]
        if len(answering) <= count:
            return np.sort(np.concatenate([rows[:0], *[*ranked.values()][:count]]))

        rows = service.sort_by_key(np.sort(np.concatenate(answering)))
        answer_positions = np.flatnonzero(~has_failed[rows])
        next_index = np.searchsorted(answer_positions, np.arange(len(rows)))
        next_answers = rows[answer_positions[np.minimum(next_index, len(answer_positions) - 1)]]
        is_at_primary = (service.key_codes[next_answers] == service.key_codes[rows]) & (
            service.node_indexes[next_answers] == service.node_indexes[rows]
        )
        return np.sort(rows[is_at_primary | service.has_unknown_outcome[rows]])
