"""Formats operations in a few words, and counts them by outcome."""

from collections.abc import Mapping

import numpy as np

from splitbrain.analysis.error_counts import find_top_error
from splitbrain.core.history import OK_CODE, OUTCOMES, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.transaction_text import KEY_LIMIT, LEAST_VALUE, transaction_text
from splitbrain.util.plurals import count_text

NAME_LIMIT = 20


def is_transaction(operation: Operation) -> bool:
    """Return whether an operation is a list of reads and writes."""
    return isinstance(operation.argument, list) and operation.f == "txn"


def operation_text(
    operation: Operation,
    glyphs: Glyphs,
    cells: int,
    *,
    node: str | None = None,
    name: str | None = None,
) -> str:
    """Format an operation as `write x ← 5` or `read x → 5`, in at most this many cells.

    node: appended if given. name: comes first, and replaces the steps of a transaction.
    """
    if is_transaction(operation):
        node_suffix = "" if node is None else f" @{glyphs.text(node, NAME_LIMIT)}"
        text = name or transaction_text(
            operation, glyphs, max(LEAST_VALUE, cells - len(node_suffix))
        )
        return text + node_suffix
    words = [f"{name}:"] if name else []
    words.append(glyphs.text(operation.f, NAME_LIMIT))
    if operation.key is not None:
        words.append(glyphs.key(operation.key, KEY_LIMIT))

    # The argument and the result share what is left, after about 6 cells for arrows and spaces.
    value_cells = max(LEAST_VALUE, (cells - sum(map(len, words)) - 6) // 2)
    if operation.argument is not None:
        words += [glyphs.left, glyphs.value(operation.argument, value_cells)]
    words += _ending(operation, glyphs, value_cells)
    if node is not None:
        words.append("@" + glyphs.text(node, NAME_LIMIT))
    return glyphs.text(" ".join(words), cells)


def _ending(operation: Operation, glyphs: Glyphs, value_cells: int) -> list[str]:
    """Return the words for the result; a successful write needs none."""
    words: list[str] = []
    if operation.outcome is Outcome.OK:
        # The result of a read is shown even if it is null.
        is_read = operation.applied and operation.argument is None
        if is_read or operation.result is not None:
            words = [glyphs.right, glyphs.value(operation.result, value_cells)]
        if not operation.applied:
            words.append("not applied")
        return words
    if operation.error:
        reason = glyphs.text(operation.error, max(value_cells, 12))
    else:
        reason = OUTCOME_WORDS[operation.outcome]
    return [glyphs.right, reason]


OUTCOME_WORDS: Mapping[Outcome, str] = {
    Outcome.OK: "ok",
    Outcome.FAIL: "refused",
    Outcome.INFO: "outcome unknown",
}
REASON_LIMIT = 60


def counts_text(history: History, glyphs: Glyphs) -> str:
    """Return the number of operations by outcome, each with its most frequent error."""
    counts = [np.count_nonzero(history.outcome == code) for code in range(len(OUTCOMES))]
    parts = [
        f"{count:,} {OUTCOME_WORDS[outcome]}{_describe_top_error(history, code, glyphs)}"
        for code, (outcome, count) in enumerate(zip(OUTCOMES, counts, strict=True))
        if count
    ]
    total = count_text(len(history), "operation")
    return f"{total}: {', '.join(parts)}" if parts else total


def _describe_top_error(history: History, outcome: int, glyphs: Glyphs) -> str:
    if outcome == OK_CODE:  # the checker `values` reports the errors of those
        return ""
    rows = np.flatnonzero(history.outcome == outcome)
    error = find_top_error(history, rows, REASON_LIMIT)
    if error is None:
        return ""
    count = error.operation_count
    share = "mostly" if 2 * count > len(rows) else f"{count:,} of them"
    return f" ({share}: {glyphs.text(error.text, REASON_LIMIT)})"
