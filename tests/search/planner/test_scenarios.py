"""The steps that bring each state about, and which situations and runs come first."""

from collections import Counter
from dataclasses import replace
from itertools import count
from pathlib import Path

import pytest

import splitbrain
from splitbrain.core.effects import Effect
from splitbrain.core.observed import Observed
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import Inject
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.planner.fault_kinds import (
    ALL,
    CRASH,
    FOLLOWER,
    PACKETS,
    RANDOM_NODE,
    list_fault_kinds,
    prepare_without_faults,
)
from splitbrain.search.planner.planner import Planner
from splitbrain.search.planner.profiles import LIGHT
from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.scenario_chooser import choose_scenarios
from splitbrain.search.planner.scenario_writer import write_scenario, write_throughout
from splitbrain.search.planner.situations import Situation, State, weigh_situations
from splitbrain.search.planner.step_writer import StepWriter
from splitbrain.search.planner.times import Times
from splitbrain.search.planner.tries import Tries
from splitbrain.search.planner.weights import USUAL_WEIGHTS

GOLDEN = Path(__file__).parents[2] / "testdata/scenario_steps.txt"
TIMES = Times(failover_s=1.0, failover_limit_s=4.0, recovery_bound_s=10.0, restart_s=0.5)
ROLES = """
from splitbrain.core.roles import Role

class Roles(Example):
    roles = {"boss": Role(1), "data": Role(3, clients=True, leader=True)}
"""


def plans(*nemeses, system="raft"):
    options = PlanOptions(cluster="embedded", system=system, seed=0, nemeses=nemeses)
    return make_base_plans(options, ("register",))


def kinds(*nemeses, system="raft"):
    return list_fault_kinds(
        prepare_without_faults(plans(*nemeses, system=system)[0]), TIMES.failover_s
    )


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("name", "promise"), [("fsync", "survives_failed_fsync"), ("corruption", "survives_corruption")]
)
def test_hunts_use_some_faults_only_if_named_or_promised(monkeypatch, name, promise):
    def count_of(*nemeses):
        return [kind.name for kind in kinds(*nemeses)].count(name)

    assert (count_of("all"), count_of(name)) == (0, 1)
    monkeypatch.setattr(splitbrain.System, promise, lambda self, topology: True)
    assert (count_of("all"), count_of("all", name), count_of("disk")) == (1, 1, 0)

    experiment = prepare_without_faults(plans("all")[0])
    monkeypatch.setattr(experiment.cluster, "forbidden", {name: "its owner forbids it"}.get)
    assert name not in [kind.name for kind in list_fault_kinds(experiment, TIMES.failover_s)]


def written(situation, all_kinds):
    kind = next(
        it for it in all_kinds if (it.effect, it.role) == (situation.effect, situation.role)
    )
    writer = StepWriter(
        situation=situation,
        kind=kind,
        all_kinds=all_kinds,
        times=TIMES,
        is_heavy=False,
        rng=Keyed.of(1),
        fault_numbers=count(1),
    )
    if situation.state is State.THROUGHOUT:
        return write_throughout(writer, {})
    return write_scenario(writer)


def step_text(step):
    """Parameters are left out, since the nemeses draw them."""
    return f"Inject({step.id} on {step.target})" if isinstance(step, Inject) else repr(step)


@pytest.fixture
def with_roles(tmp_path):
    system = tmp_path / "roles.py"
    system.write_text(
        (Path(splitbrain.__file__).parent / "cli/templates/system.py").read_text() + ROLES
    )
    return f"{system}:Roles"


@pytest.mark.parametrize("data", [{"declared": ("db",)}, {"data_dirs": {"db": ("/db",), "b": ()}}])
def test_a_role_without_data_gets_no_disk_faults(with_roles, data):
    observed = Observed(daemons={"boss": ("b",), "data": ("db",)}, **data)
    lacks = {
        it.role: bool(it.explain_missing_files(observed)) for it in kinds("disk", system=with_roles)
    }
    assert lacks == {"boss": True, "data": False}


