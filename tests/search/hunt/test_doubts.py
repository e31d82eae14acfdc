"""Test that a hunt exits with 0 only if it hunted."""

import threading
from dataclasses import replace
from itertools import count
from types import SimpleNamespace

import failing_runs
import pytest
from msgspec import structs
from sickly_store import BOUND_S, sickly_plan, without_retries
from timed_runs import fault, ns, op, timed_run

from splitbrain.core.exit_code import INVALID, UNKNOWN, VALID
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.findings import Symptom
from splitbrain.core.history import History
from splitbrain.core.journal import Complete, FaultEvent, FaultState, Invoke, Phase
from splitbrain.core.rules import Rule
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Failure, Status, unknown
from splitbrain.engine.findings.incidents import Incident
from splitbrain.engine.report.exports.hunt_ci_files import write_ci_files
from splitbrain.engine.report.findings import findings_text
from splitbrain.engine.store.summary_file import NO_FAULTS
from splitbrain.engine.verdicts.undecided import UndecidedOutage, undecided_outage
from splitbrain.parallel.calls.job import ExecutorLostError, execute_call, pack_call
from splitbrain.parallel.clusters import pool
from splitbrain.parallel.clusters.call import Call
from splitbrain.parallel.clusters.machine import Report
from splitbrain.pytest_plugin import Hunted
from splitbrain.runs.deadline import stopping_runs_when
from splitbrain.runs.late_stop import LateStop
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.runner import PoolRunner, make_serial_runner
from splitbrain.search.hunt.search import search
from splitbrain.search.hunt.trial import TrialResult

PLAN = Plan(system="raft", workload="register", cluster="embedded", nemeses=())
DOWN = Failure("recovery", "no-recovery")
RESULTS = {
    "valid": {"status": Status.VALID},
    "unknown": {"status": Status.UNKNOWN},
    "late": {"status": Status.UNKNOWN, "undecided_outage": UndecidedOutage("it was late", True)},
    "dead": {"status": Status.UNKNOWN, "undecided_outage": UndecidedOutage("it was dead", False)},
    "counted": {
        "status": Status.INVALID,
        "failures": (DOWN,),
        "incidents": (Incident(symptoms=(Symptom(*DOWN),)),),
    },
}


@pytest.fixture
def hunt(monkeypatch, tmp_path):
    """Hunts on a machine for three runs, where each round of runs takes a second."""

    def perform(of_second_seed=(), others="valid", limit_s=8.0, lost_after=None):
        rounds, script, ticks = [], iter(of_second_seed), count(1)
        state = SimpleNamespace(now_s=0.0)

        def result_of(plan):
            name = next(script, others) if plan.seed == 2 else others
            return TrialResult(plan=plan, real_s=1.0, **RESULTS[name])

        def exchange(calls, _):
            if len(rounds) == lost_after:
                raise ExecutorLostError("it was killed")
            rounds.append([plan.seed for plan in calls.values()])
            ended = {
                n: execute_call(pack_call(tuple, ((result_of(it), None),)))
                for n, it in calls.items()
            }
            return Report(3, ended)

        machine = SimpleNamespace(exchange=exchange, close=bool)
        monkeypatch.setattr(pool, "Machine", lambda *_: machine)
        monkeypatch.setattr(pool, "pack_call", lambda act, _: act.__self__.plan)
        monkeypatch.setattr(pool, "POLL_S", 0.0)
        machines = pool.Pool([PLAN], tmp_path, 3)
        machines.on_progress = lambda: setattr(state, "now_s", next(ticks))
        found = Hunt(
            chooser=Branches(lambda seed: replace(PLAN, seed=seed)),
            first_seed=1,
            store=tmp_path,
            limit_s=limit_s,
            shrinks=False,
            clock=lambda: state.now_s,
        )
        search(found, PoolRunner(machines, lambda plan: Call(print, plan, tmp_path)))
        return found, rounds

    return perform


@pytest.mark.parametrize(
    ("script", "exit_code"),
    [
        (["valid"], VALID),
        (["late", "valid"], VALID),
        (["dead", "valid", "valid"], VALID),
        (["dead", "counted"], INVALID),
        (["late", "late", "unknown", "late"], UNKNOWN),
        (["late", "dead", "valid", "unknown"], UNKNOWN),
    ],
)
def test_an_undecided_outage_is_repeated_alone_until_it_is_settled(hunt, script, exit_code):
    found, rounds = hunt(script, limit_s=12.0)
    assert found.exit_code == exit_code
    assert [seeds for seeds in rounds if 2 in seeds][1:] == [[2]] * (len(script) - 1)
    assert bool(found.doubts) == (exit_code == UNKNOWN)


