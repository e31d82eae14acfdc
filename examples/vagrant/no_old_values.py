"""The checker: no read returns a value that was overwritten before the read began."""

from collections import defaultdict

from splitbrain import Anomaly, Checker, Verdict


def ended_before(first, second):
    """An operation with an unknown outcome never ends: it may take effect at any time."""
    return first.took_effect and first.complete_index < second.invoke_index


def missed_write(read, writes):
    """Return a write that came before a read, and after every write of the value that it read."""
    sources = [write for write in writes if write.argument == read.result]
    for write in writes:
        if ended_before(write, read) and all(ended_before(source, write) for source in sources):
            return write
    return None


class NoOldValues(Checker):
    def check(self, evidence):
        reads, writes = [], defaultdict(list)
        for operation in evidence.history:
            if operation.f == "write":
                writes[operation.key].append(operation)
            elif operation.took_effect:
                reads.append(operation)
        for read in reads:
            if write := missed_write(read, writes[read.key]):
                text = f"key {read.key} returned {read.result} after {write.argument} was written"
                anomaly = Anomaly(name="stale-read", explanation=text, operations=(write, read))
                return Verdict.of([anomaly])
        return Verdict.of([], reads=len(reads)) if reads else Verdict.unknown("nothing was read")
