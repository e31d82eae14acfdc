"""Tests whether a smaller plan still fails with the anomaly that shrinking must preserve.

An oracle answers this question for `Shrinker` by running the plan once, which is enough on clusters
whose runs repeat exactly. The target is the name of that anomaly and of its checker.
"""

import tempfile
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.core.verdict import Failure, Status
from splitbrain.engine.controller.control import Control
from splitbrain.parallel.clusters.pool import PendingRun, Pool, perform_run
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import Prepared, prepare
from splitbrain.runs.simulate import simulate
from splitbrain.util.plurals import count_text


def target_of(result: RunResult, checker: str | None, anomaly: str | None = None) -> Failure:
    """Select the anomaly to preserve: of the given checker, else of the first that found any.

    anomaly: preferred if it is among those found.
    Raises: UsageError if there is none.
    """
    failures: list[Failure] = []
    for name, verdict in result.verdicts.items():
        is_wanted = checker is None or checker == name
        # `judges` is False for checkers that only collect statistics.
        if is_wanted and verdict.judges and verdict.status is Status.INVALID:
            failures += [Failure(checker=name, anomaly=item.name) for item in verdict.anomalies]
    if failures:
        preferred = (failure for failure in failures if failure.anomaly == anomaly)
        return next(preferred, failures[0])

    if checker is not None and checker not in result.verdicts:
        judged_by = ", ".join(result.verdicts) or "none"
        raise UsageError(f"{result.path} was not judged by {checker!r}; its checkers: {judged_by}")
    subject = "its checkers" if checker is None else f"the checker {checker!r}"
    status = f"{result.path} is {result.status.value}"
    message = f"{status}: {subject} found no anomaly, so there is nothing to shrink or to keep"
    raise UsageError(message, advice="name an invalid run, or a finding of a hunt")


@dataclass(slots=True)
class Oracle(ABC):
    """Runs a plan with only the target's checker, to see whether the target anomaly recurs."""

    target: Failure
    has_time: Callable[[], bool]
    say: Callable[[str], None] = field(default=lambda _: None, kw_only=True)
    """Gets a line for each run."""
    runs: int = field(default=0, init=False)

    def may_go_on(self) -> bool:
        return self.has_time()

    @abstractmethod
    def fails(self, plan: Plan) -> RunResult | None:
        """Return the result if it has the anomaly; None if not, or if the plan cannot be executed.

        Raises: KeyboardInterrupt if Ctrl-C ended the run, which is then inconclusive.
        """

    def _run(self, run: PendingRun, plan: Plan) -> RunResult:
        """Wait for a run, count it, and report its size and outcome in one line."""
        self.runs += 1
        result = run()
        if result.interrupted:
            raise KeyboardInterrupt
        sizes = {"fault": result.schedule or (), "operation": result.evidence.history or ()}
        size = ", ".join(count_text(len(items), noun) for noun, items in sizes.items())
        outcome = self.target.anomaly if self._has_anomaly(result) else f"no {self.target.anomaly}"
        if result.failure is not None:
            outcome = "the run failed"
        self.say(f"candidate {self.runs}: {size}, {count_text(plan.node_count, 'node')}: {outcome}")
        return result

    def _has_anomaly(self, result: RunResult) -> bool:
        # `result.failure` is an error of the harness itself, whereas a `Failure` names an anomaly.
        return (
            result.failure is None
            and self.target.find_smallest_anomaly(result.verdicts) is not None
        )


@dataclass(slots=True)
class UntilPressed(Control):
    """Stops a run in virtual time once Ctrl-C was pressed."""

    pressed: Sequence[int] = ()
    """A list shared with the caller, which gets an item with each Ctrl-C."""

    @property
    def stopped(self) -> bool:
        return bool(self.pressed)


@dataclass(slots=True)
class SimulatedOracle(Oracle):
    """Runs in virtual time, where one run is conclusive."""

    limit: int
    """The maximum number of runs."""
    pressed: Sequence[int] = ()
    """A list shared with the caller, which gets an item with each Ctrl-C."""

    def may_go_on(self) -> bool:
        return self.runs < self.limit and self.has_time()

    def fails(self, plan: Plan) -> RunResult | None:
        try:
            result = self.run(plan)
        except HarnessError:
            return None
        return result if self._has_anomaly(result) else None

    def run(self, plan: Plan) -> RunResult:
        """Run once and return the result.

        Raises: UsageError for a plan that cannot be executed; KeyboardInterrupt if Ctrl-C ended the
        run.
        """
        run = partial(simulate, plan, control=UntilPressed(pressed=self.pressed))
        return self._run(
            lambda: run(prepared=_prepare_with_checker(self.target.checker, plan)), plan
        )


@dataclass(slots=True)
class EmulatedOracle(Oracle):
    """Runs in emulated machines, where one run is conclusive too, but takes about a minute."""

    pool: Pool | None

    def fails(self, plan: Plan) -> RunResult | None:
        if not self.may_go_on():
            return None
        with (
            tempfile.TemporaryDirectory(prefix="splitbrain-shrink-") as folder,
            suppress(HarnessError),
        ):
            act = partial(_execute, self.target.checker)
            result = self._run(partial(perform_run, act, plan, Path(folder), self.pool), plan)
            if self._has_anomaly(result):
                return result
        return None


def _execute(checker: str, plan: Plan, *, store: Path, monitor: Monitor) -> RunResult:
    return execute(
        plan, store=store, monitor=monitor, prepared=_prepare_with_checker(checker, plan)
    )


def _prepare_with_checker(name: str, plan: Plan) -> Prepared:
    """Prepare a run that only one checker judges."""
    prepared = prepare(plan)
    pairs = zip(prepared.checkers, prepared.recipes, strict=True)
    # The verdict "set#2" is that of the second checker named "set", and needs the first one too.
    names = (name, name.partition("#")[0])
    kept = [(checker, recipe) for checker, recipe in pairs if checker.name in names]
    checkers, recipes = zip(*kept, strict=True) if kept else ((), ())
    return replace(prepared, checkers=checkers, recipes=recipes)
