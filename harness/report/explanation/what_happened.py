"""What happened around one anomaly, in a few lines in order of time.

     842 ms  n3 (leader) was cut off from n1, n2, n4 and n5
    1.783 s  n2 became leader
    2.309 s  n2 (leader) acknowledged the write of 19 to key 2
    2.342 s  n3 answered the read of key 2 with null

Each step is a recorded event: an operation or a record that proves the anomaly, a fault, or a
change of leader. None says that it caused another, since only experiments can show that.

A run may have more such events than anybody reads, so they are taken in order of importance until
`STEPS_SHOWN` is reached: the proof, the suspected faults, who led, and other faults of that time.
A fault comes together with its healing or not at all, lest it seem to last longer than it did.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from itertools import chain
from math import inf

from splitbrain.analysis.suspects import is_loss, nodes_of
from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation
from splitbrain.core.places import Pause, place_text
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.report.durations import NS_PER_S, duration_text
from splitbrain.report.explanation.account import Account
from splitbrain.report.explanation.fault_effect import fault_name, healing_text, hit_text
from splitbrain.report.explanation.leaders import Term
from splitbrain.report.explanation.told_operations import is_change, told_operations
from splitbrain.report.glyphs import UNICODE

HEADING = "what happened"
STEPS_SHOWN = 10
RECORDS_READ = 12
RECORDS_SHOWN = 3
SLOW_INJECTION_NS = NS_PER_S
"""The step of a fault says when its injection began, if that was at least this much earlier."""
REASON_LIMIT = 120


class StepKind(StrEnum):
    """What a step is about."""

    FAULT = "fault"
    HEALING = "healing"
    LEADER = "leader"
    PROOF = "proof"
    """An operation, a trace record, or the exit of a daemon."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Step:
    """One event around an anomaly."""

    time_ns: int
    """By the run's clock."""
    kind: StepKind
    text: str
    """A sentence without the time. It may hold text of the system, which has to be escaped."""
    node: str | None = None
    operation: Operation | None = None
    fault: FaultLife | None = None


def what_happened(account: Account, anomaly: Anomaly) -> Sequence[Step]:
    """Return the steps around an anomaly; none if nothing is known beside its own proof."""
    proof = proof_steps(account, anomaly)
    steps = [*proof]
    for group in _Context(account, anomaly, proof).groups():
        if len(steps) + len(group) <= STEPS_SHOWN:
            steps += group
    return sorted(steps, key=lambda step: step.time_ns) if len(steps) > len(proof) else ()


def step_lines(account: Account, steps: Sequence[Step]) -> Sequence[str]:
    """Return a line of plain text for each step, with the times in a column."""
    moments = [account.moment(step.time_ns) for step in steps]
    width = max(map(len, moments), default=0)
    return [
        f"{moment:>{width}}  {UNICODE.text(step.text)}"
        for moment, step in zip(moments, steps, strict=True)
    ]


def is_slow(fault: FaultLife, times_ns: Iterable[int]) -> bool:
    """Return whether an injection took long, or went on at one of some times."""
    is_overtaken = any(fault.injected_ns < time_ns < fault.at_ns for time_ns in times_ns)
    return is_overtaken or fault.at_ns - fault.injected_ns >= SLOW_INJECTION_NS


def just_before(account: Account, anomaly: Anomaly) -> tuple[str | None, int | None]:
    """Return the node that showed an anomaly and the time just before, as far as is known.

    That is when its last operation began, or for a loss the first read without the value.
    """
    loss = account.loss(anomaly)
    operations = [loss.first_missed] if loss else [op for op in anomaly.operations if op.node]
    if operations:
        last = max(operations, key=lambda item: item.start_ns)
        return last.node, last.start_ns
    if steps := _record_steps(account, anomaly):
        return steps[-1].node, steps[-1].time_ns
    nodes = (item.get("node") for item in anomaly.evidence if isinstance(item, dict))
    return next((node for node in nodes if isinstance(node, str)), None), None


def proof_steps(account: Account, anomaly: Anomaly) -> Sequence[Step]:
    """Return the steps that are operations or records of the anomaly itself, in order."""
    steps = []
    for item, did in told_operations(account, anomaly):
        time_ns = item.start_ns if item.end_ns is None else item.end_ns
        who = item.node or "the system"
        if item.node in account.leaders_at(time_ns):
            who += " (leader)"
        text = f"{who} {did}"
        steps.append(
            Step(time_ns=time_ns, kind=StepKind.PROOF, text=text, node=item.node, operation=item)
        )
    if len(steps) < 2:
        steps += _record_steps(account, anomaly)
    return sorted(steps, key=lambda step: step.time_ns)


def _record_steps(account: Account, anomaly: Anomaly) -> Sequence[Step]:
    """Return the records that prove an anomaly; of many, the first and the last."""
    records = anomaly.evidence[:RECORDS_READ]
    steps = [step for record in records if (step := _record_step(account, record))]
    steps.sort(key=lambda step: step.time_ns)
    return steps if len(steps) <= RECORDS_SHOWN else [steps[0], steps[-1]]


def _record_step(account: Account, record: Value) -> Step | None:
    match record:
        case {"node": str(node), "daemon": str(daemon), "time_ns": int(exit_ns)}:
            text = f"{daemon} on {node} exited"
            return Step(time_ns=exit_ns, kind=StepKind.PROOF, text=text, node=node)
        case {"node": str(node), "event": str(event)}:
            if (time_ns := account.records.time_of(record)) is not None:
                text = f'{node} recorded "{event}"'
                return Step(time_ns=time_ns, kind=StepKind.PROOF, text=text, node=node)
    return None


