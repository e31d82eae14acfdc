"""Shrinks a stored run to a minimal one that fails in the same way, and stores it.

There are two methods. Where runs repeat exactly, in the simulator and in emulated machines, the
plan is made explicit: it lists every fault and operation. `Shrinker` then removes parts of it, and
an oracle runs each smaller plan once. On real nodes one run proves little, so `real_nodes.py`
removes only faults, and runs each candidate several times.

The *oracle* answers whether a plan still fails with the *target*, the checker and anomaly to be
preserved. It also counts the runs, and ends the search when a limit is reached.
"""

import os
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

from msgspec import structs

from splitbrain import catalog
from splitbrain.core.anomalies import anomaly_kind
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import KEPT_DOWN
from splitbrain.core.facts import Facts
from splitbrain.core.fault import BRANCH, Fault, Schedule
from splitbrain.core.findings import Needs, Symptom, Tally, group_by_symptom
from splitbrain.core.run import Monitor, Plan, RunResult, Shrunk, planned_of
from splitbrain.core.schedule_validation import without_kinds
from splitbrain.core.script import read_transcript
from splitbrain.core.simulated import OnlySimulated, require_hosted
from splitbrain.core.system import System
from splitbrain.core.verdict import Anomaly, Failure
from splitbrain.engine.report.commands import command_line
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.store.needs_file import origin_of, read_needs, write_needs
from splitbrain.engine.store.run_directory import load_run, resolved_of
from splitbrain.formats.checking.check import show_path
from splitbrain.parallel.clusters.pool import Pool, perform_run
from splitbrain.runs.execute import execute
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.replay import describe_hash_mismatch
from splitbrain.runs.simulate import simulate
from splitbrain.shrinking.attempt_outcome import attempt_of, tally_of
from splitbrain.shrinking.excerpts import Candidate, excerpts_of, without_faults
from splitbrain.shrinking.oracle import EmulatedOracle, Oracle, SimulatedOracle, target_of
from splitbrain.shrinking.plan_edits import at_recorded_times, with_faults
from splitbrain.shrinking.possible_causes import faults_of, suspects_in
from splitbrain.shrinking.real_nodes import shrink_on_real_nodes
from splitbrain.shrinking.shrinker import Shrinker
from splitbrain.util.resource_limits import USUAL, within
from splitbrain.util.signals import collected_interrupts

TIME_LIMIT_S = 50.0
"""The default limit of processor time in the simulator."""
BUSY = 3.0
"""A search in the simulator also ends after this multiple of its limit in wall-clock time.

That matters on a busy machine, where the search gets its processor time only slowly.
"""

RUN_LIMIT = 2000
"""The most runs of a search in the simulator."""
REAL_TIME_LIMIT_S = 1800.0
"""The default time limit outside the simulator."""


