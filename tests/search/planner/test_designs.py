"""A hunt finds out how a system is built, and plans only what can happen there."""

import json
from dataclasses import replace
from itertools import count, product
from pathlib import Path
from types import SimpleNamespace

import pytest

import splitbrain
from splitbrain.analysis.recovery.watch import ServiceWatch
from splitbrain.cluster.embedded import disk
from splitbrain.core.findings import Symptom, Trigger
from splitbrain.core.journal import Complete, FaultEvent, FaultState, Invoke
from splitbrain.core.observed import Observed
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import AwaitFailover, Played, ProbeOutage, Service
from splitbrain.core.verdict import Status
from splitbrain.engine.controller.faults.outage_probe import OutageProbe
from splitbrain.engine.controller.faults.pacer import Pacer
from splitbrain.engine.findings.incidents import Incident
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.design import (
    SECOND_VOTE_AFTER_RUNS,
    Design,
    Leadership,
    find_majority_design,
    infer_design,
    is_confirmed,
    is_survey_due,
)
from splitbrain.search.planner.experience import locate_experience_file
from splitbrain.search.planner.learned import with_learned
from splitbrain.search.planner.planner import Planner
from splitbrain.search.planner.repeats import Repeats
from splitbrain.search.planner.weights import Weights

NODES = ("n1", "n2", "n3")
ELECTED, SHARDS = Design(Leadership.ELECTED), Design(Leadership.SHARDS)
FIXED, LEADERLESS = Design(Leadership.FIXED, "n2"), Design(Leadership.NONE)
SERVICES = {
    ELECTED: (Service.GOES_ON, Service.FAILS_OVER, Service.GOES_ON),
    FIXED: (Service.FAILS_OVER, Service.STOPS, Service.GOES_ON),
    SHARDS: (Service.PARTIAL,) * 3,
    LEADERLESS: (Service.GOES_ON,) * 3,
}
VARIANTS = """
from splitbrain.core.roles import Role

class Four(Example):
    usual_nodes = 4

class Compacting(Example):
    admin_commands = {"compact": "true"}

class Lone(Example):
    usual_nodes = 1

class Stateless(Example):
    roles = {"db": Role(1, system="redis"), "api": Role(2, clients=True)}

class Roles(Example):
    roles = {"boss": Role(1), "data": Role(3, clients=True, leader=True)}
"""
OBSERVED = Observed(
    data_dirs={"example": ("/var/lib/db",)},
    declared=("boss", "data"),
    daemons={"boss": ("boss",), "data": ("data",)},
    guesses={"peers": 3},
)


@pytest.fixture(scope="module")
def system_file(tmp_path_factory):
    path = tmp_path_factory.mktemp("designs") / "designed.py"
    template = Path(splitbrain.__file__).parent / "cli/templates/system.py"
    path.write_text(template.read_text() + VARIANTS)
    return path


@pytest.fixture
def plans(system_file, monkeypatch):
    monkeypatch.setattr(disk, "disk_reason", lambda: None)

    def make(name="Example", **given):
        options = PlanOptions(cluster="embedded", system=f"{system_file}:{name}", seed=0, **given)
        return make_base_plans(options, ("register",))

    return make


def hunted(planner, runs, design=ELECTED, *, missing="?", first=0, **given):
    """Return the scenarios of runs in which the first ten came about, except `missing` ones."""
    scenarios = []
    for seed in range(first, first + runs):
        plan = planner.choose_plan(seed)
        began = plan.scenarios[:10]
        played = Played(
            took_hold={at: missing not in scenario.situation for at, scenario in enumerate(began)},
            service_without=dict(zip(NODES, SERVICES[design], strict=True)),
            failovers_s=[2.5],
        )
        faults = {step.kind: 1 for scenario in began for step in scenario.injects}
        result = TrialResult(
            plan=plan, status=Status.VALID, played=played, observed=OBSERVED, faults=faults
        )
        planner.admit_result(result)
        planner.learn(replace(result, **given), 0)
        scenarios += plan.scenarios
    return scenarios


def steps_of(scenarios, kind):
    return [step for scenario in scenarios for step in scenario.steps if isinstance(step, kind)]


