"""A verdict on a backlog depends on how fast it drains, not on how replies and reports look."""

from dataclasses import dataclass, replace

import pytest
from analysis.recovery import backlog_store
from analysis.recovery.backlog_store import REPORTS, SHAPES
from analysis.recovery.defective_store import BOUND_S
from analysis.recovery.order_store import plan_for
from analysis.recovery.sampling import TIME_LIMIT, sample
from hypothesis import given
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate

pytestmark = TIME_LIMIT

STALLED = 1e6
VERDICTS = {
    3.0: Status.VALID,
    1.5: Status.VALID,
    0.5: Status.VALID,
    10.0: Status.UNKNOWN,
    STALLED: Status.INVALID,
}
"""The verdict by the number of recovery bounds that draining takes. A run waits for up to five."""


@dataclass(frozen=True, kw_only=True)
class BacklogCase:
    bounds: float
    shape: str
    is_stamped: bool
    report: str | None
    seed: int

    def run(self) -> RunResult:
        store = "ReportedShapedBacklog" if self.report else "ShapedBacklog"
        plan = replace(
            plan_for("Backlog", "Orders"),
            system=f"{backlog_store.__file__}:{store}",
            options={
                "amount": self.bounds * BOUND_S,
                "shape": self.shape,
                "is_stamped": self.is_stamped,
                "report": self.report,
            },
            workload=f"{backlog_store.__file__}:CountedOrders",
            parameters={"shape": self.shape},
            seed=self.seed,
        )
        result = simulate(plan)
        assert result.failure is None
        return result

    def allowed_verdicts(self) -> set[Status]:
        if self.bounds == STALLED and self.is_stamped:
            # An answer that is still changing proves nothing, and a stamp always changes.
            return {Status.INVALID, Status.UNKNOWN}
        return {VERDICTS[self.bounds]}


BACKLOGS = st.builds(
    BacklogCase,
    bounds=st.sampled_from([*VERDICTS]),
    shape=st.sampled_from([*SHAPES]),
    is_stamped=st.booleans(),
    report=st.none() | st.sampled_from(REPORTS),
    seed=st.integers(0, 99),
)


@pytest.mark.thorough
@sample(scaled(24))
@given(BACKLOGS)
def test_only_the_speed_of_a_backlog_decides_its_verdict(case):
    assert case.run().status in case.allowed_verdicts()
