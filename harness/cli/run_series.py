"""Performs, stores and shows the runs of `splitbrain run`, in this process or in a pool.

One loop shows the results in the order of their seeds. The two ways differ in how a run can end. In
this process, Ctrl-C reaches the run itself, and `--keep` holds its hosts. In a pool, Ctrl-C stops
all runs, whose results are still shown, and a lost worker costs only its own run.

Both `in_turn` and `in_parallel` give that loop one function for each run, which waits for its end.
Either way, the run itself takes place in `_perform`.

Hosts can outlive a run for two unrelated reasons. `keeping_hosts` and `move_to_kept_hosts` let the
next run reuse them. `Keeping` preserves the hosts or the data of an invalid run for the user to
inspect.
"""

from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import NamedTuple

from splitbrain.cli.keeping import Keeping
from splitbrain.cli.output import Results, console, say
from splitbrain.core.errors import InterruptedRunError
from splitbrain.core.exit_code import FAILED, UNKNOWN, code_after_mistake, worst_code
from splitbrain.core.rules import Rule
from splitbrain.core.run import Monitor, Plan, RunResult
from splitbrain.engine.report.terminal.debug_log import DebugLog
from splitbrain.engine.report.terminal.live import LiveReport
from splitbrain.runs.execute import execute
from splitbrain.runs.hosts.attached_service import detect_unfit_service
from splitbrain.runs.hosts.kept_hosts import keeping_hosts, move_to_kept_hosts, release_hosts
from splitbrain.runs.hosts.lingering import LingeringHosts
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.repeat import repeat_if_invalid
from splitbrain.runs.replay import RepeatedRun


class _Performed(NamedTuple):
    """A run with a result. hosts: its hosts, if they are still up for `Keeping`."""

    result: RunResult
    hosts: LingeringHosts | None = None
    is_interrupted: bool = False


class _Lost(NamedTuple):
    """A run without a result: the exit code for that, and whether later runs are given up too."""

    code: int
    ends_series: bool


_AwaitRun = Callable[[ExitStack], _Performed | _Lost]
"""Waits for one run. Its hosts stay until the stack is closed."""