def shrink(
    path: Path,
    *,
    store: Path,
    monitor: Monitor,
    symptom: Symptom | None = None,
    time_limit_s: float | None = None,
    pool: Pool | None = None,
    workers: int | None = 1,
    now: Callable[[], float] = time.monotonic,
    say: Callable[[str], None] = lambda _: None,
    other_failure: Callable[[Path], None] | None = None,
) -> Shrunk:
    """Shrink a stored run until it is minimal, time is over, or Ctrl-C is pressed.

    symptom: the anomaly to preserve, if the run has several. On real nodes, another symptom of the
        same finding also counts as a failure.
    time_limit_s: in the simulator this is processor time, so that other load changes no result.
    pool, workers: a running pool of clusters, or else for real nodes how many clusters to start.
    say: is called with a line of progress for each smaller plan that was run.
    other_failure: is called with each stored run on real nodes that shows another finding.
    Raises: UsageError if it did not fail, does not fail again, or is not deterministic;
    KeyboardInterrupt if Ctrl-C was pressed before there was a result.
    """
    began_s = now()
    processor_at_start_s = processor_s()
    stored = show_path(path)
    plan = _require_plan(stored)
    symptom = symptom or symptom_to_shrink(stored)
    # The target is the checker and the anomaly's name, without the symptom's crash signature.
    target = symptom.failure
    origin = origin_of(path, symptom)
    kind = catalog.cluster_kind(plan.cluster)
    is_simulated = kind.is_simulated
    limit_s = time_limit_s or (TIME_LIMIT_S if is_simulated else REAL_TIME_LIMIT_S)

    # Some anomalies mean something only under the full load. They get the method that removes only
    # faults, even in the simulator.
    keeps_load = is_simulated and anomaly_kind(target.anomaly).needs_load
    repeats_exactly = is_simulated or kind.reproducible
    if keeps_load or not repeats_exactly:
        left_s = limit_s - (now() - began_s)
        return shrink_on_real_nodes(
            plan,
            stored,
            symptom,
            store=store,
            time_limit_s=left_s,
            pool=pool,
            workers=workers,
            say=say,
            other_failure=other_failure
            or (lambda run: say(f"this is another finding: splitbrain show {run}")),
        )

    # Ctrl-C only adds an entry to `pressed`. The search ends when the oracle next checks it, and
    # the smallest failing plan so far is still stored.
    interrupted = False
    with collected_interrupts() as pressed:

        def has_time() -> bool:
            if pressed:
                raise KeyboardInterrupt
            if not is_simulated:
                return now() - began_s < limit_s
            return (
                processor_s() - processor_at_start_s < limit_s and now() - began_s < limit_s * BUSY
            )

        if is_simulated:
            oracle = SimulatedOracle(target, has_time, RUN_LIMIT, pressed, say=say)
            _require_deterministic(plan, stored, oracle)
            shrinker = _start_shrinker(plan, stored, oracle)
        else:
            slow_oracle = EmulatedOracle(target, has_time, pool, say=say)
            shrinker = _start_shrinker(plan, stored, slow_oracle, is_slow=True)
        try:
            is_minimal = _run_passes(shrinker)
        except KeyboardInterrupt:
            interrupted = True
            is_minimal = False

    result = _store(shrinker, store, monitor, pool)
    symptom = _find_symptom(result, target)
    control_tally = Tally(failed=0, runs=0)
    if is_simulated and not interrupted:
        control_tally = _run_control(shrinker.plan, symptom)

    # `Needs` is stored with the result. It lists the remaining faults, and how many runs failed
    # with and without them. These runs repeat exactly, so one of each decides.
    needs = Needs(
        faults=faults_of(result),
        with_faults=Tally(failed=1, runs=1),
        without_faults=control_tally,
        is_minimal=is_minimal,
        is_exact=True,
    )

    # `origin` names the run that was shrunk. Storing it marks that run as shrunk already, so it is
    # left out if the search was interrupted.
    write_needs(result.path, symptom, needs, None if interrupted else origin)
    original_history = stored.evidence.history
    shrunk_history = result.evidence.history
    return Shrunk(
        result=result,
        checker=target.checker,
        anomaly=target.anomaly,
        runs=shrinker.oracle.runs,
        seconds=now() - began_s,
        # Each pair has the number before shrinking, and after it.
        faults=(len(stored.schedule or ()), len(shrinker.plan.schedule or ())),
        operations=(len(original_history or ()), len(shrunk_history or ())),
        nodes=(plan.node_count, shrinker.plan.node_count),
        is_minimal=is_minimal,
        has_hosts=not isinstance(_system(plan), OnlySimulated),
        needs=needs,
        interrupted=interrupted,
    )


def _run_passes(shrinker: Shrinker) -> bool:
    """Shrink the plan. Return whether it is minimal, which means that no limit ended the search."""
    if shrinker.is_slow:
        shrinker.shrink_slowly()
        return shrinker.oracle.may_go_on()

    shrinker.shrink()
    is_minimal = shrinker.oracle.may_go_on()
    # Add idle time after faults begin and end, which the plan needs to fail on real hosts too.
    shrinker.add_pauses()
    return is_minimal


