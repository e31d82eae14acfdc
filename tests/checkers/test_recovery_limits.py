"""The limits at which the checker `recovery` accuses a whole system, or its failover."""

from dataclasses import replace

import msgspec
import pytest
from made_services import BUG, list_starts, series, service_of, stopped
from timed_runs import NODES, fault, ns, op

from splitbrain.analysis.recovery.absences import Absence
from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.checkers.every_run import compared_service, failover_outages
from splitbrain.checkers.every_run.failover import judge_failovers
from splitbrain.checkers.every_run.failover_doubts import find_unexplained_failures
from splitbrain.checkers.every_run.failover_traffic import Traffic
from splitbrain.checkers.every_run.outages import judge_checklist_items, report_times_and_omissions
from splitbrain.checkers.every_run.system_recovery import judge_system
from splitbrain.core.journal import Note
from splitbrain.core.leader_notes import leader_note
from splitbrain.core.quorum import QUORUM, Quorum, build_failure_limits
from splitbrain.core.verdict import figures

REST = ("n2", "n3")
AWAY = Absence(
    faults=("kill-10",),
    from_ns=ns(10),
    until_ns=ns(40),
    away=frozenset({"n1"}),
    isolated=frozenset(),
    rest=frozenset(REST),
    is_tolerance_declared=True,
    have_members_changed=False,
    healed_ns=None,
)
LONG_KILL = fault("kill", 10, 40)


def judge(*operations, is_default_bound=False, **options):
    return judge_system(
        service_of(op(1), *operations, **options), is_default_bound=is_default_bound
    )


def failures(*times_s, **fields):
    return [op(at, "fail", **fields) for at in times_s]


@pytest.mark.parametrize(
    ("operations", "status"),
    [
        ([op(19, took_s=1)], "valid"),
        ([op(29, took_s=1)], "valid"),
        ([op(29.5, took_s=1)], "unknown"),
        ([op(18, took_s=1)], "unknown"),
        (failures(30, 31, 32), "invalid"),
        (failures(29, 30, 31), "unknown"),
        ([*failures(30, 31, 32), op(33)], "unknown"),
        ([*failures(30, 31, 32), op(25)], "unknown"),
        ([*failures(30, 31), op(25)], "valid"),
        ([*failures(60, 61, 62), op(25)], "valid"),
        ([*failures(31, 32, 33), op(30), op(25)], "valid"),
        ([*failures(30, 31), op(32, "info", took_s=None)], "unknown"),
        ([*failures(23.3, 26.6, 29), op(35)], "invalid"),
        ([*failures(23.4, 26.6, 29), op(35)], "unknown"),
        ([*failures(21, 23.3, 26.6), op(35)], "unknown"),
        ([*failures(19, 23.333333333, 26.666666666), op(35)], "unknown"),
        ([*failures(20, 23.333333333, 26.666666666, 29), op(35)], "invalid"),
    ],
)
def test_a_system_is_down_if_it_failed_throughout_the_bound_or_thrice_after_it(operations, status):
    assert judge(*operations).status == status


def test_the_figures_count_failures_by_their_start():
    stats = judge(
        *failures(19, 20, 29, 30, 31, 32, 60, took_s=2),
        op(32.5, took_s=0.1234),
        is_default_bound=True,
    ).stats
    assert stats == {
        "bound_s": 10,
        "recovery_s": 12.623,
        "failed_within_bound": 2,
        "failed_after_bound": 3,
        "bound_set_by": "default",
    }


@pytest.mark.parametrize(
    ("ended_s", "status"),
    [(29.5, "unknown"), (30, "invalid"), (33, "invalid"), (35, "invalid"), (36, "unknown")],
)
def test_between_rounds_of_final_reads_a_failure_must_show_that_the_bound_was_missed(
    ended_s, status
):
    last = op(29, "fail", took_s=ended_s - 29)
    assert (
        judge(*failures(21, 24, 27), last, op(34, took_s=1), phases={"main": 0, "final": 21}).status
        == status
    )


@pytest.mark.parametrize(
    ("settle_s", "operations", "status"),
    [
        (21, [op(50)], "valid"),
        (29, [op(50, took_s=1)], "valid"),
        (29, [op(50, took_s=1.5)], "unknown"),
        (15, [op(50, took_s=10.5)], "unknown"),
        (21, [op(50, "fail"), op(50.25)], "valid"),
        (21, [op(50, "fail"), op(50.3)], "unknown"),
        (21, [op(45)], "unknown"),
    ],
)
def test_the_runs_own_wait_for_settling_does_not_count_against_the_bound(
    settle_s, operations, status
):
    assert judge(*operations, phases={"main": 0, "settle": settle_s, "final": 50}).status == status


