"""Asks a system whether all nodes have rejoined since the last fault.

A system that sets `tolerates_after_faults = False` declares that a node which has had a fault may
be unable to help in the next failover. Checkers then skip every failover that needs such a node,
and soon every node has had a fault. To judge failovers again, they need proof that the nodes have
rejoined. That a node serves clients is no proof, since it may only forward their requests.

So between faults, this module calls the system's `all_rejoined` until it returns True. That answer
is the *proof*. It holds until the next fault begins, and is recorded for the checker in the first
event of that fault. Nodes that have not yet noticed a short fault would also claim to have
rejoined, so the first query waits until `failover_s` has passed since the fault hit.
"""

from collections.abc import Callable, Sequence
from concurrent.futures import Future
from dataclasses import dataclass

from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.journal import FaultEvent, FaultState

PAUSE_S = 1.0
"""The time between two queries. It is also the least wait after a healing, which lets a resumed
node notice that it was paused."""


@dataclass(slots=True, kw_only=True)
class RejoinWatch:
    """Follows one run. One thread may call `poll` while another reads the result."""

    start_query: Callable[[], Future[bool]]
    now_ns: Callable[[], int]
    events: Sequence[FaultEvent]
    """The scheduler's list, which grows during the load."""
    earlier_faults: Sequence[FaultLife]
    """The faults of earlier runs on the same daemons."""
    failover_s: float
    pace: float = 1.0
    _query: Future[bool] | None = None
    _next_query_ns: float = 0.0
    _faults_at_query: int = 0
    """How many faults had begun when the current query was started."""
    _faults_at_proof: int = 0
    """How many faults had begun when the system last said yes."""

    def has_proof(self) -> bool:
        """Return whether there were faults, and all nodes have rejoined since the last one."""
        return self._faults_at_proof > 0 and not self.lacks_proof()

    def lacks_proof(self) -> bool:
        """Return whether there was a fault after which a node may not have rejoined.

        Before the first fault, both this and `has_proof` are false.
        """
        return self._faults_at_proof != self._count_faults()

    def poll(self) -> None:
        """Take an answer that has come, and ask again if that is due. It never waits."""
        if self._query is None and self.now_ns() >= self._next_query_ns:
            # Counted first, so that a fault which begins from now on voids the answer.
            self._faults_at_query = self._count_faults()
            if self.lacks_proof() and self._are_faults_over():
                self._query = self.start_query()

        if self._query is not None and self._query.done():
            if self._query.exception() is None and self._query.result() is True:
                self._faults_at_proof = self._faults_at_query
            self._query = None
            self._next_query_ns = self.now_ns() + PAUSE_S * 1e9

    def _count_faults(self) -> int:
        begun = sum(event.state == FaultState.INJECTING for event in self.events)
        return len(self.earlier_faults) + begun

    def _are_faults_over(self) -> bool:
        """Return whether all faults are healed, and the nodes had the time to notice them."""
        paced_second_ns = self.pace * 1e9
        for fault in (*self.earlier_faults, *fault_lives(enumerate(self.events))):
            if fault.begun_ns is None:
                continue
            if fault.healed_ns is None:
                return False

            # `latest_ns` is the time by which the fault had certainly hit its nodes.
            noticed_ns = fault.latest_ns + self.failover_s * paced_second_ns
            if self.now_ns() < max(noticed_ns, fault.healed_ns + PAUSE_S * paced_second_ns):
                return False
        return True
