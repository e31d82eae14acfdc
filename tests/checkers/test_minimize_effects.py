"""Removing an operation takes along those that may have seen it, and no others."""

import pytest

from splitbrain.checkers.shared.effects import Effects
from splitbrain.core.operation import Operation, Outcome


def call(f, argument=None, result=None, **fields):
    return {"f": f, "argument": argument, "result": result, **fields}


def build_effects(rows, **options):
    defaults = {"process": 0, "session": 0, "key": "x", "outcome": Outcome.OK}
    operations = [
        Operation(**defaults | row, invoke_index=2 * n, complete_index=2 * n + 1)
        for n, row in enumerate(rows)
    ]
    return Effects(operations, **options)


def remove(number, *rows, **options):
    return build_effects(rows, **options).include_dependents(range(len(rows)), [number])


def read(result, **fields):
    return call("read", result=result, **fields)


def test_a_write_takes_its_readers_and_theirs():
    rows = [call("write", 1), call("cas", [1, 2]), read(2), read(3), read(1, key="y")]
    assert remove(0, *rows, read(1, outcome=Outcome.FAIL)) == {0, 1, 2}
    assert remove(2, *rows) == {2}


def test_a_write_takes_the_refusals_that_it_may_explain():
    refusals = [call("cas", [it, 9], applied=False) for it in (0, 1, 2)]
    assert remove(0, call("write", 1), *refusals, read(9)) == {0, 1, 3}


def test_under_real_time_an_earlier_read_stays_while_another_writer_does():
    rows = [call("write", 1), read(1), call("write", 1), read(1)]
    assert remove(2, *rows) == {1, 2, 3}
    assert remove(2, *rows, is_timely=True) == {2, 3}
    assert remove(1, *rows[1:], is_timely=True) == {0, 1, 2}


@pytest.mark.parametrize(
    ("rows", "removed"),
    [
        ([call("append", 1), call("append", 2), read([2]), read([2, 1])], {0, 3}),
        ([call("append", "a"), call("append", "b"), read("b"), read("ab")], {0, 2, 3}),
        ([call("write", [1]), call("append", 2), read([1, 2])], {0, 2}),
        ([call("dequeue", result=1), call("enqueue", 1), call("enqueue", 2)], {0, 1}),
        ([call("order"), read(5), read(5, key="y")], {0, 1}),
        ([call("acquire"), call("release"), call("acquire", session=1)], {0, 1}),
    ],
)
def test_each_data_type_has_its_dependents(rows, removed):
    assert remove(0, *rows) == removed


def test_a_send_takes_the_polls_of_its_value_with_the_rest_of_their_session():
    polls = [call("poll", result=[[5, 7], []], session=1), call("poll", result=[], session=1)]
    assert remove(0, call("send", 7), *polls, call("poll", result=[[7, 8]], session=2)) == {0, 1, 2}


def test_a_read_gets_its_writers_back_unless_it_has_one():
    effects = build_effects([call("write", 1), call("cas", [1, 2]), call("write", 2), read(2)])
    assert effects.include_writers([3]) == {0, 1, 2, 3}
    assert effects.include_writers([2, 3]) == {2, 3}
