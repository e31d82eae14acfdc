"""Positions keep the order of the journal, also where indexes are too large to be packed."""

from itertools import product

import numpy as np
import pytest

from splitbrain.checkers.shared.positions import (
    Clients,
    KeyWindows,
    compute_positions,
    running_maximum,
)
from splitbrain.core.history import OPEN, History
from splitbrain.core.operation import Operation, Outcome

OK, INFO = Outcome.OK, Outcome.INFO


def build_history(*rows):
    """A row has the key, the session, the indexes of invocation and completion, and the outcome."""
    return History.of(
        Operation(
            process=number,
            session=session,
            f="write",
            key=key,
            invoke_index=begin,
            complete_index=end,
            outcome=outcome,
        )
        for number, (key, session, begin, end, outcome) in enumerate(rows)
    )


@pytest.mark.parametrize("unit", [1, 7, 2**57, 2**59, 2**61])
def test_a_running_maximum_restarts_with_each_group(unit):
    groups = np.array([7, 7, 7, 2, 2, 8, 7, 7])
    values = np.array([1, 3, -3, -3, 2, -1, -2, -3])
    assert running_maximum(values * unit, groups).tolist() == [
        unit * it for it in (1, 3, 3, -3, 2, -1, -2, -2)
    ]


def test_many_groups_of_huge_values_do_not_overflow():
    values = np.arange(50, -50, -1) * 2**56
    maxima = running_maximum(values, np.arange(100) // 2)
    assert maxima.tolist() == values[::2].repeat(2).tolist()


def test_nothing_has_no_maximum_no_position_and_no_client():
    nothing, history = np.zeros(0, np.int64), build_history()
    clients, windows = Clients.of(history), KeyWindows.of(history)
    columns = (running_maximum(nothing, nothing), windows.begun, clients.number, clients.crash)
    assert [len(column) for column in columns] == [0, 0, 0, 0]


@pytest.mark.parametrize(("first", "step"), [(0, 1), (10, 1), (2**50, 1), (10, 2**45)])
def test_positions_begin_at_one_and_an_unknown_outcome_never_ends(first, step):
    at = range(first, first + 7 * step, step)
    history = build_history(
        (0, 0, at[0], at[2], OK),
        (0, 1, at[1], at[4], Outcome.FAIL),
        (0, 2, at[3], at[6], INFO),
        (0, 3, at[5], None, INFO),
    )
    begun, ended = compute_positions(history)
    assert (begun.tolist(), ended.tolist()) == ([1, 2, 4, 6], [3, 5, OPEN, OPEN])


def test_each_key_has_a_window_with_a_free_position_at_each_end():
    history = build_history((0, 0, 10, 12, OK), (1, 1, 11, 13, OK))
    keys = np.array([0, 1])
    windows = KeyWindows.of(history, keys)
    assert (windows.begun.tolist(), windows.ended.tolist()) == ([1, 8], [3, 10])
    assert (windows.first(keys).tolist(), windows.last(keys).tolist()) == ([0, 6], [5, 11])


@pytest.mark.parametrize(("step", "last_key"), [*product([1, 2**37], [1, 2, 2**22, 2**24, 2**30])])
def test_windows_do_not_overlap_however_many_keys_there_are(step, last_key):
    rows = [(0, 0, 0, 3, OK), (1, 1, 1, 2, OK), (1, 2, 4, 7, OK), (1, 3, 5, 6, INFO)]
    history = build_history(*((k, s, begin * step, end * step, o) for k, s, begin, end, o in rows))
    keys = np.array([0, last_key, last_key, last_key])
    windows = KeyWindows.of(history, keys)
    begun, ended = windows.begun.tolist(), windows.ended.tolist()
    first, last = windows.first(keys).tolist(), windows.last(keys).tolist()
    assert 0 == first[0] < begun[0] < ended[0] < last[0] < first[1]
    assert first[1] < begun[1] < ended[1] < begun[2] < begun[3] < ended[2] < ended[3] == last[1]


def test_operations_on_several_keys_share_the_window_of_the_first():
    windows = KeyWindows.for_single_key(np.array([1, 2, 5]), np.array([3, OPEN, OPEN]))
    assert (windows.key.tolist(), windows.ended.tolist(), windows.span) == ([0] * 3, [3, 6, 6], 7)


def test_a_session_gets_a_new_client_after_an_unknown_outcome_or_a_lost_connection():
    rows = [(5, OK), (2, OK), (5, INFO), (2, OK), (5, OK), (2, OK), (5, INFO)]
    history = build_history(*((0, s, 2 * n, 2 * n + 1, it) for n, (s, it) in enumerate(rows)))
    clients = Clients.of(history)
    assert (clients.number.tolist(), clients.crash.tolist()) == ([1, 0, 1, 0, 2, 0, 2], [-1, 2, 6])
    clients = Clients.of(history, lost=np.array([1]))
    assert clients.number.tolist() == [2, 0, 2, 1, 3, 1, 3]
    assert clients.crash.tolist() == [1, -1, 2, 6]
