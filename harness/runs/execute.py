"""Executes a plan: prepares and performs its run, judges it, and stores it.

A run always ends with a result: errors of the harness are its `failure`, and the operations in the
journal are checked in any case.
"""

import contextlib
import logging
from collections.abc import Callable, Sequence
from concurrent.futures import Future, wait
from dataclasses import replace
from pathlib import Path

import msgspec

from splitbrain.analysis.coverage.coverage import RunCoverage
from splitbrain.analysis.coverage.goals import goals_in, reached
from splitbrain.core.errors import HarnessError, StoreError, UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.journal import INTERRUPTED, Phase
from splitbrain.core.meanings import Meanings
from splitbrain.core.plugin import implements
from splitbrain.core.run import Activity, Monitor, Plan, RunResult
from splitbrain.core.simulated import SimulatedCluster
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.control import SIGNAL_REASON, Control
from splitbrain.engine.controller.evidence.stall_detector import reporting_stalls
from splitbrain.engine.controller.experiment import Experiment, RunOutcome
from splitbrain.engine.controller.hosts import FreshHosts, RunHosts
from splitbrain.engine.controller.lifecycle import Lifecycle
from splitbrain.engine.report.page import PAGE
from splitbrain.engine.store.dump_file import long_dumps
from splitbrain.engine.store.journal_file import append_to_finished
from splitbrain.engine.store.result_file import RESULT, result_to_value
from splitbrain.engine.store.run_directory import (
    COVERAGE,
    MemoryRun,
    RunDirectory,
    create_run,
    resolved_of,
)
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.judge import judge_run, with_late_failure
from splitbrain.runs.deadline import is_cancelled, is_interrupted, time_is_up
from splitbrain.runs.early_stop import make_early_stop, require_early_stop_support
from splitbrain.runs.hosts.kept_hosts import move_to_kept_hosts
from splitbrain.runs.late_stop import LateStop
from splitbrain.runs.preparation.prepare import Prepared, prepare
from splitbrain.runs.run_log import logging_to
from splitbrain.user_code.calls import with_timeout
from splitbrain.user_code.debug_clock import DEBUG_CLOCK
from splitbrain.user_code.tracebacks import located_error
from splitbrain.util.signals import collected_interrupts, raise_noted

logger = logging.getLogger(__name__)

WAIT_S = 0.1
"""How often the waiting thread checks whether the run must stop."""
ANOMALIES_WITHOUT_PROOF = 20
"""How many anomalies of each checker `without_proofs` keeps. Anomalies with a `signature` are
always kept, since hunts group their findings by it."""


def execute(
    plan: Plan,
    *,
    store: Path,
    monitor: Monitor,
    prepared: Prepared | None = None,
    control: Control | None = None,
    stop_on_violation: bool = False,
    hosts: RunHosts | None = None,
) -> RunResult:
    """Execute a plan and return its result; call it from the main thread, so that Ctrl-C works.

    This is a whole run. `controller/lifecycle.py` performs steps 2 to 8 in a thread of its own.

    1. Prepare. The plan holds only names, numbers and a seed. `preparation/prepare.py` turns them
       into a cluster, a system, a workload, nemeses and checkers, and refuses what cannot work.
    2. Up. The cluster starts its hosts, and puts an agent on each (`cluster/`).
    3. Install and set up. The system is installed, its daemons start in their order, and the
       workload performs its first operations.
    4. Main. Clients perform what the workload's generator yields (`controller/clients`). Meanwhile
       nemeses inject, prove and heal the faults of the schedule (`controller/faults`). Every
       operation and fault is written to the journal before it begins, and when it ends.
    5. Heal. All remaining faults are undone, also after an error or Ctrl-C.
    6. Settle and final. The system gets its recovery bound, and clients make the final reads.
    7. Collect. Logs, traces and replicas are fetched (`controller/evidence`). With the journal,
       they are the evidence.
    8. Down. The hosts are removed, unless they are kept for another run (`hosts/`).
    9. Judge. The evidence is stored. Each checker gives a verdict on it, and the table of rules
       may excuse an anomaly or make a verdict unknown (`verdicts/judge.py`).
    10. Store. The result and its page go into the run directory.

    The first Ctrl-C stops the load, heals, and checks the history so far; a second one tears down.
    stop_on_violation: stop the load in the same way once the journal proves a violation.
    hosts: the hosts to run on. Within `keeping_hosts`, the default is the hosts that it keeps.
    Otherwise new hosts are created, and removed before the run is judged.
    Raises: UsageError for names that cannot be used, StoreError when the store cannot be written.
    """
    ready = prepared or prepare(plan)
    raise_noted()  # raises a KeyboardInterrupt again that C code may have swallowed
    if stop_on_violation:
        require_early_stop_support(ready.checkers, ready.experiment.cluster)
    if hosts is None:
        ready, hosts = move_to_kept_hosts(ready)

    run = create_run(store, plan)
    if stop_on_violation:
        control = make_early_stop(ready.experiment, run, monitor.message)

    with run.under_way(), logging_to(run, monitor):
        monitor.started(plan, run.path)
        for warning in ready.warnings:
            monitor.message(f"warning: {warning}")
        run.reserve()  # sets disk space aside for the result, in case the disk fills up
        run.write_json("checkers.json", list(ready.recipes))
        outcome = _perform_in_thread(ready.experiment, run, monitor, control or Control(), hosts)
        outcome = _store_evidence(run, outcome)
        monitor.message(Activity("judging"))
        return store_result(run, judge_outcome(ready, run, outcome))


