"""Where the model of a service draws its lines: between periods, samples and outages."""

from dataclasses import replace

import numpy as np
import pytest
from made_services import (
    KILL,
    list_starts,
    open_outage,
    series,
    service_of,
    stopped,
)
from timed_runs import fault, ns, op

from splitbrain.analysis.recovery.model import NEVER, QuietPeriod
from splitbrain.analysis.recovery.operation_errors import select_undisturbed
from splitbrain.analysis.recovery.reads import count_unread_keys
from splitbrain.core.journal import Note
from splitbrain.core.rules import Rule
from splitbrain.core.script import FIRST_RECORDED_PROCESS


def list_periods(service):
    return [(it.from_ns / 1e9, min(it.until_ns / 1e9, 99)) for it in service.quiet_periods]


@pytest.mark.parametrize(
    ("second", "periods"),
    [
        ((12, 15), [(0, 10), (20, 99)]),
        ((15, 25), [(0, 10), (25, 99)]),
        ((20, 25), [(0, 10), (25, 99)]),
        ((21, 25), [(0, 10), (20, 21), (25, 99)]),
        ((0, 5), [(0, 0), (5, 10), (20, 99)]),
        ((5, None), [(0, 10), (20, 99)]),
    ],
)
def test_faults_that_touch_leave_no_quiet_period(second, periods):
    assert list_periods(service_of(faults=[KILL, fault("pause", *second)])) == periods


def test_of_two_faults_that_end_together_the_first_is_named():
    service = service_of(faults=[KILL, fault("pause", 15, 20)])
    assert service.quiet_periods[-1].after_fault == "kill-10"


@pytest.mark.parametrize(("phases", "from_s"), [({"main": 0, "settle": 40}, 40), ({"main": 0}, 32)])
def test_a_restart_by_the_run_is_the_last_healing(phases, from_s):
    notes = [Rule.RESTARTED_DAEMON.record("back", node="n1", daemon="db").to_note(ns(39))]
    faults = [KILL, fault("pause", 25, 26), fault("pause", 30, 32)]
    service = service_of(faults=faults, phases=phases, notes=notes)
    assert list_periods(service) == [(0, 10), (from_s, 99)]


def test_a_period_begins_when_its_clients_are_released():
    facts = {"clients_held_until_ns": [ns(3), ns(30), ns(37)]}
    service = service_of(faults=[KILL, fault("pause", 30, 32)], facts=facts)
    assert list_periods(service) == [(0, 10), (30, 30), (37, 99)]
    assert list_periods(service_of(faults=[], facts=facts)) == [(37, 99)]


@pytest.mark.parametrize(
    ("outcomes", "is_needed"),
    [("." * 20, False), ("." * 21, False), ("." * 19, True), ("." * 20 + "x", True)],
)
def test_a_stopped_node_is_spare_if_the_rest_served_well_until_the_next_fault(outcomes, is_needed):
    others = [
        op(1, "fail"),
        op(2, "fail"),
        op(3, "fail", node="n3"),
        op(9, "fail", took_s=1),
        op(12, "fail"),
    ]
    service = service_of(
        *series(4, outcomes, nodes=["n1", "n2"]),
        *others,
        faults=[fault("kept-down", 2, 45, ["n3"]), KILL],
        facts=stopped("n3"),
    )
    assert service.may_need_stopped_nodes == is_needed
    assert service.healed_ns == ns(45 if is_needed else 20)


@pytest.mark.parametrize(("stopped_nodes", "is_needed"), [((), False), (("n1",), True)])
def test_a_node_that_was_started_again_is_not_missed(stopped_nodes, is_needed):
    service = service_of(faults=[fault("kept-down", 2, 45, ["n3"])], facts=stopped(*stopped_nodes))
    assert (service.may_need_stopped_nodes, service.healed_ns) == (is_needed, ns(45))


@pytest.mark.parametrize(
    ("outcomes", "rejoined_s"), [("x..", 21), ("xx.", 22), ("x.", 21), (".x.", 20), ("xxx", 20)]
)
def test_a_node_that_fails_after_healing_is_back_with_its_first_success(outcomes, rejoined_s):
    service = service_of(op(19), *series(20, outcomes, step_s=1, nodes=["n1"]), op(28, node="n2"))
    assert service.rejoined_ns == ns(rejoined_s)


