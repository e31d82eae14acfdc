"""The samples of the final phase: what they cost, and whom their haste must not accuse."""

import json
from dataclasses import replace
from itertools import islice
from types import SimpleNamespace

import pytest
from analysis.recovery import hurried_stores
from analysis.recovery.defective_store import BOUND_S
from analysis.recovery.order_store import CUT, plan_for

from splitbrain import catalog
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.fault import At, Fault, Schedule
from splitbrain.core.verdict import valid
from splitbrain.engine.controller.final.prober import Prober
from splitbrain.engine.controller.final.sample_search import SIMULATED, SIZE, Sample, SampleSearch
from splitbrain.engine.controller.final.sampler import Sampler
from splitbrain.engine.report.checker_text import list_checker_marks
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.next_steps import changes_to_try
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.engine.verdicts.options import CheckOptions
from splitbrain.formats.checking.check import check_path
from splitbrain.pytest_plugin.results import Checked
from splitbrain.runs.execute import execute
from splitbrain.runs.simulate import simulate

BRIEF_CUT = Schedule((Fault(id="cut", kind="partition", start=At(2), duration_s=1, target="one"),))


def plan_of(store, workload, amount=0.0, **changes):
    plan = plan_for(store, workload, {"amount": amount}, **changes)
    return replace(plan, system=f"{hurried_stores.__file__}:{store}")


def list_operations(run, phase, next_phase):
    from_ns, until_ns = map(run.evidence.phase_start_ns, (phase, next_phase))
    return [op for op in run.evidence.history if from_ns <= op.start_ns < until_ns]


def run_beyond_cut(store, workload="set", amount=0.0, **changes):
    """Return a run whose load goes on for a second after its fault."""
    changes = {"time_limit_s": 4.0, "schedule": BRIEF_CUT, **changes}
    return simulate(plan_of(store, workload, amount, **changes))


@pytest.fixture
def hurries(monkeypatch):
    """Let the simulator hurry, as real clusters do."""
    start = Sampler.__post_init__

    def start_in_real_time(sampler):
        start(sampler)
        sampler._is_simulated = False

    monkeypatch.setattr(Sampler, "__post_init__", start_in_real_time)


def test_a_load_with_too_few_operations_goes_on_with_its_clients_and_rate_before_the_reads():
    run = run_beyond_cut("Healthy")
    load, more = list_operations(run, "main", "heal"), list_operations(run, "recover", "settle")
    assert run.valid
    assert {op.process for op in more} <= {op.process for op in load}
    assert len(more) / (more[-1].start_ns - more[0].start_ns) * 1e9 == pytest.approx(60, rel=0.2)
    assert "not_compared" not in run.verdicts["recovery"].stats


@pytest.mark.thorough
def test_a_load_that_ends_well_does_not_go_on():
    run = run_beyond_cut("Healthy", rate_hz=500.0)
    assert run.evidence.phase_start_ns("recover") is None
    assert run.evidence.facts["last_sample_ns"]


@pytest.mark.thorough
def test_the_reads_come_first_if_the_load_could_hide_a_loss():
    run = run_beyond_cut("Healthy", schedule=CUT)
    assert run.evidence.phase_start_ns("recover") is None
    assert len(list_operations(run, "retry", "collect")) > SIZE


def test_a_test_gets_every_operation_even_if_its_checker_does_not():
    run = simulate(plan_of("Healthy", "Orders", rate_hz=5.0, schedule=CUT))
    assert len(Checked(run).history) == run.verdicts["stats"].stats["operations"]


def test_a_short_load_gets_a_small_sample_and_the_report_says_what_was_left_out():
    run = simulate(plan_of("Healthy", "set", rate_hz=5.0, schedule=CUT))
    assert len(list_operations(run, "retry", "collect")) < 3 * SIZE
    (mark,) = list_checker_marks({"recovery": run.verdicts["recovery"]}, UNICODE)
    assert mark.measurements[0] == "not compared: too few operations before the first fault"


def test_a_run_without_faults_or_failures_gets_none():
    run = simulate(plan_of("Healthy", "set", schedule=Schedule(())))
    assert run.valid
    assert "first_sample_ns" not in run.evidence.facts


@pytest.mark.thorough
@pytest.mark.usefixtures("hurries")
@pytest.mark.parametrize("workload", ["set", "DeclaredShop"])
def test_a_refusal_in_a_hurry_is_no_evidence_and_ends_the_hurry(workload):
    run = run_beyond_cut("RateLimited", workload, 100.0)
    assert run.verdicts["recovery"].valid, run.explanation
    refusals_ns = [op.start_ns for op in run.evidence.history if op.error == "slow down"]
    assert max(refusals_ns) - min(refusals_ns) < 1e8


