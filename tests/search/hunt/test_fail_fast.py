"""`hunt --fail-fast`: a run ends its load at a proved violation, and the others are cancelled."""

import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from splitbrain.checkers.every_run.stats import Stats
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.cli.hunt import _create_runner
from splitbrain.core.bug import KnownFinding
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.findings import Symptom
from splitbrain.core.run import Plan, RunResult
from splitbrain.core.scenario import AwaitFault, Heal, Inject, Scenario, Sleep, Step
from splitbrain.core.verdict import Checker, Failure, Status
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.findings.incidents import Incident
from splitbrain.engine.store.run_directory import RunDirectory, load_run
from splitbrain.parallel.clusters.pool import Pool
from splitbrain.runs.early_stop import end_load_at_violation
from splitbrain.runs.late_stop import _BASE_WAIT_S
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.simulate import simulate
from splitbrain.search.hunt.branches import Branches
from splitbrain.search.hunt.hunt import Hunt
from splitbrain.search.hunt.runner import PoolRunner
from splitbrain.search.hunt.search import search
from splitbrain.search.hunt.trial import TrialResult, make_trial_call, prepare_for_hosts

PARTITIONS = 6
PARTITION_S = 2.5


def isolate_leader(number: int) -> tuple[Step, ...]:
    name = f"cut-{number}"
    inject = Inject(name, "partition", "leader")
    return inject, AwaitFault(name, 1.0), Sleep(PARTITION_S), Heal(name), Sleep(1.0)


SEPARATE = tuple(Scenario("partition", isolate_leader(number)) for number in range(PARTITIONS))
CHAINED = (Scenario("chain", tuple(step for scenario in SEPARATE for step in scenario.steps)),)


def play(scenarios: tuple[Scenario, ...], *, has_bug: bool, ends_at_violation: bool) -> RunResult:
    plan = make_plan(PlanOptions(cluster="sim", seed=1, bug="stale-read"))
    plan = replace(plan, scenarios=scenarios, schedule=None, time_limit_s=22.0, rate_hz=60.0)
    if not has_bug:
        plan = replace(plan, bug=None, options={})
    return simulate(plan, prepared=prepare_for_hosts(plan, ends_at_violation=ends_at_violation))


@pytest.mark.thorough
@pytest.mark.parametrize("scenarios", [SEPARATE, CHAINED], ids=["separate", "chained"])
def test_the_load_ends_after_the_fault_that_showed_a_violation(scenarios):
    run = play(scenarios, has_bug=True, ends_at_violation=True)
    assert run.status is Status.INVALID
    faults = fault_lives(run.evidence.faults)
    assert len(faults) < PARTITIONS / 2
    assert faults[-1].healed_ns - faults[-1].begun_ns >= PARTITION_S * 1e9
    load_ns = run.evidence.phase_start_ns("heal") - run.evidence.phase_start_ns("main")
    assert load_ns < run.plan.time_limit_s / 2 * 1e9

    # Unlike with --stop-on-violation, the final reads are made.
    assert not run.interrupted
    assert run.evidence.phase_start_ns("final") is not None
    notes = [note.text for _, note in run.evidence.notes]
    assert sum(text.startswith("the load ends early: ") for text in notes) == 1


@pytest.mark.slow("other cases in CI take all its branches", but=["False-True"])
@pytest.mark.parametrize(("has_bug", "ends_at_violation"), [(False, True), (True, False)])
def test_otherwise_every_scenario_is_played(has_bug, ends_at_violation):
    run = play(CHAINED, has_bug=has_bug, ends_at_violation=ends_at_violation)
    assert run.status is (Status.INVALID if has_bug else Status.VALID)
    assert len(fault_lives(run.evidence.faults)) == PARTITIONS


def test_only_built_in_workloads_of_linearizable_registers_are_watched():
    plan = make_plan(PlanOptions(cluster="sim", system="raft", workload="register"))
    built_in = prepare_for_hosts(plan).experiment

    def is_watched(experiment: Experiment, checker: Checker) -> bool:
        return end_load_at_violation(experiment, [checker]).watch_for_violation is not None

    assert is_watched(built_in, Linearizable())
    assert is_watched(built_in, Linearizable("cas-register"))
    assert not is_watched(built_in, Linearizable("mutex"))
    assert not is_watched(built_in, Stats())
    assert not is_watched(replace(built_in, has_users_workload=True), Linearizable())
    assert not is_watched(replace(built_in, cluster=Mock(is_attached=True)), Linearizable())


