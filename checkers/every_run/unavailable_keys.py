"""Finds keys that stay unusable after healing, while the rest of the system works.

Only errors that the system answered count, since a slow machine causes timeouts too. Timeouts and
failed connections do count for a key that the system's own report names in quotes, as in `the queue
"queue/14" has no leader`.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator

import numpy as np

from splitbrain.core.columns import CodedColumn, Integers
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import canonical

ATTEMPTS = 3
"""Number of operations that must have failed after the time limit to report an anomaly."""
_NO_ANSWER = re.compile(r"timed?[ _-]?out|deadline|no reply|no connection", re.IGNORECASE)
"""Errors that a slow machine or client causes as well."""


def unavailable_keys(history: History, late_ns: int, reported: str) -> Iterator[list[Operation]]:
    """Yield the failed operations of each key that fails at every working node.

    late_ns: only operations that began from then on count. A node works if it answered for
    another key. A key with one success is available.
    reported: what the system says has not settled. For a key that it names as JSON text, failures
    without an answer count too.
    """
    is_late = history.start_ns >= late_ns
    is_ok = history.outcome == OK_CODE
    served = np.flatnonzero(is_late & is_ok)
    working = {history.node.value(row) for row in _one_each(history.node, served)}
    keys = history.key.codes().items
    suspects = np.flatnonzero(is_late & ~is_ok & ~np.isin(keys, keys[served]))
    refused: dict[str, list[Operation]] = defaultdict(list)
    for row in suspects.tolist() if working else ():
        operation = history[row]
        key = canonical(operation.key)
        is_named = isinstance(operation.key, str) and key in reported
        if operation.key is not None and (is_named or _is_refused(operation)):
            refused[key].append(operation)
    for operations in refused.values():
        if len(operations) >= ATTEMPTS and working <= {one.node for one in operations}:
            yield operations


def _one_each(column: CodedColumn, rows: Integers) -> list[int]:
    """Return one of these rows for each value that they have."""
    found: list[int] = rows[np.unique(column.items[rows], return_index=True)[1]].tolist()
    return found


def _is_refused(operation: Operation) -> bool:
    error = operation.error or ""
    return operation.outcome is Outcome.FAIL and bool(error) and not _NO_ANSWER.search(error)
