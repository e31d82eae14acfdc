"""Examines a failure for a report: does it occur again, and does it depend on the faults?"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path

from splitbrain import catalog
from splitbrain.catalog.plugins import looks_like_file
from splitbrain.checking.check import show_path
from splitbrain.core.abilities import abilities_of
from splitbrain.core.errors import HarnessError
from splitbrain.core.fault import Schedule
from splitbrain.core.findings import Needs
from splitbrain.core.passwords import passwords_in
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.verdict import Anomaly, Failure, Status
from splitbrain.findings.failures import unknown_reason_of
from splitbrain.runs.batch import Pending, started
from splitbrain.runs.deadline import time_is_up
from splitbrain.runs.execute import execute
from splitbrain.store.run_directory import resolved_of

REPETITIONS = 3
_OF_ACCESS = ("port", "user", "database", "tls", "emulated")


@dataclass(frozen=True, slots=True, kw_only=True)
class Repetition:
    """A run that repeats a failure, or the control."""

    seed: int
    result: str
    """For people, such as "valid"."""
    has_failed: bool = False
    """Whether it has the same anomaly."""
    is_valid: bool = False
    run: RunResult | None = None
    """The stored run."""


@dataclass(slots=True, kw_only=True)
class Claim:
    """A failure, and what further runs say about it."""

    failure: Failure
    run: RunResult
    """A stored run that has the anomaly."""
    seed: int
    """Of the first run that had it."""
    again: list[Repetition] = field(default_factory=list)
    difference: str | None = None
    """What the control does differently; None if there is no control."""
    control: Repetition | None = None
    needs: Needs | None = None
    """The experiments of shrinking, if they stand for the repetitions and the control."""

    @property
    def anomaly(self) -> Anomaly:
        """The anomaly with the fewest operations."""
        return self.anomaly_of(self.run)

    def anomaly_of(self, run: RunResult) -> Anomaly:
        """Return the anomaly in a run that has it."""
        found = self.failure.found(run.verdicts)
        assert found is not None
        return found

    @property
    def plan(self) -> Plan:
        assert self.run.plan is not None
        return self.run.plan

    @property
    def documentation(self) -> str | None:
        """A link to the guarantees of the system, if it declares one."""
        system = catalog.system(self.plan.system, self.plan.options, seed=self.seed)
        return abilities_of(system).documentation

    def _missing_runs(self) -> Iterator[str]:
        failed = sum(repetition.has_failed for repetition in self.again)
        if not self.again:
            yield "No time was left to repeat it with other seeds."
        elif failed < REPETITIONS:
            yield (
                f"The failure occurred again in {failed} of {len(self.again)} further runs; "
                f"{REPETITIONS} of {REPETITIONS} were intended."
            )
        if self.difference is None:
            yield "There is no control: the run has neither faults nor options to leave out."
        elif self.control is not None and self.control.run is None:
            yield f"The control ({self.difference}) was {self.control.result}."
        elif self.control is not None and not self.control.is_valid:
            yield (
                f"The control ({self.difference}) is not valid either, so it does not show that "
                f"this difference is the cause: {self.control.result}."
            )

    @property
    def missing(self) -> Iterator[str]:
        """Yield what the evidence does not show."""
        if self.needs is None:
            yield from self._missing_runs()
        files = [name for name in self.plan.names() if looks_like_file(name.partition(":")[0])]
        if own := ", ".join(dict.fromkeys(files)):
            yield f"This folder lacks the code of {own}. A replay needs it, and --trust."
        if not self.anomaly.operations:
            yield "The checker names no single operations, so there is no transcript."
        if not self.run.evidence.logs:
            yield "There are no logs of the database."
        if self.documentation is None:
            yield "The system names no documentation that makes the promise."
        yield "The public issues of the database have not been searched for this failure."


def examine(
    failure: Failure, runs: Sequence[Path], limit_s: float, needs: Needs | None = None
) -> Claim | None:
    """Repeat a failure with other seeds, and run a control; None if no run has the failure.

    runs: stored runs that may have it, the smallest first. limit_s: after this time no repetition
    is started. needs: what shrinking has measured; those runs are not made again.
    """
    deadline_s = time.monotonic() + limit_s
    stored = (show_path(path) for path in dict.fromkeys(runs))
    run = next((one for one in stored if failure.found(one.verdicts)), None)
    if run is None or run.plan is None:
        return None
    plan = replace(run.plan, schedule=run.schedule, resolved=resolved_of(run.evidence))
    claim = Claim(failure=failure, run=run, seed=plan.seed)
    if needs is not None and needs.faults and needs.without_faults.runs:
        return replace(claim, needs=needs)
    count = REPETITIONS if time.monotonic() < deadline_s else 0
    again = [replace(plan, seed=plan.seed + number + 1) for number in range(count)]
    other = _control_of(plan)
    with started(execute, [*again, *(other[1:] if other else ())], run.path.parents[1]) as pending:
        for repeated, result in zip(again, pending, strict=False):
            if time.monotonic() < deadline_s and not time_is_up():
                claim.again.append(_repetition(repeated, failure, result))
        if other is not None:
            claim.difference, claim.control = other[0], _repetition(other[1], failure, pending[-1])
    failed = [one.run for one in claim.again if one.has_failed and one.run is not None]
    # The plan of a repetition names each fault and its nodes, so it is the best one to repeat.
    claim.run = min(failed, key=lambda one: len(claim.anomaly_of(one).operations), default=run)
    return claim


def _control_of(plan: Plan) -> tuple[str, Plan] | None:
    """Return a plan that differs in one thing and should be valid, and the difference."""
    if plan.schedule:
        calm = replace(plan, schedule=Schedule(()), resolved=None, nemeses=())
        return "the same load without faults", calm
    kept = {**plan.options}
    for name, value in plan.options.items():
        # Paths, URLs and logins say which system is tested, not how it is configured.
        if "/" not in str(value) and name not in _OF_ACCESS and not any(passwords_in(value, name)):
            with contextlib.suppress(HarnessError):  # it has no default
                fewer = {other: item for other, item in kept.items() if other != name}
                catalog.system(plan.system, fewer, seed=plan.seed)
                kept = fewer
    if names := ", ".join(name for name in plan.options if name not in kept):
        return f"the same run with the default of {names}", replace(plan, options=kept)
    return None


def _repetition(plan: Plan, failure: Failure, pending: Pending) -> Repetition:
    too_late = Repetition(seed=plan.seed, result="not run: the hunt's time was up")
    if time_is_up():
        return too_late
    try:
        result = pending()
    except HarnessError as error:
        return Repetition(seed=plan.seed, result=f"not run: {error}")
    if result.interrupted and time_is_up():
        return too_late
    if result.interrupted:
        raise KeyboardInterrupt
    found = [
        f"{name}: {', '.join(dict.fromkeys(item.name for item in verdict.anomalies))}"
        for name, verdict in result.verdicts.items()
        if verdict.anomalies
    ]
    reason = unknown_reason_of(result)
    why = result.failure or "; ".join(found) or (reason.reason if reason else "")
    return Repetition(
        seed=plan.seed,
        result=f"{result.status.value}{f' ({why})' if why else ''}",
        has_failed=failure.found(result.verdicts) is not None,
        is_valid=result.status is Status.VALID,
        run=result,
    )
