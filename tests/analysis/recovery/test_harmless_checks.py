"""Retries and comparisons of replicas give a healthy system no reason to fail."""

import pytest
from analysis.recovery.late_stores import make_plan

from splitbrain.analysis.recovery.probes import Probe
from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.generator import PENDING, Context, Event, Invocation
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Outcome
from splitbrain.core.scenario import AwaitFault, CompareReplicas, Inject, Scenario, Sleep
from splitbrain.engine.controller.final.retries import Retries
from splitbrain.runs.simulate import simulate


def test_no_two_retries_use_a_key_at_the_same_time():
    writes = [Invocation("write", "x", 1), Invocation("write", "x", 2), Invocation("write", "y", 3)]
    retries = Retries(
        [Probe("write", [write]) for write in writes],
        lambda operation: [operation],
        Meanings(),
        nodes=["n1"],
        tries=1,
        limit_s=1.0,
        first_example=0,
    )
    contexts = [Context(0, worker, worker, 3, 0) for worker in range(3)]
    assert [retries.step(context)[0] for context in contexts] == [writes[0], writes[2], PENDING]

    retries.update(contexts[0], Event(0, 0, "write", "x", 1, Outcome.OK))
    assert retries.step(contexts[2])[0] == writes[1]


@pytest.mark.thorough
@pytest.mark.parametrize(("workload", "holds"), [("register", 1), ("mutex", 0)])
def test_clients_are_held_for_a_comparison_unless_their_leases_could_expire(workload, holds):
    steps = Inject("it", "kill", ["n1"]), AwaitFault("it", 1.0), Sleep(0.3), CompareReplicas()
    scenarios = (Scenario("crash", steps),)
    plan = make_plan(
        "StoreWithReplicas", workload, schedule=None, nemeses=("kill",), scenarios=scenarios
    )
    run = simulate(plan)
    assert run.failure is None
    assert len(FinalRecord.from_facts(run.evidence.facts).clients_held_until_ns) == holds