def _run_control(plan: Plan, symptom: Symptom) -> Tally:
    """Simulate a plan once without its faults, to see whether it needs them to fail."""
    return tally_of([attempt_of(symptom, simulate(without_faults(plan)))])


def plan_to_repeat(path: Path, symptom: Symptom) -> Plan:
    """Return the plan that is likeliest to show a stored run's finding again, for `recheck`.

    For a run on real nodes that was not shrunk, it has the faults that took hold before the
    anomaly, with all that they waited for. Raises: UsageError if the run cannot be repeated.
    """
    stored = show_path(path)
    plan = _require_plan(stored)
    # A run that repeats exactly, or was shrunk and so has stored `Needs`, is used as it is.
    if catalog.cluster_kind(plan.cluster).reproducible or read_needs(path) is not None:
        return stored.plan or plan

    # An excerpt is a short plan with only some of the faults. The suspects are the ids of the
    # faults before the anomaly, the likeliest cause first.
    excerpts = excerpts_of(plan, stored)
    suspects = [fault for fault in suspects_in(stored, symptom) if fault in excerpts.lives]
    # A repetition counts only if all its faults take hold. So drop the suspects that were missed in
    # the original run, except for the first, which is the likeliest cause.
    faults = suspects[:1] + [fault for fault in suspects if excerpts.lives[fault].took_hold]
    # Without any fault, the bug may need a long load, so `is_late` keeps the original timing.
    return excerpts.plan_of(Candidate(frozenset(faults), is_late=not faults))


def named_symptom(run: RunResult, name: str, checker: str | None = None) -> Symptom:
    """Return the symptom with this anomaly, or this text in its crash. Raises: UsageError."""
    target_of(run, checker)  # called only to raise a UsageError if there is no anomaly
    symptoms = [item for item in group_by_symptom(run.verdicts) if checker in (None, item.checker)]
    for symptom in symptoms:
        if name == symptom.anomaly or name in (symptom.signature or ""):
            return symptom
    names = ", ".join(dict.fromkeys(symptom.anomaly for symptom in symptoms))
    raise UsageError(f"{run.path} has no anomaly {name!r}", advice=f"choose one of {names}")


def symptom_to_shrink(run: RunResult, checker: str | None = None) -> Symptom:
    """Return the symptom that shrinking preserves by default. Raises: UsageError if none."""
    expected = _get_expected_anomaly(_require_plan(run))
    return _find_symptom(run, target_of(run, checker, expected))


def _find_symptom(run: RunResult, target: Failure) -> Symptom:
    matching = (symptom for symptom in group_by_symptom(run.verdicts) if symptom.failure == target)
    return next(matching, Symptom(*target))


def preserved_anomaly(result: RunResult) -> Anomaly | None:
    """Return the anomaly that shrinking this run preserves; None for a valid run."""
    try:
        expected = None if result.plan is None else _get_expected_anomaly(result.plan)
        return target_of(result, None, expected).find_smallest_anomaly(result.verdicts)
    except UsageError:
        return None


def processor_s() -> float:
    """Return the processor time of this program and of the child processes that have ended."""
    times = os.times()
    return times.user + times.system + times.children_user + times.children_system


def require_hosts(path: Path) -> None:
    """Check that a run's system can run on hosts. Raises: UsageError."""
    with within(USUAL, path):
        plan = load_run(path).plan
    if plan is not None:
        require_hosted(_system(plan))


def _system(plan: Plan) -> System:
    return catalog.system(plan.system, plan.options, seed=plan.seed)