def probed(down, works):
    """Probe a system with 100 writes a second. works: whether a write succeeds on a live node."""
    records, now_s, probing = [], 0.0, None
    service = ServiceWatch(lambda offset: (records[offset:], len(records)))

    pacer = Pacer(
        service=service,
        time_limit_s=60,
        pace=1,
        recovery_bound_s=5,
        outage_proof_s=5,
        has_down_daemon=lambda: False,
    )
    pacer.scheduler = SimpleNamespace(elapsed_s=lambda: now_s)
    for tick in count(-100):
        now_s, time_ns, node = tick / 100, (tick + 200) * 10**7, NODES[tick % 3]
        if tick == 0:
            state = FaultState.INJECTING
            records.append(FaultEvent(fault="k", kind="kill", state=state, time_ns=time_ns))
            probing = OutageProbe(pacer).measure([down], 5)
        gone = down if tick >= 0 else None
        outcome = "ok" if node != gone and works(gone, tick // 3, now_s) else "fail"
        records.append(Invoke(process=0, session=0, f="write", time_ns=time_ns, node=node))
        records.append(Complete(invoke=len(records) - 1, outcome=outcome, time_ns=time_ns))
        service.read_new_records()
        try:
            probing and next(probing)
        except StopIteration as ended:
            return ended.value
    raise AssertionError


@pytest.mark.parametrize(
    ("works", "design"),
    [
        (lambda down, key, s: True, LEADERLESS),
        (lambda down, key, s: key % 3 > 0, LEADERLESS),  # conflicts, with or without a fault
        (lambda down, key, s: down != "n3" or s > 0.5, ELECTED),
        (lambda down, key, s: down != "n2", FIXED),
        (lambda down, key, s: down is None or (down != "n2" and s > 1), FIXED),
        (lambda down, key, s: down != NODES[key % 3], SHARDS),
        (lambda down, key, s: down is None, SHARDS),
        (lambda down, key, s: down != NODES[key % 3] or s > 2, Design()),  # a leader for each shard
    ],
)
def test_a_survey_tells_designs_apart(works, design):
    assert infer_design({node: probed(node, works) for node in NODES}) == design


def test_a_spoiled_survey_is_outvoted():
    assert not is_confirmed([LEADERLESS])
    assert not is_confirmed([ELECTED])
    assert [is_survey_due([ELECTED], runs) for runs in (2, 20)] == [False, True]
    assert is_survey_due([SHARDS], 2)
    assert not is_survey_due([ELECTED, ELECTED], 20)
    assert find_majority_design([LEADERLESS, ELECTED]) == Design()
    assert find_majority_design([FIXED, Design(Leadership.FIXED, "n1")]) == Design()
    assert find_majority_design([LEADERLESS, ELECTED, ELECTED]) == ELECTED


@pytest.mark.thorough
def test_an_elected_leader_stays_a_guess_since_shards_that_fail_over_look_the_same(plans, tmp_path):
    planner = Planner(plans(), tmp_path, ["node_count"])
    hunted(planner, SECOND_VOTE_AFTER_RUNS + 4, ELECTED)
    assert planner.summarize_tested().observed["design"] == "an elected leader (a guess)"


@pytest.mark.thorough
@pytest.mark.parametrize("design", [SHARDS, LEADERLESS, FIXED])
def test_only_an_elected_leader_has_failovers(plans, tmp_path, design):
    planner = Planner(plans(), tmp_path, ["node_count"])
    hunted(planner, 1, design)
    assert planner.summarize_tested().observed["failover"] == "2.5 s (a guess)"
    hunted(planner, 1, design, first=1)
    assert planner.summarize_tested().observed["design"] == f"{design} (a guess)"
    later = hunted(planner, 10, design, first=2)
    tested = planner.summarize_tested()
    assert len(steps_of(later, ProbeOutage)) == len(NODES)
    assert not steps_of(later, AwaitFailover)
    assert (tested.observed["design"], tested.failovers) == (str(design), 0)
    assert tested.observed.keys().isdisjoint({"failover", "leader"})
    assert not [cell for cell in tested.situations if "elect" in cell.state]
    assert ("leader" in {cell.node for cell in tested.situations}) == (design == FIXED)
    assert any("catching up" in scenario.situation for scenario in later) == (design != SHARDS)
    for scenario in later:
        assert all(step.target not in ("leader", "one-follower") for step in scenario.injects)
        if scenario.situation.endswith("leader, serving"):
            assert scenario.injects[0].target == ["n2"]


@pytest.mark.thorough
def test_partial_delivery_and_repeated_crashes_have_their_share(plans, tmp_path):
    scenarios = hunted(Planner(plans(), tmp_path, ["node_count"]), 12, LEADERLESS)
    partial = [scenario for scenario in scenarios if "partial delivery" in scenario.situation]
    shapes = {scenario.injects[0].params["shape"] for scenario in partial}
    assert shapes >= {"loss", "reorder", "one-way", "bridge"}
    assert len(partial) > len(scenarios) / 25
    assert sum("again and again" in scenario.situation for scenario in scenarios) > 5


@pytest.mark.thorough
def test_a_hunt_first_takes_a_node_of_each_role_out_in_each_way(plans, tmp_path):
    def list_opening_faults(scenarios):
        plain = [item for item in scenarios if item.situation.endswith(", serving")][:8]
        return [(item.injects[0].kind, item.injects[0].target["role"]) for item in plain]

    outages = [*product(("kill", "stop", "pause", "partition"), ("api", "db"))]
    first_run = hunted(Planner(plans("Stateless"), tmp_path), 1, missing="pause: db")
    assert sorted(list_opening_faults(first_run[:10])) == sorted(outages)
    # The next hunt repeats only the one that missed.
    second_run = hunted(Planner(plans("Stateless"), tmp_path), 1, first=1)
    assert list_opening_faults(second_run)[0] == ("pause", "db")
    assert ("stop", "db") not in list_opening_faults(second_run[:3])


@pytest.mark.thorough
def test_faults_are_aimed_within_roles(plans, tmp_path):
    planner = Planner(plans("Roles"), tmp_path)
    scenarios = hunted(planner, 12)
    assert scenarios[0].injects[0].target == {"role": "data", "nodes": "leader"}
    assert planner.summarize_tested().observed["design of data"] == "an elected leader (a guess)"
    assert not [scenario for scenario in scenarios if "broken requests: boss" in scenario.situation]
    both = next(item for item in scenarios if "data leader, boss is away" in item.situation)
    assert [step.target["role"] for step in both.injects] == ["boss", "data"]
    cut = next(item for item in scenarios if "data leader, only from boss" in item.situation)
    assert [step.params for step in cut.injects] == [{"peers": "boss"}]
    after = next(item for item in scenarios if "boss, data has just lost" in item.situation)
    assert [step.target["role"] for step in after.injects[:2]] == ["data", "boss"]


@pytest.mark.thorough
def test_no_run_is_spent_on_crashes_under_which_nothing_is_served(plans, tmp_path):
    weights = Weights(repeated_crashes=5)
    given = plans(nemeses=("kill", "file-crash"))
    planner = Planner(given, tmp_path, ["node_count"], weights=weights)
    hunted(planner, 3)
    for seed in range(3, 10):
        first = [scenario.situation for scenario in planner.choose_plan(seed).scenarios[:3]]
        assert not all("again and again" in name for name in first), seed


@pytest.mark.thorough
def test_one_finding_after_a_power_cut_makes_power_cuts_rare(plans, tmp_path):
    def runs_with_cuts(*incidents):
        store, weights = tmp_path / str(len(incidents)), Weights(chain_share=0)
        planner = Planner(plans(nemeses=("kill", "power")), store, weights=weights)
        hunted(planner, 1, incidents=incidents)
        return sum("power" in planner.choose_plan(seed).nemeses for seed in range(1, 30))

    loss = Incident(symptoms=(Symptom("set", "lost-element"),), triggers=(Trigger.POWER_CUT,))
    assert runs_with_cuts(loss) < runs_with_cuts() / 2


def test_a_suspect_is_cleared_once_the_failure_occurs_without_it():
    repeats = Repeats(share=1.0)
    repeats.add({"watch", "power cut"}, ["gap"])
    repeats.suspect("gap", ["power cut"])
    assert repeats.draw_avoided_traits(Keyed.of(0)) == {"power cut"}
    repeats.add({"watch"}, ["gap"])
    assert "power cut" not in repeats.draw_avoided_traits(Keyed.of(0))


def test_usual_nodes_are_honoured(plans, tmp_path):
    planner = Planner(plans("Four"), tmp_path)
    hunted(planner, 1)
    assert (
        planner.choose_plan(1).node_count,
        planner.summarize_tested().observed["usual nodes"],
    ) == (4, "4")


def test_a_run_uses_what_hunts_have_learned(plans, tmp_path):
    options = PlanOptions(cluster="embedded", system=plans()[0].system, seed=0, nemeses=("kill",))
    plain = make_plan(options)
    assert with_learned(plain, tmp_path) == (plain, [])
    hunted(Planner(plans(), tmp_path), 2)
    plan, used = with_learned(plain, tmp_path)
    assert (plan.data_dirs, len(used)) == (OBSERVED.data_dirs, 3)
    experiment = prepare(plan).experiment
    assert experiment.overtime.failover_s == 2.5
    assert "leader" in [fault.target for fault in experiment.schedule]

    on_machines = replace(plain, cluster="vagrant")
    locate_experience_file(tmp_path, plain).rename(locate_experience_file(tmp_path, on_machines))
    assert not with_learned(on_machines, tmp_path)[0].data_dirs


def test_a_table_of_release_0_4_keeps_every_count(plans, tmp_path):
    stored = {
        "crash: data leader, just elected": 2,
        "pause: data follower, with clock skew": 3,
        "power cut: data any, at rename a, b: c": 4,
        "late packets: data all, throughout": 5,
    }
    file = locate_experience_file(tmp_path, plans("Roles")[0])
    file.parent.mkdir(parents=True)
    file.write_text(json.dumps({"situations": {**stored, "crash: boss single node, serving": 6}}))
    for _ in range(2):  # as it was, and as it is written now
        planner = Planner(plans("Roles"), tmp_path)
        cells = [cell for cell in planner.summarize_tested().situations if cell.count]
        counts = {f"{cell.effect}: {cell.node}, {cell.state}": cell.count for cell in cells}
        assert counts == {**stored, "crash: boss, serving": 6}
        planner.experience.write(file)


@pytest.mark.parametrize("system", ["Lone", "Stateless"])
def test_no_leader_is_guessed_where_none_can_exist(plans, tmp_path, system):
    planner = Planner(plans(system), tmp_path, ["node_count"])
    hunted(planner, 1, LEADERLESS)
    tested = planner.summarize_tested()
    said = " ".join([*tested.observed, *tested.untested, *(it.node for it in tested.situations)])
    assert not tested.may_have_leader
    assert not [word for word in ("leader", "failover") if word in said]
    assert system == "Stateless" or "partition" not in said
