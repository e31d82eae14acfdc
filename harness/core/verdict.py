"""The base class of checkers, and what they return: verdicts and their anomalies.

A figure is a named value in a verdict's `stats`, which reports show.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Annotated, Any, NamedTuple

from splitbrain.core.anomalies import Severity as Severity  # noqa: PLC0414 - exported
from splitbrain.core.anomalies import severity_of as severity_of  # noqa: PLC0414
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.operation import Operation
from splitbrain.core.plugin import (
    STRICT,
    Duration,
    MemberSpec,
    Plugin,
    computed_default,
    hyphenated_name,
)
from splitbrain.core.rules import Action, AppliedRule, Rule
from splitbrain.core.value import Value


class Status(StrEnum):
    """VALID < UNKNOWN < INVALID: the worst of several wins, and unknown is never shown as valid.

    VALID: no violation was found. UNKNOWN: the checker could not decide. INVALID: a violation was
    proved.
    """

    VALID = "valid"
    UNKNOWN = "unknown"
    INVALID = "invalid"


_RANK = {Status.VALID: 0, Status.UNKNOWN: 1, Status.INVALID: 2}
type Data = Any
"""A JSON value, or one of numpy or pandas, which is converted when its checker returns."""
LOST_WRITES = "lost_writes"
"""The figure in which a checker may list the `invoke_index` of every lost write."""
GOALS = "goals"
"""The figure in which a checker may name goals of its own, each with whether it was reached."""
MIN_SAMPLES = int(Rule.TOO_FEW_SAMPLES["samples"])


@dataclass(frozen=True, slots=True)
class OrderStep:
    """An operation of a legal order, and the state of the object after it, as text."""

    operation: Operation
    state: str


@dataclass(frozen=True, slots=True, kw_only=True)
class LegalOrder:
    """For operations without a linearization: the end of the longest order that is legal."""

    earlier: int
    """How many operations come before those of `steps`."""
    state: str
    """The state of the object before the first of `steps`."""
    steps: tuple[OrderStep, ...]
    blocked: Operation
    """An operation that has to come next, and is not possible in the last state."""

    def with_operations(self, recorded: Callable[[Operation], Operation]) -> LegalOrder:
        """Return the order with the recorded operations in place of a checker's rewritten ones."""
        steps = tuple(OrderStep(recorded(step.operation), step.state) for step in self.steps)
        return replace(self, steps=steps, blocked=recorded(self.blocked))


@dataclass(frozen=True, slots=True, kw_only=True)
class Timing:
    """The measurements behind an anomaly that only says "too slow".

    The anomaly is withdrawn, and the verdict unknown, if there were too few of them, or if this
    machine was overloaded meanwhile.
    """

    start_ns: int | None = None
    """When the measurements began, on the clock of operations. Default: with the load."""
    end_ns: int | None = None
    """When they ended. Default: with the run."""
    samples: int | None = None
    """The number of measurements; None if a single one is proof enough."""
    min_samples: int = MIN_SAMPLES


