"""Verdicts on generated defects. With `RECOVERY_CASES=1000`, each property gets so many cases."""

import math

import pytest
from analysis.recovery.cases import BRIEF, GREETINGS, KINDS, LASTING, TAILS_S, Case, twins
from analysis.recovery.defective_store import Defect
from analysis.recovery.deployed_store import LAYOUTS
from analysis.recovery.sampling import TIME_LIMIT, sample
from hypothesis import assume, given
from scaling import scaled

from splitbrain.core.verdict import Status
from splitbrain.runs.simulate import simulate

pytestmark = TIME_LIMIT


def status_of(case: Case, *, is_compared: bool = False) -> Status:
    result = simulate(case.plan())
    assert result.failure is None
    assume(case.is_decidable(result))
    if is_compared and case.defect.shard is not None:
        # If a slow load has keys of the broken shard only, it meets another defect: a total outage.
        shard = Defect(symptom="error", shard=case.defect.shard)
        hits = (
            shard.hits(op.node, case.aliases.get(op.f, op.f), op.key, op.argument)
            for op in result.evidence.history
        )
        assume(not all(hits))
    return result.status


@pytest.mark.thorough
@pytest.mark.parametrize("workload", KINDS)
def test_the_store_is_valid_without_a_defect(workload):
    case = Case(workload=workload, defect=Defect(symptom="error", duration_s=0.0))
    assert simulate(case.plan()).status is Status.VALID


@pytest.mark.thorough
@sample(scaled(40))
@given(LASTING)
def test_a_lasting_defect_is_never_valid(case):
    assert status_of(case) is not Status.VALID


@pytest.mark.thorough
def test_a_brief_defect_is_never_invalid_and_nearly_always_valid():
    statuses = {}

    @sample(scaled(40))
    @given(BRIEF)
    def run(case):
        statuses[case] = status_of(case)
        assert statuses[case] is not Status.INVALID

    run()
    unknown = [case for case, status in statuses.items() if status is Status.UNKNOWN]
    assert len(unknown) <= math.ceil(len(statuses) / 20), unknown


@pytest.mark.thorough
@sample(scaled(20))
@given(twins())
def test_names_wordings_idle_roles_and_rates_change_no_verdict(pair):
    case, twin = pair
    statuses = {status_of(case, is_compared=True), status_of(twin, is_compared=True)}
    if case.rate_hz != twin.rate_hz and case.defect.duration_s is None:
        # Another rate makes another history, which may prove the defect or only suggest it.
        assert Status.VALID not in statuses
    else:
        assert len(statuses) == 1


@pytest.mark.thorough
@pytest.mark.parametrize("layout", LAYOUTS)
def test_leaders_balancers_and_conflicts_are_no_defects(layout):
    defect = Defect(symptom="error", duration_s=0.0)
    case = Case(workload="list-append", defect=defect, layout=layout, conflict_s=0.1)
    assert simulate(case.plan()).status is Status.VALID


@pytest.mark.thorough
@pytest.mark.parametrize("tail_s", TAILS_S)
def test_conflicts_hide_no_node_that_never_writes_again(tail_s):
    defect = Defect(symptom="error", kind="append", node="n1")
    case = Case(workload="list-append", defect=defect, conflict_s=0.1, tail_s=tail_s, seed=22)
    assert simulate(case.plan()).status is not Status.VALID


@pytest.mark.slow("CI has lasting defects, and names that change no verdict, on drawn stores")
def test_no_built_in_name_excuses_a_dead_node():
    defect = Defect(symptom="error", node="n1")
    for name in GREETINGS:
        case = Case(workload="Shop", defect=defect, greeting=name)
        assert simulate(case.plan()).status is Status.INVALID, name


@pytest.mark.thorough
def test_a_new_primary_does_not_end_the_run_before_the_old_one_is_back():
    case = Case(workload="set", defect=Defect(symptom="error"), layout="primary", tail_s=-0.1)
    assert simulate(case.plan()).status is Status.INVALID


@pytest.mark.thorough
def test_a_former_leader_is_not_accused_for_a_brief_outage_of_its_successor():
    defect = Defect(symptom="refusal", duration_s=1.5, kind="add")
    case = Case(workload="DeclaredShop", defect=defect, layout="shard-leaders", seed=86)
    assert simulate(case.plan()).status is Status.VALID


@pytest.mark.thorough
def test_the_refusals_of_followers_hide_no_errors_of_a_shard():
    defect = Defect(symptom="error", kind="add", shard=2)
    case = Case(
        workload="DeclaredShop", defect=defect, layout="shard-leaders", has_new_keys=True, seed=7
    )
    assert simulate(case.plan()).status is not Status.VALID


@pytest.mark.thorough
def test_a_node_that_grants_a_lock_is_no_follower_when_it_fails_to_release_it():
    defect = Defect(symptom="error", kind="release", shard=2)
    case = Case(
        workload="mutex",
        defect=defect,
        layout="shard-leaders",
        has_new_keys=True,
        tail_s=4.0,
        seed=44,
    )
    assert simulate(case.plan()).status is not Status.VALID


@pytest.mark.thorough
def test_a_users_cas_needs_no_pair_as_its_argument():
    defect = Defect(symptom="timeout", kind="add")
    case = Case(workload="DeclaredShop", defect=defect, names=("cas", "compact"))
    assert simulate(case.plan()).status is Status.INVALID


@pytest.mark.thorough
def test_errors_in_the_retries_do_not_make_a_client_unfit():
    defect = Defect(symptom="malformed", duration_s=1.5, kind="write")
    case = Case(workload="register", defect=defect, tail_s=0.1, seed=65)
    assert simulate(case.plan()).status is Status.VALID


@pytest.mark.thorough
def test_a_node_is_not_accused_for_keys_that_time_out_everywhere():
    case = Case(workload="Shop", defect=Defect(symptom="timeout", shard=1), rate_hz=150.0)
    assert simulate(case.plan()).status is Status.UNKNOWN


@pytest.mark.thorough
def test_one_answer_at_the_moment_of_healing_hides_no_outage():
    case = Case(workload="queue", defect=Defect(symptom="timeout"))
    assert simulate(case.plan()).status is Status.INVALID


@pytest.mark.thorough
def test_errors_in_repeated_final_reads_do_not_make_a_client_unfit():
    defect = Defect(symptom="malformed", duration_s=1.5)
    case = Case(workload="set", defect=defect, seed=99, has_new_keys=True)
    assert simulate(case.plan()).status is Status.VALID
