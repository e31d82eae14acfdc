"""Imported histories: deletes, rows, versions, and values of other types."""

import pytest

from splitbrain import History, judge
from splitbrain.checkers.shared.other_form import describe_other_form
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict

SESSION_CHECKERS = ("sequential", "causal", "read-your-writes", "regular")


def at(begin: int, end: int | None, f: str, value: Value = None, **fields: object) -> Operation:
    own: dict[str, object] = {"result" if f == "read" else "argument": value}
    outcome = Outcome.INFO if end is None else Outcome.OK
    rest = {"process": begin, "session": 0, "outcome": outcome, **own, **fields}
    return Operation(f=f, invoke_index=begin, complete_index=end, **rest)  # type: ignore[arg-type]


def verdict(*operations: Operation, checker: str = "linearizable", **parameters: Value) -> Verdict:
    return judge(History.of(operations), checker, **parameters)


def names(found: Verdict) -> list[str]:
    return [anomaly.name for anomaly in found.anomalies]


WROTE, DELETED = at(0, 1, "write", 4), at(2, 3, "delete")


@pytest.mark.parametrize("model", [None, "register", "cas-register", "keyed-store"])
def test_deleted_key_reads_as_null(model: str | None) -> None:
    assert verdict(WROTE, DELETED, at(4, 5, "read"), model=model).valid
    stale = verdict(WROTE, DELETED, at(4, 5, "read", 4), model=model)
    assert names(stale) == ["stale-read"]
    (anomaly,) = stale.anomalies
    assert DELETED in anomaly.operations
    assert "process 2's delete had completed" in anomaly.explanation


def test_delete_may_return_the_deleted_value() -> None:
    message = at(2, 3, "delete", 4)
    assert verdict(WROTE, message, at(4, 5, "read")).valid
    assert names(verdict(WROTE, message, at(4, 5, "read", 4))) == ["stale-read"]
    text = at(0, 1, "write", "a"), at(2, 3, "delete", "a")
    assert verdict(*text, at(4, 5, "read")).valid


def test_failed_or_refused_delete_has_no_effect() -> None:
    failed = at(2, 3, "delete", outcome=Outcome.FAIL)
    refused = at(2, 3, "delete", applied=False)
    for nothing in (failed, refused):
        assert verdict(WROTE, nothing, at(4, 5, "read", 4)).valid


@pytest.mark.parametrize("checker", SESSION_CHECKERS)
def test_other_checkers_find_stale_reads_despite_deletes(checker: str) -> None:
    stale = at(10, 11, "write", 1, key="y"), at(12, 13, "write", 2, key="y")
    old = at(14, 15, "read", 1, key="y")
    assert verdict(WROTE, DELETED, *stale, old, checker=checker).status is Status.INVALID


def test_reads_that_return_rows_are_not_register_reads() -> None:
    rows = at(0, 1, "write", 1), at(2, 3, "write", 2), at(4, 5, "read", [1, 2])
    for checker in ("linearizable", *SESSION_CHECKERS):
        found = verdict(*rows, checker=checker)
        assert found.status is Status.UNKNOWN
        assert "reads return lists of what was written, such as [1,2]" in found.reasons[0]
    wrong = at(6, 7, "read", 9, key="other")
    assert names(verdict(*rows, wrong)) == ["thin-air-read"]


def test_lists_that_are_written_are_values() -> None:
    assert verdict(at(0, 1, "write", [1, 2]), at(2, 3, "read", [1, 2])).valid
    other = at(0, 1, "write", [1, 2]), at(2, 3, "write", 1), at(4, 5, "read", [1])
    assert names(verdict(*other)) == ["thin-air-read"]
    changes = at(0, 1, "write", 1), at(2, 3, "write", 2), at(4, 5, "cas", [2, [1, 2]])
    assert verdict(*changes, at(6, 7, "read", [1, 2])).valid


def overlapping(first: int, second: int, read: int) -> Verdict:
    return verdict(
        at(0, 2, "write", "cat", version=first),
        at(1, 3, "write", "dog", version=second),
        at(4, 5, "read", "cat", version=read),
    )


def test_read_of_an_old_version_is_stale() -> None:
    found = overlapping(2, 3, 2)
    assert names(found) == ["stale-read"]
    assert '"dog", version 3, had completed' in found.anomalies[0].explanation
    assert overlapping(3, 2, 3).valid
    assert overlapping(3, 2, 7).valid