def make_hunt(plan: Plan, store: Path, **settings: object) -> Hunt:
    chooser = Branches(lambda seed: replace(plan, seed=seed))
    return Hunt(chooser=chooser, first_seed=1, store=store, shrinks=False, **settings)


def test_a_violation_that_may_be_accepted_ends_no_load(tmp_path):
    plan = Plan(system="raft", workload="register")
    accepted = [
        KnownFinding(name="stale", system="raft", workload="register", summary="", source="")
    ]
    assert make_hunt(plan, tmp_path, fail_fast=True).ends_at_violation
    assert not make_hunt(plan, tmp_path).ends_at_violation
    assert not make_hunt(plan, tmp_path, fail_fast=True, accepted=accepted).ends_at_violation


@pytest.mark.linux
@pytest.mark.parametrize("fail_fast", [True, False])
def test_the_flag_reaches_the_runs_of_a_pool(tmp_path, fail_fast):
    plan = make_plan(PlanOptions(cluster="embedded", system="raft", workload="register"))
    hunt = make_hunt(plan, tmp_path, fail_fast=fail_fast)
    call = _create_runner(hunt, [plan], workers=1, dask=None).make_call(plan)
    prepare_run = call.act.keywords["prepare_run"]
    is_watched = prepare_run(plan).experiment.watch_for_violation is not None
    assert is_watched == fail_fast


@pytest.mark.parametrize("fail_fast", [True, False])
def test_the_other_runs_are_stopped_before_the_finding_is_stored(tmp_path, monkeypatch, fail_fast):
    plan = Plan(system="raft", workload="register", cluster="sim")
    stale = Failure("linearizable", "stale-read")
    incident = Incident(symptoms=(Symptom(*stale),))
    result = TrialResult(plan=plan, status=Status.INVALID, failures=(stale,), incidents=(incident,))
    steps = []
    monkeypatch.setattr(Hunt, "_report", lambda *_: steps.append("store"))
    runner = Mock(stop_runs=lambda: steps.append("stop"))

    make_hunt(plan, tmp_path, fail_fast=fail_fast).handle(result, runner)

    assert steps == (["stop", "store"] if fail_fast else ["store"])


class DecidedDuringFault(Hunt):
    """A hunt that has its result as soon as a daemon of its only run is killed."""

    deadline_s = 0.0

    def is_decided(self) -> bool:
        assert time.monotonic() < self.deadline_s
        for journal in self.store.glob("*/*/journal"):
            records, _ = RunDirectory(journal.parent).follow_journal()(0)
            if any(getattr(record, "state", None) == "active" for record in records):
                return True
        return False

    def handle(self, result: TrialResult, runner: PoolRunner) -> bool:
        self.last_path = result.path
        return super().handle(result, runner)


@pytest.mark.slow("other cases in CI take nearly all its branches")
@pytest.mark.embedded
def test_a_cancelled_run_does_not_wait_for_its_system_to_recover(tmp_path):
    outage = Scenario("outage", (Inject("down", "kill", "all"), Sleep(1000.0)))
    options = PlanOptions(
        cluster="embedded", system="raft", workload="register", node_count=1, nemeses=("kill",)
    )
    plan = replace(make_plan(options), scenarios=(outage,), time_limit_s=1000.0, rate_hz=20.0)
    hunt = DecidedDuringFault(chooser=Branches(lambda _: plan), first_seed=1, store=tmp_path)
    hunt.deadline_s = time.monotonic() + 300
    pool = Pool([plan], tmp_path, 1, None)

    search(hunt, PoolRunner(pool, lambda plan: make_trial_call(plan, tmp_path, (), 100.0)))

    assert (hunt.cut_short, hunt.interrupted) == (1, False)
    (kill,) = fault_lives(load_run(hunt.last_path).evidence.faults)
    # A run that is merely late waits at least this long for a fault that is never healed.
    assert kill.healed_ns - kill.begun_ns < _BASE_WAIT_S * 1e9
