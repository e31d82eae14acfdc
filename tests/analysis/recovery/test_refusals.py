"""Which refusals may be proper answers, such as "sold out" or "no such key"."""

from dataclasses import replace
from unittest.mock import Mock

import pytest
from made_services import BUG, list_starts, open_outage, series, service_of
from timed_runs import ns, op

from splitbrain.analysis.recovery import refusals
from splitbrain.analysis.recovery.exemptions import Circumstances, find_exemption
from splitbrain.analysis.recovery.locks import find_stuck_locks
from splitbrain.analysis.recovery.raising_clients import (
    faults_explain_exceptions,
    find_mostly_raising,
)
from splitbrain.checkers.every_run.refusals import choose_examples, count_prompt_refusals
from splitbrain.checkers.every_run.unrelated_failures import UnrelatedFailures
from splitbrain.core.operation import Function

ORDER = Function(name="order", takes=True)


def orders(from_s, outcomes, **fields):
    return series(from_s, outcomes, **{"f": "order", "key": "a", **fields})


def ask(question, *operations, kind="order", outage=(), **options):
    service = service_of(*operations, declared=[ORDER], **options)
    return question(service, replace(open_outage(service, kind), **dict(outage)))


@pytest.mark.parametrize(
    ("outcomes", "fields", "are_proper"),
    [
        ("???xxx", {}, True),
        ("???---", {}, True),
        ("xxxx?x", {}, False),
        ("xxx", {"error": BUG}, False),
    ],
)
def test_the_last_reply_of_each_node_decides_whether_refusals_are_proper(
    outcomes, fields, are_proper
):
    assert ask(refusals.ends_with_proper_refusals, *orders(21, outcomes, **fields)) == are_proper


@pytest.mark.parametrize(
    ("outcomes", "key", "is_marked"),
    [("xx---", "a", True), ("--x--", "a", False), ("---", "new", False)],
)
def test_three_replies_that_were_not_applied_mark_a_used_key_as_sold_out(outcomes, key, is_marked):
    assert (
        ask(refusals.ends_with_not_applied, *orders(1, "."), *orders(21, outcomes, key=key))
        == is_marked
    )


@pytest.mark.parametrize(
    ("last_s", "refused", "began"),
    [(5, 0, True), (5, 7, True), (5, 8, False), (15, 8, True), (21, 12, False)],
)
def test_refusals_that_were_under_way_before_a_fault_did_not_begin_with_it(last_s, refused, began):
    load = [
        *orders(1, "." * 50, step_s=0.01),
        *orders(last_s, "." + "-" * refused),
        *orders(12, "-" * 9),
    ]
    others = [*series(6, "xxx"), op(9, f="order", applied=False, took_s=1)]
    operations = [*load, *others, *orders(31, "---")] if last_s < 20 else load
    assert ask(refusals.began_with_fault, *operations) == began


@pytest.mark.parametrize(("last_s", "began"), [(20.1, True), (20.25, True), (20.3, False)])
def test_a_relapse_at_the_return_of_the_last_node_began_with_the_fault(last_s, began):
    load = [op(last_s, f="order", took_s=0), *orders(31, "---")]
    assert ask(refusals.began_with_fault, *load, outage={"is_relapse": True}) == began


@pytest.mark.parametrize(
    ("other", "is_finite"),
    [
        (op(0.5, f="write"), True),
        (op(1, f="write"), False),
        (op(2, f="write"), False),
        (op(2), True),
        (op(2, f="order", key="a", applied=False), False),
        (op(2, f="order", key="a", applied=False, took_s=1), True),
        (op(2, f="order", key="b", applied=False), True),
        (op(2, "fail", f="order", key="a"), True),
        (op(2, f="order", key="a"), True),
        (op(2, f="cas", key="a", applied=False), False),
    ],
)
def test_a_stock_is_finite_unless_the_load_or_time_refills_it(other, is_finite):
    load = [other, *orders(3, "."), *orders(21, "---"), op(25, key="a")]
    assert ask(refusals.takes_from_finite_stock, *load, phases={"main": 1}) == is_finite


def test_a_refusal_under_a_fault_shows_no_refill():
    assert ask(refusals.takes_from_finite_stock, *orders(15, "-"), *orders(21, ".---"))
    assert not ask(refusals.takes_from_finite_stock, *series(21, "xxx", f="write"), kind="write")


@pytest.mark.parametrize(("result", "starts"), [(7, [1]), (None, []), ([], [])])
def test_a_client_that_returns_nothing_for_a_key_does_not_refuse_missing_ones(result, starts):
    service = service_of(*series(1, "x?"), op(2, result=result), *series(3, "x.", f="write"))
    assert list_starts(service, refusals.select_no_such_key(service)) == starts


