"""The runs of `run` that are each stored and shown: in this process, or on several clusters.

Both ways perform a run alike, and show the results in the order of their seeds. They differ in how
they end. In this process, Ctrl-C reaches the run itself, and `--keep` holds its hosts. In a pool,
Ctrl-C stops all runs, whose results are still shown, and a lost worker costs only its own run.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import NamedTuple

from splitbrain.cli.keeping import Keeping
from splitbrain.cli.output import Results, console, say
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.exit_code import FAILED, UNKNOWN, worst_code
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.report.live import LiveReport
from splitbrain.runs.batch import started
from splitbrain.runs.execute import execute
from splitbrain.runs.lingering import LingeringHosts
from splitbrain.runs.prepare import prepare
from splitbrain.runs.repeat import with_repetitions
from splitbrain.runs.replay import RepeatedRun


class _Performed(NamedTuple):
    result: RunResult
    hosts: LingeringHosts | None
    is_interrupted: bool


@dataclass(frozen=True, slots=True)
class RunSeries:
    """The options of `run` that apply to each run. repeated: the run that is replayed."""

    store: Path
    keeping: Keeping
    repeated: RepeatedRun | None
    repetitions: int | None
    stop_on_violation: bool

    def in_turn(self, plans: Sequence[Plan], results: Results) -> int:
        """Execute plans until the hosts of one are held; return the exit code."""
        quiet = results.as_json
        for plan in plans:
            with ExitStack() as up:
                with LiveReport(console(stderr=quiet), quiet=quiet) as report:
                    result, hosts, is_interrupted = self._perform(plan, self.store, report, up)
                if hosts is not None and self.keeping.holds(result, hosts):
                    results.add(result)
                    self.keeping.hold(result, hosts, code := results.finish())
                    return code
            results.add(result)
            if is_interrupted or result.refused:
                break
        return results.finish()

    def in_parallel(
        self, plans: Sequence[Plan], results: Results, workers: int | None, dask: str | None
    ) -> int:
        """Execute plans on a pool of clusters; return the exit code."""
        from splitbrain.cli.many_runs import show_clusters  # noqa: PLC0415 - slow for a single run
        from splitbrain.executors import ExecutorLostError, WorkerDiedError  # noqa: PLC0415
        from splitbrain.report.many_runs import ProgressLine  # noqa: PLC0415
        from splitbrain.workers.call import NoHostsError  # noqa: PLC0415
        from splitbrain.workers.pool import Pool  # noqa: PLC0415

        for warning in prepare(plans[0]).warnings:  # reports errors once, too
            say(f"warning: {warning}", 0)
        codes, quiet = [], results.as_json
        with (
            Pool(plans[:1], self.store, workers, dask) as pool,
            started(self._on_worker, plans, self.store) as runs,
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
                results.add(result)
                if result.refused:
                    break
        return worst_code([results.finish(), *codes])

    def _on_worker(self, plan: Plan, *, store: Path, monitor: Monitor) -> RunResult:
        with ExitStack() as up:
            return self._perform(plan, store, monitor, up).result

    def _perform(self, plan: Plan, store: Path, monitor: Monitor, up: ExitStack) -> _Performed:
        """Perform one run. Its hosts stay until `up` is closed."""
        prepared = prepare(plan)
        hosts = up.enter_context(self.keeping.hosts(prepared.experiment.cluster))
        run = partial(execute, prepared=prepared, stop_on_violation=self.stop_on_violation)
        result = run(plan, store=store, monitor=monitor, hosts=hosts)
        if self.repeated is not None:
            result = self.repeated.compared(result)
        result = self.keeping.with_data(result, hosts)
        result, is_interrupted = with_repetitions(result, self.repetitions, monitor)
        return _Performed(result, hosts, is_interrupted or result.interrupted)
