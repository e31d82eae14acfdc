"""Collect what a checker found, and build its verdict with a few anomalies of each name.

There are two ways. A checker that finds anomalies one by one adds them to an `AnomalyCollector`.
One that finds whole arrays of them passes `Violations` to `build_verdict`, which describes only
those that are shown. The last functions tell checkers whether the system had settled before its
final reads.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from operator import attrgetter
from typing import Any

from msgspec import structs

from splitbrain.checkers.shared.observations import sort_unique_operations
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Status, Verdict, unknown

SHOWN = 5
"""Limit on the anomalies of one name that are shown. The others are counted."""

PROOFS_SHOWN = 3
"""The same limit for an `AnomalyCollector`. It is smaller, since proofs can take long to find."""

REASONS_SHOWN = 20

MINIMUM_OK = "minimum_ok"
"""Name of the fact that sets how many operations must have succeeded for a verdict. Default: 1."""


Description = tuple[str, Sequence[Operation]]
"""An explanation, and the operations that prove it."""


@dataclass(slots=True)
class AnomalyCollector:
    """What a checker found so far."""

    anomalies: list[Anomaly] = field(default_factory=list)
    """The first few of each name."""
    counts: Counter[str] = field(default_factory=Counter)
    """Number of all anomalies, by name."""
    reasons: list[str] = field(default_factory=list)
    """Why the verdict is unknown if there are no anomalies."""
    notes: list[str] = field(default_factory=list)
    """Limits of the verdict that do not change its status."""
    stats: dict[str, Value] = field(default_factory=dict)
    """Statistics for the report."""

    def add(
        self,
        name: str,
        explanation: str,
        evidence: Iterable[Value] = (),
        operations: Iterable[Operation | None] = (),
    ) -> None:
        """Add an anomaly with its proof."""
        self.extend([anomaly(name, explanation, operations, evidence)])

    def extend(self, anomalies: Sequence[Anomaly], count: int | None = None) -> None:
        """Count anomalies, and keep the first few of each name.

        count: how many were found in all, if `anomalies` is only a sample of them. They must then
        all have the same name.
        """
        for item in anomalies:
            self.counts[item.name] += 1
            if self.counts[item.name] <= PROOFS_SHOWN:
                self.anomalies.append(item)
        if anomalies and count is not None:
            self.counts[anomalies[0].name] += count - len(anomalies)

    def verdict(self, checked: int = 1, nothing: str = "", **stats: Value) -> Verdict:
        """Return the verdict.

        checked: number of things that were checked.
        nothing: the reason to give if there were none.
        """
        reasons = list(dict.fromkeys(self.reasons))
        if not checked:
            reasons.append(nothing)
        if len(reasons) > REASONS_SHOWN:
            reasons[REASONS_SHOWN:] = [f"and {len(reasons) - REASONS_SHOWN} more reasons"]
        return Verdict(
            status=decide_status(self.anomalies, is_in_doubt=bool(reasons)),
            anomalies=tuple(self.anomalies),
            reasons=(*reasons, *self.notes),
            stats={**self.stats, **stats, "found": dict(sorted(self.counts.items()))},
        )


@dataclass(frozen=True, slots=True)
class Violations:
    """Violations of one kind, of which only those that are shown are described."""

    name: str
    """Name of the anomalies."""
    items: Sequence[Any] | Integers
    describe: Callable[[Any], Description]
    """Describes one of the items."""


def build_verdict(
    violations: Iterable[Violations],
    stats: Mapping[str, Value],
    reasons: Sequence[str] = (),
    notes: Sequence[str] = (),
) -> Verdict:
    """Return the verdict. reasons, notes: as in `AnomalyCollector`."""
    findings = AnomalyCollector(reasons=[*reasons], notes=[*notes], stats={**stats})
    for kind in violations:
        if len(kind.items):
            shown = kind.items[: max(0, SHOWN - findings.counts[kind.name])]
            findings.anomalies += [anomaly(kind.name, *kind.describe(item)) for item in shown]
            findings.counts[kind.name] += len(kind.items)
    verdict = findings.verdict()
    # `findings.verdict` always adds the statistic `found`. Leave it out if it is empty, to match
    # the stored results of the checkers that use this function.
    return verdict if findings.counts else replace(verdict, stats=stats)


def decide_status(anomalies: Sequence[Anomaly], *, is_in_doubt: bool) -> Status:
    """Return the status of a verdict. An anomaly counts even if something else is in doubt."""
    if anomalies:
        return Status.INVALID
    return Status.UNKNOWN if is_in_doubt else Status.VALID


def anomaly(
    name: str,
    explanation: str,
    proof: Iterable[Operation | None],
    evidence: Iterable[Value] = (),
) -> Anomaly:
    """Return an anomaly with each operation of its proof once, in order."""
    operations = sort_unique_operations(item for item in proof if item is not None)
    return Anomaly(
        name=name, explanation=explanation, operations=operations, evidence=tuple(evidence)
    )


def limit_per_name[T](anomalies: Iterable[T], limit: int = SHOWN) -> Iterator[T]:
    """Yield the first few anomalies of each name."""
    name = attrgetter("name")
    seen = Counter[str]()
    for item in anomalies:
        seen[name(item)] += 1
        if seen[name(item)] <= limit:
            yield item


def build_vacuous_verdict(evidence: Evidence, why: str, reasons: Sequence[str] = ()) -> Verdict:
    """Return the verdict on a history in which nothing was seen that could have been wrong.

    It is unknown, unless the fact `minimum_ok` is 0, which asks only whether anything is violated.

    reasons: what could not be read. With any, the verdict is always unknown, and gives only these.
    """
    if reasons:
        return unknown(*reasons)
    status = Status.UNKNOWN if Facts(evidence.facts).needs_successes else Status.VALID
    return Verdict(status=status, reasons=(why,))


def final_phase(evidence: Evidence) -> tuple[int, Phase] | None:
    """Return the final phase of a run and its index in the journal; None if there was none."""
    finals = [item for item in evidence.phases or () if item[1].name == "final"]
    if not finals:
        return None
    index, final = finals[-1]
    # After retrying failed operations, a run may wait for the system to settle once more. If that
    # fails, it records a further "settle" phase, which overrides what the final phase says.
    for _, later in evidence.phases or ():
        if later.name == "settle" and later.settled is False:
            final = structs.replace(final, settled=False, reason=later.reason)
    return index, final


def has_settled(evidence: Evidence) -> bool:
    """Return whether the system is known to have settled before the last reads.

    A run's final phase says so, or the fact "settled" of an imported history.
    """
    final = final_phase(evidence)
    return (final[1].settled if final else Facts(evidence.facts).is_settled) is True


def unsettled_reason(evidence: Evidence) -> str | None:
    """Return why the final state cannot be checked: the system had not settled; else None."""
    final = final_phase(evidence)
    if final is None:
        return "did-not-settle: the run has no final phase"
    phase = final[1]
    if phase.settled is not True:
        why = f" ({phase.reason})" if phase.reason else ""
        return f"did-not-settle: the system had not settled before the final reads{why}"
    return None
