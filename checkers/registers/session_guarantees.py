"""The four session guarantees.

Terry, Demers, Petersen, Spreitzer, Theimer and Welch, "Session guarantees for weakly consistent
replicated data", PDIS 1994. A read *misses* a write if it returns an older value of the same key.
Each guarantee names writes that the later reads of a session B must not miss:

- Read your writes: the writes that B has made.
- Monotonic reads: the writes that B has read.
- Monotonic writes: once B has read a write of session A, the writes that A made before that one.
- Writes follow reads: once B has read a write of session A, the writes that A read before that one.

If the system reports versions, the write with the higher version is the newer one. But the versions
of a key are ignored if a read contradicts them. Without versions, a write is newer than another if
its session knew the other one: it had made it, read it, or read something that followed from it.
Concurrent writes are not compared.

The last two guarantees are about the writes of A, but can be observed only through the reads of B.
So their checks assume that B never falls back behind a write that it has read itself.

For example, session A writes x=1 and then y=2. Session B reads y=2, and then the initial value of
x. That violates monotonic writes. `SeenSessions` finds that B has seen A up to y=2, and
`KnownWrites` finds that A knew a newer write of x by then. The two guarantees within one session
need only the second step.

An *entry* is the index of an operation in `Accesses`. The *source* of a read is the entry that
wrote its value, or -1 for the initial value. A *version* is the number that the system gave an
operation in its reply, such as a revision. A key is *trusted* if its versions can be used.
"""

import numpy as np

from splitbrain.checkers.registers.causal_order.bad_patterns import describe_path
from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.registers.known_writes import KnownWrites, Missed
from splitbrain.checkers.registers.register_checker import RegisterChecker, RegisterHistory
from splitbrain.checkers.registers.version_order import verify_versions
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.checkers.shared.observations import get_written_value
from splitbrain.checkers.shared.phrases import shown
from splitbrain.core.verdict import Anomaly


class _SessionGuarantee(RegisterChecker):
    """Base class of the four guarantees, which differ in the writes that a read must not miss.

    covers_reads: if true, a read must not miss the writes that a certain session has read. If
    false, it must not miss the writes that this session has made.
    crosses_sessions: if true, that is any session whose write the reader has seen. If false, it is
    the reader's own session.
    """

    covers_reads = False
    crosses_sessions = False

    def _judge(self, case: RegisterHistory, findings: AnomalyCollector) -> None:
        accesses = case.accesses
        past = Past(accesses)  # the causal order: which entries each entry depends on
        versions = verify_versions(accesses)
        if past.ancestry.is_cyclic:
            findings.reasons.append(
                "operations come before themselves, so that nothing is newer: see causal"
            )
        else:
            known_writes = KnownWrites(past, versions, covers_reads=self.covers_reads)
            count, examples = (
                known_writes.find_missed_across_sessions()
                if self.crosses_sessions
                else known_writes.find_missed_in_session()
            )
            anomalies = [self._explain_violation(case, known_writes, missed) for missed in examples]
            anomalies.sort(key=lambda anomaly: len(anomaly.operations))
            findings.extend(anomalies, count)

        if len(versions.refuted):
            findings.notes.append(
                f"the versions of {len(versions.refuted)} keys are not used: a read returned "
                "another write than the last one up to its version"
            )
        keys = np.unique(accesses.key[accesses.writes])
        findings.stats["keys_by_version"] = int(versions.trusted[keys].sum())

    def _explain_violation(
        self, case: RegisterHistory, known_writes: KnownWrites, missed: Missed
    ) -> Anomaly:
        """Return the anomaly of a read that missed a write, with the operations that prove it.

        The fields of `missed` are entries. In the example at the top of this module they are:

            read      B reads the initial value of x
            write     A writes x=1, which that read missed
            known_by  the same write; with `covers_reads` it would be a read of x=1
            link      A writes y=2, and B reads y=2; None within one session
        """
        read = missed.read
        write = missed.write
        source = int(case.accesses.source[read])
        entries = {read, write, missed.known_by, *(missed.link or ())}
        explanation = case.describe_read(read)
        if source < 0:
            explanation += ", the initial value"
        else:
            entries.add(source)
            if known_writes.versions.trusted[case.accesses.key[write]]:
                why_older = _compare_versions(case, source, write)
            else:
                path = known_writes.past.find_path(source, write)
                entries |= set(path)
                why_older = describe_path(case, path)
            newer = shown(get_written_value(case.accesses.operation(write)))
            explanation += f", which is older than {newer} ({why_older})"

        explanation += f", although {self._explain_obligation(case, missed)}"
        return case.anomaly(f"{self.name}-violation", explanation, entries)

    def _explain_obligation(self, case: RegisterHistory, missed: Missed) -> str:
        """Explain why a session should have seen a write."""
        earlier = (
            case.describe(missed.known_by) if self.covers_reads else case.name(missed.known_by)
        )
        if missed.link is not None:
            seen_write, seeing_read = missed.link
            return (
                f"in the same session {case.describe(seeing_read)} before, which "
                f"{case.name(seen_write)} had made after {earlier} in one session"
            )
        if self.covers_reads:
            return f"in the same session {earlier} before"
        return f"the same session had done {earlier} before"


class ReadYourWrites(_SessionGuarantee):
    """Checker for read your writes: a session sees its own writes or something newer."""

    name = "read-your-writes"


class MonotonicReads(_SessionGuarantee):
    """Checker for monotonic reads: a session that has seen a write never sees an older one."""

    name = "monotonic-reads"
    covers_reads = True


class MonotonicWrites(_SessionGuarantee):
    """Checker for monotonic writes: who sees a write also sees the writer's earlier writes."""

    name = "monotonic-writes"
    crosses_sessions = True


class WritesFollowReads(_SessionGuarantee):
    """Checker for writes follow reads: who sees a write also sees what its writer had read."""

    name = "writes-follow-reads"
    covers_reads = True
    crosses_sessions = True


def _compare_versions(case: RegisterHistory, older: int, newer: int) -> str:
    old_version = case.history.version.value(int(case.accesses.row[older]))
    new_version = case.history.version.value(int(case.accesses.row[newer]))
    return f"version {old_version}, and the other {new_version}"
