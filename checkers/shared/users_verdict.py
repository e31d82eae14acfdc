"""Checks the verdict of a user's checker, so that every report can store and show it."""

import reprlib
from collections.abc import Mapping
from dataclasses import replace
from functools import cached_property
from typing import Any

import msgspec

from splitbrain.checkers.shared.plain_values import plain_value
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.verdict import Verdict


def normalize_verdict(verdict: Verdict, history: History | None) -> Verdict:
    """Return a verdict as it would be read from the store, with operations in place of rows.

    Raises: an exception that says which part is malformed.
    """
    rows = _Rows(history or History.of([]))
    anomalies = [
        replace(original, operations=rows.operations(original.operations))
        for original in verdict.anomalies
    ]

    # Encoding and decoding checks the type of every field.
    stored = msgspec.json.encode(replace(verdict, anomalies=tuple(anomalies)), enc_hook=plain_value)
    verdict = msgspec.json.decode(stored, type=Verdict, strict=False)
    for anomaly in verdict.anomalies:
        if not all(0 <= index < len(anomaly.operations) for index, _ in anomaly.cycle):
            raise ValueError("`cycle` has an index that is not in `operations`")
        if anomaly.edges and len(anomaly.edges) != len(anomaly.cycle):
            raise ValueError("`edges` needs one item for each item of `cycle`")
    return verdict


class _Rows:
    """Finds the operations for rows of `history.frame()`, even if the frame has a new index."""

    def __init__(self, history: History) -> None:
        self._history = history

    @cached_property
    def _positions(self) -> Mapping[object, int]:
        return {index: at for at, index in enumerate(self._history.invoke_index.tolist())}

    def operations(self, given: Any) -> tuple[Operation, ...]:  # noqa: ANN401
        rows = given.itertuples() if hasattr(given, "itertuples") else given
        return tuple(map(self._operation, rows))

    def _operation(self, row: object) -> Operation:
        if isinstance(row, Operation):
            return row
        column = "invoke_index"
        index = row.get(column) if isinstance(row, Mapping) else getattr(row, column, None)
        if index not in self._positions:
            wanted = f"operations, or rows of history.frame() with their {column}"
            raise ValueError(f"`operations` takes {wanted}, not {reprlib.repr(row)}")
        return self._history[self._positions[index]]
