"""The time in which a run waits for `unsettled`, and sends nothing, is no outage."""

from dataclasses import replace

import pytest
from msgspec import structs
from timed_runs import fault, op, promised_wipe, timed_run

from splitbrain.checkers.every_run.recovery import Recovery

KILL = fault("kill", 1, 2)
BEHIND = "a follower is behind"


def judged(operations, faults=KILL, *, wait_s=(2, 7), unsettled=None, **facts):
    """Judge a run with a bound of 4 s, whose faults are healed at 2 s."""
    phases = {"main": 0, "settle": wait_s[0], "final": wait_s[1]}
    run = timed_run([op(0.5), *operations], [faults], phases, facts=facts)
    *earlier, (index, final) = run.phases
    final = structs.replace(final, settled=unsettled is None, reason=unsettled)
    return Recovery(bound_s=4.0).check(replace(run, phases=(*earlier, (index, final))))


def failures(from_s, until_s):
    return [op(tenths / 10, "fail") for tenths in range(round(from_s * 10), round(until_s * 10))]


@pytest.mark.parametrize(
    ("operations", "wait_s"),
    [
        ([op(7)], (2, 7)),
        ([op(5.99, took_s=0.1)], (2, 5.99)),
        ([op(7, "fail"), op(7.01)], (2, 7)),  # a broken connection
        ([*failures(2, 5.5), op(7)], (5.5, 7)),  # it may have recovered at 5.6 s
    ],
)
def test_a_system_that_serves_as_soon_as_it_has_settled_is_not_late(operations, wait_s):
    verdict = judged(operations, wait_s=wait_s)
    assert verdict.valid, verdict


@pytest.mark.parametrize(
    ("operations", "wait_s", "status"),
    [
        ([*failures(2, 7), op(9)], (7, 9), "invalid"),  # the load saw it miss the bound
        ([*failures(7, 9), op(9)], (2, 7), "unknown"),
        ([op(3, took_s=6)], (2, 3), "unknown"),
        ([op(9)], (9, 9), "unknown"),  # the load sent nothing
        (failures(7, 9), (2, 7), "invalid"),
    ],
)
def test_the_wait_excuses_no_other_delay(operations, wait_s, status):
    assert judged(operations, wait_s=wait_s).status == status


def test_a_run_that_ended_during_the_wait_shows_no_recovery():
    run = timed_run([op(0.5)], [KILL], {"main": 0, "settle": 2})
    assert Recovery(bound_s=4.0).check(run).status == "unknown"


def test_a_system_that_serves_without_having_settled_is_unknown_for_that_reason():
    verdict = judged([op(7)], unsettled=BEHIND)
    assert (verdict.status, verdict.reasons) == ("unknown", (f"did-not-settle: {BEHIND}",))


@pytest.mark.parametrize("load", [[], [op(2.1)]])
@pytest.mark.parametrize("wipe", [promised_wipe(1, 2, "n3", BEHIND), fault("wipe", 1, 2, ["n3"])])
def test_a_system_that_never_settles_after_a_wipe_is_not_valid(wipe, load):
    verdict = judged([*load, op(7)], wipe, wait_s=(3, 7), unsettled=BEHIND)
    assert verdict.status == "unknown"
    assert verdict.reasons == (f"n3 did not catch up after the wipe: {BEHIND}",)


def test_a_node_that_had_caught_up_is_not_named():
    verdict = judged([op(2.1), op(7)], promised_wipe(1, 2, "n3"), unsettled=BEHIND)
    assert (verdict.status, verdict.reasons) == ("unknown", (f"did-not-settle: {BEHIND}",))


def test_a_wiped_node_may_catch_up_in_the_final_phase():
    assert judged([op(7)], promised_wipe(1, 2, "n3", BEHIND)).valid


def test_without_a_wipe_a_system_that_served_in_time_need_not_settle():
    assert judged([op(2.1), op(7)], wait_s=(3, 7), unsettled=BEHIND).valid