@pytest.mark.parametrize(
    ("script", "is_said"), [(["late", "valid"], False), (["late", "late", "valid"], True)]
)
def test_outages_that_were_settled_are_named_if_they_came_repeatedly(hunt, script, is_said):
    summary = hunt(script, limit_s=12.0)[0].summary()
    assert summary.exit_code == VALID
    line = "no findings, but the system stopped serving in 2 runs"
    assert findings_text(summary).startswith(line) == is_said
    assert Hunted(summary).explanation.startswith(line) == is_said


@pytest.mark.parametrize("end", [None, "Ctrl-C", "own limit", "caller's limit"])
def test_no_repetition_starts_after_the_end_of_a_hunt(tmp_path, end):
    now_s, started = 0.0, []
    found = Hunt(
        chooser=Branches(lambda seed: replace(PLAN, seed=seed)),
        first_seed=1,
        store=tmp_path,
        limit_s=10.0,
        clock=lambda: now_s,
    )
    now_s = 11.0 if end == "own limit" else 1.0
    found.interrupted = end == "Ctrl-C"
    runner = SimpleNamespace(start=lambda plan, **_: started.append(plan))
    with stopping_runs_when(lambda: end == "caller's limit"):
        found.handle(TrialResult(plan=PLAN, **RESULTS["dead"]), runner)
    assert started == ([] if end else [PLAN])


def test_every_report_names_an_outage_that_no_time_was_left_for(hunt, tmp_path):
    found, _ = hunt(["dead"], limit_s=1.6)
    assert found.exit_code == UNKNOWN
    files = {"markdown": tmp_path / "hunt.md", "junit": tmp_path / "hunt.xml"}
    write_ci_files(found.summary(), "raft", **files)
    screen = Hunted(found.summary()).explanation
    assert "an outage is still open, since no time was left" in screen.splitlines()[1]
    assert all("it was dead" in file.read_text() for file in files.values())
    assert '<error message="unknown: an outage is still open' in files["junit"].read_text()


def test_a_hunt_that_lost_its_workers_is_unknown(hunt):
    found, _ = hunt(lost_after=3)
    assert found.counts[Status.VALID] > 0
    assert found.exit_code == UNKNOWN
    assert "it was killed" in found.doubts[0]


def test_one_verdict_among_many_runs_is_too_little(hunt):
    found, _ = hunt(["valid"], others="unknown")
    assert found.exit_code == UNKNOWN
    assert found.doubts == [f"only 1 of {found.runs} runs had a verdict"]


def test_progress_is_shown_while_a_run_in_this_process_takes_its_time():
    runner = make_serial_runner(_await_progress)
    runner.on_progress = _SHOWN.set
    with runner:
        runner.start(PLAN)
        assert runner.done(None) == [True]


_SHOWN = threading.Event()


def _await_progress(_plan):
    return _SHOWN.wait(60)


@pytest.mark.thorough
@pytest.mark.parametrize(("for_s", "is_open"), [(1000.0, True), (BOUND_S / 6, False)])
def test_a_run_that_is_stopped_during_an_outage_leaves_it_open(for_s, is_open):
    run = simulate(sickly_plan("down", for_s))
    stopped = replace(run, interrupted=True, verdicts={"recovery": unknown("too few")})
    assert (undecided_outage(stopped) is not None) == is_open
    assert undecided_outage(run) is None  # it has a verdict


@pytest.mark.thorough
def test_a_run_that_is_stopped_while_only_reads_work_leaves_that_open():
    run = simulate(without_retries(sickly_plan("read-only", time_limit_s=3.0)))
    assert run.verdicts["recovery"].valid
    assert "succeeded in its last" in undecided_outage(replace(run, interrupted=True)).reason
    assert undecided_outage(replace(simulate(sickly_plan()), interrupted=True)) is None


@pytest.mark.parametrize(
    ("healed_s", "outcome", "is_open"),
    [(200, "fail", True), (200, "ok", False), (15, "fail", False)],
)
def test_waiting_for_daemons_that_never_get_ready_leaves_an_outage_open(healed_s, outcome, is_open):
    crash = fault("kill", 5, healed_s)
    crash.append(structs.replace(crash[0], state=FaultState.HEALING, time_ns=ns(10)))
    evidence = timed_run([op(1), op(12, outcome)], [crash])
    verdicts = {"recovery": unknown("too few")}
    stopped = replace(failing_runs.run([]), interrupted=True, evidence=evidence, verdicts=verdicts)
    assert (undecided_outage(stopped) is not None) == is_open