def test_a_node_is_not_back_before_its_daemon_runs():
    assert service_of(op(21), facts={"last_start_ns": ns(25)}).rejoined_ns == ns(25)
    assert service_of(op(1, "fail"), op(2), faults=[]).rejoined_ns == 0


@pytest.mark.parametrize(
    ("facts", "limit_s"),
    [
        ({"retries": {"timeout_s": 0.3}, "pace": 3}, 0.45),
        ({"retries": {"timeout_s": 5.0}, "pace": 3}, 0.75),
        ({"retries": {"timeout_s": 0.3}}, 0.25),
        ({"retries": {"timeout_s": 0.3}, "pace": "slow"}, 0.25),
        ({"pace": 3}, 0.25),
    ],
)
def test_an_error_is_prompt_within_half_the_timeout_at_the_runs_pace(facts, limit_s):
    assert service_of(facts=facts).fast_reply_limit_ns == pytest.approx(limit_s * 1e9)


def test_an_operation_belongs_to_the_phase_in_which_it_began():
    service = service_of(
        *(op(at, took_s=2) for at in (0, 1, 49, 50, 59, 60, 61)),
        phases={"main": 1, "final": 50, "retry": 60},
    )
    assert list_starts(service, service.is_in_load) == [1, 49]
    assert list_starts(service, service.is_final) == [50, 59, 60, 61]
    assert list_starts(service, service.is_retry) == [60, 61]
    assert service.deadline_ns == ns(30)


def test_an_operation_may_touch_a_fault_without_meeting_it():
    service = service_of(*(op(at, took_s=1) for at in (1, 9, 9.5, 15, 19.5, 20)))
    assert service.period_indexes.tolist() == [0, 0, -1, -1, -1, 1]
    assert list_starts(service, service.met_no_fault) == [1, 9, 20]
    later = service_of(op(25), op(35), faults=[KILL, fault("pause", 30, 32)])
    assert later.period_indexes.tolist() == [1, 2]


@pytest.mark.parametrize(("at_s", "has_success"), [(18, False), (19, True), (21, True)])
def test_a_success_that_ends_after_healing_shows_that_the_system_is_up(at_s, has_success):
    assert service_of(op(at_s, took_s=1)).has_success_since_healing == has_success


def test_a_node_is_undisturbed_from_its_first_answer_in_each_period():
    service = service_of(
        *series(1, "x.x", step_s=1, nodes=["n1"]),
        *series(1.5, "xxx.", step_s=1, nodes=["n2"]),
        *series(1.75, "xx", step_s=1, nodes=["n3"]),
        *series(21, "xx.", step_s=1, nodes=["n1"]),
        *series(21.5, ".x", step_s=1, nodes=["n2"]),
        *series(21.25, "xx.", step_s=1, nodes=["n3"]),
        op(5, "info", took_s=None),
        op(9, took_s=1),
        op(15),
    )
    before = [2, 2.75, 3, 4.5, 9]
    assert list_starts(service, service.is_before_faults) == before
    assert list_starts(service, service.is_undisturbed) == [*before, 21.5, 22.5, 23, 23.25]


@pytest.mark.parametrize(("count", "span_s", "size"), [(21, 2, 21), (20, 1.9, 20), (19, 39, 20)])
def test_the_usual_interval_is_that_before_the_faults_if_there_was_enough(count, span_s, size):
    service = service_of(*series(1, "." * count), op(40), op(55))
    assert service.usual_interval_ns == ns(span_s) // size
    assert service_of(op(55)).usual_interval_ns == 0


@pytest.mark.parametrize(("count", "added"), [(19, [21, 29]), (20, []), (21, [])])
def test_a_short_baseline_is_filled_up_from_the_times_between_faults(count, added):
    later = [op(15), op(21), op(22, f="write"), op(29, took_s=1), op(33)]
    service = service_of(
        op(0.5, "fail"), *series(1, "." * count), *later, faults=[KILL, fault("pause", 30, 32)]
    )
    assert list_starts(service, service.select_usual("read"))[count:] == added


@pytest.mark.parametrize(("size", "are_many"), [(49, True), (50, False), (51, False)])
def test_one_refusal_in_fifty_is_few(size, are_many):
    service = service_of(*series(1, "x".ljust(size, ".")))
    assert service.has_many_refusals(service.has_ended) == are_many


