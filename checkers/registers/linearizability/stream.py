"""Check linearizability of registers while operations arrive, with bounded memory.

A *cluster* is the write of a value together with its reads. One cluster must precede another if its
earliest end is before the other's latest start. Two clusters that must each precede the other are a
violation. Times are indexes in the journal. For example:

    write(1) from 0 to 1,  write(2) from 2 to 3,  a read of 1 from 4 to 5

    cluster   earliest end   latest start
    1         1              4
    2         3              2

The cluster of 1 precedes that of 2 (1 < 2), and also follows it (3 < 4). So the read is stale.

A cluster is kept as long as an operation can still return its value. Its constraints only grow: the
first completion fixes its earliest end, and its latest start only increases. So a violation is
found at the first completion that proves it, and the proof is final.

The check is exact for reads and writes of unique values. A compare-and-set counts as a read of the
expected value and a write of the new one: a violation found this way is real, but the rule that
nothing may come between the two is not checked. The stream stops checking (*following*) a key if a
value that still has a cluster is written again, or if the key gets an unsupported operation, such
as an append. The check at the end of the run covers these keys.
"""

from collections.abc import Iterable
from dataclasses import dataclass, field
from math import inf

from splitbrain.checkers.shared.observations import (
    get_observed_value,
    get_written_value,
    is_well_formed,
)
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly

_BEFORE_ALL = -1

_REPLACED = "another value had replaced that one before it began"


@dataclass(slots=True)
class _Cluster:
    """A value of a key.

    first_end, last_start: earliest end and latest start of the operations that set or saw it.
    """

    first_end: float
    """Infinite until an operation that set or saw the value has succeeded."""
    last_start: int
    is_being_written: bool = False
    """The operation that set it has not completed yet."""
    is_seen: bool = False
    """An operation certainly saw it."""
    is_taken: bool = False
    """A successful compare-and-set has replaced this value. Since the value was written only once,
    no second one may do so."""


