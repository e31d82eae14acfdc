"""Verdicts on stores that stay partly broken. `RECOVERY_CASES=1000` gives each so many cases."""

import math
import re
from dataclasses import replace

import pytest
from analysis.recovery.cases import BRIEF_S
from analysis.recovery.defective_store import BOUND_S, Defect
from analysis.recovery.partial_cases import (
    FAULTS,
    PartialCase,
    limited_cases,
    partial_cases,
    stale_cases,
)
from analysis.recovery.sampling import TIME_LIMIT, sample
from hypothesis import assume, given
from hypothesis import strategies as st
from scaling import scaled

from splitbrain.core.verdict import Status
from splitbrain.pytest_plugin.results import Checked
from splitbrain.runs.simulate import simulate

pytestmark = TIME_LIMIT
LASTING = PartialCase(workload="register", defect=Defect(symptom="error"), share=0.6, rate_hz=150.0)


@pytest.mark.thorough
@sample(scaled(30))
@given(partial_cases(st.none()))
def test_a_store_that_stays_partly_broken_is_never_valid(case):
    result = simulate(case.plan())
    assert result.failure is None
    assume(case.is_decidable(result))
    assert result.status is not Status.VALID


@pytest.mark.thorough
def test_its_twin_that_recovers_is_never_invalid_and_nearly_always_valid():
    statuses = {}

    @sample(scaled(40))
    @given(partial_cases(st.sampled_from(BRIEF_S)))
    def run(case):
        statuses[case] = simulate(case.plan()).status
        assert statuses[case] is not Status.INVALID

    run()
    unknown = [case for case, status in statuses.items() if status is Status.UNKNOWN]
    assert len(unknown) <= len(statuses) // 100, unknown


@pytest.mark.thorough
@sample(scaled(20))
@given(limited_cases())
def test_a_correct_store_with_a_limit_or_a_drift_is_never_invalid(case):
    result = simulate(case.plan())
    assert result.failure is None
    assert not result.verdicts["recovery"].anomalies


@pytest.mark.thorough
@sample(scaled(15))
@given(stale_cases())
def test_a_defect_that_lives_in_old_connections_is_never_valid(case):
    result = simulate(case.plan())
    assume(case.is_decidable(result))
    assert result.status is not Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("share", "tail_s", "fault"), [(0.5, 1.0, "kill"), (1.0, 1.0, "kill"), (1.0, -0.1, "clock")]
)
def test_the_report_says_if_only_new_clients_succeed(share, tail_s, fault):
    defect = Defect(symptom="refusal")
    case = replace(LASTING, defect=defect, share=share, tail_s=tail_s, fault=fault)
    for store, is_said in (("StoreWithStaleConnections", True), ("PartlyBrokenStore", False)):
        run = simulate(replace(case, store=store).plan())
        assert not run.valid
        assert ("new clients succeeded at once" in Checked(run).explanation) == is_said


@pytest.mark.slow(
    "CI has this after a kill, and drawn stores that stay partly broken", but=["kill"]
)
@pytest.mark.parametrize("fault", FAULTS)
def test_a_tenth_of_the_writes_at_one_node_is_found_after_each_kind_of_fault(fault):
    defect = Defect(symptom="error", kind="write", node="n2")
    case = replace(LASTING, defect=defect, share=0.1, fault=fault)
    assert simulate(case.plan()).status is not Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize(("share", "tail_s"), [(0.3, -0.1), (0.6, 2 * BOUND_S), (0.2, 1.0)])
def test_the_report_gives_the_shares_and_blames_no_key(share, tail_s):
    run = simulate(replace(LASTING, share=share, tail_s=tail_s).plan())
    (anomaly,) = run.verdicts["recovery"].anomalies
    assert anomaly.name == "no-recovery"
    percent, attempts = map(int, re.match(r"(\d+)%.*? of (\d+),", anomaly.explanation).groups())
    deviation = math.sqrt(share * (1 - share) / attempts)
    assert percent / 100 == pytest.approx(share, abs=4 * deviation)
    assert "against 0 of" in anomaly.explanation


@pytest.mark.thorough
@pytest.mark.parametrize(("bounds", "status"), [(0.5, "valid"), (1.6, "invalid")])
def test_a_store_that_heals_itself_only_after_the_bound_is_invalid(bounds, status):
    defect = Defect(symptom="error", duration_s=bounds * BOUND_S)
    assert simulate(replace(LASTING, defect=defect, tail_s=3 * BOUND_S).plan()).status == status


@pytest.mark.thorough
@pytest.mark.parametrize("wording", ["cannot open the shard", "no connection", "ValueError: bad"])
def test_the_wording_of_a_refusal_does_not_blame_the_client(wording):
    case = replace(LASTING, defect=Defect(symptom="refusal", shard=1, wording=wording), share=1.0)
    assert simulate(case.plan()).status is Status.INVALID
