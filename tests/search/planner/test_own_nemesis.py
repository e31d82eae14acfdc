"""A user's nemesis is planned like a built-in one with the same effects."""

from dataclasses import replace

import pytest

from splitbrain.core.effects import Effect
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.verdict import Status
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.hunt.trial import TrialResult, try_plan
from splitbrain.search.planner.fault_kinds import (
    CRASH,
    list_fault_kinds,
    prepare_without_faults,
    select_simplest_kinds,
)
from splitbrain.search.planner.planner import Planner

NEMESES = """
from splitbrain.core.fault import After, At, Fault
from splitbrain.nemeses import file_crash, packets
from splitbrain.nemeses.restarts import process

class Cut:
    kind = "cut"
    def inject(self, testbed, resolved):
        others = frozenset(testbed.nodes) - set(resolved.nodes)
        return testbed.network.cut(resolved.fault.id, dict.fromkeys(resolved.nodes, others))
    def heal(self, testbed, injection):
        testbed.network.heal(injection.layer)

class Declared(Cut):
    effects = ["cuts-messages"]

class Periodic(Cut):
    def draw(self, rng, context):
        times = range(1, int(context.time_limit_s), 10)
        return [Fault(id=f"cut-{at}", kind="cut", start=At(at), duration_s=1) for at in times]

class Punctual(Periodic):
    own_times = True

class Once(Periodic):
    def draw(self, rng, context):
        return super().draw(rng, context)[:1]

class Chained(Periodic):
    def draw(self, rng, context):
        return [*super().draw(rng, context), Fault(id="next", kind="cut", start=After("cut-1"))]

class Stop(process.Stop):
    kind = "a-stop"

class Trap(file_crash.FileCrash):
    kind = "a-trap"

class Slow(packets.Packets):
    kind = "a-delay"
"""


@pytest.fixture(scope="module")
def file(tmp_path_factory):
    path = tmp_path_factory.mktemp("nemeses") / "own_kinds.py"
    path.write_text(NEMESES)
    return path


def options(*nemeses):
    return PlanOptions(cluster="embedded", system="raft", seed=0, nemeses=nemeses)


def planner_of(store, *nemeses):
    return Planner(make_base_plans(options(*nemeses), ("register",)), store)


def record(planner, seed, effects):
    plan = planner.choose_plan(seed)
    result = TrialResult(plan=plan, status=Status.VALID, faults={"cut": 1}, effects=effects)
    planner.admit_result(result)
    planner.learn(result, 0)


@pytest.mark.parametrize("name", ["Cut", "Declared", "Periodic", "Stop", "Slow"])
def test_it_changes_nothing_else_of_a_plan(file, name):
    plan = make_plan(options("kill", f"{file}:{name}"))
    built_in = make_plan(options("kill", "partition"))
    assert replace(plan, nemeses=built_in.nemeses) == built_in
    assert len(prepare(plan).experiment.schedule.kinds) == 2


@pytest.mark.parametrize("name", ["Punctual", "Once", "Chained"])
def test_a_timetable_keeps_its_times(file, name):
    assert make_plan(options("kill", f"{file}:{name}")).drawing == "even"


def test_it_has_the_traits_of_its_base_class_and_displaces_no_kind(file):
    plan = make_plan(options(f"{file}:Stop", f"{file}:Trap", f"{file}:Slow", "kill"))
    kinds = {kind.name: kind for kind in list_fault_kinds(prepare_without_faults(plan), 1.0)}
    assert kinds["a-stop"].is_clean_stop
    assert kinds["a-trap"].is_trap
    assert kinds["a-delay"].draw_mild_parameters(Keyed.of(0))
    assert select_simplest_kinds([*kinds.values()], CRASH) == [kinds["kill"]]


@pytest.mark.slow("other cases in CI take all its branches")
def test_it_gets_the_situations_of_what_a_run_recorded(file, tmp_path):
    cut = f"{file}:Cut"
    simulated = Plan(
        system="raft",
        workload="register",
        cluster="sim",
        nemeses=(cut,),
        time_limit_s=3,
        interval_s=1,
    )
    wanted = planner_of(tmp_path, f"{file}:Declared").summarize_tested().situations
    planner = planner_of(tmp_path, cut)
    assert len(planner.summarize_tested().situations) < len(wanted)
    record(planner, 0, try_plan(simulated, tmp_path, ()).effects)
    assert planner.summarize_tested().situations == wanted
    planned = {scenario.situation for scenario in planner.choose_plan(1).scenarios}
    assert "partition: leader, just elected" in planned

    next_hunt = planner_of(tmp_path, cut)
    assert next_hunt.summarize_tested().situations == wanted
    record(next_hunt, 0, {"cut": frozenset({Effect.CHANGES_CLOCKS})})  # the user has edited it
    assert {cell.effect for cell in next_hunt.summarize_tested().situations} == {"clock skew"}


@pytest.mark.thorough
@pytest.mark.parametrize("effect", Effect)
def test_it_is_still_planned_whatever_was_recorded(file, tmp_path, effect):
    planner = planner_of(tmp_path, f"{file}:Cut")
    record(planner, 0, {"cut": frozenset({effect})})
    scenarios = planner.choose_plan(1).scenarios
    assert {step.kind for scenario in scenarios for step in scenario.injects} == {"cut"}


def test_it_comes_before_all_built_in_kinds(file, tmp_path):
    first = planner_of(tmp_path, "all", f"{file}:Slow").choose_plan(0).scenarios[0]
    assert [step.kind for step in first.injects] == ["a-delay"]