@dataclass(frozen=True, slots=True, kw_only=True)
class OutageScope:
    """Which operations an outage affected, so that reports count only those."""

    kind: str | None = None
    """The one kind of operation that failed, such as "write"; None for all."""
    is_of_one_key: bool = False
    is_since_healing: bool = False
    """Whether it lasted from the last healing until the next success. Otherwise the operations of
    its anomaly include its first and its last failure."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Anomaly:
    """One violation of a guarantee."""

    name: str
    """The name of the anomaly in the literature, such as "stale-read"."""
    explanation: str
    """A sentence for people."""
    operations: tuple[Operation, ...] = ()
    """The few operations that prove it, in the order of their invocation."""
    evidence: tuple[Data, ...] = ()
    """Other proof (trace records, dump entries) as JSON objects."""
    cycle: tuple[tuple[int, str], ...] = ()
    """For operations that would all have to precede each other: the index of each in `operations`,
    and why it precedes the next; the last precedes the first."""
    edges: tuple[str, ...] = ()
    """For each item of `cycle` the type of its dependency: "ww", "wr", "rw", "process" or
    "realtime". Empty in results of earlier releases."""
    signature: str | None = None
    """A line that tells this anomaly from others of its name, and is the same whenever it recurs.
    For a crash it is the message and the innermost frames. Hunts group their findings by it."""
    order: LegalOrder | None = None
    """For a violation of linearizability that has no simpler name, how far an order gets."""
    # An overloaded machine explains timeouts, but not immediate errors. So if this is above 0,
    # overload does not excuse the outages of the verdict.
    prompt_refusals: int = 0
    """For an outage that is more than lateness, how many operations were refused at once."""
    timing: Timing | None = None
    """Set it for a missed limit on time, which chance or a busy machine may explain."""
    scope: OutageScope | None = None
    """For an outage, what it affected. None in results of earlier releases."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Verdict:
    """The result of a checker.

    `bool(verdict)` raises, since there are three statuses: use `.valid`.
    """

    status: Status
    anomalies: tuple[Anomaly, ...] = ()
    """Sorted by severity, the worst first."""
    reasons: tuple[str, ...] = ()
    """Why the status is unknown, or what limits a valid one; one line each."""
    stats: Mapping[str, Value] = field(default_factory=dict)
    """Figures for the report, JSON values only."""
    judges: bool = True
    """False for statistics, which never make a run valid."""
    warnings: tuple[str, ...] = ()
    """Lines that reports show below the run's verdict."""
    rules: tuple[AppliedRule, ...] = ()
    """The rules that applied to it; `with_rules` adds them."""

    def __post_init__(self) -> None:
        if not isinstance(self.status, Status):
            raise TypeError(f"the status of a verdict is a Status, not {self.status!r}")
        if self.anomalies and self.status is not Status.INVALID:
            raise ValueError("a verdict with anomalies is invalid")
        if self.status is Status.INVALID and not self.anomalies:
            raise ValueError("an invalid verdict names an anomaly")
        if self.status is Status.UNKNOWN and not self.reasons:
            raise ValueError("an unknown verdict says why")

        ordered = sorted(self.anomalies, key=lambda anomaly: severity_of(anomaly.name))
        object.__setattr__(self, "anomalies", tuple(ordered))

    @staticmethod
    def of(anomalies: Iterable[Anomaly], /, **stats: Data) -> Verdict:
        """Return a verdict with these figures: invalid if there are anomalies, or else valid."""
        all_anomalies = tuple(anomalies)
        return Verdict(
            status=Status.INVALID if all_anomalies else Status.VALID,
            anomalies=all_anomalies,
            stats=stats,
        )

    @staticmethod
    def unknown(reason: str, /, **stats: Data) -> Verdict:
        """Return the verdict for a promise that was never put to the test."""
        return unknown(reason, **stats)

    @staticmethod
    def figures(**stats: Data) -> Verdict:
        """Return only figures, which make a run neither valid nor invalid."""
        return figures(**stats)

    @property
    def valid(self) -> bool:
        return self.status is Status.VALID

    def with_only_reason(self, reason: str) -> Verdict:
        """Return the verdict with this reason in place of its reasons and statistics."""
        return replace(self, stats={}, reasons=(reason,))

    def with_rules(self, records: Iterable[AppliedRule]) -> Verdict:
        """Return the verdict with these records, after the action of each one's rule.

        A rule that excuses something is only recorded, and one that warns also adds a warning. Any
        other rule adds a reason, and turns a valid verdict into an unknown one. The verdict then
        counts for the run's status, even if it had only statistics before.
        """
        records = tuple(records)
        reasons = []
        warnings = []
        for record in records:
            action = Rule.named(record.rule).value.action
            if action is Action.WARN:
                warnings.append(record.text)
            elif action is not Action.EXCUSE:
                reasons.append(record.text)
        return replace(
            self,
            status=Status.UNKNOWN if reasons and self.valid else self.status,
            reasons=tuple(dict.fromkeys((*reasons, *self.reasons))),
            warnings=tuple(dict.fromkeys((*self.warnings, *warnings))),
            judges=self.judges or bool(reasons),
            rules=_merge_records(self.rules, records),
        )

    def without(self, anomalies: Iterable[Anomaly]) -> Verdict:
        """Return the verdict without some of its anomalies; valid if they were the only ones."""
        removed_ids = {id(anomaly) for anomaly in anomalies}
        remaining = tuple(anomaly for anomaly in self.anomalies if id(anomaly) not in removed_ids)
        is_cleared = self.status is Status.INVALID and not remaining
        return replace(
            self, status=Status.VALID if is_cleared else self.status, anomalies=remaining
        )

    def __bool__(self) -> bool:
        raise TypeError("a verdict has three values: ask verdict.valid or verdict.status")


def _merge_records(
    existing: Sequence[AppliedRule], new: Iterable[AppliedRule]
) -> tuple[AppliedRule, ...]:
    """Append the new records to the existing ones, without duplicates.

    A record is also a duplicate of one that differs only in naming the anomaly that it `excused`.
    """
    duplicates = set(existing)
    duplicates.update(replace(record, excused=None) for record in existing if record.excused)
    added = [record for record in dict.fromkeys(new) if record not in duplicates]
    return (*existing, *added)


def valid(**stats: Value) -> Verdict:
    """Return a valid verdict with these figures."""
    return Verdict(status=Status.VALID, stats=stats)


