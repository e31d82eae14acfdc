"""A load balancer hides no diverged replica, as long as the client says who has answered."""

from dataclasses import asdict, dataclass, replace

import pytest
from analysis.recovery import diverging_store
from analysis.recovery.cases import BRIEF_S, TAILS_S, Case
from analysis.recovery.defective_store import SERVERS, Defect
from analysis.recovery.diverging_store import POLICIES
from analysis.recovery.sampling import TIME_LIMIT, sample
from hypothesis import given
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate

pytestmark = TIME_LIMIT


@dataclass(frozen=True, kw_only=True)
class Divergence:
    node: str
    duration_s: float | None
    policy: str
    tail_s: float
    seed: int

    def run(self) -> RunResult:
        defect = Defect(symptom="stale", node=self.node, duration_s=self.duration_s)
        case = Case(workload="register", defect=defect, tail_s=self.tail_s, seed=self.seed)
        plan = replace(
            case.plan(),
            system=f"{diverging_store.__file__}:DivergingStore",
            options={"defect": asdict(defect), "policy": self.policy, "seed": self.seed},
        )
        result = simulate(plan)
        assert result.failure is None
        return result


DIVERGENCES = st.builds(
    Divergence,
    node=st.sampled_from(SERVERS),
    duration_s=st.none() | st.sampled_from(BRIEF_S),
    policy=st.sampled_from(POLICIES),
    tail_s=st.sampled_from(TAILS_S),
    seed=st.integers(0, 99),
)


@pytest.mark.thorough
@sample(scaled(24))
@given(DIVERGENCES)
def test_a_replica_behind_a_balancer_is_invalid_only_if_it_stays_behind(divergence):
    expected = Status.INVALID if divergence.duration_s is None else Status.VALID
    assert divergence.run().status is expected
