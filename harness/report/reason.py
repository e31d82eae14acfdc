"""The sequence of events around an anomaly, in one sentence: context, and not proof.

"n5 acknowledged the write of 11 at 410 ms, was killed at 430 ms, and n1 led from 900 ms."

The sentence has only recorded events, each with its node and time: operations and trace records
that prove the anomaly, faults that hit their nodes, and elections. It never says that one of them
caused another.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import inf

from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, same
from splitbrain.core.verdict import Anomaly, Severity, severity_of
from splitbrain.report.durations import moment_text
from splitbrain.report.fault_effect import effect_on
from splitbrain.report.glyphs import UNICODE
from splitbrain.report.leaders import Election, NodeRecords, elections
from splitbrain.report.page.excerpt import is_long
from splitbrain.report.page.fates import writes_of
from splitbrain.report.page.losses import ELEMENTS, Written, disappearance

VALUE_LIMIT = 24
TRANSACTION = "txn"
CHANGES_WITHOUT_ARGUMENT = frozenset({"delete"})
FAULTS_SHOWN = 2
"""The most faults of one node beside one operation."""
FAULTS_BETWEEN = 4
CHANGES_COMPARED = 10
RECORDS_READ = 12
RECORDS_SHOWN = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """One event of the sequence."""

    time_ns: int
    node: str
    text: str
    """What the node did, or what happened to it, and when."""
    operation: Operation | None = None


class Reasons:
    """Finds the sequence of events around each anomaly of a run."""

    def __init__(self, evidence: Evidence, faults: Sequence[FaultLife]) -> None:
        self._evidence = evidence
        # Some nodes of an unproved fault may have escaped it.
        self._faults = [fault for fault in faults if fault.took_hold and fault.unproved is None]
        self._records = NodeRecords(evidence, faults)

    @cached_property
    def _elections(self) -> Sequence[Election]:
        return elections(self._evidence, self._records)

    @cached_property
    def _written(self) -> Written | None:
        history = self._evidence.history
        return writes_of(history) if self._faults and history and not is_long(history) else None

    def sentence(self, anomaly: Anomaly) -> str | None:
        """Return the sequence of events; None if nothing is known beside the anomaly itself."""
        clauses: list[str] = []
        subject = None
        for step in self.steps(anomaly):
            clauses.append(step.text if step.node == subject else f"{step.node} {step.text}")
            subject = step.node
        return ", and ".join([", ".join(clauses[:-1]), clauses[-1]]) if clauses else None

    def steps(self, anomaly: Anomaly) -> Sequence[Step]:
        """Return the events in order; none if nothing is known beside the anomaly itself."""
        if severity_of(anomaly.name)[0] is Severity.LOST and (steps := self._of_loss(anomaly)):
            return steps
        own = [step for item in _decisive(anomaly.operations) for step in self._of_operation(item)]
        if len(own) < 2:
            own += self._recorded(anomaly)
        if not own:
            return ()
        own.sort(key=lambda step: step.time_ns)
        until_ns = _end_ns(anomaly, own[-1])
        hits: dict[str, Step] = {}
        for step in own:
            for fault in self._faults_around(step, own, until_ns, is_first=not hits):
                hits.setdefault(fault.id, self._of_fault(fault, step.node, own))
        elected = self._elected(own, list(hits.values()), until_ns)
        context = [*hits.values(), *elected]
        return sorted([*context, *own], key=lambda step: step.time_ns) if context else ()

    def before(self, anomaly: Anomaly) -> tuple[str | None, int | None]:
        """Return the node that showed an anomaly and the time just before, as far as is known.

        That is when its last operation began, or for a loss the first read without the value.
        """
        operations = [item for item in anomaly.operations if item.node is not None]
        is_loss = severity_of(anomaly.name)[0] is Severity.LOST
        if is_loss and self._written and (rows := disappearance(self._written, anomaly)):
            operations = [self._written.history[rows[-1]]]
        if operations:
            last = max(operations, key=lambda item: item.start_ns)
            return last.node, last.start_ns
        if steps := self._recorded(anomaly):
            return steps[-1].node, steps[-1].time_ns
        nodes = (item.get("node") for item in anomaly.evidence if isinstance(item, dict))
        return next((node for node in nodes if isinstance(node, str)), None), None

    def narrowed(self, anomaly: Anomaly) -> Anomaly:
        """Return a loss with only the value's last sighting, and the first read without it.

        Its own proof ends with a final read, which would make every later fault a suspect.
        """
        is_loss = anomaly.name in ELEMENTS
        if is_loss and self._written and (rows := disappearance(self._written, anomaly)):
            history = self._written.history
            return replace(anomaly, operations=(history[rows[1]], history[rows[2]]))
        return anomaly

    def _of_loss(self, anomaly: Anomaly) -> Sequence[Step]:
        """Return the faults between the last sighting of a value and the first read without it.

        Any node may have lost it. Of earlier faults only those count under which it was written.
        """
        written = self._written
        if written is None or (rows := disappearance(written, anomaly)) is None:
            return ()
        write, seen, missed = (written.history[row] for row in rows)
        between = [
            fault
            for fault in self._faults
            if fault.nodes
            and (fault.begun_ns or 0) < (missed.end_ns or 0)
            and (fault.healed_ns or inf) > seen.start_ns
        ]
        own = [*self._of_operation(write)]
        own += self._of_operation(seen, "last returned it") if rows[0] != rows[1] else ()
        own += self._of_operation(missed, "answered a read without it")
        if not between or not own:
            return ()
        during = self._faults_around(own[0], own, own[0].time_ns, is_first=False)
        between.sort(key=lambda fault: Effect.ENDS_PROCESS not in fault.effects)
        hits: dict[str, Step] = {}
        for fault in (*during, *between[:FAULTS_BETWEEN]):
            nodes = (write.node, seen.node, missed.node, *fault.nodes)
            node = next(node for node in nodes if node is not None and node in fault.nodes)
            hits[fault.id] = self._of_fault(fault, node, own)
        elected = self._elected(own, list(hits.values()), own[-1].time_ns)
        return sorted([*hits.values(), *elected, *own], key=lambda step: step.time_ns)

    def _moment(self, time_ns: int) -> str:
        return moment_text(time_ns - (self._evidence.origin_ns or 0))

    def _of_operation(self, operation: Operation, did: str | None = None) -> Iterator[Step]:
        if operation.node is None or operation.end_ns is None:
            return
        what, at = _name(operation), self._moment(operation.end_ns)
        if operation.outcome is Outcome.OK:
            did = did or f"{'acknowledged' if _is_change(operation) else 'answered'} {what}"
            text = f"{did} at {at}"
        else:
            ending = "failed" if operation.outcome is Outcome.FAIL else "had an unknown outcome"
            text = f"was asked for {what}, which {ending} at {at}"
        yield Step(time_ns=operation.end_ns, node=operation.node, text=text, operation=operation)

    def _recorded(self, anomaly: Anomaly) -> Sequence[Step]:
        """Return the trace records that prove an anomaly; of many, the first and the last."""
        records = anomaly.evidence[:RECORDS_READ]
        found = [step for record in records for step in self._of_record(record)]
        found.sort(key=lambda step: step.time_ns)
        return found if len(found) <= RECORDS_SHOWN else [found[0], found[-1]]

    def _of_record(self, record: Value) -> Iterator[Step]:
        time_ns = self._records.time_of(record)
        match record:
            case {"node": str(node), "event": str(event)} if time_ns is not None:
                text = f'recorded "{event}" at {self._moment(time_ns)}'
                yield Step(time_ns=time_ns, node=node, text=text)

    def _of_fault(self, fault: FaultLife, node: str, own: Sequence[Step]) -> Step:
        """Describe a fault; its beginning as a period if a step ended meanwhile."""
        assert fault.active_ns is not None
        begun_ns = fault.active_ns if fault.begun_ns is None else fault.begun_ns
        begun, active = self._moment(begun_ns), self._moment(fault.active_ns)
        is_slow = any(begun_ns < step.time_ns < fault.active_ns for step in own)
        time_ns, when, more = fault.active_ns, f"at {active}", list[str]()
        is_momentary = Effect.ENDS_PROCESS in fault.effects  # it was up again when it answered
        if is_slow and is_momentary:
            when = f"between {begun} and {active}"
        elif is_slow:
            time_ns, when, more = begun_ns, "", [f"beginning at {begun}", f"complete at {active}"]
        is_over = fault.healed_ns is not None and _ended_before(fault, own[-1])
        if is_over and not is_momentary:
            more.append(f"healed by {self._moment(fault.healed_ns or 0)}")
        words = (effect_on(fault, node), when, f"({', '.join(more)})" if more else "")
        return Step(time_ns=time_ns, node=node, text=" ".join(filter(None, words)))

    def _faults_around(
        self, step: Step, own: Sequence[Step], until_ns: float, *, is_first: bool
    ) -> Sequence[FaultLife]:
        """Return the faults that were active at a node when it answered, or else the next one.

        For the last step, return the last one before it. until_ns: when the anomaly was complete.
        is_first: no fault was found for earlier steps.
        """
        here = [fault for fault in self._faults if step.node in fault.nodes]
        begun = [fault for fault in here if (fault.active_ns or 0) <= step.time_ns]
        active = [fault for fault in begun if not _ended_before(fault, step)]
        if active:
            return active[-FAULTS_SHOWN:]
        if step.time_ns < until_ns:
            return [item for item in here if step.time_ns < (item.active_ns or 0) < until_ns][:1]
        past = [fault for fault in begun if (fault.healed_ns or 0) >= own[0].time_ns]
        return past[-1:] if is_first and len(own) > 1 else []

    def _elected(
        self, own: Sequence[Step], hits: Sequence[Step], until_ns: float
    ) -> Sequence[Step]:
        """Return the first election after the first step, or the last one before it."""
        begin_ns = min(step.time_ns for step in [*own, *hits])
        end_ns = until_ns if hits else own[-1].time_ns
        known = {(step.node, step.time_ns) for step in own}  # a record may be of an election
        near = [
            item
            for item in self._elections
            if begin_ns < item.time_ns < end_ns and (item.node, item.time_ns) not in known
        ]
        after = [item for item in near if item.time_ns > own[0].time_ns]
        return [
            Step(time_ns=item.time_ns, node=item.node, text=self._led(item, own))
            for item in after[:1] or near[-1:]
        ]

    def _led(self, election: Election, own: Sequence[Step]) -> str:
        text = f"led from {self._moment(election.time_ns)}"
        versions = [
            step.operation.version
            for step in own
            if step.operation is not None
            and step.operation.took_effect
            and _is_change(step.operation)
            and step.time_ns < election.time_ns
        ]
        if election.last_index is None or len(versions) != 1 or versions[0] is None:
            return text
        is_missing = election.last_index < versions[0]
        return f"{text} with a log that ended before that change" if is_missing else text


def _end_ns(anomaly: Anomaly, last: Step) -> float:
    """Return until when events matter: a lost change may have been lost at any later time."""
    is_lost = severity_of(anomaly.name)[0] is Severity.LOST
    is_change = last.operation is not None and _is_change(last.operation)
    return inf if is_lost and is_change else last.time_ns


def _ended_before(fault: FaultLife, step: Step) -> bool:
    """Return whether the healing of a fault had begun when a step ended."""
    healing = None if fault.active is None else fault.active[1]
    if step.operation is not None and step.operation.complete_index is not None:
        return healing is not None and healing < step.operation.complete_index
    return fault.healed_ns is not None and fault.healed_ns <= step.time_ns


def _is_change(operation: Operation) -> bool:
    has_argument = operation.argument is not None and operation.f != TRANSACTION
    return has_argument or operation.f in CHANGES_WITHOUT_ARGUMENT


def _has_seen(read: Operation, change: Operation) -> bool:
    """Return whether a read returned the value of a change, alone or among others."""
    value = change.argument
    if change.f == "cas" and isinstance(value, list):
        value = value[-1]
    seen = read.result if isinstance(read.result, list) else [read.result]
    return any(same(item, value) for item in seen)


def _end(operation: Operation) -> int:
    assert operation.complete_index is not None
    return operation.complete_index


def _decisive(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Return the last acknowledged change that a read should have seen, and the first such read.

    If all operations are few, or the first ones conflict as those of locks do, return these.
    """
    if len(operations) <= 2:
        return operations
    sure = [item for item in operations if item.took_effect and item.complete_index is not None]
    reads = [item for item in sure if not _is_change(item)]
    changes = [item for item in sure if _is_change(item)]
    for change in sorted(changes, key=lambda item: -item.invoke_index)[:CHANGES_COMPARED]:
        late = (
            read
            for read in reads
            if read.invoke_index > _end(change) and same(read.key, change.key)
        )
        missing = [read for read in late if not _has_seen(read, change)]
        if missing:
            return change, min(missing, key=lambda item: item.invoke_index)
    is_conflict = all(item.argument is None for item in operations)
    return operations[:2] if is_conflict else ()


def _name(operation: Operation) -> str:
    """Return "the write of 5" or "the read with null"; long values are left out."""
    what = f"the {operation.f}"
    if operation.f == TRANSACTION:
        return "a transaction"
    is_read = operation.argument is None
    value = operation.result if is_read else operation.argument
    if is_read and (
        operation.outcome is not Outcome.OK or (value is None and operation.f != "read")
    ):
        return what
    shown = UNICODE.value(value, VALUE_LIMIT + 1)
    if not operation.applied:
        return f"{what}, which was not applied,"
    return what if len(shown) > VALUE_LIMIT else f"{what} {'with' if is_read else 'of'} {shown}"
