"""`tolerates_memory_loss`: random faults stay within it, and written ones get a warning."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from splitbrain.core.effects import KILL, Effect
from splitbrain.core.errors import HarnessError, NotInjectedYetError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import At, Fault, ResolvedFault, Schedule
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import Plan
from splitbrain.engine.controller.faults.memory_limit import MemoryLimit
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.reference.raft.system import RaftSystem

NODES = ("n1", "n2", "n3", "n4", "n5")
BOUND_S = 4.0


class Diskless(RaftSystem):
    tolerates_memory_loss = "minority"
    recovery_bound_s = BOUND_S


PLAN = Plan(
    system=f"{__file__}:Diskless",
    workload="register",
    nemeses=("kill", "restart", "stop", "power"),
    cluster="sim",
    time_limit_s=12.0,
    interval_s=4.0,
    rate_hz=10.0,
)


def count_most_away(result):
    """Return the most nodes that were down, or within the recovery bound after that."""
    lives = [life for life in fault_lives(result.evidence.faults) if life.took_hold]
    return max(
        len(
            {
                node
                for other in lives
                if other.begun_ns <= life.begun_ns < other.healed_ns + BOUND_S * 1e9 - 1e6
                for node in other.nodes
            }
        )
        for life in lives
    )


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["even"])
@pytest.mark.parametrize("drawing", ["even", "mixed"])
def test_overlapping_kinds_of_random_faults_stay_within_the_limit(drawing):
    plan = replace(PLAN, drawing=drawing)
    assert count_most_away(simulate(replace(plan, system="raft"))) > 2
    result = simulate(plan)
    assert count_most_away(result) == 2
    assert not any("memory" in warning for warning in result.warnings)


@pytest.mark.thorough
@pytest.mark.parametrize(("second_at_s", "is_warned"), [(1.5, True), (4.0, False)])
def test_a_written_schedule_may_exceed_the_limit_with_a_warning(second_at_s, is_warned):
    first = Fault(id="a", kind="kill", start=At(1.0), duration_s=1.0, target=["n1", "n2"])
    second = Fault(id="b", kind="kill", start=At(second_at_s), duration_s=1.0, target=["n3"])
    written = {"schedule": Schedule((first, second)), "schedule_is_written": True}
    result = simulate(replace(PLAN, nemeses=(), time_limit_s=8.0, **written))
    assert [life.nodes for life in fault_lives(result.evidence.faults)] == [("n1", "n2"), ("n3",)]
    assert any("with b, n1, n2, n3 may" in warning for warning in result.warnings) is is_warned


class Stage:
    """A limit of one node, for a system whose `all_rejoined` returns `is_whole`."""

    def __init__(self, *, can_tell=True):
        self.is_whole = True
        all_rejoined = (lambda: self.is_whole) if can_tell else None
        testbed = Testbed(nodes=NODES, host=None, daemons=None, all_rejoined=all_rejoined)
        self.limit = MemoryLimit(most=1, testbed=testbed, is_enforced=True, seed=1)

    def admit(self, nodes, *, is_rolling=False, active_effects=()):
        """Return the entry of a fault that was admitted, long after all earlier ones."""

        def resolve(fault):
            detail = {"rolling": is_rolling}
            return ResolvedFault(fault=fault, nodes=tuple(fault.target), detail=detail)

        entry = SimpleNamespace(nodes=(), ready_s=None, took_hold_s=0.0)
        wanted = resolve(Fault(id="f", kind="kill", start=At(0.0), target=[*nodes]))
        resolved, warning = self.limit.admit(
            entry, wanted, effects=KILL, active_effects=active_effects, now_s=1e3, resolve=resolve
        )
        assert warning is None
        entry.nodes = resolved.nodes
        return entry


def test_a_node_counts_until_the_system_says_that_it_has_rejoined():
    stage = Stage()
    first = stage.admit(NODES)
    assert len(first.nodes) == 1
    others = sorted({*NODES} - {*first.nodes})
    with pytest.raises(NotInjectedYetError, match="may not have rejoined"):
        stage.admit(others)

    first.ready_s = 1.0
    stage.is_whole = False
    with pytest.raises(NotInjectedYetError, match="may not have rejoined"):
        stage.admit(others)

    stage.is_whole = True
    assert stage.admit(others[:1]).nodes == (others[0],)


def test_a_rolling_fault_needs_a_calm_system_that_can_tell_when_a_node_is_back():
    with pytest.raises(HarnessError, match="needs the method `all_rejoined`"):
        Stage(can_tell=False).admit(NODES, is_rolling=True)
    with pytest.raises(NotInjectedYetError):
        Stage().admit(NODES, is_rolling=True, active_effects=[Effect.CUTS_MESSAGES])
    assert Stage().admit(NODES, is_rolling=True).nodes == NODES