def test_each_state_has_the_steps_of_the_golden_file(tmp_path, with_roles):
    plain = kinds("kill", "partition", "packets")
    by_state = {
        State.THROUGHOUT: (Situation(PACKETS, ALL, State.THROUGHOUT), plain),
        State.SURVEY: (Situation(CRASH, RANDOM_NODE, State.SURVEY), plain),
        State.NEEDED: (Situation(CRASH, RANDOM_NODE, State.NEEDED), plain),
        State.IDLE: (Situation(CRASH, RANDOM_NODE, State.IDLE), plain),
    }
    for own in (plain, kinds("kill", "partition", system=with_roles)):
        for situation in weigh_situations(own, USUAL_WEIGHTS):
            by_state.setdefault(situation.state, (situation, own))
    lines, states = (
        [],
        [state for state in State if state not in (State.CHAIN, State.OWN, State.AT_FILE)],
    )
    meanwhile = Situation(PACKETS, FOLLOWER, State.CATCHING_UP), plain  # it catches up under these
    for situation, own in (*(by_state[state] for state in states), meanwhile):
        scenario = written(situation, own)
        needs = "; counts only with a failover" * scenario.needs_failover
        lines += [scenario.situation + needs, *(f"  {step_text(it)}" for it in scenario.steps)]
    (actual := tmp_path / GOLDEN.name).write_text("\n".join(lines) + "\n")
    assert actual.read_text() == GOLDEN.read_text(), f"if this is intended: cp {actual} {GOLDEN}"


def test_a_situation_that_keeps_missing_gives_way_to_the_others():
    def chosen(misses):
        run = RunContext(
            kinds=kinds("kill"),
            times=TIMES,
            profile=LIGHT,
            weights=USUAL_WEIGHTS,
            rng=Keyed.of(1),
            may_end_with_power_cut=False,
        )
        tries = Tries(by_situation=Counter(), by_kind=Counter(kill=1), misses=misses)
        scenarios, situation_by_name = choose_scenarios(run, tries, 20)
        assert (tries.by_situation, tries.by_kind) == ({}, {"kill": 1})
        return Counter(situation_by_name[it.situation] for it in scenarios if it.when == "in-turn")

    [(favourite, _)] = chosen(Counter()).most_common(1)
    assert favourite not in chosen(Counter({favourite: 50}))


def kinds_by_run(planner, runs):
    planned = [planner.choose_plan(seed) for seed in range(runs)]
    assert all(bool(plan.nemeses) == bool(plan.scenarios) for plan in planned)
    return [{step.kind for it in plan.scenarios for step in it.injects} for plan in planned]


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("nemeses", "accepted", "without_faults"),
    [
        (["kill"], {"avoided": [Effect.ENDS_PROCESS]}, [2, 4, 6, 8, 10]),
        (["kill", "pause"], {"avoided": [Effect.ENDS_PROCESS]}, [2, 10]),
        (["kill"], {"has_accepted": True}, [2, 10]),
        (["kill"], {}, []),
    ],
)
def test_some_runs_have_no_faults_once_a_finding_is_accepted(
    tmp_path, nemeses, accepted, without_faults
):
    short = [replace(plan, time_limit_s=1.0) for plan in plans(*nemeses)]
    runs = kinds_by_run(Planner(short, tmp_path, ["time_limit_s"], **accepted), 10)
    assert [number for number, used in enumerate(runs, 1) if not used] == without_faults


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("effect", "avoided"), [(Effect.REBOOTS, "reboot"), (Effect.PAUSES_PROCESS, "pause")]
)
def test_runs_avoid_only_the_faults_that_an_accepted_finding_needs(tmp_path, effect, avoided):
    short = [replace(plan, time_limit_s=1.0) for plan in plans("kill", "reboot", "pause")]
    weights = replace(USUAL_WEIGHTS, avoided_share=1.0)
    planner = Planner(
        short, tmp_path, ["time_limit_s", "node_count"], avoided=[effect], weights=weights
    )
    assert set().union(*kinds_by_run(planner, 6)) == {"kill", "reboot", "pause"} - {avoided}
