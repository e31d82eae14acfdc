"""Runs plans on all workers until a deadline, to reproduce a finding.

Each finished run becomes an `Attempt`, which says whether it showed the finding.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from contextvars import copy_context
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path

from splitbrain import catalog
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.errors import HarnessError
from splitbrain.core.findings import Symptom, Trigger
from splitbrain.core.plugin import unwrapped
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.engine.controller.control import Control
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.parallel.clusters.call import Call
from splitbrain.parallel.clusters.pool import Pool, Run
from splitbrain.runs.deadline import stopping_runs_when, time_is_up
from splitbrain.runs.execute import execute
from splitbrain.runs.hosts.attached_service import UnfitService
from splitbrain.runs.hosts.kept_hosts import keeping_hosts
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.shrinking.attempt_outcome import Attempt, attempt_of
from splitbrain.util.signals import collected_interrupts

STOPPING_S = 3.0
"""Runs are stopped this long before the deadline, since healing and tearing down take time."""
STOPPING_SHARE = 0.1
"""The largest share of a short time limit that is reserved for stopping."""


class _AbandonedWhenLate(Control):
    """Ends a stopped run without collecting its logs, since it will not count."""

    def look(self) -> None:
        """Check the deadline. `execute` calls this hook while the run goes on."""
        if time_is_up():
            self.abandon()


def _execute(plan: Plan, *, store: Path, monitor: Monitor) -> RunResult:
    """Execute a plan, without the usual minimum of operations that succeed during faults.

    One short fault, such as a power cut, leaves no time for them, so no run would have a verdict.
    """
    prepared = prepare(plan)
    checkers = list(prepared.checkers)
    recipes = list(prepared.recipes)
    for index, checker in enumerate(checkers):
        if isinstance(checker, Stats):
            # `floor_during` is that minimum. The recipe is changed too, since it is stored for
            # later checks of the run.
            checkers[index] = stats = replace(unwrapped(checker), floor_during=0)
            recipes[index] = {"name": stats.name, "parameters": dict(stats.parameters())}
    prepared = replace(prepared, checkers=tuple(checkers), recipes=tuple(recipes))
    return execute(
        plan, store=store, monitor=monitor, prepared=prepared, control=_AbandonedWhenLate()
    )


@dataclass(kw_only=True)
class Attempts:
    """The runs that look for one finding: on a pool, or else one by one in this process.

    Callers `start` runs while `has_room`, and call `wait` until `is_over`. Without a pool, `start`
    only queues the run, and `wait` performs it.
    """

    symptom: Symptom
    triggers: Sequence[Trigger] = ()
    store: Path
    pool: Pool | None
    left_s: Callable[[], float]
    """Returns for how long runs may still go on."""
    pressed: Sequence[int] = ()
    """Has one entry for each time that the user has pressed Ctrl-C."""
    under_way: list[Run] = field(default_factory=list)
    unfit_service: UnfitService | None = None
    _was_interrupted: bool = False

    @property
    def width(self) -> int:
        """How many runs can be under way at a time."""
        return 1 if self.pool is None else max(1, self.pool.width)

    @property
    def has_room(self) -> bool:
        return len(self.under_way) < self.width

    @property
    def interrupted(self) -> bool:
        return self._was_interrupted or bool(self.pressed)

    def is_over(self) -> bool:
        return self.interrupted or self.unfit_service is not None or self.left_s() <= 0

    def start(self, plan: Plan) -> Run:
        """Begin a run. Setting its `is_stopped` ends it early."""
        judge = partial(attempt_of, self.symptom, triggers=self.triggers)
        call = Call(_execute, plan, self.store, judge)
        run = Run(call) if self.pool is None else self.pool.submit(call)
        self.under_way.append(run)
        return run

    def wait(self) -> Sequence[tuple[Run, Attempt]]:
        """Let the runs go on for a moment, and return those that have ended."""
        if self.pool is None:
            self._perform_here(self.under_way[0])
        else:
            self.pool.poll()
        ended = [run for run in self.under_way if run.outcome is not None]
        self.under_way = [run for run in self.under_way if run.outcome is None]
        for run in ended:
            if isinstance(run.outcome, HarnessError):
                run.outcome = Attempt(why_not_counted=str(run.outcome), interrupted=run.is_stopped)
            self.unfit_service = self.unfit_service or run.outcome.unfit_service
        return [(run, run.outcome) for run in ended]

    def _perform_here(self, run: Run) -> None:
        try:
            with stopping_runs_when(self.is_over):
                result = _execute(run.call.plan, store=self.store, monitor=NullMonitor())
        except HarnessError as error:
            run.outcome = error
        else:
            # If we did not stop the run ourselves, the user did.
            self._was_interrupted |= result.interrupted and not self.is_over()
            run.outcome = attempt_of(self.symptom, result, self.triggers)

    def stop(self) -> None:
        """Stop the runs under way, and wait until they have healed, or for a second Ctrl-C."""
        for run in self.under_way:
            run.is_stopped = True
        while self.pool is not None and self.under_way and len(self.pressed) <= 1:
            self.wait()


@contextmanager
def attempting(
    plan: Plan,
    symptom: Symptom,
    *,
    store: Path,
    time_limit_s: float,
    pool: Pool | None,
    workers: int | None,
    triggers: Sequence[Trigger] = (),
) -> Iterator[Attempts]:
    """Provide runs on the cluster of a plan; those that are under way at the end are stopped.

    pool: a running pool to use. Without one, a new pool is started if the cluster allows that.
    workers: the number of clusters in such a new pool; None for as many as fit.
    """
    stop_s = time.monotonic() + time_limit_s - min(STOPPING_S, STOPPING_SHARE * time_limit_s)
    callers_context = copy_context()  # it may have a deadline of its own, as a hunt does

    def left_s() -> float:
        return 0.0 if callers_context.run(time_is_up) else stop_s - time.monotonic()

    kind = catalog.cluster_kind(plan.cluster)
    with keeping_hosts(), collected_interrupts() as pressed, ExitStack() as stack:
        # Runs are performed one by one in this process if concurrent runs would share their nodes
        # (`exists_once`), or if the cluster repeats a run exactly from its seed (`reproducible`).
        if pool is None and workers != 1 and not (kind.exists_once or kind.reproducible):
            pool = stack.enter_context(Pool([plan], store, workers))
        attempts = Attempts(
            symptom=symptom,
            triggers=triggers,
            store=store,
            pool=pool,
            left_s=left_s,
            pressed=pressed,
        )
        stack.callback(attempts.stop)
        yield attempts