@pytest.mark.parametrize(
    ("at_s", "status"),
    [(19, "invalid"), (20, "unknown"), (25, "unknown"), (30, "unknown"), (31, "invalid")],
)
def test_a_success_after_its_timeout_within_the_bound_withdraws_the_accusation(at_s, status):
    notes = [Note(level="info", text="late", time_ns=ns(at_s), data={"outcome": "ok"})]
    assert judge(*failures(30, 31, 32), notes=notes).status == status


@pytest.mark.parametrize(("at_s", "status"), [(19, "invalid"), (20, "unknown"), (21, "unknown")])
def test_a_bug_of_the_client_after_healing_withdraws_the_accusation(at_s, status):
    assert judge(*failures(30, 31, 32), op(at_s, "info", error=BUG)).status == status


def test_nothing_is_proved_without_a_load_or_with_too_many_nodes_stopped():
    assert judge(faults=[], phases={"setup": 0}).reasons == ("the main phase never began",)
    assert "left n3 stopped" in judge(*failures(30, 31, 32), facts=stopped("n3")).reasons[0]
    assert "but 5 operations within and after" in judge(*failures(21, 22, 23, 30, 31)).reasons[0]


@pytest.mark.parametrize(
    ("times_s", "text"),
    [
        ((21, 30, 31, 32), ", though 1 operation was tried; 3 later operations failed"),
        ((21, 24, 27), ", though 3 operations were tried"),
        ((30, 31, 32), "; 3 later operations failed"),
    ],
)
def test_the_anomaly_says_how_much_was_tried(times_s, text):
    (anomaly,) = judge(*failures(*times_s)).anomalies
    assert anomaly.explanation == f"nothing succeeded in 10 s after every fault was healed{text}"
    assert anomaly.operations[-1].start_ns == ns(times_s[-1])


@pytest.mark.parametrize(
    ("before", "after", "text"),
    [
        (20, 10, None),
        (21, 11, None),
        (19, 10, "operations before the first fault"),
        (20, 9, "read operations after the last fault"),
    ],
)
def test_a_comparison_with_too_few_operations_is_named(before, after, text):
    service = service_of(
        *series(1, "." * before), *series(20, "." * after), *series(11, "." * 9, f="write")
    )
    found = [*compared_service.report_what_was_not_compared(Checklist(service))]
    assert found == ([figures(not_compared=f"too few {text}")] if text else [])


@pytest.mark.parametrize(
    ("last", "is_tested"),
    [(op(20), True), (op(21), True), (op(19), False), (op(21, "fail"), False)],
)
def test_a_test_with_its_own_clients_must_succeed_once_after_healing(last, is_tested):
    service = service_of(*series(1, "." * 9), last, facts={"no_workload": True})
    verdicts = compared_service.judge_recorded_calls(Checklist(service))
    assert (
        any("after kill-10 was healed" in rule.text for it in verdicts for rule in it.rules)
        != is_tested
    )


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    ("outcomes", "times_s"),
    [("x" * 20 + ".", [3.123]), ("x" * 9 + ".", []), ("." + "x" * 20 + ".", []), ("x" * 20, [])],
)
def test_a_kinds_time_of_recovery_is_that_of_an_outage_since_healing(outcomes, times_s):
    service = service_of(
        *series(1, "." * 60), *series(21, outcomes, took_s=0.0234), op(23.1, "fail", f="add")
    )
    found = [it.stats["recovery_s"] for it in report_times_and_omissions(service)]
    assert found == pytest.approx([it - 0.1 for it in times_s])


def test_what_the_final_reads_have_left_out_is_reported():
    service = service_of(op(1), facts={"unread_servers": ["n3"], "unread_keys": [2, 5]})
    first, second = (rule.text for it in report_times_and_omissions(service) for rule in it.rules)
    assert "could not reach n3" in first
    assert "no time for 2 of 5" in second


def test_an_outage_of_a_kind_names_the_others_and_counts_what_worked_meanwhile():
    load = [
        it
        for f in ("write", "add")
        for it in (*series(1, "." * 60, f=f), *series(31, "?" * 12, f=f, step_s=1))
    ]
    reads = [op(25), op(33), op(34), op(34.5, "fail"), op(41, took_s=1), op(41.5, took_s=1), op(45)]
    service = service_of(*load, *reads)
    (verdict,) = judge_checklist_items(service, Checklist(service).items)
    assert "failed too; 3 other operations succeeded meanwhile" in verdict.anomalies[0].explanation


def traffic_of(*operations, notes=()):
    """Return the traffic while n1 is isolated. It answers each operation whose result is "n1"."""
    service = service_of(op(1, f="write"), *operations, faults=[LONG_KILL], notes=notes)
    history = type(service.history).of(
        replace(it, node=it.result or it.node) for it in service.history
    )
    service = type(service)(history, service.evidence, 10)
    return service, Traffic(service, replace(AWAY, isolated=AWAY.away))


