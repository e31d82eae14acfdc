"""To leave out a fault changes nothing that happened before it would have come."""

import random
from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.core.fault import At, Condition, Fault, Schedule, When
from splitbrain.core.journal import FaultState
from splitbrain.core.run import DRAWINGS, Plan, RunResult
from splitbrain.runs.simulate import simulate

BEGINS = FaultState.INJECTING
HAPPENS = (BEGINS, FaultState.ACTIVE, FaultState.HEALING, FaultState.HEALED)
NEVER = Condition(source="trace", match={"event": "nothing of the kind"})
WAITS = Fault(id="waits", kind="kill", start=When(NEVER, 9.0), duration_s=0.3, target="one")
"""While it waits the schedule is looked at again and again."""


@pytest.mark.thorough
@pytest.mark.parametrize("seed", [5, 11])  # 11: a healing came a nanosecond later
def test_a_fault_that_never_comes_changes_no_moment_of_others(seed):
    rng = random.Random(seed)
    begin = rng.uniform(0.1, 1.5)
    cut = Fault(
        id="a", kind="partition", start=At(begin), duration_s=rng.uniform(0.2, 1), target="one"
    )
    pause = Fault(
        id="b",
        kind="pause",
        start=At(begin + rng.uniform(0.1, 1)),
        duration_s=rng.uniform(0.1, 0.6),
        target="one",
    )
    kill = Fault(
        id="c", kind="kill", start=At(begin + rng.uniform(0.1, 1.5)), duration_s=0.3, target="one"
    )

    def moments(schedule: Schedule) -> list:
        plan = Plan(
            system="raft",
            workload="register",
            nemeses=("partition", "pause", "kill"),
            cluster="sim",
            time_limit_s=4.0,
            rate_hz=20.0,
            seed=seed,
            schedule=schedule,
        )
        faults = simulate(plan).evidence.faults
        return [(e.fault, e.state, e.time_ns) for _, e in faults if e.fault != WAITS.id]

    others = sorted((cut, pause, kill), key=lambda fault: fault.start.s)[:2]
    assert moments(Schedule((*others, WAITS))) == moments(Schedule(tuple(others)))


@pytest.mark.thorough
@settings(deadline=None, max_examples=scaled(6))
@given(st.sampled_from(DRAWINGS), st.integers(0, 2**32), st.floats(0, 1, exclude_max=True))
def test_to_leave_out_a_drawn_fault_changes_none_before_it(
    drawing: str, seed: int, position: float
) -> None:
    plan = Plan(
        system="raft", workload="register", nemeses=("all",), cluster="sim", time_limit_s=5.0,
        rate_hz=10.0, seed=seed, drawing=drawing,
    )  # fmt: skip
    whole = simulate(plan)
    assert whole.schedule is not None
    out = whole.schedule.faults[int(position * len(whole.schedule))]
    begun = [e.time_ns for _, e in whole.evidence.faults if (e.fault, e.state) == (out.id, BEGINS)]
    until_ns = min(begun, default=1 << 62)
    rest = Schedule(tuple(fault for fault in whole.schedule if fault is not out))

    def before(result: RunResult) -> list:
        """What waits for the one that is gone is missed at once, which is no change of others."""
        events = [event for _, event in result.evidence.faults if event.time_ns < until_ns]
        return [(e.fault, e.state, e.time_ns, e.resolved) for e in events if e.state in HAPPENS]

    assert before(simulate(replace(plan, schedule=rest))) == before(whole)