@pytest.mark.thorough
@pytest.mark.parametrize("lacking", [5, 100], ids=["in the last reads", "in the sample"])
def test_a_quota_that_the_final_phase_uses_up_is_no_anomaly(lacking):
    needed = len(run_beyond_cut("Quota", "register", 1e6).evidence.history)
    assert run_beyond_cut("Quota", "register", float(needed - lacking)).status != "invalid"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("store", "amount", "advice"),
    [
        ("Quota", 340.0, "repeat the run without faults"),
        ("Quota", 450.0, "raise the system's quota"),
        ("QuotaWithErrors", 340.0, "repeat the run without faults"),
        ("QuotaAtSparedNode", 110.0, "repeat the run without faults"),
    ],
)
def test_a_quota_that_runs_out_long_after_healing_gets_advice_that_helps(store, amount, advice):
    kill = Fault(id="kill", kind="kill", start=At(2), duration_s=1, target=["n1"])
    run = run_beyond_cut(store, "register", amount, schedule=Schedule((kill,)), time_limit_s=6.5)
    assert run.status == "unknown"
    doubts = [reason for reason in run.verdicts["recovery"].reasons if "limit" in reason]
    assert 1 <= len(doubts) <= len(run.evidence.history.functions)  # not again for each node
    assert any(change.startswith(advice) for change in changes_to_try(run))


@pytest.mark.thorough
def test_a_dead_key_is_named_even_if_the_whole_sample_was_on_it():
    kill = Fault(id="kill", kind="kill", start=At(2), duration_s=1, target=["n1"])
    run = run_beyond_cut("ClosedShard", "register", schedule=Schedule((kill,)), time_limit_s=6.0)
    assert "unavailable-key" in Checked(run).anomalies, run.verdicts["recovery"]


@pytest.mark.thorough
@pytest.mark.parametrize("is_locked", [True, False])
def test_the_key_that_was_being_written_when_a_fault_struck_is_tried(is_locked):
    plan = plan_of("LocksLastRow", "set", float(is_locked))
    kill = Fault(id="kill", kind="kill", start=At(2), duration_s=1, target=["n1"])
    workload = f"{hurried_stores.__file__}:Rows"
    run = simulate(replace(plan, workload=workload, schedule=Schedule((kill,)), time_limit_s=5.0))
    assert ("unavailable-key" in Checked(run).anomalies) == is_locked


@pytest.mark.thorough
@pytest.mark.parametrize("share", [0.01, 0.1, 0.3])
def test_failures_that_a_store_always_had_are_no_defect(share):
    run = simulate(plan_of("Flaky", "set", share, rate_hz=400.0, schedule=CUT))
    assert run.verdicts["recovery"].valid, run.explanation


@pytest.mark.thorough
def test_the_sample_that_decides_begins_after_the_bound():
    run = simulate(plan_of("FlakyAfterRestart", "set", 0.3))
    facts = run.evidence.facts
    assert run.status == "invalid"
    assert facts["last_sample_ns"][0] >= facts["first_sample_ns"] + BOUND_S * 1e9


@pytest.mark.thorough
def test_a_run_whose_load_could_not_go_on_keeps_its_verdict(tmp_path, monkeypatch):
    plan = plan_of("FlakyAfterRestart", "set", 0.3)
    with monkeypatch.context() as patch:  # as if an earlier release had passed this store
        patch.setattr(Recovery, "judge", lambda *_: valid())
        path = execute(plan, store=tmp_path, monitor=NullMonitor()).path
    assert check_path(path, CheckOptions()).status == "invalid"

    facts_file = path / "facts.json"
    facts = json.loads(facts_file.read_text())
    del facts["retries"]["samples_load"]
    facts_file.write_text(json.dumps(facts))
    assert check_path(path, CheckOptions()).valid


@pytest.mark.thorough
def test_a_sample_is_completed_although_the_first_client_asks_a_removed_node(monkeypatch):
    stretches = []
    resume_load = Prober.resume_load

    def count(prober, operations, *arguments, **keywords):
        stretches.append(operations)
        assert len(stretches) < 50, "the sample does not grow"
        resume_load(prober, operations, *arguments, **keywords)

    monkeypatch.setattr(Prober, "resume_load", count)
    simulate(catalog.plan_of_bug(catalog.bug("two-changes"), seed=1, cluster="sim"))
    assert 1 in stretches
    assert len(stretches) < 50


def test_a_sample_that_never_grows_ends_after_few_looks_at_the_history(monkeypatch):
    """If no node need serve, as after damage to all disks, no operation counts for the sample."""
    clock = SimpleNamespace(now_ns=0)
    search = SampleSearch(
        effort=SIMULATED, build_service=None, now_ns=lambda: clock.now_ns, may_hurry=False
    )
    search.service = SimpleNamespace(meter=SimpleNamespace(pace=1), bound_ns=10**10)
    empty = Sample((), [], is_slow=False, is_load_worse=False)
    monkeypatch.setattr(search, "_take", lambda *_: empty)

    stretches = search.plan(size=1, from_ns=0)
    for stretch in islice(stretches, 100):
        # At 100 operations a second, the first one is sent at once and takes a millisecond.
        clock.now_ns += min((stretch.operations - 1) * 10**7, stretch.limit_s * 10**9) + 10**6
    assert next(stretches, None) is None