def write(at_s, node="n2", **fields):
    return op(at_s, f="write", node=node, **{"took_s": 1, **fields})


def test_the_traffic_of_an_absence_is_what_the_rest_was_asked_or_answered():
    operations = [
        write(9.5),
        write(10, outcome="fail"),
        write(11, "n1"),
        write(12, "n1", result="n2"),
        write(13, result="n1"),
        write(14, outcome="fail", result="n1"),
        write(15, outcome="info", took_s=None),
        write(39),
        write(39.5),
    ]
    service, traffic = traffic_of(*operations)
    assert list_starts(service, traffic.rows) == [10, 12, 13, 14, 39]
    assert list_starts(service, traffic.rest_rows) == [10, 12, 14, 39]
    assert traffic.takeover_ns == ns(13)


@pytest.mark.parametrize(
    ("isolated_s", "takeover_s", "is_before", "stays"),
    [
        (13, 15, True, False),
        (15, 15, False, True),
        (16, 15, False, True),
        (18, 30, True, False),
        (19, 30, True, True),
    ],
)
def test_clients_stay_with_an_isolated_node_beyond_the_takeover_or_the_bound(
    isolated_s, takeover_s, is_before, stays
):
    reads = [op(11, node="n2"), op(11, node="n2", result="n1")]
    _, traffic = traffic_of(*reads, write(isolated_s, result="n1"), write(takeover_s))
    assert (len(traffic.isolated_writes), traffic.clients_stay_isolated) == (is_before, stays)


@pytest.mark.parametrize(
    ("reports", "takeover_s"),
    [
        ({5: "n2"}, 10),
        ({5: "n2", 10: "n1"}, None),
        ({5: "n2", 8: "n1"}, None),
        ({5: "n2", 11: "n1", 12: "n3"}, 10),
        ({5: "n1", 40: "n2"}, 40),
        ({5: "n1", 41: "n2"}, None),
    ],
)
def test_a_leader_among_the_rest_counts_if_it_was_named_during_the_absence(reports, takeover_s):
    notes = [leader_note({node}, ns(at), None) for at, node in reports.items()]
    _, traffic = traffic_of(write(11, result="n1"), notes=notes)
    assert traffic.takeover_ns == (takeover_s and ns(takeover_s))


def during(service):
    return Traffic(service, AWAY).rows


@pytest.mark.parametrize(
    ("outcomes", "sizes"), [("xxx.", [3]), (".xxx.", []), ("." + "x" * 9, [9]), ("xxx.xxx", [3])]
)
def test_failures_after_the_first_answer_of_an_absence_need_more_evidence(outcomes, sizes):
    service = service_of(
        *series(1, "." * 60),
        *series(11, outcomes, nodes=REST),
        op(10.5, "fail"),
        faults=[LONG_KILL],
    )
    found = failover_outages.find_outages(service, "read", AWAY, during(service), least_ns=0)
    assert [len(it.rows) for it in found] == sizes


def unexplained(*operations, f="write", before="." * 60, election_s=2, absence=AWAY):
    service = service_of(*series(1, before, f=f, key="a"), *operations, faults=[LONG_KILL])
    found = find_unexplained_failures(service, absence, during(service), ns(election_s))
    return [at for it in found for at in list_starts(service, it.rows)]


def late(outcomes, from_s=20, **fields):
    return series(
        from_s, outcomes, **{"step_s": 1, "nodes": REST, "f": "write", "key": "b", **fields}
    )


@pytest.mark.parametrize(
    ("operations", "starts"),
    [
        (late("---"), [20, 21, 22]),
        (late("----", 19), [20, 21, 22]),
        (late("---", 19), []),
        (late("---", step_s=0.9), []),
        (late("--", step_s=3), []),
        (late("---", nodes=["n2"]), []),
        (late("---."), []),
        (late("-x?-x?"), []),
        (late("---", f="add"), []),
        ([*late("---"), *late("x", 41)], []),
        ([*late("---"), *late(".-", 25, key="a")], []),
        ([*late("---"), *late(".?", 25, key="a")], [20, 21, 22]),
        ([*late("---"), *late("-.", 25, key="a")], [20, 21, 22]),
        ([*late("---"), *late("." * 90, 25, key="a", step_s=0.1)], [20, 21, 22]),
        ([*late("---"), *late("." * 100, 25, key="a", step_s=0.1)], []),
    ],
)
def test_late_failures_alike_on_unserved_keys_at_every_node_leave_a_failover_unproved(
    operations, starts
):
    assert unexplained(*operations) == starts


def test_failures_must_last_for_an_election_or_half_of_the_late_time():
    assert unexplained(*late("---", step_s=5), election_s=30) == [20, 25, 30]
    assert unexplained(*late("---", step_s=4.9), election_s=30) == []