@pytest.mark.parametrize(
    ("changes", "is_removed"),
    [
        ([("write", 1, "ok"), ("delete", 3, "ok")], True),
        ([("delete", 1, "ok"), ("write", 3, "ok")], False),
        ([("delete", 1, "ok"), ("write", 2, "ok")], False),
        ([("delete", 1, "ok"), ("write", 1.5, "ok")], True),
        ([("delete", 1, "info"), ("write", 3, "ok")], True),
        ([("delete", 1, "ok"), ("write", 3, "info")], True),
        ([("delete", 1, "ok"), ("read", 3, "ok")], True),
        ([("write", 1, "ok"), ("delete", 3, "fail")], False),
        ([("write", 1, "ok"), ("cancel", 3, "ok")], False),
    ],
)
def test_a_key_is_removed_if_a_declared_removal_may_be_its_last_change(changes, is_removed):
    operations = [op(at, outcome, f=f, key="a", took_s=1, result=7) for f, at, outcome in changes]
    service = service_of(*operations, op(21, "fail", key="a"), op(22, "fail", key="b"))
    assert list_starts(service, refusals.select_removed(service)) == ([21] if is_removed else [])


@pytest.mark.parametrize(
    ("changes", "outcomes", "may_be"),
    [
        ([("delete", "a", "ok")], "xx", True),
        ([("delete", "a", "ok")], "x?", False),
        ([("delete", "a", "fail")], "xx", False),
        ([("delete", "0", "ok"), ("delete", "b", "ok")], "xx", False),
        ([("write", "a", "ok"), ("cancel", "a", "info")], "xx", True),
        ([("read", "a", "ok"), ("create", "a", "ok"), ("write", "a", "ok")], "xx", False),
    ],
)
def test_an_undeclared_operation_may_remove_a_key_that_it_did_not_create(changes, outcomes, may_be):
    operations = [op(n, outcome, f=f, key=key) for n, (f, key, outcome) in enumerate(changes)]
    assert (
        ask(refusals.may_be_removed, *operations, *series(21, outcomes, key="a"), kind="read")
        == may_be
    )


@pytest.mark.parametrize(
    ("change", "may_be_missing"),
    [
        (op(8, f="write", key="a", took_s=1), False),
        (op(9, f="write", key="a", took_s=1), False),
        (op(9, f="write", key="a", took_s=2), True),
        (op(8, "info", f="write", key="a"), True),
        (op(8, key="a", result=7), True),
        (op(8, f="create", key="a"), True),
    ],
)
def test_a_key_surely_exists_if_it_was_written_before_the_faults_and_nothing_removes(
    change, may_be_missing
):
    service = service_of(change, op(15, "fail", key="a"))
    assert UnrelatedFailures(service).may_mean_no_such_key.tolist() == [False, may_be_missing]


def mark_unrelated(*operations):
    service = service_of(*operations)
    is_unrelated = UnrelatedFailures(service).mark(Mock(until_ns=ns(20)))
    return list_starts(service, is_unrelated & service.is_fail & (service.started_ns < ns(20)))


@pytest.mark.parametrize(
    ("f", "outcome", "unrelated"),
    [
        ("cancel", "ok", [11, 17]),
        ("cancel", "info", [11, 13, 14, 15, 17]),
        ("cancel", "fail", [11, 13, 14, 15, 17]),
    ],
)
def test_a_key_existed_between_its_last_change_and_a_successful_read(f, outcome, unrelated):
    reads = [op(at, "fail", key="a", took_s=1) for at in (11, 13, 14, 15, 17)]
    others = [op(16, key="a", result=7), op(18, "fail", f="write", key="a")]
    assert mark_unrelated(op(12, outcome, f=f, key="a", took_s=1), *reads, *others) == unrelated


def test_a_key_exists_from_the_end_of_its_first_write():
    reads = [op(at, "fail", key="a") for at in (11, 12.5, 13, 14)]
    writes = [
        op(12, f="write", key="a", took_s=1),
        op(15, f="write", key="a"),
        op(20, f="delete", key="a"),
    ]
    assert mark_unrelated(op(1, key="a", result=7), *reads, *writes) == [11, 12.5]


@pytest.mark.parametrize(
    ("later", "unrelated"),
    [
        ([(20, "fail", "write")], [15]),
        ([(21, "fail", "write"), (20, "ok", "write")], []),
        ([(21, "fail", "write"), (22, "ok", "read")], [15]),
        ([(21, "fail", "write"), (19, "ok", "write")], [15]),
        ([(21, "fail", "add")], []),
    ],
)
def test_a_kind_that_still_fails_on_a_key_after_healing_is_not_blamed_on_the_absence(
    later, unrelated
):
    operations = [op(at, outcome, f=f, key="a") for at, outcome, f in later]
    assert (
        mark_unrelated(
            op(15, "fail", f="write", key="a"), op(16, "fail", f="write", key="b"), *operations
        )
        == unrelated
    )


