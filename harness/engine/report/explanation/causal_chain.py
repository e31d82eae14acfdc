"""The causal order among the few operations that prove a causal or session anomaly.

That a read misses an earlier write is no violation of these guarantees. It is one only if the read
depends on the write: by the order within sessions, and by reads that saw writes. The proof holds
such a chain, but not its links, so they are found again here.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property

from splitbrain.core.operation import Operation
from splitbrain.core.value import same
from splitbrain.core.verdict import Anomaly

CAUSAL = frozenset(
    {"read-your-writes-violation", "monotonic-reads-violation"}
    | {"monotonic-writes-violation", "writes-follow-reads-violation"}
    | {"write-co-read", "write-co-init-read", "write-hb-init-read"}
    | {"cyclic-co", "cyclic-cf", "cyclic-hb"}
)
LENGTH_LIMIT = 40
"""A proof with more operations is left to the explanation of its checker."""


@dataclass(frozen=True)
class CausalChain:
    """Reads and writes in the order of their invocation. Methods take and return positions."""

    operations: Sequence[Operation]

    @classmethod
    def of(cls, anomaly: Anomaly) -> CausalChain | None:
        """Return the chain of an anomaly; None unless it is a causal one of reads and writes."""
        operations = anomaly.operations
        if anomaly.name not in CAUSAL or not 0 < len(operations) <= LENGTH_LIMIT:
            return None
        return (
            cls(operations)
            if {operation.f for operation in operations} <= {"read", "write"}
            else None
        )

    def previous(self, at: int) -> int | None:
        """Return the last success before an operation in its session."""
        session = self.operations[at].session
        earlier = enumerate(self.operations[:at])
        in_session = (
            other
            for other, operation in earlier
            if operation.session == session and operation.took_effect
        )
        return max(in_session, default=None)

    def source(self, at: int) -> int | None:
        """Return the write whose value a read returned; None unless exactly one wrote it."""
        read = self.operations[at]
        writes = [
            write
            for write in self._writes(read)
            if same(self.operations[write].argument, read.result)
        ]
        return writes[0] if read.f == "read" and len(writes) == 1 else None

    @cached_property
    def missed(self) -> int | None:
        """A write that the last read depends on, and that had replaced what the read returned."""
        last = len(self.operations) - 1
        read = self.operations[last]
        source = self.source(last)
        if read.f != "read" or (source is None and read.result is not None):
            return None

        # A write replaced the returned value if it depends on that value's write. If the read
        # returned the initial value, which has no source, then any write replaced it.
        past_writes = self._past(last).intersection(self._writes(read)) - {source}
        return max(
            (write for write in past_writes if source is None or source in self._past(write)),
            default=None,
        )

    def _writes(self, read: Operation) -> list[int]:
        """Return the writes to the key of a read."""
        numbered = enumerate(self.operations)
        return [at for at, other in numbered if other.f == "write" and same(other.key, read.key)]

    def _past(self, at: int) -> set[int]:
        """Return all operations on which one depends, directly or through others."""
        ancestors = set[int]()
        waiting = [at]
        while waiting:
            later = waiting.pop()
            for earlier in (self.previous(later), self.source(later)):
                if earlier is not None and earlier not in ancestors:
                    ancestors.add(earlier)
                    waiting.append(earlier)
        return ancestors