def test_usual_failures_and_undeclared_tolerance_leave_no_doubt():
    assert unexplained(*late("---"), before="...-" * 15) == []
    assert unexplained(*late("---"), absence=replace(AWAY, is_tolerance_declared=False)) == []
    assert unexplained(*late("---"), absence=replace(AWAY, healed_ns=ns(5))) == []


@pytest.mark.parametrize(
    ("f", "outcome", "took_s", "added", "counts"),
    [
        ("dequeue", "x", 0.01, "", False),
        ("dequeue", "x", 0.01, ".", True),
        ("dequeue", "x", 0.01, "x", False),
        ("dequeue", "?", 0.25, "", True),
        ("dequeue", "?", 0.3, "", False),
        ("dequeue", "?", 0.3, ".", True),
        ("cas", "x", 0.01, "", False),
        ("cas", "?", 0.3, "", True),
        ("order", "x", 0.01, ".", False),
        ("order", "?", 0.3, "", True),
    ],
)
def test_taking_may_wait_or_be_refused_unless_something_was_added(
    f, outcome, took_s, added, counts
):
    operations = [*late(outcome * 3, f=f, took_s=took_s), *late(added, 15, f="enqueue")]
    assert bool(unexplained(*operations, f=f)) == counts


def judge_failover(*operations, until_s=40, faults=(), **facts):
    quorum = msgspec.to_builtins(Quorum(build_failure_limits("minority", NODES, {})))
    load = [*series(1, "." * 60, f="write", key="a"), *operations]
    service = service_of(
        *load, faults=[fault("kill", 10, until_s), *faults], facts={QUORUM: quorum, **facts}
    )
    return [*judge_failovers(service)]


@pytest.mark.parametrize(
    ("failover_s", "last_s", "warns"),
    [(1, 13.4, True), (1, 13.3, False), (3, 16, True), (3, 15.9, False)],
)
def test_a_short_outage_is_named_after_two_failovers_and_a_third_of_the_bound(
    failover_s, last_s, warns
):
    verdicts = judge_failover(
        *late("xx", 11), *late("x", last_s), until_s=17, failover_s=failover_s
    )
    assert ["too short" in text for it in verdicts for text in it.warnings] == [True] * warns


@pytest.mark.parametrize(("from_s", "status"), [(25, "invalid"), (26, "invalid"), (24.9, "valid")])
def test_the_rest_gets_one_bound_for_its_own_fault_and_one_for_the_failover(from_s, status):
    verdicts = judge_failover(
        *late("xxx", 20), *late("xxx", from_s), faults=[fault("kill", 4.99, 5, ["n2"])]
    )
    assert [it.status for it in verdicts] == [status]


def served_keys(from_s=11):
    return late("." * 80, from_s, step_s=0.01, key="a")


@pytest.mark.parametrize(
    ("outcomes", "step_s", "text"), [("x" * 8, 3, 'key "b"'), ("xxxx", 5, "raise --rate")]
)
def test_a_dead_key_is_proof_only_with_enough_failures(outcomes, step_s, text):
    others = late("." * 29, 11.9, key="a")
    (verdict,) = judge_failover(
        *served_keys(), *others, *late("x", 12), *late(outcomes, 17, step_s=step_s)
    )
    assert text in " ".join([*verdict.reasons, *(it.explanation for it in verdict.anomalies)])


def test_new_keys_that_fail_one_after_another_prove_no_dead_shard():
    streaks = [it for key in range(9) for it in late("xx", 12 + 3 * key, key=key)]
    (verdict,) = judge_failover(*served_keys(), *late("." * 29, 11.9, key="a"), *streaks)
    assert "on 9 keys in turn (0, ...)" in verdict.reasons[0]
    assert "keeps its keys for longer" in verdict.reasons[0]


@pytest.mark.parametrize(("worked_s", "count"), [(8, 1), (9, 1), (9.5, 0), (41, 0)])
def test_only_a_kind_that_worked_before_an_absence_has_to_fail_over(worked_s, count):
    load = series(worked_s, "." * 60, step_s=0, took_s=1)
    service = service_of(*load, op(41), *series(11, "x" * 20, nodes=REST), faults=[LONG_KILL])
    found = failover_outages.find_outages(service, "read", AWAY, during(service), least_ns=0)
    assert len([*found]) == count


def test_a_damaged_node_that_is_also_away_still_counts_as_lost():
    damage = [
        fault("corruption", 5 + n, 6 + n, [node], effects={"damages-files": [node]})
        for n, node in enumerate(("n1", "n2"))
    ]
    assert judge_failover(*late("x" * 20, 11), faults=damage[:1])[-1].status == "invalid"
    assert judge_failover(*late("x" * 20, 11), faults=damage) == []