@dataclass(slots=True)
class _Key:
    """One register."""

    clusters: dict[str, _Cluster]
    """By value; empty once the key is no longer followed."""
    running_observers: set[int] = field(default_factory=set)
    """The `invoke_index` of each read and compare-and-set that has not completed yet."""
    retired_start: float = -inf
    """The greatest `last_start` among the clusters that `_retire` dropped. A cluster with an
    earlier `first_end` precedes one of them, so its value cannot be returned any more either."""
    is_followed: bool = True

    def record(self, operation: Operation) -> str | None:
        """Add an invocation or a completion; return what is wrong with it, if anything."""
        if not self.is_followed:
            return None
        if operation.f not in ("read", "write", "cas") or not is_well_formed(operation):
            self._give_up()
            return None

        # Without an outcome and an end, this is the invocation.
        if operation.outcome is Outcome.INFO and operation.complete_index is None:
            self._invoke(operation)
            return None

        problem = self._complete(operation)
        self.running_observers.discard(operation.invoke_index)
        if operation.complete_index is not None:
            self._retire(operation.complete_index)
        return problem

    def _give_up(self) -> None:
        self.is_followed = False
        self.clusters.clear()
        self.running_observers.clear()

    def _invoke(self, operation: Operation) -> None:
        if operation.f in ("read", "cas"):
            self.running_observers.add(operation.invoke_index)
        new_value = _get_new_value(operation)

        # If a value is written again while it is still tracked, its reads have no certain writer.
        if new_value in self.clusters:
            self._give_up()
        elif new_value is not None:
            self.clusters[new_value] = _Cluster(inf, operation.invoke_index, is_being_written=True)

    def _complete(self, operation: Operation) -> str | None:
        """Record a completion, and return the violation that it proves, if any."""
        new_value = _get_new_value(operation)
        end = operation.complete_index
        written = None if new_value is None else self.clusters.get(new_value)
        if written is not None:
            written.is_being_written = False

        # An unknown outcome proves nothing. The cluster stays, since the write may yet be seen.
        if operation.outcome is Outcome.INFO or end is None:
            return None
        if operation.outcome is Outcome.FAIL or not operation.applied:
            # The operation had no effect, so nobody may have seen its value.
            if new_value is not None:
                self.clusters.pop(new_value, None)
            return "its value was seen" if written is not None and written.is_seen else None

        problem = self._check_value_seen(operation, end)
        if problem is None and written is not None:
            problem = self._extend_cluster(written, operation.invoke_index, end)
        return problem

    def _check_value_seen(self, operation: Operation, end: int) -> str | None:
        """Check the value that a read returned, or that a compare-and-set expected."""
        if operation.f == "write":
            return None
        cluster = self.clusters.get(canonical(get_observed_value(operation)))
        if cluster is None:
            return "that value had been replaced, or was never written"
        if _get_new_value(operation) is not None:
            if cluster.is_taken:
                return "another compare-and-set had taken the value that it expected"
            cluster.is_taken = True

        cluster.is_seen = True
        problem = self._extend_cluster(cluster, operation.invoke_index, end)
        # `_extend_cluster` compares only with the clusters that are still kept. The value may also
        # have been replaced by one whose cluster `_retire` has dropped.
        return _REPLACED if cluster.first_end < self.retired_start else problem

    def _extend_cluster(self, cluster: _Cluster, begun: int, end: int) -> str | None:
        """Add an operation's times to a cluster, and report a conflict with another cluster."""
        first_end = cluster.first_end = min(cluster.first_end, end)
        last_start = cluster.last_start = max(cluster.last_start, begun)
        for other in self.clusters.values():
            if (
                other is not cluster
                and first_end < other.last_start
                and other.first_end < last_start
            ):
                return _REPLACED
        return None

    def _retire(self, now: int) -> None:
        """Drop values that no operation can return any more without a violation.

        For example, write(2) began after write(1) had ended, and has succeeded. A read that
        overlaps write(2) may still return 1. Once all such reads have ended, the cluster of 1 is
        dropped, and a later read of 1 is reported because its value has no cluster.
        """
        # A value is *established* if its write is over, and it was present before every running
        # read began.
        oldest_running = min(self.running_observers, default=now)
        established = [
            (value, cluster)
            for value, cluster in self.clusters.items()
            if cluster.first_end < oldest_running and not cluster.is_being_written
        ]

        # Such a value is replaced for good if it must precede another established or retired one.
        latest_start = max((cluster.last_start for _, cluster in established), default=-inf)
        latest_start = max(latest_start, self.retired_start)
        for value, cluster in established:
            precedes_latest = cluster.first_end < latest_start
            is_latest = cluster.last_start == latest_start
            if precedes_latest and not is_latest:
                del self.clusters[value]
                self.retired_start = max(self.retired_start, cluster.last_start)


class RegisterStream:
    """Follows the registers of a run.

    initial: the value of every key before the first operation.
    violation: the first one that was proved. Later operations cannot refute it.
    """

    def __init__(self, initial: Value = None) -> None:
        self._initial = canonical(initial)
        self._keys: dict[str, _Key] = {}
        self._phrases = Phrases()
        self.violation: Anomaly | None = None

    def feed(self, operations: Iterable[Operation]) -> Anomaly | None:
        """Add operations in the order of the journal, and return the first violation so far.

        Each operation is passed twice: when it is invoked, with neither outcome nor completion
        (INFO and None), and when it completes. One that never completes is passed once.
        """
        for operation in operations:
            if self.violation is not None:
                break
            name = canonical(operation.key)
            key = self._keys.get(name)
            if key is None:
                # The initial value counts as written before all operations.
                key = self._keys[name] = _Key({self._initial: _Cluster(_BEFORE_ALL, _BEFORE_ALL)})

            problem = key.record(operation)
            if problem is not None:
                explanation = f"{self._phrases.describe(operation)}, but {problem}"
                self.violation = Anomaly(
                    name="nonlinearizable", explanation=explanation, operations=(operation,)
                )
        return self.violation


def _get_new_value(operation: Operation) -> str | None:
    """Return the value that an operation writes, or None if it cannot change the register."""
    if operation.f == "read":
        return None
    new_value = canonical(get_written_value(operation))
    if operation.f == "cas" and new_value == canonical(get_observed_value(operation)):
        return None
    return new_value
