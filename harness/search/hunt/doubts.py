"""Finds the reasons why a hunt without findings is inconclusive, and must not exit with 0.

To *count* an outage is to report it as an anomaly. A run cannot count an outage if its machine was
overloaded or the run was stopped. The hunt then repeats that plan with no other run beside it. The
outage stays *open* until a repetition counts it, or the system recovers in enough repetitions.

For example, the run of seed 7 ends during an outage, on an overloaded machine. If a repetition
reports `no-recovery`, the hunt has a finding. If the system recovers in two repetitions, the outage
is forgotten. If neither has happened after three, the outage stays open, and the hunt is unknown.
`Rule.OPEN_OUTAGE` has these numbers.
"""

from collections.abc import Collection, Hashable, Iterator, Mapping
from dataclasses import dataclass, field

from splitbrain.checkers.every_run.failover import FAILOVER_OUTAGE
from splitbrain.core.findings import OUTAGES
from splitbrain.core.rules import Rule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.engine.verdicts.undecided import UndecidedOutage
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.util.plurals import count_text

OUTAGES_SHOWN = 3


@dataclass(slots=True)
class _OpenOutage:
    """An outage that a run could not count, and the results of repeating that run."""

    undecided: UndecidedOutage
    """What was seen of it. It `is_over` if the system served again before the run ended."""
    where: str
    """The directory of its run, or else its seed."""
    withdrawn: frozenset[str]
    """The names of the anomalies that its run would have reported, had no rule excused them."""
    repetitions: int = 0
    recoveries: int = 0
    """How many of the repetitions had a verdict, and no such outage."""
    is_repetition_due: bool = True
    """Whether it needs another repetition, which the hunt has not taken on yet."""


@dataclass(slots=True)
class OpenOutages:
    """The outages that runs on real nodes could not count, by `identify_run`."""

    _by_run: dict[Hashable, _OpenOutage] = field(default_factory=dict)

    def record_run(self, result: TrialResult) -> None:
        """Take note of a run, which may open an outage, or be the repetition for an open one."""
        run = identify_run(result.plan)
        if run in self._by_run:
            self._record_repetition(result)
            return
        if result.undecided_outage is None:
            return

        records = () if result.run is None else result.run.rules
        withdrawn = frozenset(record.excused for record in records if record.excused)
        where = str(result.path or f"seed {result.plan.seed}")
        self._by_run[run] = _OpenOutage(result.undecided_outage, where, withdrawn)

    def take_due_repetition(self, run: Hashable) -> bool:
        """Return whether a run should be repeated; True only once for each run."""
        outage = self._by_run.get(run)
        if outage is None or not outage.is_repetition_due:
            return False
        outage.is_repetition_due = False
        return True

    def _record_repetition(self, result: TrialResult) -> None:
        """Close an outage if this repetition decides it, or else see whether another is due."""
        run = identify_run(result.plan)
        outage = self._by_run[run]
        outage.repetitions += 1
        undecided = result.undecided_outage
        if undecided is None:
            if result.status is not Status.UNKNOWN and not result.interrupted:
                outage.recoveries += 1
        elif not undecided.is_over:
            outage.undecided = undecided  # an outage that never ended needs more recoveries

        is_counted = any(failure.anomaly in OUTAGES for failure in result.failures)
        # An outage that ended by itself is less suspicious, so one recovery is enough to forget it.
        needed_recoveries = 1 if outage.undecided.is_over else Rule.OPEN_OUTAGE["recoveries"]
        if is_counted or outage.recoveries >= needed_recoveries:
            del self._by_run[run]
        else:
            outage.is_repetition_due = outage.repetitions < Rule.OPEN_OUTAGE["repetitions"]

    def describe(self, reported: Collection[str]) -> Iterator[str]:
        """Yield a line for each of the first few outages that are still open.

        reported: the names of the anomalies in the hunt's findings. An outage is left out if one of
        its withdrawn anomalies is among them, since the hunt reports that anomaly anyway.
        """
        outages = [
            outage for outage in self._by_run.values() if outage.withdrawn.isdisjoint(reported)
        ]
        for outage in outages[:OUTAGES_SHOWN]:
            why = "no time was left to repeat its run"
            if outage.repetitions:
                why = f"{count_text(outage.repetitions, 'repetition')} did not settle it"
            reason = outage.undecided.reason
            yield f"an outage is still open, since {why}: {reason}; see {outage.where}"

        if len(outages) > OUTAGES_SHOWN:
            yield f"{len(outages) - OUTAGES_SHOWN} more outages are still open"


def identify_run(plan: Plan) -> Hashable:
    """Return what only a run and its repetitions have. The images of a recording share its seed."""
    image = plan.crash_image
    return plan.seed if image is None else (plan.seed, image.crash, len(image.history))


def has_uncounted_outage(result: TrialResult) -> bool:
    """Return whether the system stopped serving for long in a run, and was not accused of that."""
    if any(failure.anomaly in OUTAGES for failure in result.failures):
        return False
    if result.undecided_outage is not None:
        return True
    if result.run is None or "recovery" not in result.run.verdicts:
        return False

    # The checker `recovery` reported no outage, but its statistics may still show one.
    recovery = result.run.verdicts["recovery"]
    # This statistic is present if an outage during a fault was seen, but proved nothing.
    if FAILOVER_OUTAGE in recovery.stats:
        return True

    # "recovery_s" is how long recovery took, or None if something never served again.
    never_recovered = "recovery_s" in recovery.stats and recovery.stats["recovery_s"] is None
    # `has_served` means that each kind of operation that was tried succeeded at least once.
    return never_recovered and result.has_served and not (recovery.valid or result.interrupted)


def describe_lack_of_verdicts(counts: Mapping[Status, int]) -> str | None:
    """Return a line if hardly any run had a verdict."""
    runs = sum(counts.values())
    judged = runs - counts.get(Status.UNKNOWN, 0)
    if not judged:
        return "no run had a verdict"
    is_enough = judged >= Rule.FEW_VERDICTS["share"] * runs
    return None if is_enough else f"only {judged:,} of {runs:,} runs had a verdict"