def unknown(*reasons: str, **stats: Value) -> Verdict:
    """Return an unknown verdict for these reasons."""
    return Verdict(status=Status.UNKNOWN, reasons=reasons, stats=stats)


def invalid(anomalies: Iterable[Anomaly], **stats: Value) -> Verdict:
    """Return an invalid verdict that these anomalies prove."""
    return Verdict(status=Status.INVALID, anomalies=tuple(anomalies), stats=stats)


def figures(**stats: Value) -> Verdict:
    """Return the verdict of a statistic: figures only."""
    return Verdict(status=Status.VALID, stats=stats, judges=False)


def find_worst_status(verdicts: Iterable[Verdict]) -> Status:
    """Return the worst status of several verdicts.

    Statistics do not count; if there is nothing else the result is UNKNOWN, since nothing was
    checked.
    """
    judged = (verdict.status for verdict in verdicts if verdict.judges)
    return max(judged, key=_RANK.__getitem__, default=Status.UNKNOWN)


def sort_worst_first(verdicts: Mapping[str, Verdict]) -> Mapping[str, Verdict]:
    """Return verdicts by the severity of their anomalies; those without keep their order."""

    def severity(verdict: Verdict) -> tuple[int, int]:
        # The first anomaly is the worst. `len(Severity)` sorts after every real severity.
        return severity_of(verdict.anomalies[0].name) if verdict.anomalies else (len(Severity), 0)

    return dict(sorted(verdicts.items(), key=lambda item: severity(item[1])))


def found_anomalies(verdicts: Mapping[str, Verdict]) -> Sequence[tuple[str, Anomaly]]:
    """Return every anomaly with the checker that found it, the most severe first."""
    pairs = [(name, anomaly) for name, verdict in verdicts.items() for anomaly in verdict.anomalies]
    return sorted(pairs, key=lambda pair: severity_of(pair[1].name))


class Failure(NamedTuple):
    """A kind of failure: a checker and its anomaly. The checker "" is the harness itself."""

    checker: str
    anomaly: str

    @classmethod
    def parse(cls, text: str) -> Failure:
        """Return the failure that `str` writes as "checker: anomaly"."""
        checker, separator, anomaly = text.partition(": ")
        return cls(checker, anomaly) if separator else cls("", text)

    @property
    def rank(self) -> tuple[bool, tuple[int, int], Failure]:
        """Sort key for reports: failures of the harness first, then by severity."""
        return bool(self.checker), severity_of(self.anomaly), self

    def find_smallest_anomaly(self, verdicts: Mapping[str, Verdict]) -> Anomaly | None:
        """Return the anomaly of this kind with the fewest operations, if there is any."""
        verdict = verdicts.get(self.checker)
        anomalies = () if verdict is None else verdict.anomalies
        matching = [anomaly for anomaly in anomalies if anomaly.name == self.anomaly]
        return min(matching, key=lambda anomaly: len(anomaly.operations), default=None)

    def __str__(self) -> str:
        return f"{self.checker}: {self.anomaly}" if self.checker else self.anomaly


class Checker(Plugin):
    """Judges evidence: pure, without files, plots or clock. Only `check` is required."""

    name: Annotated[str, STRICT] = computed_default(hyphenated_name)
    """The name of its verdict in reports. Default: "durable-index" for the class `DurableIndex`."""
    needs: Annotated[Collection[Need], STRICT] = frozenset({Need.HISTORY})
    """The kinds of evidence that it reads. If one is missing, the verdict is unknown and names it.
    Default: the history."""
    relies_on_final_reads: bool | None = None
    """Whether it uses the final reads to detect lost or wrong data. If so, those reads are retried
    until it passes or `recovery_bound_s` is over. Default: whether it looks at their answers."""
    judges_retries: bool = False
    """Whether its history includes the writes that test recovery after the final reads. A
    checker that needs dumps, traces or logs always gets them."""

    @MemberSpec(required=True, duration=Duration.WHILE_COMPUTING, may_raise=True, accepts=object)
    def check(self, evidence: Evidence) -> Verdict:
        """Return a verdict. Any exception is reported as an unknown verdict."""
        raise NotImplementedError

    @MemberSpec(duration=Duration.WHILE_COMPUTING)
    def keys_to_read_again(self, evidence: Evidence) -> Sequence[Value]:
        """Return the keys whose final reads should be retried, for up to `recovery_bound_s`.

        Define it if `check` cannot work until the run has ended. The final phase then calls this
        method instead of `check`.
        """
        return ()

    def parameters(self) -> Mapping[str, Value]:
        """Return its constructor arguments, for `check`. Default: attributes of the same names."""
        return {}
