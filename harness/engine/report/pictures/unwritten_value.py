"""Where a value that nobody wrote to a register may come from: a refused write, or another key."""

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.operation_words import operation_name, value_text
from splitbrain.engine.report.explanation.refused_write import select_attempts
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.page.excerpt import is_long
from splitbrain.engine.report.pictures.operation_rows import (
    HEADINGS,
    answered_before,
    on_keys,
    operation_row,
)
from splitbrain.engine.report.pictures.picture import Picture


def unwritten_value_picture(account: Account, anomaly: Anomaly, _: Glyphs) -> Picture | None:
    """Return the last attempt to write the value of a thin-air read, and the value before it."""
    history = account.evidence.history
    if anomaly.name != "thin-air-read" or not history or is_long(history):
        return None
    match anomaly.operations:
        case [Operation(f="read", result=value) | Operation(f="cas", argument=[value, _]) as read]:
            is_register = {*history.functions} <= {"read", "write", "cas", "delete"}
            return _picture(account, read, value) if is_register and value is not None else None
    return None


def _picture(account: Account, read: Operation, value: Value) -> Picture | None:
    history = account.evidence.history
    shown = value_text(value)
    is_same_key = on_keys(history, read.key)
    attempts = select_attempts(history, value) & (history.invoke_index < (read.complete_index or 0))

    # If a write of the value to this key may have taken effect, the checker rejected the read for
    # another reason, and this picture would mislead.
    if (attempts & is_same_key & history.may_take_effect).any():
        return None

    # The likeliest source is a refused write to this key, or else a write to another key. `before`
    # is the last earlier success on this key, which shows what it should have held.
    refused = _last(history, attempts & is_same_key)
    source = refused or _last(history, attempts)
    before = _last(
        history, is_same_key & history.took_effect & answered_before(history, refused or read)
    )
    if source is None and before is None:
        return None
    if refused is not None:
        caption = f"{shown} appears in an operation on this key that was reported as not applied"
    elif source is not None:
        caption = f"{shown} appears in a write to another key, and in none to this key until then"
    else:
        caption = f"until then, {shown} appears in no write to any key, not even a refused one"
    rows = [
        operation_row(
            account,
            operation,
            operation_name(operation).removeprefix("the "),
            f"returned {value_text(operation.result)}" if operation.f == "read" else "",
            is_wrong=operation is not before,
        )
        for operation in sorted(
            filter(None, (before, source, read)), key=lambda operation: operation.invoke_index
        )
    ]
    return Picture(headings=HEADINGS, rows=rows, caption=caption)


def _last(history: History, rows: Booleans) -> Operation | None:
    return history[int(np.flatnonzero(rows)[-1])] if rows.any() else None