def test_a_call_of_a_tests_own_driver_counts_for_the_node_that_it_names():
    service = service_of(op(1), op(2), op(3), op(4), facts=stopped())
    first = FIRST_RECORDED_PROCESS
    calls = zip(
        service.history,
        (first - 2, first, first + 3, first + 6),
        ("n2", "n3", "n3", "proxy"),
        strict=True,
    )
    history = type(service.history).of(
        replace(it, process=process, node=node) for it, process, node in calls
    )
    assert type(service)(history, service.evidence, 10).node_indexes.tolist() == [2, 2, 2, 0]


def test_a_key_is_unused_if_nothing_else_can_have_changed_it():
    outcomes = {"a": ".", "b": "..", "c": "?x", "d": "xx", "e": "..."}
    writes = [
        it for n, key in enumerate(outcomes) for it in series(n, outcomes[key], f="write", key=key)
    ]
    service = service_of(*writes)
    assert list_starts(service, service.on_unused_keys) == [0, 2, 3, 3.1]


@pytest.mark.parametrize(("sure", "unserved"), [(["cas"], [60]), ([], [])])
def test_a_refused_retry_shows_an_outage_if_it_was_built_to_succeed(sure, unserved):
    attempts = [op(55, "fail", f="cas"), *series(60, "x.", f="cas"), op(62, "fail", f="dequeue")]
    service = service_of(*attempts, facts={"sure_retries": sure})
    assert list_starts(service, service.shows_outage) == unserved


@pytest.mark.parametrize(("sure", "unserved"), [(["acquire"], [50, 60]), ([], [50])])
def test_only_final_requests_for_new_locks_must_be_granted(sure, unserved):
    refusals = [
        op(at, f="acquire", key=key, applied=False)
        for at, key in ((2, 2), (50, 3), (51, 1), (60, 4))
    ]
    grants = [
        op(1, f="acquire", key=1),
        op(52, f="acquire", key=5),
        op(53, f="release", key=6, applied=False),
    ]
    service = service_of(*grants, *refusals, facts={"sure_retries": sure})
    assert list_starts(service, service.shows_outage) == unserved


def test_a_success_after_its_timeout_is_an_answer():
    attempts = series(21, "???", step_s=1)
    index = int(service_of(*attempts).history.invoke_index[1])
    notes = [
        Note(
            level="info",
            text="late",
            time_ns=ns(25),
            data={"invoke": index + n, "outcome": outcome},
        )
        for n, outcome in ((0, "ok"), (2, "fail"))
    ]
    service = service_of(*attempts, notes=notes)
    assert list_starts(service, service.shows_outage) == [21, 23]
    assert list_starts(service, service.select_answers(None)) == [22]


@pytest.mark.parametrize(("from_s", "outlasts"), [(19, True), (20, True), (20.5, False)])
def test_an_outage_outlasts_the_bound_with_three_failures_after_it(from_s, outlasts):
    service = service_of(*series(29, "xxxx", step_s=1))
    assert service.outlasts_bound(np.arange(4), ns(from_s)) == outlasts


@pytest.mark.parametrize(
    ("count", "chance", "is_unusual", "is_significant"),
    [
        (10, 1e-9, True, True),
        (11, 0, True, True),
        (9, 0, True, False),
        (10, 1e-3, True, False),
        (10, 2e-3, False, False),
    ],
)
def test_proof_needs_ten_failures_that_chance_cannot_explain(
    count, chance, is_unusual, is_significant
):
    outage = open_outage(service_of(*series(21, "x" * count)), chance=chance)
    assert (outage.is_unusual, outage.is_significant) == (is_unusual, is_significant)


def list_outages(service, **options):
    outages = service.find_outages("read", None, service.quiet_periods, **options)
    return [
        (it.from_ns / 1e9, len(it.rows), it.served_again_ns and it.served_again_ns / 1e9)
        for it in outages
    ]


def test_answers_and_faults_cut_failures_into_outages():
    early = series(1, ".xxx.xxx", step_s=1, took_s=0.5)
    service = service_of(*early, op(15, "fail"), *series(21, "xxxx.xx.xxx", step_s=1, took_s=0.5))
    outages = [(2, 3, 5.5), (6, 3, 25.5), (20, 4, 25.5), (29, 3, None)]
    assert list_outages(service) == outages
    assert list_outages(service, least_ns=ns(2)) == outages
    assert list_outages(service, least_ns=ns(4)) == [outages[2]]
    assert list_outages(service, least_ns=ns(4) + 1) == []
    assert list_outages(service, until_ns=ns(31)) == outages[:3]


