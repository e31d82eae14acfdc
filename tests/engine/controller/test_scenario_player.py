"""Test scenarios against the reference Raft, in virtual time."""

from dataclasses import replace

import pytest

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import Plan
from splitbrain.core.scenario import (
    AwaitFailover,
    AwaitFault,
    AwaitRejoin,
    Heal,
    Inject,
    Played,
    Scenario,
    Sleep,
)
from splitbrain.engine.store.run_directory import resolved_of
from splitbrain.runs.simulate import simulate

PLAN = Plan(
    system="raft",
    workload="register",
    cluster="sim",
    node_count=3,
    time_limit_s=10.0,
    rate_hz=100.0,
    nemeses=("kill", "partition"),
    overtime=True,
    operation_timeout_s=0.3,
)


def hitting(name: str, kind: str, target: object, *more, **given) -> Scenario:
    return Scenario(name, (Inject(name, kind, target), AwaitFault(name, 1.0), *more), **given)


def failover(name: str) -> Scenario:
    return hitting(
        name, "kill", "leader", AwaitFailover(name, 30.0, 0.5, is_silenced=True), Sleep(0.2)
    )


def played(*scenarios: Scenario, **changes):
    run = simulate(replace(PLAN, scenarios=scenarios, **changes))
    assert run.failure is None
    return run, Played.of(run.evidence.facts)


@pytest.mark.thorough
def test_one_failover_follows_another_until_the_last_crash():
    run, found = played(
        *(failover(f"k{n}") for n in range(50)), hitting("end", "kill", "all", when="last")
    )
    assert run.valid, run.verdicts
    *lives, last = fault_lives(run.evidence.faults)
    assert 2 <= len(lives) == len(found.failovers_s) < 50
    assert all(found.took_hold.values())
    assert (last.id, len(last.nodes)) == ("end", 3)
    assert lives[0].nodes != lives[1].nodes
    assert lives[0].healed_ns < lives[1].begun_ns


@pytest.mark.thorough
def test_the_stored_faults_repeat_the_run_without_its_scenarios():
    run, _ = played(failover("one"), failover("two"))
    resolved = resolved_of(run.evidence)
    assert [item.fault for item in resolved] == [*run.schedule]
    again = simulate(replace(run.plan, resolved=resolved))
    assert again.valid, again.verdicts
    for before, now in zip(
        *(fault_lives(one.evidence.faults) for one in (run, again)), strict=True
    ):
        assert now.nodes == before.nodes
        assert now.healed_ns == pytest.approx(before.healed_ns, abs=1e7)


@pytest.mark.thorough
def test_a_situation_that_did_not_come_about_does_not_count():
    waits = AwaitFailover("all", 1.0, 0.5, is_silenced=True)
    no_majority = hitting("all", "kill", "all", waits, Inject("never", "kill"), needs_failover=True)
    twice = hitting(
        "down",
        "kill",
        ["n1"],
        Inject("again", "kill", ["n1"]),
        AwaitFault("again", 0.3),
        Heal("down"),
    )
    run, found = played(no_majority, twice, failover("fine"), time_limit_s=12.0)
    assert (found.took_hold, found.no_failovers) == ({0: False, 1: False, 2: True}, 1)
    lives = {life.id: life for life in fault_lives(run.evidence.faults)}
    assert "never" not in lives
    assert lives["again"].missed
    assert all(life.is_healed for life in lives.values())


@pytest.mark.thorough
def test_a_system_that_stays_down_gets_no_further_faults():
    run, _ = played(
        hitting("down", "kill", "all", when="throughout"),
        hitting("cut", "partition", "one"),
        hitting("end", "partition", "one", when="last"),
    )
    assert [fault.id for fault in run.schedule] == ["down", "cut"]


def test_the_load_ends_early_if_the_system_stays_down():
    down = hitting("down", "kill", "all", when="throughout")
    run, _ = played(down, hitting("cut", "partition", "one"), time_limit_s=200.0, rate_hz=10.0)
    first, *_, last = run.evidence.history
    assert last.start_ns - first.start_ns < 100e9
    assert run.verdicts["recovery"].valid


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_load_goes_on_until_a_node_has_rejoined_or_the_wait_is_over():
    def took_s(*steps):
        scenario = hitting("cut", "partition", "leader", Sleep(2.0), *steps)
        return played(scenario, time_limit_s=3.0)[1].took_s[0]

    kept_down = (Inject("down", "kill", {"same": "cut"}), AwaitFault("down", 1.0), Heal("cut", 1.0))
    assert took_s(*kept_down) < 60 < took_s(*kept_down, AwaitRejoin("cut", 60.0))