@dataclass(frozen=True, slots=True)
class RunSeries:
    """The options of `run` that apply to each run."""

    store: Path
    keeping: Keeping
    """What is preserved of an invalid run: the nodes' data, and with `--keep` the hosts."""
    repeated: RepeatedRun | None
    """The stored run that is being replayed, with which each result is compared."""
    repetitions: int | None
    """How often an invalid run is repeated to compare its traces; None for the default."""
    stop_on_violation: bool
    debug: bool = False

    def in_turn(self, plans: Sequence[Plan], results: Results) -> int:
        """Execute plans one by one in this process; return the exit code."""
        runs = [
            partial(self._perform_here, plan, quiet=results.as_json, verbose=results.verbose)
            for plan in plans
        ]
        with keeping_hosts() if len(plans) > 1 else nullcontext():
            return self._show_results(nullcontext(runs), results)

    def in_parallel(
        self, plans: Sequence[Plan], results: Results, workers: int | None, dask: str | None
    ) -> int:
        """Execute plans on a pool of clusters; return the exit code."""
        return self._show_results(
            self._pooled(plans, workers, dask, quiet=results.as_json), results
        )

    def _show_results(
        self, series: AbstractContextManager[Sequence[_AwaitRun]], results: Results
    ) -> int:
        """Wait for each run, and show its result; return the exit code of the whole series.

        The series ends early if `--keep` holds the hosts of a run, if users' code has a mistake, if
        a run is interrupted or refused, if all workers are lost, or if an attached service has not
        recovered.
        """
        error_codes = []
        shown = []
        with series as runs:
            for await_run in runs:
                with ExitStack() as host_stack:
                    outcome = await_run(host_stack)
                    if isinstance(outcome, _Lost):
                        error_codes.append(outcome.code)
                        if outcome.ends_series:
                            break
                        continue

                    result, hosts, is_interrupted = outcome
                    if hosts is not None and self.keeping.holds(result, hosts):
                        return self._finish_and_hold(result, hosts, results)

                results.add(result)
                # `bare` drops the evidence, so that many results fit into memory.
                shown.append(result.bare())

                has_error_in_plugin = result.mistake is not None
                if has_error_in_plugin and len(runs) > 1:
                    results.finish()
                    return worst_code([code_after_mistake(shown), *error_codes])
                has_usage_error = result.refused
                if is_interrupted or has_usage_error:
                    break

                # With `--attach`, all runs test the same running service, so each run must leave it
                # fit for the next.
                is_last = await_run is runs[-1]
                why_not_recovered = None if is_last else detect_unfit_service(result)
                if why_not_recovered is not None:
                    say(f"stopped: {why_not_recovered}", UNKNOWN)
                    error_codes.append(UNKNOWN)
                    break
        return worst_code([results.finish(), *error_codes])

    def _finish_and_hold(self, result: RunResult, hosts: LingeringHosts, results: Results) -> int:
        """Show this result as the last one, and leave its hosts up; return the exit code."""
        results.add(result)
        code = results.finish()
        self.keeping.hold(result, hosts, code)
        return code

    def _perform_here(
        self, plan: Plan, host_stack: ExitStack, *, quiet: bool, verbose: bool
    ) -> _Performed:
        if self.debug:
            performed = self._perform(plan, self.store, DebugLog(), host_stack)
            if plan.concurrency > 1:
                return performed
            return performed._replace(result=_without_overlap_warning(performed.result))
        with LiveReport(console(stderr=quiet), quiet=quiet, verbose=verbose) as report:
            return self._perform(plan, self.store, report, host_stack)

    @contextmanager
    def _pooled(
        self, plans: Sequence[Plan], workers: int | None, dask: str | None, *, quiet: bool
    ) -> Iterator[Sequence[_AwaitRun]]:
        """Submit all plans to a pool, and yield for each a function that waits for its run."""
        from splitbrain.cli.many_runs import show_clusters  # noqa: PLC0415 - slow for a single run
        from splitbrain.engine.report.terminal.progress_line import ProgressLine  # noqa: PLC0415
        from splitbrain.parallel.calls import ExecutorLostError, WorkerDiedError  # noqa: PLC0415
        from splitbrain.parallel.clusters.call import NoHostsError  # noqa: PLC0415
        from splitbrain.parallel.clusters.pool import PendingRun, Pool  # noqa: PLC0415

        def wait(pool: Pool, index: int, pending: PendingRun, _: ExitStack) -> _Performed | _Lost:
            # `say` prints the message, and returns the exit code that it was given.
            try:
                with ProgressLine(console(stderr=quiet), quiet=quiet) as line:
                    show_clusters(pool, line, lambda: f"{index} of {len(plans)} runs")
                    return _Performed(pending())
            except (WorkerDiedError, NoHostsError) as error:
                return _Lost(say(f"seed {plans[index].seed}: {error}", FAILED), ends_series=False)
            except ExecutorLostError as error:
                return _Lost(say(str(error), FAILED), ends_series=True)
            except InterruptedRunError, KeyboardInterrupt:
                return _Lost(UNKNOWN, ends_series=True)

        for warning in prepare(plans[0]).warnings:  # a bad plan fails here, not in every worker
            say(f"warning: {warning}", 0)
        with (
            Pool(plans[:1], self.store, workers, dask) as pool,
            pool.run_batch(self._perform_on_worker, plans, self.store) as runs,
        ):
            yield [partial(wait, pool, index, pending) for index, pending in enumerate(runs)]

    def _perform_on_worker(self, plan: Plan, *, store: Path, monitor: Monitor) -> RunResult:
        with ExitStack() as host_stack:
            return self._perform(plan, store, monitor, host_stack).result

    def _perform(
        self, plan: Plan, store: Path, monitor: Monitor, host_stack: ExitStack
    ) -> _Performed:
        """Perform one run. Its hosts stay until `host_stack` is closed."""
        prepared = prepare(plan)

        # Normally a run reuses the hosts that the previous one has left. With `--keep` it needs its
        # own, since they may stay up until `splitbrain cleanup`.
        reused_hosts = None
        has_keep_option = self.keeping.hold_s is not None
        if has_keep_option:
            release_hosts()
        else:
            prepared, reused_hosts = move_to_kept_hosts(prepared)

        # Wrap the reused or new hosts, so that they stay up until the run has been judged and their
        # data copied. The wrapper is None if nothing is to be preserved, as in the simulator.
        hosts = host_stack.enter_context(
            self.keeping.hosts(prepared.experiment.cluster, reused_hosts)
        )
        run = partial(execute, prepared=prepared, stop_on_violation=self.stop_on_violation)
        result = run(plan, store=store, monitor=monitor, hosts=hosts or reused_hosts)
        if self.repeated is not None:
            result = self.repeated.add_comparison_note(result)
        result = self.keeping.with_data(result, hosts)
        result, is_interrupted = repeat_if_invalid(result, self.repetitions, monitor)
        return _Performed(result, hosts, is_interrupted or result.interrupted)


def _without_overlap_warning(result: RunResult) -> RunResult:
    """Drop the warning that no operations overlapped, which the one client of `--debug` causes."""
    texts = {record.text for record in result.rules if record.rule == str(Rule.UNCONTENDED_LOAD)}
    verdicts = {
        name: replace(
            verdict, reasons=tuple(reason for reason in verdict.reasons if reason not in texts)
        )
        for name, verdict in result.verdicts.items()
    }
    rules = tuple(record for record in result.rules if record.text not in texts)
    warnings = tuple(text for text in result.warnings if text not in texts)
    return replace(result, verdicts=verdicts, warnings=warnings, rules=rules)
