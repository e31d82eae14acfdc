"""Verdicts on generated defects. With `RECOVERY_CASES=1000`, each property gets so many cases."""

from __future__ import annotations

import math
import os

import pytest
from hypothesis import HealthCheck, assume, given, settings
from recovery.cases import BRIEF, KINDS, LASTING, Case, twins
from recovery.defective_store import Defect
from scaling import scaled

from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate

CASES = int(os.environ.get("RECOVERY_CASES", "0"))
if CASES:
    pytestmark = pytest.mark.timeout(0)


def sample(count: int) -> settings:
    return settings(
        max_examples=CASES or scaled(count),
        derandomize=True,
        deadline=None,
        suppress_health_check=[HealthCheck.too_slow],
    )


def status_of(case: Case, *, is_compared: bool = False) -> Status:
    result = simulate(case.plan())
    assert result.failure is None
    assume(case.is_decidable(result))
    if is_compared and case.defect.shard is not None:
        # If a slow load has keys of the broken shard only, it meets another defect: a total outage.
        shard = Defect(symptom="error", shard=case.defect.shard)
        history = result.evidence.history
        assume(not all(shard.hits(it.node, it.f, it.key, it.argument) for it in history))
    return result.status


@pytest.mark.parametrize("workload", KINDS)
def test_the_store_is_valid_without_a_defect(workload):
    case = Case(workload=workload, defect=Defect(symptom="error", duration_s=0.0))
    assert simulate(case.plan()).status is Status.VALID


@sample(40)
@given(LASTING)
def test_a_lasting_defect_is_never_valid(case):
    assert status_of(case) is not Status.VALID


def test_a_brief_defect_is_never_invalid_and_nearly_always_valid():
    statuses = {}

    @sample(40)
    @given(BRIEF)
    def run(case):
        statuses[case] = status_of(case)
        assert statuses[case] is not Status.INVALID

    run()
    unknown = [case for case, status in statuses.items() if status is Status.UNKNOWN]
    assert len(unknown) <= math.ceil(len(statuses) / 20), unknown


@sample(20)
@given(twins())
def test_names_wordings_idle_roles_and_rates_change_no_verdict(pair):
    case, twin = pair
    assert status_of(case, is_compared=True) is status_of(twin, is_compared=True)


def test_errors_in_the_retries_do_not_make_a_client_unfit():
    defect = Defect(symptom="malformed", duration_s=1.5, kind="write")
    case = Case(workload="register", defect=defect, tail_s=0.1, seed=65)
    assert simulate(case.plan()).status is Status.VALID


def test_a_node_is_not_accused_for_keys_that_time_out_everywhere():
    case = Case(workload="Shop", defect=Defect(symptom="timeout", shard=1), rate_hz=150.0)
    assert simulate(case.plan()).status is Status.UNKNOWN


def test_one_answer_at_the_moment_of_healing_hides_no_outage():
    case = Case(workload="queue", defect=Defect(symptom="timeout"))
    assert simulate(case.plan()).status is Status.INVALID


def test_errors_in_repeated_final_reads_do_not_make_a_client_unfit():
    defect = Defect(symptom="malformed", duration_s=1.5)
    case = Case(workload="set", defect=defect, seed=99, has_new_keys=True)
    assert simulate(case.plan()).status is Status.VALID