def failures_on_hosts(shrunk: Shrunk, *, store: Path, count: int) -> tuple[bool, ...]:
    """Run a minimal case on embedded hosts, and return for each run whether it failed there too.

    Targets are fixed to the nodes that were hit before.
    """
    result = shrunk.result
    target = Failure(checker=shrunk.checker, anomaly=shrunk.anomaly)
    assert result.plan is not None
    reproduced = []
    for number in range(count):
        plan = replace(
            result.plan,
            cluster="embedded",
            cluster_options={},
            resolved=resolved_of(result.evidence),
            seed=result.plan.seed + number,
        )
        again = execute(plan, store=store, monitor=NullMonitor())
        reproduced.append(target.find_smallest_anomaly(again.verdicts) is not None)
        if again.interrupted:
            break
    return tuple(reproduced)


def at_their_times(plan: Plan, result: RunResult) -> Plan:
    """Return the plan of a run with explicit faults and operations, each at its recorded time."""
    recorded = _make_explicit(plan, result)
    assert recorded.schedule is not None
    return with_faults(recorded, at_recorded_times(recorded.schedule, result.evidence))


def _require_plan(stored: RunResult) -> Plan:
    """Return the plan of a stored run.

    Raises: UsageError if its plan or result is missing, or if the run itself failed.
    """
    path = stored.path
    if stored.plan is None:
        raise UsageError(f"{path}: plan.json is missing, so the run cannot be repeated")
    if not (path / "result.json").exists():
        message = f"{path / 'result.json'} is missing"
        raise UsageError(message, advice=f"judge it first with `{command_line('check', path)}`")
    if stored.failure is not None:
        raise UsageError(f"the run {path} itself failed, and so cannot be shrunk: {stored.failure}")

    # The load may have been extended beyond its limit. Repetitions get the time that it took.
    overtime_s = Facts(stored.evidence.facts).overtime_s
    limit_s = stored.plan.time_limit_s + (overtime_s if isinstance(overtime_s, float) else 0.0)
    return replace(stored.plan, time_limit_s=limit_s, overtime=False)


def _get_expected_anomaly(plan: Plan) -> str | None:
    """Return the expected anomaly of the planted bug, if there is one."""
    return None if plan.bug is None else catalog.bug(plan.bug).anomaly


def _require_deterministic(plan: Plan, stored: RunResult, oracle: SimulatedOracle) -> None:
    """Check that repeating a plan gives the same run each time.

    A repetition may differ from the stored run merely because the code has changed since. In that
    case the plan is run once more, and the two new runs are compared.
    Raises: UsageError if it differs each time, since removing parts would then prove nothing.
    """
    first = oracle.run(plan).trace_hash
    if first == stored.trace_hash:
        return
    again = oracle.run(plan).trace_hash
    if first is not None and again is not None and first != again:
        raise UsageError(f"{stored.path} cannot be shrunk: {describe_hash_mismatch(first, again)}")


