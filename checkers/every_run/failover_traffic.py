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

from collections.abc import Iterator

import numpy as np

from splitbrain.analysis.recovery.absences import Absence
from splitbrain.analysis.recovery.model import NEVER, Service
from splitbrain.core.leader_notes import read_leader_notes


class Traffic:
    """The operations during one absence, as rows of the history."""

    def __init__(self, service: Service, absence: Absence) -> None:
        is_within = (service.started_ns >= absence.from_ns) & (service.ended_ns <= absence.until_ns)
        counts = service.select_served_by(absence.rest) | ~service.select_clients(absence.isolated)
        self.rows = np.flatnonzero(is_within & service.has_ended & counts)
        """All of them, except those of isolated nodes' clients that the rest did not serve."""

        is_isolated_success = service.is_ok & service.select_served_by(absence.isolated)
        isolated_rows = self.rows[is_isolated_success[self.rows]]
        self.rest_rows = self.rows[~is_isolated_success[self.rows]]
        """`rows` without the successes at isolated nodes."""

        # Only writes prove a takeover, because reads may work without a leader. If the run has no
        # successful write at all, every success counts.
        is_proof = service.is_ok & ~service.is_read
        if not is_proof.any():
            is_proof = service.is_ok
        times_ns: list[int] = service.ended_ns[self.rest_rows[is_proof[self.rest_rows]]].tolist()
        if is_proof[isolated_rows].any():
            times_ns += _find_leader_times_ns(service, absence)
        self.takeover_ns = min(times_ns, default=None)
        """When the rest first took a write, or had a primary that clients did not use; None if it
        never took over."""

        is_before_takeover = service.ended_ns[isolated_rows] < (self.takeover_ns or NEVER)
        self.isolated_writes = isolated_rows[is_proof[isolated_rows] & is_before_takeover]
        """The writes that isolated nodes accepted before the takeover."""
        late_ns = min(absence.from_ns + service.bound_ns, self.takeover_ns or NEVER)
        self.clients_stay_isolated = bool((service.ended_ns[isolated_rows] >= late_ns).any())
        """Whether an isolated node still served clients after the takeover or the bound."""


def _find_leader_times_ns(service: Service, absence: Absence) -> Iterator[int]:
    """Yield the times in an absence from which the system named one of the rest as a leader."""
    reports = [*read_leader_notes(service.evidence.notes)]
    # Each report holds until the next one.
    ends_ns = [time_ns for time_ns, _, _ in reports[1:]] + [NEVER]
    for (from_ns, leaders, _), until_ns in zip(reports, ends_ns, strict=False):
        overlaps = from_ns <= absence.until_ns and until_ns > absence.from_ns
        if overlaps and leaders & absence.rest:
            yield max(from_ns, absence.from_ns)