@pytest.mark.thorough
def test_waiting_for_a_dead_system_to_settle_counts_as_its_outage():
    kill = Fault(id="last", kind="kill", start=At(1.0), target=["n1", "n2"])
    run = simulate(sickly_plan("down", schedule=Schedule((kill,))))
    settle_ns = run.evidence.phase_start_ns("settle")
    history = History.of(one for one in run.evidence.history if one.start_ns < settle_ns)

    def stopped_after(waited_s):
        stop = Phase(name="collect", time_ns=settle_ns + round(waited_s * 1e9))
        phases = [item for item in run.evidence.phases if item[1].time_ns <= settle_ns]
        evidence = replace(run.evidence, history=history, phases=(*phases, (0, stop)))
        verdicts = {"recovery": unknown("too few")}
        return replace(run, interrupted=True, evidence=evidence, verdicts=verdicts)

    assert undecided_outage(stopped_after(BOUND_S / 2)) is not None
    assert undecided_outage(stopped_after(BOUND_S / 6)) is None


@pytest.mark.parametrize("recovers", [True, False])
def test_a_late_run_goes_on_until_it_serves_again_or_its_outage_is_long(recovers):
    records, time = [], SimpleNamespace(now_s=0.0)
    stop = LateStop(lambda at: (records[at:], len(records)), lambda: 30.0, lambda: time.now_s)

    def is_due_after(*new, waited_s=0.0):
        records.extend(new)
        time.now_s += waited_s
        return stop.is_due()

    def fault(state):
        return FaultEvent(fault="cut", kind="power", state=state, time_ns=0)

    def request(f="write"):
        return Invoke(process=0, session=0, f=f, time_ns=0)

    def success(invoke):
        return Complete(invoke=invoke, outcome="ok", time_ns=0)

    assert is_due_after(request(), success(0), fault(FaultState.PLANNED))
    assert not is_due_after(request(), fault(FaultState.ACTIVE), success(3))  # it began before
    assert not is_due_after(waited_s=100.0)
    assert not is_due_after(fault(FaultState.HEALED))
    assert not is_due_after(waited_s=10.0)
    assert not is_due_after(request("read"), success(len(records)), *[request()] * 3)
    if recovers:
        assert is_due_after(request(), success(len(records)))
    else:
        assert is_due_after(waited_s=2.0)


def test_a_late_run_stops_even_if_a_fault_is_never_healed():
    records = [
        Invoke(process=0, session=0, f="write", time_ns=0),
        Complete(invoke=0, outcome="ok", time_ns=0),
        FaultEvent(fault="it", kind="kill", state=FaultState.HEALING, time_ns=0),
    ]
    time = SimpleNamespace(now_s=0.0)
    stop = LateStop(lambda at: (records[at:], len(records)), lambda: 10.0, lambda: time.now_s)
    assert not stop.is_due()
    time.now_s = 80.0
    assert stop.is_due()


def test_a_hunt_that_wants_faults_is_unknown_if_its_runs_planned_none(tmp_path):
    found = Hunt(chooser=Branches(lambda _: PLAN), first_seed=1, store=tmp_path, wants_faults=True)
    found.record_run(TrialResult(plan=PLAN, status=Status.VALID))
    assert (found.exit_code, found.doubts) == (UNKNOWN, [NO_FAULTS])


def test_a_hunt_is_unknown_if_its_chooser_has_held_a_failure_back(tmp_path, monkeypatch):
    monkeypatch.setattr(Branches, "list_doubts", lambda _: ["an image has failed"])
    found = Hunt(chooser=Branches(lambda _: PLAN), first_seed=1, store=tmp_path)
    found.record_run(TrialResult(plan=PLAN, status=Status.VALID))
    assert (found.exit_code, found.hunt_rules) == (UNKNOWN, [Rule.UNDECIDED_IMAGE])


@pytest.mark.parametrize(("withdrawn", "is_open"), [("no-recovery", False), ("no-failover", True)])
def test_an_outage_that_other_runs_have_proved_is_no_longer_in_doubt(withdrawn, is_open):
    hunt = failing_runs.hunted([failing_runs.run([], failing_runs.outage(5))])
    rule = Rule.OVERLOAD_IN_RECOVERY.record("it does not count", withdrawn)
    run = replace(failing_runs.run([]), rules=(rule,))
    hunt.record_run(TrialResult(plan=replace(PLAN, seed=9), run=run, **RESULTS["late"]))

    assert bool(hunt.doubts) == is_open
    assert hunt.summary().rule_examples == {"overload-in-recovery": "it does not count"}
