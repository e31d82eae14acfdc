"""What each planted bug of the data types does, compared with the correct state machine."""

from typing import Any

import pytest
from entries import Entries


def both(entries: Entries) -> Any:
    """Read x and y in one transaction."""
    return [value for _, _, value in entries.ask("txn", [["r", "x", None], ["r", "y", None]], None)]


def half_transaction(entries: Entries) -> Any:
    entries.do("txn", [["append", "x", 1], ["append", "y", 1]], None)
    return both(entries)


def two_moments(entries: Entries) -> Any:
    entries.do("txn", [["append", "x", 1], ["append", "y", 1]], None)
    return both(entries)


def long_fork(entries: Entries) -> Any:
    entries.do("txn", [["w", "x", 1]], None)
    entries.do("txn", [["w", "y", 1]], None)
    return sorted([both(entries), both(entries)], key=str)


def write_skew(entries: Entries) -> Any:
    entries.do("txn", [["r", "y", None], ["append", "x", 1]], None)
    return entries.do("txn", [["r", "x", None], ["append", "y", 1]], None).value[0]


def rolled_back(entries: Entries) -> Any:
    entries.do("add", 1)
    entries.begin_term()
    return entries.ask("read")


def half_transfer(entries: Entries) -> Any:
    entries.do("transfer", {"from": "0", "to": "1", "amount": 5}, None)
    return sum(entries.ask("read", key=None).values())


def unsaved_element(entries: Entries) -> Any:
    entries.do("add", 1)
    entries.restart()
    return entries.ask("read")


def requeued_element(entries: Entries) -> Any:
    for element in (1, 2):
        entries.do("enqueue", element)
    entries.do("dequeue")
    entries.begin_term()
    return entries.do("dequeue").value


def reused_ids(entries: Entries) -> Any:
    first = entries.do("generate", key=None).value
    entries.restart()
    return entries.do("generate", key=None).value != first


def reused_offset(entries: Entries) -> Any:
    first = entries.do("send", "a").value
    entries.begin_term()
    return entries.do("send", "b").value > first


def forgotten_locks(entries: Entries) -> Any:
    entries.do("acquire", 1)
    entries.begin_term()
    return entries.do("acquire", 2).applied


def token_of_term(entries: Entries) -> Any:
    first = entries.do("acquire", 1).value
    entries.do("release", 1)
    entries.begin_term()
    return entries.do("acquire", 2).value > first


def repeated_increment(entries: Entries) -> Any:
    session = entries.open_session()
    for _ in range(2):
        entries.do("increment", session=session, sequence=1)
    return entries.ask("read")


@pytest.mark.parametrize(
    ("scenario", "correct", "broken"),
    [
        (half_transaction, [[1], [1]], [[1], None]),
        (two_moments, [[1], [1]], [None, [1]]),
        (long_fork, [[1, 1], [1, 1]], [[1, None], [None, 1]]),
        (write_skew, ["r", "x", [1]], ["r", "x", None]),
        (rolled_back, [1], None),
        (half_transfer, 80, 75),
        (unsaved_element, [1], None),
        (requeued_element, 2, 1),
        (reused_ids, True, False),
        (reused_offset, True, False),
        (forgotten_locks, False, True),
        (token_of_term, True, False),
        (repeated_increment, 1, 2),
    ],
)
def test_only_the_bug_shows_the_anomaly(scenario: Any, correct: Any, broken: Any) -> None:
    assert scenario(Entries()) == correct
    assert scenario(Entries(scenario.__name__.replace("_", "-"))) == broken
