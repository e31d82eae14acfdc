"""Finds the servers behind a load balancer that the final reads have not reached.

The problem: to see that replicas agree, a workload reads a key through the clients of every node. A
load balancer may send all these reads to one server. But not every server that has ever answered
can be asked again: a former leader cannot, nor one that holds another shard.

The method: clients report in `served_by` which server answered. A *return* is a read that goes back
to an earlier server after another server has answered for the same key. The sequence n1, n2, n1, n2
has two returns. A failover (n1, n1, n2, n2) has none, and neither has a key that stays on its
shard. So frequent returns reveal a load balancer. The servers that took turns, here n1 and n2, form
a *pool*.

If a final read of a key was answered by a member of a pool of three, then three different servers
must answer for that key. They need not be the same three, because a failover may replace members of
the pool. If several pools apply, the largest counts. A server that begins to answer only after
another has stopped is its successor, so n2, n3, n2, n3, n1, n3, n1 shows pools of two.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.analysis.recovery.kinds import LEAST_SAMPLE
from splitbrain.analysis.recovery.model import Service, find_by_group
from splitbrain.analysis.recovery.node_events import NodeEvents
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.value import Value

ELSEWHERE_SHARE = 0.25
"""A load balancer is considered only if more than this share of the reads were answered by a node
other than the one that their client was assigned to."""
LEAST_RETURNS = 3
"""Reads count as balanced if they have at least `LEAST_RETURNS + share * possible returns` returns,
where the share is one of the two below."""
HEALTHY_RETURN_SHARE = 0.05
"""The share of returns that shows balancing in the reads of all clients, on a healthy system."""
CLIENT_RETURN_SHARE = 0.15
"""The share of returns that shows balancing in the reads of single clients. It is higher, because
it must also hold under faults that make leaders change often."""

Pool = frozenset[str]


@dataclass(frozen=True, slots=True)
class PartlyReadKey:
    """A key that too few servers have answered."""

    key: Value
    unread_servers: frozenset[str]


def find_partly_read_keys(service: Service, from_ns: int, until_ns: int) -> list[PartlyReadKey]:
    """Return the keys of a round of final reads that some server has not answered since it began.

    A key that the round read only once is left out: the workload does not compare its replicas.
    """
    if not service.evidence.knows_servers:
        return []

    history = service.history
    reads = service.is_ok & service.is_read
    # Transactions have no key, and so a negative code. Two of them need not read the same data.
    reads &= service.key_codes >= 0
    pools = _find_pools(service, reads)
    if not pools:
        return []

    rows_by_key = service.group_by_key(np.flatnonzero(reads & (service.started_ns >= from_ns)))
    partly_read = []
    for rows in sorted(key_rows.tolist() for key_rows in rows_by_key):
        functions = [history.f.value(row) for row in rows if service.started_ns[row] < until_ns]
        # The round compares replicas if it used the same function on the key more than once.
        is_compared = len(functions) > len(set(map(str, functions)))
        servers = {str(history.node.value(row)) for row in rows}
        # Take the largest pool that any of the answers came from.
        pool = next((pool for pool in pools if pool & servers), Pool())
        if is_compared and len(servers) < len(pool):
            partly_read.append(PartlyReadKey(history.key.value(rows[0]), pool - servers))
    return partly_read


def _find_pools(service: Service, reads: Booleans) -> list[Pool]:
    """Return the pools, the largest first, without the servers that need not serve again."""
    if _count_served_elsewhere(service, reads) <= ELSEWHERE_SHARE * reads.sum():
        return []

    # A fault may move the leader, so only reads between the same two fault events are compared.
    fault_times_ns = sorted(event.time_ns for _, event in service.evidence.faults or ())
    intervals = np.searchsorted(fault_times_ns, service.started_ns)
    successions_ns = _list_successions_ns(service, reads, intervals)
    lineups = np.searchsorted(successions_ns, service.started_ns, "right")
    by_key = [service.key_codes, intervals, lineups]
    by_client = [*by_key, service.history.process]
    pools = _find_alternating_servers(
        service, reads & _select_healthy(service), by_key, HEALTHY_RETURN_SHARE
    )
    pools |= _find_alternating_servers(service, reads, by_client, CLIENT_RETURN_SHARE)

    exempt = NodeEvents(service).exempt
    return sorted((pool - exempt for pool in pools), key=lambda pool: (-len(pool), sorted(pool)))


def _list_successions_ns(service: Service, reads: Booleans, intervals: Integers) -> Integers:
    """Return when a server first answered in an interval, after another's last answer in it.

    Enough reads must follow to show that the other one has really stopped.
    """
    servers = service.history.node
    started_ns = service.started_ns
    stints = intervals * (len(servers.dictionary) + 1) + servers.items
    first_ns = find_by_group(stints, np.minimum, started_ns, reads)
    last_ns = find_by_group(stints, np.maximum, started_ns, reads)
    first_stop_ns = find_by_group(intervals, np.minimum, last_ns, reads)
    reads_so_far = np.cumsum(reads)
    later_reads = find_by_group(intervals, np.maximum, reads_so_far, reads) - reads_so_far
    is_successor = (first_ns > first_stop_ns) & (later_reads >= LEAST_SAMPLE)
    return np.sort(started_ns[reads & is_successor & (started_ns == first_ns)])


def _count_served_elsewhere(service: Service, reads: Booleans) -> int:
    """Count the reads that another node answered than the one that their client was given."""
    return sum(
        int((reads & at_node & ~service.select_served_by([node])).sum())
        for node, at_node in service.node_masks.items()
    )


def _select_healthy(service: Service) -> Booleans:
    """Return the operations at times when no deposed leader is expected to answer any more.

    These are the time before the first fault, the final phase, and each later period without faults
    once the recovery bound has passed in it.
    """
    due_ns = np.array([period.from_ns + service.bound_ns for period in service.quiet_periods])
    has_recovered = service.met_no_fault & (service.started_ns >= due_ns[service.period_indexes])
    is_healthy: Booleans = service.is_final | (service.period_indexes == 0) | has_recovered
    return is_healthy


def _find_alternating_servers(
    service: Service, reads: Booleans, columns: Sequence[Integers], least_share: float
) -> set[Pool]:
    """Return the sets of servers that took turns; none if too few reads returned to a server.

    Reads that agree in all `columns` form a series, and only turns within a series count.
    """
    # The arrays below have one element for each read, sorted by series.
    rows, series = _sort_into_series(np.flatnonzero(reads), columns)
    servers = service.history.node
    # Encode each pair of a series and a server as one integer.
    series_and_server = series * (len(servers.dictionary) + 1) + servers.items[rows]

    is_first_visit = _mark_first_occurrences(series_and_server)
    differs_from_previous = np.diff(series_and_server, prepend=0) != 0
    is_return = differs_from_previous & ~is_first_visit
    if is_return.sum() < LEAST_RETURNS + least_share * _count_possible_returns(series):
        return set()

    # Each series that has a return gives a pool: all servers that answered in it.
    pools_by_series: dict[int, set[str]] = defaultdict(set)
    adds_server = is_first_visit & np.isin(series, series[is_return])
    for series_number, row in zip(series[adds_server], rows[adds_server], strict=True):
        pools_by_series[int(series_number)].add(str(servers.value(int(row))))
    return {frozenset(pool) for pool in pools_by_series.values()}


def _sort_into_series(rows: Integers, columns: Sequence[Integers]) -> tuple[Integers, Integers]:
    """Return the rows sorted by series, and the number of each row's series, such as 0, 0, 1, 1.

    Within a series, the rows keep the order of the history.
    """
    rows = rows[np.lexsort([column[rows] for column in columns])]
    begins_series = np.zeros(len(rows), np.bool_)
    for column in columns:
        begins_series[1:] |= np.diff(column[rows]) != 0
    return rows, np.cumsum(begins_series)


def _mark_first_occurrences(numbers: Integers) -> Booleans:
    _, first_positions = np.unique(numbers, return_index=True)
    is_first = np.zeros(len(numbers), np.bool_)
    is_first[first_positions] = True
    return is_first


def _count_possible_returns(series: Integers) -> int:
    """Count the reads that could be returns, which the first two of a series cannot."""
    # `series` is sorted, so a read is at least the third of its series if the read two places
    # before it belongs to the same series.
    return int((series[2:] == series[:-2]).sum())