def judge_outcome(ready: Prepared, run: RunDirectory | MemoryRun, outcome: RunOutcome) -> RunResult:
    """Judge the evidence of a run, and return its result."""
    experiment = ready.experiment
    cluster = experiment.cluster
    case = Case(
        label=f"{experiment.system.name} {experiment.workload.name}",
        path=run.path,
        evidence=outcome.evidence,
        plan=outcome.plan or experiment.plan,
        schedule=outcome.schedule,
        failure=outcome.failure,
        refused=outcome.refused,
        interrupted=outcome.interrupted,
    )
    with with_timeout(experiment.plan.plugin_timeout_s):
        result = judge_run(case, ready.checkers)

    trace_hash = None
    if cluster.cluster_kind.reproducible:
        with contextlib.suppress(FileNotFoundError):  # the run failed before it had a journal
            trace_hash = cluster.fingerprint(run.journal_bytes())

    # Goals are events that should occur in some run. Systems and checkers both declare them.
    reached_goals = reached(ready.goals, outcome.evidence)
    goals = {
        **{goal.name: goal.name in reached_goals for goal in ready.goals},
        **goals_in(result.verdicts),
    }
    return replace(result, trace_hash=trace_hash, goals=goals)


def without_proofs(result: RunResult) -> RunResult:
    """Return a much smaller result, without statistics and without the proofs of anomalies.

    The proof of an anomaly consists of its operations, records and dependency cycle.
    """
    verdicts = {
        name: replace(
            verdict,
            stats={},
            anomalies=tuple(
                replace(anomaly, operations=(), evidence=(), cycle=(), edges=())
                for index, anomaly in enumerate(verdict.anomalies)
                if index < ANOMALIES_WITHOUT_PROOF or anomaly.signature
            ),
        )
        for name, verdict in result.verdicts.items()
    }
    return replace(result, verdicts=verdicts)


def _perform_in_thread(
    experiment: Experiment,
    run: RunDirectory,
    monitor: Monitor,
    control: Control,
    hosts: RunHosts | None,
) -> RunOutcome:
    """Perform the run in its own thread, and answer Ctrl-C in this one."""
    if experiment.cluster.cluster_kind.emulated:
        from splitbrain.runs.emulator.emulated import EmulatedLifecycle  # noqa: PLC0415 - loads SSH

        perform = EmulatedLifecycle(experiment, run, monitor, control).perform
    else:
        perform = Lifecycle(experiment, run, monitor, control, hosts).perform
    stall_reports = _reporting_stalls_to(monitor, experiment)

    def perform_and_catch() -> RunOutcome:
        try:
            with stall_reports:
                return perform()
        except BaseException as error:  # includes what a plug-in raises to exit
            logger.exception("the harness failed")
            if isinstance(error, HarnessError):
                failure = str(error)
            else:
                failure = f"{one_line(located_error(error))}; see {run.log_path}"
            return RunOutcome(evidence=Evidence(), schedule=None, failure=failure)

    with collected_interrupts() as pressed:
        run_thread = (hosts or FreshHosts(experiment.cluster)).run_in_thread(perform_and_catch)
        _wait(run_thread, pressed, control, monitor.message, _make_late_stop_check(experiment, run))
        outcome = run_thread.result()
        return replace(outcome, interrupted=outcome.interrupted or bool(pressed))


def _reporting_stalls_to(
    monitor: Monitor, experiment: Experiment
) -> contextlib.AbstractContextManager[object]:
    """Return a context that warns if the simulator's time stands still. Elsewhere it is idle."""
    if not implements(experiment.cluster, SimulatedCluster):
        return contextlib.nullcontext()

    def report_stall(text: str) -> None:
        # A stall is normal while the run waits for its test, which may be at a breakpoint.
        if not experiment.awaits_test():
            monitor.message(text)

    return reporting_stalls(experiment.cluster, report_stall)


def _make_late_stop_check(experiment: Experiment, run: RunDirectory) -> Callable[[], bool]:
    """Return a function that tells whether the run may stop, once the caller's time is up.

    A run of a hunt first waits to see whether the system recovers. Other runs stop at once.
    """
    if experiment.patience_s is None:  # only the runs of hunts set it
        return lambda: True

    def bound_s() -> float:
        pace = experiment.cluster.topology.pace
        return recovery_bound_s({**experiment.system.facts, **experiment.facts, "pace": pace})

    meanings = Meanings.of(experiment.facts)
    return LateStop(run.follow_journal(), bound_s, meanings=meanings).is_due


