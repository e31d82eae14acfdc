"""Failures in surveys and in bursts of faults can be shrunk and repeated like any other."""

import pytest

from splitbrain.core.findings import Symptom
from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitFault, Heal, Inject, Played, ProbeOutage, Scenario, Sleep
from splitbrain.runs.simulate import simulate
from splitbrain.shrinking.attempt_outcome import attempt_of
from splitbrain.shrinking.excerpts import Candidate, excerpts_of


def run_of(steps):
    return simulate(
        Plan(
            system="raft",
            workload="register",
            cluster="sim",
            node_count=3,
            time_limit_s=3,
            rate_hz=60,
            nemeses=("kill",),
            overtime=True,
            scenarios=(Scenario("long", tuple(steps)),),
        )
    )


@pytest.mark.thorough
def test_an_excerpt_of_a_survey_probes_only_its_own_faults():
    steps = []
    for node in ("n1", "n2"):
        steps += [Inject(node, "kill", [node]), AwaitFault(node, 1), ProbeOutage(node, 5)]
        steps.append(Heal(node, 5))
    run = run_of(steps)
    again = simulate(excerpts_of(run.plan, run).plan_of(Candidate(frozenset({"n2"}), rounds=2)))
    assert again.failure is None
    assert Played.of(again.evidence.facts).service_without.keys() == {"n2"}


@pytest.mark.thorough
def test_a_burst_counts_although_one_fault_missed_and_is_shrunk_from_a_few():
    steps = []
    for name in "abcdef":
        steps += [Inject(name, "kill", ["n1"]), Sleep(0.6), Heal(name, 1)]
    steps[1:1] = [Inject("twice", "kill", ["n1"]), Heal("twice")]
    run = run_of(steps)
    assert attempt_of(Symptom("linearizable", "stale-read"), run).why_not_counted is None
    assert excerpts_of(run.plan, run).companions("d") == set("bcde")