def _start_shrinker(
    plan: Plan, stored: RunResult, oracle: Oracle, *, is_slow: bool = False
) -> Shrinker:
    """Return a shrinker whose plan is known to fail. Raises: UsageError if none does.

    The starting points are tried in this order:

    1. No operations, or only those that the checker cites. That is quick, and often enough.
    2. All faults and operations at their recorded times.
    3. The operations of a new run of the original plan, with faults that keep their conditions.
    4. In emulated machines, that run's faults with the workload's own load.

    is_slow: whether runs are emulated, and so take about a minute each.
    """
    path = stored.path
    target = oracle.target
    thresholds = prepare(plan).experiment.system.thresholds
    defaults = catalog.system_defaults(plan.system)

    def shrinker_of(plan: Plan, result: RunResult) -> Shrinker:
        return Shrinker(plan, result, target, oracle, thresholds, defaults, is_slow=is_slow)

    timed_plan = at_their_times(plan, stored)
    shrinker = shrinker_of(timed_plan, stored)
    # Each shortcut tries smaller plans, and returns True if it has adopted one that fails. The
    # proof is the operations that the checker cites; "own workers" gives each its own client.
    shortcuts = [
        shrinker.drop_all_operations,
        shrinker.keep_proof,
        shrinker.keep_proof_with_own_workers,
    ]
    if is_slow:
        shortcuts = [shrinker.keep_proof_with_own_workers, shrinker.keep_proof]
    if any(shortcut() for shortcut in shortcuts):
        return shrinker

    failing_run = oracle.fails(timed_plan)
    if failing_run is not None:
        return shrinker_of(timed_plan, failing_run)

    rerun = oracle.fails(plan)
    if rerun is None:
        raise UsageError(
            f"{path} does not fail again with {target.anomaly}: it was made by another version, or "
            "with code that has changed"
        )
    explicit_plan = _make_explicit(plan, rerun)
    failing_run = oracle.fails(explicit_plan)
    if failing_run is not None:
        return shrinker_of(explicit_plan, failing_run)

    if is_slow and BRANCH not in plan.kinds():
        return shrinker_of(replace(plan, schedule=explicit_plan.schedule), rerun)
    raise UsageError(
        f"{path} fails, but no longer once its operations are performed one by one at their "
        "times; only its schedule could be shrunk, by hand"
    )


def _make_explicit(plan: Plan, result: RunResult) -> Plan:
    """Return the plan with explicit faults and operations, and thus without a branch.

    A branch is the pseudo-fault at which a hunt saved an emulated machine to continue from.
    """
    planned = plan.operations
    if planned is None:
        planned = planned_of(result.evidence, plan.worker_count)
    schedule = without_kinds(result.schedule or Schedule(()), {BRANCH})
    # Only the run of a test's script has a transcript. The script is removed below, so the plan
    # must state the duration and the number of workers itself.
    if (transcript := read_transcript(result.evidence.facts)) is not None:
        plan = replace(plan, time_limit_s=transcript.duration_s, concurrency=plan.worker_count)
    if result.evidence.phase_start_ns("recover") is not None:  # the load went on after its end
        last_s = max(item.at_ns for item in planned if item.phase == "main") / 1e9
        plan = replace(plan, time_limit_s=max(plan.time_limit_s, round(last_s + 0.1, 1)))
    if any(fault.kind == KEPT_DOWN for fault in schedule):  # only a script can keep a node down
        schedule = Schedule(tuple(map(_replace_kept_down, schedule)))
        plan = replace(plan, nemeses=tuple(dict.fromkeys([*plan.nemeses, "kill"])))
    return replace(
        plan, operations=planned, schedule=schedule, schedule_is_written=False, script=None
    )


def _replace_kept_down(fault: Fault) -> Fault:
    return structs.replace(fault, kind="kill", params={}) if fault.kind == KEPT_DOWN else fault


def _store(shrinker: Shrinker, store: Path, monitor: Monitor, pool: Pool | None) -> RunResult:
    """Run the minimal case once more, with all checkers, and store it.

    The simulator also records the messages that nodes send.
    Raises: UsageError if it must fail again and does not.
    """
    plan = shrinker.plan
    kind = catalog.cluster_kind(plan.cluster)
    if kind.is_simulated:
        plan = replace(plan, cluster_options={**plan.cluster_options, "messages": True})
    result = perform_run(execute, plan, store, pool, monitor)
    if result.interrupted:
        raise KeyboardInterrupt
    if kind.reproducible and shrinker.target.find_smallest_anomaly(result.verdicts) is None:
        why = f"the system or the checker {shrinker.target.checker!r} is not deterministic"
        earlier_hash = shrinker.result.trace_hash
        new_hash = result.trace_hash
        if earlier_hash is not None and new_hash is not None and earlier_hash != new_hash:
            why = describe_hash_mismatch(earlier_hash, new_hash)
        raise UsageError(f"the minimal case in {result.path} did not fail again: {why}")
    return result