def test_versions_that_contradict_real_time_prove_nothing() -> None:
    assert overlapping(2, 3, 3).valid  # the read returned another write than that version's
    assert overlapping(2, 2, 2).valid
    against_time = (
        at(0, 1, "write", 1, version=9),
        at(2, 3, "write", 2, version=5),
        at(4, 5, "read", 2, version=5),
    )
    assert verdict(*against_time).valid


def test_write_that_failed_after_the_read_was_not_observed() -> None:
    early = at(0, 1, "read", 9)
    late = at(2, 3, "write", 9, outcome=Outcome.FAIL)
    for checker in ("linearizable", "regular", "causal", "deletions"):
        assert names(verdict(early, late, checker=checker)) == ["thin-air-read"], checker
    failed = at(0, 1, "write", 9, outcome=Outcome.FAIL)
    for checker in ("linearizable", "regular", "causal", "deletions"):
        found = verdict(failed, at(2, 3, "read", 9), checker=checker)
        assert names(found) == ["failed-write-observed"], checker


ALIKE = [
    (1, "1", "1 was written as a number and read as a string"),
    ("1", 1, '"1" was written as a string and read as a number'),
    (1, 1.0, "1 was written as a number and read as a number with a fraction"),
    (1.5, "1.5", "1.5 was written as a number with a fraction and read as a string"),
    (True, "True", "true was written as a boolean and read as a string"),
    (
        "true",
        "TRUE",
        '"true" was written and "TRUE" was read, which is the same in another notation',
    ),
    ("a", "b'a'", '"a" was written and "b\'a\'" was read, which is the same in another notation'),
    ("a", "YQ==", '"a" was written and "YQ==" was read, which is the same in base64'),
    (5, [5], "5 was written as a number and read as a list"),
    ("a", [97], '"a" was written as a string and read as a list'),
    ("a", '"a"', '"a" was written and "\\"a\\"" was read, which is the same in another notation'),
    ([1, 2], "[1, 2]", "[1,2] was written as a list and read as a string"),
    ({"a": 1}, '{"a": 1}', '{"a":1} was written as an object and read as a string'),
    ("a", "a\n", '"a" was written and "a\\n" was read, which differs only in the space around it'),
    ([1], [[1]], "[1] was written and [[1]] was read, which is the same in another notation"),
    (7, " 7", "7 was written as a number and read as a string"),
]


@pytest.mark.thorough(after=6)
@pytest.mark.parametrize(("written", "read", "message"), ALIKE)
def test_value_written_in_another_form_is_reported(
    written: Value, read: Value, message: str
) -> None:
    assert describe_other_form(read, [99, written]) == message
    assert describe_other_form(read, [99, "z", None]) is None
    for checker in ("linearizable", "regular", "deletions"):
        found = verdict(at(0, 1, "write", written), at(2, 3, "read", read), checker=checker)
        assert names(found) == ["thin-air-read"], checker
        assert found.anomalies[0].explanation.endswith(f"; {message}"), checker


def test_key_written_in_another_form_is_reported() -> None:
    found = verdict(at(0, 1, "write", 5, key=1), at(2, 3, "read", 5, key="1"))
    message = "; 1 was written as a number and read as a string, as a key"
    assert found.anomalies[0].explanation.endswith(message)


def test_odd_key_does_not_hide_violations_of_others() -> None:
    wrong = at(0, 1, "write", 1, key="x"), at(2, 3, "read", 7, key="x")
    odd = [
        at(4, 5, "cas", 5, key="odd"),
        at(4, 5, "add", 5, key="odd"),
        at(4, 5, "write", 2**70, key="odd"),
        at(4, 5, "write", {"a": [None, 1.5]}, key="odd"),
    ]
    for other in odd:
        for checker in ("linearizable", "sequential", "regular", "monotonic-reads"):
            assert names(verdict(*wrong, other, checker=checker)) == ["thin-air-read"], checker
    fine = wrong[0], at(2, 3, "read", 1, key="x")
    for other in odd[:2]:
        found = verdict(*fine, other, checker="regular")
        assert found.status is Status.UNKNOWN
        assert "operation 4: the argument" in found.reasons[0] or 'key "odd": ' in found.reasons[0]