def _pause_step(pause: Pause, fault: FaultLife) -> Step:
    length, place = duration_text(pause.length_ns), place_text(pause.place)
    text = f"a thread of {pause.node} was paused for {length} {place}"
    return Step(time_ns=pause.time_ns, kind=StepKind.FAULT, text=text, node=pause.node, fault=fault)


class _Context:
    """The faults and the leaders around the proof of an anomaly."""

    def __init__(self, account: Account, anomaly: Anomaly, proof: Sequence[Step]) -> None:
        self._account, self._proof = account, proof
        self._nodes = nodes_of(anomaly) | {step.node for step in proof if step.node}
        self._suspects = account.suspects(anomaly)
        self._pauses = account.suspect_pauses(anomaly)
        last = proof[-1].operation if proof else None
        is_open = not proof or (is_loss(anomaly) and last is not None and is_change(last))
        self._until_ns: float = inf if is_open else proof[-1].time_ns
        """When the anomaly was complete. A write may have been lost at any later time."""

    def groups(self) -> Iterator[Sequence[Step]]:
        """Yield groups of steps that are shown together or not at all, the most important first."""
        yield from map(self._fault_steps, self._suspects)
        terms = self._terms()
        yield from ([self._leader_step(term)] for term in terms[:2])
        yield from map(self._fault_steps, self._other_faults())
        yield from ([self._leader_step(term)] for term in terms[2:])

    def _other_faults(self) -> Sequence[FaultLife]:
        """Return the faults at the first step of the proof, and between its last two steps."""
        if not self._proof:
            return ()
        times = [step.time_ns for step in self._proof]
        periods = [(times[0], times[0]), (times[-2:][0], times[-1])]
        suspected = {fault.id for fault in self._suspects}
        return [
            fault
            for fault in self._account.held
            if fault.id not in suspected and any(fault.overlaps(*period) for period in periods)
        ]

    def _fault_steps(self, fault: FaultLife) -> Sequence[Step]:
        if pauses := [pause for pause in self._pauses if pause.fault == fault.id]:
            return [_pause_step(pauses[0], fault)]  # of hundreds, the likeliest
        # A restarted node may answer before it counts as ready, which ends the healing.
        was_healing = (fault.healing_ns or fault.healed_ns or 0) <= self._until_ns
        is_permanent = Effect.DAMAGES_FILES in fault.effects  # healing does not repair the files
        if fault.healed_ns is None or not (fault.took_hold and was_healing) or is_permanent:
            return [self._hit_step(fault)]
        text = healing_text(fault)
        healed = Step(time_ns=fault.healed_ns, kind=StepKind.HEALING, text=text, fault=fault)
        return [self._hit_step(fault), healed]

    def _hit_step(self, fault: FaultLife) -> Step:
        account = self._account
        if not fault.took_hold:
            why = f": {UNICODE.text(fault.reason, REASON_LIMIT)}" if fault.reason else ""
            text = f"{fault_name(fault)} was begun, but is counted as missed{why}"
            return Step(time_ns=fault.at_ns, kind=StepKind.FAULT, text=text, fault=fault)
        text = hit_text(fault, self._leaders_hit_by(fault), self._nodes)
        if fault.held_calls and fault.shape == "start":  # that kill may itself be the cause
            text += f" (after a kill and restart at {account.moment(fault.earliest_ns)})"
        elif is_slow(fault, (step.time_ns for step in self._proof)):
            text += f" (injection began at {account.moment(fault.injected_ns)})"
        if fault.unproved is not None:
            text += " (unproved)"
        return Step(time_ns=fault.at_ns, kind=StepKind.FAULT, text=text, fault=fault)

    def _leaders_hit_by(self, fault: FaultLife) -> frozenset[str]:
        return self._account.leaders_at(fault.earliest_ns).intersection(fault.nodes)

    def _terms(self) -> Sequence[Term]:
        """Return the terms that began during the steps, the last one and the first one first.

        The term before them follows, unless another step already calls its node the leader.
        """
        times = [*(step.time_ns for step in self._proof), *(f.earliest_ns for f in self._suspects)]
        if not times:
            return ()
        terms, from_ns = self._account.terms, min(times)
        recorded = {(step.node, step.time_ns) for step in self._proof}  # it may be an election
        begun = [
            term
            for term in terms
            if from_ns < term.from_ns <= self._until_ns
            and (term.node, term.from_ns) not in recorded
        ]
        if self._until_ns < inf:  # else the first election is likelier to matter than the last
            begun = [*begun[-1:], *begun[:-1]]
        named = {*chain.from_iterable(map(self._leaders_hit_by, self._suspects))}
        named |= {step.node for step in self._proof[:1] if step.operation and step.node}
        earlier = [term for term in terms if term.includes(from_ns) and term.node not in named]
        return [*begun[:2], *earlier[-1:], *begun[2:]]

    def _leader_step(self, term: Term) -> Step:
        time_ns, text = max(term.from_ns, self._account.origin_ns), term.text
        if term.from_ns < time_ns:
            text = f"{term.node} was leader when the load began"
        elif self._lacks_write(term):
            text += ", with a log that ended before that write"
        return Step(time_ns=time_ns, kind=StepKind.LEADER, text=text, node=term.node)

    def _lacks_write(self, term: Term) -> bool:
        """Return whether a new leader's log ended before the only earlier write of the proof."""
        versions = [
            step.operation.version
            for step in self._proof
            if step.operation is not None
            and step.operation.took_effect
            and is_change(step.operation)
            and step.time_ns < term.from_ns
        ]
        if term.last_index is None or len(versions) != 1 or versions[0] is None:
            return False
        return term.last_index < versions[0]
