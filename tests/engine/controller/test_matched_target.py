"""A fault that waits for a line can hit the node that wrote it."""

import pytest

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import At, Condition, Fault, Schedule, When
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.run import Plan
from splitbrain.engine.controller.faults.conditions import BackgroundWatch, FileWatch
from splitbrain.runs.simulate import simulate
from splitbrain.shrinking.plan_edits import at_recorded_times


def killing_matched(start):
    kill = Fault(id="kill", kind="kill", start=start, duration_s=0.1, target="matched")
    sizes = {"node_count": 3, "time_limit_s": 1.0, "rate_hz": 10.0}
    return simulate(
        Plan(system="raft", workload="register", cluster="sim", schedule=Schedule((kill,)), **sizes)
    )


def test_the_line_that_completes_the_count_decides():
    logs = {"n1": b"snapshot\n", "n2": b"idle\n", "n3": b"snapshot\n", "n4": b"snapshot\n"}
    watch = FileWatch(Condition("log", "snapshot", count=2), [*logs], lambda node, _: logs[node])
    assert watch.poll()
    assert BackgroundWatch(watch).get_matched_node() == "n3"


@pytest.mark.parametrize("node", ["n2", "n3"])
def test_that_node_is_hit_also_when_shrinking_fixes_the_time(node):
    run = killing_matched(When(Condition("trace", {}, node), within_s=1.0))
    assert [life.nodes for life in fault_lives(run.evidence.faults)] == [(node,)]
    assert [fault.target for fault in at_recorded_times(run.schedule, run.evidence)] == [[node]]


def test_without_a_match_no_other_node_is_hit():
    run = killing_matched(When(Condition("trace", {}, count=10**6), within_s=0.1, anyway=True))
    (life,) = fault_lives(run.evidence.faults)
    assert life.reason == "no node has matched its condition"


def test_it_needs_a_condition():
    with pytest.raises(UsageError, match='"matched" needs a start with "when"'):
        killing_matched(At(0.1))
