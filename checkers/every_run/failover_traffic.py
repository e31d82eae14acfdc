"""Finds out who served the clients during an absence, and when the healthy nodes took over.

In an *absence*, some nodes are away, and the others, the *rest*, must serve. A node that is away is
*isolated* if it still runs, but is cut off from the rest. Each client is assigned to a node, but
may be served by another, for example after a redirect. So an isolated node may go on serving the
clients of the rest, and its successes must not be taken for a failover.

For example, the primary n1 is cut off from n2 and n3 at 5 s:

- If n2 accepts a write at 7 s, that is the *takeover*.
- If all clients keep writing to n1, then n2 is never asked. The takeover is then the time from
  which the system names n2 or n3 as a leader. If it never does, there is none.

The arrays of `Service` have one element for each row of the history.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from functools import cached_property

import numpy as np

from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.leader_notes import read_leader_notes
from splitbrain.core.value import from_canonical
from splitbrain.service.absences import Absence
from splitbrain.service.model import NEVER, Service


@dataclass(frozen=True, slots=True, kw_only=True)
class Traffic:
    """The operations during one absence, as rows of the history."""

    rows: Integers
    """All of them, except those of isolated nodes' clients that the rest did not serve."""
    rest_rows: Integers
    """`rows` without the successes at isolated nodes."""
    isolated_writes: Integers
    """The writes that isolated nodes accepted before the takeover."""
    takeover_ns: int | None
    """None if the rest never took over."""
    clients_stay_isolated: bool
    """Whether an isolated node still served clients after the takeover or the recovery bound."""


class TrafficReader:
    """Reads the traffic of each absence in one run."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def read(self, absence: Absence) -> Traffic:
        service = self._service
        rows = self._select_operations(absence)
        is_isolated_success = service.is_ok[rows] & self._were_served_by(absence.isolated, rows)
        rest_rows = rows[~is_isolated_success]
        isolated_rows = rows[is_isolated_success]

        takeover_ns = self._find_takeover_ns(absence, rest_rows, isolated_rows)
        is_before_takeover = service.ended_ns[isolated_rows] < (takeover_ns or NEVER)
        is_write = self._shows_takeover[isolated_rows]
        late_ns = min(absence.from_ns + service.bound_ns, takeover_ns or NEVER)
        return Traffic(
            rows=rows,
            rest_rows=rest_rows,
            isolated_writes=isolated_rows[is_write & is_before_takeover],
            takeover_ns=takeover_ns,
            clients_stay_isolated=bool((service.ended_ns[isolated_rows] >= late_ns).any()),
        )

    def _select_operations(self, absence: Absence) -> Integers:
        """Return the rows of the operations that began and ended during an absence.

        An operation from a client of an isolated node is included only if the rest served it.
        """
        service = self._service
        is_within = (service.started_ns >= absence.from_ns) & (service.ended_ns <= absence.until_ns)
        rows = np.flatnonzero(is_within & service.has_ended)
        reached_rest = self._were_served_by(absence.rest, rows)
        in_absence: Integers = rows[reached_rest | ~service.select_clients(absence.isolated)[rows]]
        return in_absence

    def _were_served_by(self, nodes: Collection[str], rows: Integers) -> Booleans:
        """Return which rows the history credits to one of these nodes, whoever sent them."""
        servers = self._service.history.node
        matches = [from_canonical(name) in nodes for name in servers.dictionary]
        # A row without a node has the code -1, which selects the appended False.
        return np.array([*matches, False])[servers.items[rows]]

    def _find_takeover_ns(
        self, absence: Absence, rest_rows: Integers, isolated_rows: Integers
    ) -> int | None:
        """Return when the rest first took a write, or had a primary that clients did not use.

        Return None if neither happened.
        """
        write_rows = rest_rows[self._shows_takeover[rest_rows]]
        times_ns: list[int] = self._service.ended_ns[write_rows].tolist()
        wrote_to_isolated_node = self._shows_takeover[isolated_rows].any()
        if wrote_to_isolated_node:
            times_ns += self._find_leader_times_ns(absence)
        return min(times_ns, default=None)

    def _find_leader_times_ns(self, absence: Absence) -> Iterator[int]:
        """Yield the times in an absence from which the system named one of the rest as a leader."""
        reports = [*read_leader_notes(self._service.evidence.notes)]
        # Each report holds until the next one.
        ends_ns = [time_ns for time_ns, _, _ in reports[1:]] + [NEVER]
        for (from_ns, leaders, _), until_ns in zip(reports, ends_ns, strict=False):
            overlaps = from_ns <= absence.until_ns and until_ns > absence.from_ns
            if overlaps and leaders & absence.rest:
                yield max(from_ns, absence.from_ns)

    @cached_property
    def _shows_takeover(self) -> Booleans:
        """The mask of the successes that prove a takeover if the rest served them.

        Only writes count, because reads may work without a leader. If the run has no successful
        write at all, every success counts.
        """
        service = self._service
        writes = service.is_ok & service.meanings.rows(
            service.history, lambda function: not function.only_reads
        )
        return writes if writes.any() else service.is_ok
