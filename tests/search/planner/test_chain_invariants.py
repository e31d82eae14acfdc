"""What holds for every chain of failovers, whatever its random choices and their weights are."""

from itertools import count

import pytest

from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import STEPS_NAMING_A_FAULT, AwaitFailover, AwaitWrites, Heal, Inject
from splitbrain.runs.preparation.plan import PlanOptions
from splitbrain.search.hunt.plans import make_base_plans
from splitbrain.search.planner.chain_writer import ChainWriter
from splitbrain.search.planner.fault_kinds import LEADER, list_fault_kinds, prepare_without_faults
from splitbrain.search.planner.situations import Situation, State
from splitbrain.search.planner.times import Times

TIMES = Times(failover_s=1.0, failover_limit_s=4.0, recovery_bound_s=10.0, restart_s=0.5)
SILENCING = ("partition", "pause", "kill")
NEMESES = (*SILENCING, "packets", "membership", "thread-pause")


@pytest.fixture(scope="module", params=[3, 4, 5])
def nodes(request):
    return request.param


@pytest.fixture(scope="module")
def chains(nodes):
    """Chains that begin with each kind of fault that takes a leader out."""
    options = PlanOptions(
        cluster="embedded", system="raft", seed=0, nemeses=NEMESES, node_count=nodes
    )
    kinds = list_fault_kinds(
        prepare_without_faults(make_base_plans(options, ("register",))[0]), TIMES.failover_s
    )
    return [
        ChainWriter(
            situation=Situation(kind.effect, LEADER, State.CHAIN),
            kind=kind,
            all_kinds=kinds,
            times=TIMES,
            is_heavy=False,
            rng=Keyed.of(seed, kind.name),
            fault_numbers=count(1),
            earlier_tries=seed,
        ).write(60.0)
        for kind in kinds
        if kind.name in SILENCING
        for seed in range(30)
    ]


def steps_of(chains, step_type, kind=None):
    """Return the steps of a type, each with the faults that are active before it, oldest first."""
    found = []
    for chain in chains:
        active = {}
        for step in chain.steps:
            if isinstance(step, step_type) and (kind is None or step.kind == kind):
                found.append((step, dict(active)))
            if isinstance(step, Inject):
                active[step.id] = step
            elif isinstance(step, Heal):
                active.pop(step.fault, None)
    assert found, "no chain has such a step, so the test would check nothing"
    return found


def of_kinds(active, *kinds):
    return [fault for fault in active.values() if fault.kind in kinds]


def same_node_as(fault):
    """Return the id of the earlier fault whose node this one hits, if there is one."""
    return fault.target.get("same") if isinstance(fault.target, dict) else None


def test_only_active_faults_are_awaited_or_healed(chains):
    for step, active in steps_of(chains, STEPS_NAMING_A_FAULT):
        assert step.fault in active


def test_writes_are_expected_only_of_a_majority(chains, nodes):
    for _, active in steps_of(chains, (AwaitFailover, AwaitWrites)):
        assert len(of_kinds(active, *SILENCING)) < nodes / 2


def test_the_awaited_failover_is_that_of_the_last_leader(chains):
    for step, active in steps_of(chains, AwaitFailover):
        assert step.fault == of_kinds(active, *SILENCING)[-1].id


def test_the_former_leader_that_has_been_away_longest_returns_first(chains):
    for chain in chains:
        failed = [step.fault for step in chain.steps if isinstance(step, AwaitFailover)]
        healed = [step.fault for step in chain.steps if isinstance(step, Heal)]
        returned = [fault for fault in healed if fault in failed]
        assert returned == failed[: len(returned)]


def test_a_stall_after_a_failover_ends_the_chain_before_another_fault_can_hide_it(chains):
    for chain in chains:
        may_be_stuck = False
        for step in chain.steps:
            if isinstance(step, AwaitFailover):
                may_be_stuck = True
            elif isinstance(step, AwaitWrites) and step.stall_s is not None:
                assert step.stall_s < step.within_s
                may_be_stuck = False
            elif isinstance(step, Inject):
                assert not may_be_stuck


def test_a_failover_is_timed_only_without_other_faults(chains):
    timed = [active for step, active in steps_of(chains, AwaitFailover) if step.is_timed]
    assert {len(of_kinds(active, *SILENCING, "packets")) for active in timed} == {1}


def test_a_paused_thread_resumes_after_its_node_and_before_the_next_failover(chains):
    assert steps_of(chains, Inject, "thread-pause")
    for step, active in steps_of(chains, (Heal, AwaitFailover)):
        on_absent_nodes = {same_node_as(fault) for fault in of_kinds(active, *SILENCING)}
        paused = {fault.id for fault in of_kinds(active, "thread-pause")}
        if isinstance(step, Heal):
            assert step.fault not in paused & on_absent_nodes
        else:
            assert paused <= on_absent_nodes


def test_membership_requests_concern_an_absent_node_and_end_with_their_leader(chains):
    for step, active in steps_of(chains, Inject, "membership"):
        assert same_node_as(step) in [fault.id for fault in of_kinds(active, *SILENCING)]
    for _, active in steps_of(chains, AwaitFailover):
        assert not of_kinds(active, "membership")
