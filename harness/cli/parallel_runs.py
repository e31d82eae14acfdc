"""`run --test-count` on several clusters at once."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path

from splitbrain.cli.keeping import Keeping
from splitbrain.cli.many_runs import show_clusters
from splitbrain.cli.output import Results, console, say
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.exit_code import FAILED, UNKNOWN, worst_code
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.executors import ExecutorLostError, WorkerDiedError
from splitbrain.report.many_runs import ProgressLine
from splitbrain.runs.batch import started
from splitbrain.runs.execute import execute
from splitbrain.runs.prepare import prepare
from splitbrain.runs.repeat import with_repetitions
from splitbrain.runs.replay import RepeatedRun
from splitbrain.workers.call import NoHostsError
from splitbrain.workers.pool import Pool


@dataclass(frozen=True, slots=True)
class ParallelRuns:
    """The options of `run` that apply to each run."""

    keeping: Keeping
    repeated: RepeatedRun | None
    repetitions: int | None
    stop_on_violation: bool

    def show(
        self,
        plans: Sequence[Plan],
        store: Path,
        results: Results,
        workers: int | None,
        dask: str | None,
    ) -> int:
        """Execute plans, show the results in their order, and return the exit code."""
        for warning in prepare(plans[0]).warnings:  # reports errors once, too
            say(f"warning: {warning}", 0)
        codes, quiet = [], results.as_json
        with (
            Pool(plans[:1], store, workers, dask) as pool,
            started(self._run, plans, store) as runs,
        ):
            for done, pending in enumerate(runs):
                try:
                    with ProgressLine(console(stderr=quiet), quiet=quiet) as line:
                        show_clusters(pool, line, partial(str, f"{done} of {len(runs)} runs"))
                        result = pending()
                except (WorkerDiedError, NoHostsError) as error:
                    codes.append(say(f"seed {plans[done].seed}: {error}", FAILED))
                    continue
                except ExecutorLostError as error:
                    codes.append(say(str(error), FAILED))
                    break
                except (InterruptedRunError, KeyboardInterrupt):
                    codes.append(UNKNOWN)
                    break
                results.add(self.repeated.compared(result) if self.repeated else result)
                if result.refused:
                    break
        return worst_code([results.finish(), *codes])

    def _run(self, plan: Plan, *, store: Path, monitor: Monitor) -> RunResult:
        ready = prepare(plan)
        run = partial(execute, prepared=ready, stop_on_violation=self.stop_on_violation)
        with self.keeping.hosts(ready.experiment.cluster) as hosts:
            result = run(plan, store=store, monitor=monitor, hosts=hosts)
            result = self.keeping.with_data(result, hosts)
        return with_repetitions(result, self.repetitions, monitor)[0]