@pytest.mark.parametrize(
    ("prompt", "others", "fields", "count"),
    [
        (50, 0, {}, 50),
        (49, 0, {}, 0),
        (52, 13, {"took_s": 0.6}, 52),
        (52, 14, {"took_s": 0.6}, 0),
        (52, 1, {"took_s": 0.5}, 53),
        (52, 1, {"error": "timed out"}, 52),
        (52, 1, {"error": "connection refused"}, 52),
    ],
)
def test_refusals_count_against_overload_if_they_are_many_prompt_and_nearly_all(
    prompt, others, fields, count
):
    service = service_of(*series(21, "x" * prompt), *series(31, "x" * others, **fields))
    assert count_prompt_refusals(service, open_outage(service).rows) == count


def test_the_middle_example_of_an_outage_has_its_usual_error():
    errors = ["odd", "full", "full", "full", "odd", "rare", "other", "full"]
    service = service_of(*(op(21 + n, "fail", error=error) for n, error in enumerate(errors)))
    assert [it.start_ns // 10**9 for it in choose_examples(service, open_outage(service).rows)] == [
        21,
        23,
        28,
    ]


@pytest.mark.parametrize(
    ("held", "later", "starts"),
    [
        ([("acquire", 1, "ok"), ("release", 2, "ok")], "---", [21, 22, 23]),
        ([("acquire", 1, "ok"), ("release", 2, "ok")], "xxxx", [21, 22, 23, 24]),
        ([("acquire", 1, "ok"), ("release", 2, "ok")], "--x", []),
        ([("acquire", 1, "ok"), ("release", 2, "ok")], "---?", []),
        ([("acquire", 1, "ok"), ("release", 1.5, "ok")], "---", []),
        ([("acquire", 1, "ok"), ("release", 3, "info")], "---", []),
        ([("acquire", 1, "ok"), ("acquire", 2, "ok"), ("release", 4, "ok")], "---", []),
        ([("acquire", 1, "ok"), ("release", 3, "ok"), ("release", 4, "ok")], "---", []),
        ([("acquire", 1, "ok"), ("release", 20, "ok")], "----", [22, 23, 24]),
    ],
)
def test_a_lock_is_stuck_if_it_is_declined_three_times_while_surely_free(held, later, starts):
    operations = [op(at, outcome, f=f, key="a", took_s=1) for f, at, outcome in held]
    service = service_of(
        *operations, op(0, f="acquire", key="0"), *series(21, later, step_s=1, f="acquire", key="a")
    )
    assert [
        at for it in find_stuck_locks(service) for at in list_starts(service, it.rows)
    ] == starts


def raising(*operations, name="Boom", f="read", location="client.py:7", **options):
    kinds = [{"f": f, "name": name, "location": location, "is_expected": False}]
    return service_of(
        *operations, facts={"client_exceptions": kinds, "recovery_bound_s": 5}, **options
    )


@pytest.mark.parametrize(
    ("raised", "fine", "warns"),
    [(3, 2, True), (3, 3, False), (3, 4, False), (2, 0, False), (5, 4, True)],
)
def test_an_operation_mostly_raises_if_three_and_more_than_half_do_without_a_fault(
    raised, fine, warns
):
    others = [
        *series(5, "...", f="write"),
        *series(15, "???", error="Boom: no"),
        op(6, "info", error=BUG),
    ]
    service = raising(*series(1, "?" * raised, error="Boom: no"), *series(2, "." * fine), *others)
    texts = [
        text.partition(";")[0] for text, _ in find_mostly_raising(service.history, service.evidence)
    ]
    text = f"{raised} of {raised + fine} read operations raised an exception without any fault"
    assert texts == [f"{text}: Boom: no (client.py:7)"] * warns


@pytest.mark.parametrize(
    ("at_s", "error", "options", "explains"),
    [
        (15, "Boom", {}, True),
        (5, "Boom", {}, False),
        (15, BUG, {}, False),
        (15, "Boom", {"name": "AssertionError"}, False),
        (15, "Boom", {"f": "a background task"}, False),
        (15, "Other", {"faults": []}, False),
    ],
)
def test_faults_explain_only_ordinary_exceptions_that_met_them(at_s, error, options, explains):
    assert (
        faults_explain_exceptions(raising(op(1), op(at_s, "info", error=error), **options).evidence)
        == explains
    )


@pytest.mark.parametrize(("declared", "is_excused"), [([ORDER], True), ([], False)])
def test_only_a_declaration_makes_plain_refusals_proper(declared, is_excused):
    service = service_of(
        *orders(1, "." * 50, step_s=0.01),
        *orders(5, "x" * 30),
        *orders(31, "xxx"),
        declared=declared,
    )
    assert (
        find_exemption(Circumstances(service), open_outage(service, "order")) is not None
    ) == is_excused