def test_a_failure_is_in_no_outage_before_the_first_answer_or_across_one():
    across = op(4.5, "fail", took_s=1)
    service = service_of(*series(1, "xxx", step_s=1), across, op(4, took_s=1), *series(5, "xxx"))
    assert list_outages(service) == [(5, 3, None)]


def test_the_chance_of_an_outage_depends_on_what_its_kind_did_before():
    service = service_of(
        *series(1, "x...."),
        op(2, f="write"),
        op(3, "info", took_s=None),
        *series(15, "xx."),
        *series(21, "xxx."),
    )
    (outage,) = service.find_outages("read", None, service.quiet_periods)
    assert outage.chance == pytest.approx(2 / 7 * 3 / 8 * 4 / 9)


@pytest.mark.parametrize(("last", "failures"), [("?", 1), ("x", 2), ("-", 4)])
def test_an_outage_is_compared_with_failures_of_its_own_sort(last, failures):
    service = service_of(*series(1, "..--x?", f="acquire"), *series(21, last, f="acquire"))
    service.shows_outage = service.has_unknown_outcome
    chance = service.estimate_chance(np.array([6]), service.has_ended, ns(10))
    assert chance == pytest.approx((failures + 1) / 8)


@pytest.mark.parametrize(
    ("first_s", "worked_s", "from_s"),
    [(49, 5, 20), (49, 20, 20), (49, 21, 49), (50, 5, 50), (51, 5, 51)],
)
def test_a_relapse_or_a_late_failure_gets_a_bound_of_its_own(first_s, worked_s, from_s):
    service = service_of(*series(first_s, "xx"))
    outage = service.build_open_outage("read", None, np.arange(2), worked_ns=ns(worked_s))
    assert (outage.from_ns, outage.is_relapse, outage.is_open) == (ns(from_s), worked_s > 20, True)
    assert not replace(outage, period=QuietPeriod("", 0, ns(70))).is_open


@pytest.mark.parametrize(
    ("operations", "phases", "seconds"),
    [
        ([op(21, took_s=1), op(27.5, "fail")], {}, 5.5),
        ([op(1), op(25, "fail")], {"heal": 33}, 13),
        ([op(1), op(35, "fail")], {"heal": 33}, 15),
        ([op(1), op(25, "fail")], {"heal": 33, "settle": 34, "collect": 41}, 21),
        ([op(10), op(25, "fail")], {"heal": 33}, 5),
    ],
)
def test_the_wait_for_a_system_that_a_fault_has_stopped_counts_as_failing(
    operations, phases, seconds
):
    service = service_of(*operations, phases={"main": 0, **phases})
    assert service.measure_failing_at_end_s() == {None: seconds}


def test_a_kind_is_failing_at_the_end_only_since_the_last_severe_fault():
    writes = [op(1, f="write"), *series(19, "xxxx", step_s=1, took_s=1, f="write")]
    never_worked = series(21, "xxx", f="add")
    service = service_of(
        *writes, *never_worked, op(25, took_s=0), faults=[KILL, fault("packets", 21, 24)]
    )
    assert service.measure_failing_at_end_s() == {None: 0, "write": 3}
    assert service_of(*never_worked).measure_failing_at_end_s() == {}


def test_an_error_is_undisturbed_only_before_a_fault_or_beyond_its_bound():
    operations = [op(2, "info", took_s=None), *(op(at, took_s=1) for at in (8, 9, 15, 25, 26))]
    service = service_of(*operations, facts={"recovery_bound_s": 5})
    assert list_starts(service, select_undisturbed(service.history, service.evidence)) == [8, 26]


def test_only_the_first_final_reads_count_for_the_keys_that_the_load_wrote():
    others = [
        op(2, "fail", f="write", key="d"),
        op(3, key="e"),
        op(60, f="write", key="f"),
        op(61, key="a"),
    ]
    writes = [op(1, f="write", key=key) for key in "abc"]
    assert count_unread_keys(service_of(*writes, *others, op(50, key="b"))) == (2, 3)
    transactions = [op(1, f="txn", argument=[["w", key, 1]]) for key in "ab"]
    assert count_unread_keys(service_of(*transactions)) == (2, 2)


def test_the_last_round_of_retries_is_the_first_unless_another_is_recorded():
    assert service_of().last_retry_round_ns == ns(60)
    assert service_of(facts={"last_retries_ns": ns(65)}).last_retry_round_ns == ns(65)
    assert service_of(phases={"main": 0}).last_retry_round_ns == NEVER
