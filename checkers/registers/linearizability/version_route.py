"""Prove keys linearizable without a search, by trying the order that the system itself reported.

A *version* is the position that the system gave an operation in its reply, such as a revision.
Finding a linearization is hard, but checking one is easy. So the operations of a key are sorted by
version, and *replayed* on the model. An *update* is an operation that changes the key.

For example, write(1) has version 5, write(2) timed out and has none, and a read of 2 has version 6.
After write(1) the model rejects the read, so write(2) is inserted before it. If this order also
agrees with real time, the key is linearizable. A replay that fails proves nothing.
"""

import numpy as np

from splitbrain.checkers.registers.linearizability.register_route import ClusterResults
from splitbrain.checkers.registers.models import Model, State, choose_key_model
from splitbrain.checkers.registers.register_keys import group_rows_by_key
from splitbrain.checkers.registers.version_order import mask_successful
from splitbrain.core.columns import Integers
from splitbrain.core.history import INFO_CODE, OPEN, History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value

_MAX_REPLAYED = 100_000
_MAX_REPLAYED_WITH_APPENDS = 3_000
"""Keys with more operations are not replayed. With appends, the time is quadratic."""

_MAX_UNKNOWN_TRIED = 64
"""If the replay reaches an operation that the model rejects, it tries to insert an update of
unknown outcome before it. This limits how many such updates it tries."""


def confirm_by_versions(
    history: History, judged: ClusterResults, model: Model, initial: Value
) -> Integers:
    """Return the numbers of undecided keys whose versions give a linearization.

    A key is undecided if the faster check, whose result is `judged`, gave no verdict on it. Its
    operations are replayed in version order. Each must return what the model returns, and none may
    have ended before one of its predecessors began. If that fails, the versions alone may be wrong,
    so the key may still be linearizable and is left to other methods.
    """
    key_by_row = judged.parts.key
    lacks_version = mask_successful(history) & history.applied & ~history.version.present
    is_candidate_key = judged.mask_undecided_keys()
    is_candidate_key[key_by_row[lacks_version]] = False

    candidate_rows = np.flatnonzero(is_candidate_key[key_by_row])
    confirmed = [
        key
        for key, rows in group_rows_by_key(candidate_rows, key_by_row).items()
        if _is_linearization(history.take(rows), model, initial)
    ]
    return np.array(confirmed, np.int64)


def _is_linearization(history: History, model: Model, initial: Value) -> bool:
    """Return whether the versions of one key give a linearization."""
    limit = _MAX_REPLAYED_WITH_APPENDS if "append" in history.functions else _MAX_REPLAYED
    if len(history) > limit:
        return False
    try:
        order = _replay(history, choose_key_model(model, history, initial), initial)
    except ValueError:  # invalid arguments
        return False
    if order is None:
        return False

    # No operation may end before an earlier one in the order began. Unknown outcomes never end.
    unknown = history.outcome[order] == INFO_CODE
    ended = np.where(unknown, OPEN, history.complete_index[order])
    return bool((ended >= np.maximum.accumulate(history.invoke_index[order])).all())


def _replay(history: History, model: Model, initial: Value) -> Integers | None:
    """Return the operations of a key in version order; None if their values contradict it.

    Operations with an unknown outcome have no version. One is inserted where its effect is needed:
    before an operation that is otherwise impossible.
    """
    rows = _sort_by_version(history)
    if rows is None:
        return None
    unknown = (history.outcome == INFO_CODE) & ~history.is_f("read")
    unplaced_unknown_rows = np.flatnonzero(unknown).tolist()

    state = model.state_of(initial)
    order: list[int] = []
    for row in rows.tolist():
        operation = history[row]
        next_state = model.step(state, operation)
        if next_state is None:
            repair = _find_enabling_update(history, unplaced_unknown_rows, model, state, operation)
            if repair is None:
                return None
            unknown_row, next_state = repair
            unplaced_unknown_rows.remove(unknown_row)
            order.append(unknown_row)
        order.append(row)
        state = next_state
    return np.array(order, np.int64)


def _sort_by_version(history: History) -> Integers | None:
    """Return the successful rows by version, or None if one has none or two updates share one."""
    is_successful = mask_successful(history)
    if not history.version.present[is_successful].all():
        return None

    versions = history.version.items
    is_update = is_successful & history.applied & ~history.is_f("read")
    if len(np.unique(versions[is_update])) != int(is_update.sum()):
        return None

    # Within one version, the update comes first, and then the reads by their start.
    rows = np.flatnonzero(is_successful)
    order: Integers = np.lexsort((history.invoke_index[rows], ~is_update[rows], versions[rows]))
    return rows[order]


def _find_enabling_update(
    history: History, rows: list[int], model: Model, state: State, operation: Operation
) -> tuple[int, State] | None:
    """Return the first of these rows that makes an operation possible, and the state after both."""
    for row in rows[:_MAX_UNKNOWN_TRIED]:
        between = model.step(state, history[row])
        if between is None:
            continue
        after = model.step(between, operation)
        if after is not None:
            return row, after
    return None