def _wait(
    run_thread: Future[RunOutcome],
    pressed: Sequence[int],
    control: Control,
    say: Callable[[str], None],
    may_stop_late: Callable[[], bool],
) -> None:
    """Wait until the run is over, and handle Ctrl-C meanwhile.

    The first Ctrl-C stops the load, the second tears the run down, and the third exits at once.

    pressed: gains an entry for each Ctrl-C.
    Raises: KeyboardInterrupt at the third one, while the run's thread continues.
    """
    handled_presses = 0
    while not wait([run_thread], WAIT_S).done:
        control.look()  # with --stop-on-violation, this checks the new records of the journal
        if is_interrupted():  # a Ctrl-C that a caller has caught, unlike those in `pressed`
            control.stop(SIGNAL_REASON)
        if is_cancelled():
            control.stop("its result is not needed")
        if time_is_up() and not control.stopped and may_stop_late():
            control.stop("time is up")
        while handled_presses < len(pressed):
            handled_presses += 1
            # The caller may have passed on the very Ctrl-C that has reached this process too.
            if handled_presses > 1 or control.reason != SIGNAL_REASON:
                _handle_ctrl_c(control, say)


def _handle_ctrl_c(control: Control, say: Callable[[str], None]) -> None:
    """Take the next of three steps: stop the load, tear the run down, or exit."""
    DEBUG_CLOCK.release()  # lets timeouts run again, even if a debugger is waiting
    if control.abandoned:
        raise KeyboardInterrupt
    if control.stopped:
        say("aborting: tearing down now; Ctrl-C again exits without cleaning up")
        control.abandon()
    else:
        say("stopping: healing faults, then checking the history; Ctrl-C again tears down")
        control.stop(SIGNAL_REASON)


def _store_evidence(run: RunDirectory, outcome: RunOutcome) -> RunOutcome:
    """Write the evidence before it is judged, so that it is kept if the program is killed."""
    try:
        run.write_evidence(outcome.evidence)
        run.write_concealed(
            "resolved.json", [fault.to_value() for fault in resolved_of(outcome.evidence)]
        )
    except StoreError as error:
        return replace(outcome, failure=outcome.failure or str(error))

    # Replace large dumps with a memory-mapped form of what was just written. `long_dumps` returns
    # None for small ones, and raises if the file is too large to read. Those stay as they are.
    with contextlib.suppress(UsageError):
        dumps = long_dumps(run.path) or outcome.evidence.dumps
        return replace(outcome, evidence=replace(outcome.evidence, dumps=dumps))
    return outcome


def store_result(run: RunDirectory, result: RunResult) -> RunResult:
    """Write the result and its page; if there is no space for them the run has failed."""
    from splitbrain.engine.report.page.document import page  # noqa: PLC0415 - heavy, and needed last

    try:
        run.write_json(RESULT, result_to_value(result))
        try:
            run.write(PAGE, page(result).encode())
            write_coverage(result)
        except StoreError:
            raise
        except Exception:  # a bug in the page or the coverage must not cost the verdict
            logger.exception("the page or the coverage cannot be written")
    except StoreError as error:
        result = with_late_failure(result, str(error))
        _keep_in_reserve(run, result)

    _record_end(run, result)
    run.release()  # frees the reserved disk space
    if result.status is Status.INVALID and Facts(result.evidence.facts).is_emulated:
        from splitbrain.cluster.replay.own_machine import protect_machine  # noqa: PLC0415

        # Keep the emulated machine in the cache, so that the failure can be replayed.
        protect_machine(run.path)
    return result


def write_coverage(result: RunResult) -> None:
    """Write which behaviours a stored run showed, so that runs can be searched for them."""
    reached = tuple(name for name, is_reached in result.goals.items() if is_reached)
    coverage = replace(RunCoverage.of(result.evidence), reached=reached)
    RunDirectory(result.path).write(COVERAGE, msgspec.json.encode(coverage))


def _keep_in_reserve(run: RunDirectory, result: RunResult) -> None:
    """Write the result into the reserved space, without proofs if it is too long with them."""
    for value in (result_to_value(result), result_to_value(without_proofs(result))):
        try:
            run.write_reserved(RESULT, value)
        except StoreError:
            logger.exception("the result cannot be written")
        else:
            return


def _record_end(run: RunDirectory, result: RunResult) -> None:
    """Record in the journal why the run failed or ended early, unless it is recorded already.

    This lets `splitbrain check` find the reason even if result.json is missing.
    """
    reason = result.failure or (INTERRUPTED if result.interrupted else None)
    if reason is None or not result.evidence.phases:
        return
    _, last_phase = result.evidence.phases[-1]
    if last_phase.reason is not None:
        return

    end = Phase(name="done", time_ns=last_phase.time_ns, reason=one_line(reason))
    try:
        append_to_finished(run.journal_path, end)
    except StoreError:
        logger.exception("the end of the run cannot be recorded")
