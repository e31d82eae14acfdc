"""A history: every operation of a run in typed columns, in the order of its invocation.

A history has one array for each field of `Operation` (see `core/columns.py`). `history[row]` builds
a single `Operation`, and masks such as `history.is_f("read")` select many at once.

A row is an operation's position in the history, and an index is an event's position in the journal.
For example, the events "invoke A, invoke B, complete A" give two rows:

    row  invoke_index  complete_index
    0    0             2               (A)
    1    1             OPEN            (B, which never completed)

A history is built in chunks (`build_history_parts`), which are then joined, sorted and validated
(`join_history_parts`). `core/history_frame.py` reads operations from a user's pandas frame.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from operator import attrgetter
from typing import TYPE_CHECKING

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.arrays import split_by_label
from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    build_coded_column,
    build_column,
    build_integer_column,
    concatenate_tables,
    iterate,
    order_by,
    take_rows,
)
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.history_frame import operations_of
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.real_dates import using_real_dates
from splitbrain.core.value import Value, from_canonical, quoted

if TYPE_CHECKING:
    import pandas as pd

OUTCOMES = (Outcome.OK, Outcome.FAIL, Outcome.INFO)
"""The outcomes, indexed by their code in the column `outcome`."""

OK_CODE = 0
FAIL_CODE = 1
INFO_CODE = 2

_OPERATIONS_AT_ONCE = 1 << 16
"""How many operations are converted to columns at a time. Objects need ten times the memory."""
_INVOKE_INDEX = attrgetter("invoke_index")

OPEN = np.iinfo(np.int64).max
"""The complete_index of an operation that never completed: it sorts after everything."""


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    """Operations in columns, one row each, sorted by invoke_index.

    Each column holds the field of `Operation` that has the same name.

    start_ns, end_ns: int64, in nanoseconds.
    """

    process: Integers
    session: Integers
    f: CodedColumn
    key: Column
    argument: Column
    result: Column
    version: IntegerColumn
    applied: Booleans
    outcome: NDArray[np.int8]
    """`OK_CODE`, `FAIL_CODE` or `INFO_CODE`."""
    invoke_index: Integers
    """int64, index in the journal."""
    complete_index: Integers
    """int64, index in the journal, `OPEN` if no completion was recorded."""
    start_ns: Integers
    end_ns: IntegerColumn
    node: CodedColumn
    error: CodedColumn

    @classmethod
    def of(cls, operations: Iterable[Operation]) -> History:
        """Build a history from operations in any order.

        Raises: MalformedHistoryError when they break a rule of histories (see `validate`).
        """
        return join_history_parts(build_history_parts(operations))

    @classmethod
    def from_frame(cls, frame: pd.DataFrame) -> History:
        """Build a history from a pandas frame, one operation per row, in any order.

        Columns are named like the fields of `Operation`. process, f, outcome ("ok", "fail" or
        "info"), invoke_index and complete_index (missing: never completed) are required. By default
        session equals process, applied is true, and the other values are missing. Integer columns
        with gaps must have the type "Int64" or object, since floats lose precision. `frame` is the
        inverse.
        Raises: MalformedHistoryError naming column and row, or the operation that breaks a rule.
        """
        return cls.of(operations_of(frame))

    @classmethod
    def _build_columns(cls, rows: Sequence[Operation]) -> History:
        def numbers(values: Iterable[int]) -> Integers:
            return np.fromiter(values, np.int64, len(rows))

        return cls(
            process=numbers(row.process for row in rows),
            session=numbers(row.session for row in rows),
            f=build_coded_column(row.f for row in rows),
            key=build_column([row.key for row in rows]),
            argument=build_column([row.argument for row in rows]),
            result=build_column([row.result for row in rows]),
            version=build_integer_column(row.version for row in rows),
            applied=np.fromiter((row.applied for row in rows), np.bool_, len(rows)),
            outcome=np.fromiter((OUTCOMES.index(row.outcome) for row in rows), np.int8, len(rows)),
            invoke_index=numbers(row.invoke_index for row in rows),
            complete_index=numbers(
                OPEN if row.complete_index is None else row.complete_index for row in rows
            ),
            start_ns=numbers(row.start_ns for row in rows),
            end_ns=build_integer_column(row.end_ns for row in rows),
            node=build_coded_column(row.node for row in rows),
            error=build_coded_column(row.error for row in rows),
        )

    def __len__(self) -> int:
        return len(self.process)

    def __getitem__(self, row: int) -> Operation:
        completed = int(self.complete_index[row])
        return Operation(
            process=int(self.process[row]),
            session=int(self.session[row]),
            f=str(self.f.value(row)),
            outcome=OUTCOMES[self.outcome[row]],
            invoke_index=int(self.invoke_index[row]),
            complete_index=None if completed == OPEN else completed,
            key=self.key.value(row),
            argument=self.argument.value(row),
            result=self.result.value(row),
            applied=bool(self.applied[row]),
            version=self.version.value(row),
            node=_to_optional_text(self.node.value(row)),
            start_ns=int(self.start_ns[row]),
            end_ns=self.end_ns.value(row),
            error=_to_optional_text(self.error.value(row)),
        )

    def __iter__(self) -> Iterator[Operation]:
        return (self[row] for row in range(len(self)))

    def take(self, rows: Integers | Booleans) -> History:
        """Return the history of these rows (indices in increasing order, or a mask)."""
        picked = np.flatnonzero(rows) if rows.dtype == np.bool_ else np.asarray(rows, np.int64)
        return take_rows(self, picked)

    def by_key(self) -> Iterator[tuple[Value, History]]:
        """Yield each key with the history of its operations, in the order of first use."""
        rows_by_key = split_by_label(np.arange(len(self)), self.key.codes().items)
        for rows in sorted(rows_by_key, key=lambda rows: int(rows[0])):
            yield self.key.value(int(rows[0])), self.take(rows)

    def is_f(self, name: str) -> Booleans:
        """Return the mask of the operations with this `f`."""
        return self.f.mark_text(name)

    @property
    def took_effect(self) -> Booleans:
        """A mask of the operations that certainly took effect: see `Operation.took_effect`."""
        mask: Booleans = (self.outcome == OK_CODE) & self.applied
        return mask

    @property
    def may_take_effect(self) -> Booleans:
        """A mask of the operations that took effect or may have: see `Operation`."""
        mask: Booleans = (self.outcome == INFO_CODE) | self.took_effect
        return mask

    @property
    def functions(self) -> tuple[str, ...]:
        """The names of the functions that occur."""
        # The counts are requested only because `np.unique` would otherwise import `numpy.ma`.
        codes, _ = np.unique(self.f.items, return_counts=True)
        used_codes = set(codes.tolist())
        return tuple(
            str(from_canonical(quoted_name))
            for code, quoted_name in enumerate(self.f.dictionary)
            if code in used_codes
        )

    def frame(self) -> pd.DataFrame:
        """Return the history as a pandas frame, one operation per row, columns as in `Operation`.

        Values are Python objects; integers with gaps are nullable `Int64`, never floats.
        """
        with using_real_dates():
            import pandas as pd  # noqa: PLC0415 - slow to import, and rarely needed

        def nullable(column: IntegerColumn) -> pd.arrays.IntegerArray:
            return pd.arrays.IntegerArray(column.items.copy(), ~column.present)

        completed = IntegerColumn(self.complete_index, self.complete_index != OPEN)
        return pd.DataFrame(
            {
                "process": self.process,
                "session": self.session,
                "node": pd.Series(list(iterate(self.node)), dtype=object),
                "f": pd.Series(list(iterate(self.f)), dtype=object),
                "key": pd.Series(list(iterate(self.key)), dtype=object),
                "argument": pd.Series(list(iterate(self.argument)), dtype=object),
                "result": pd.Series(list(iterate(self.result)), dtype=object),
                "applied": self.applied,
                "version": nullable(self.version),
                "outcome": pd.Series([OUTCOMES[code].value for code in self.outcome], dtype=object),
                "invoke_index": self.invoke_index,
                "complete_index": nullable(completed),
                "start_ns": self.start_ns,
                "end_ns": nullable(self.end_ns),
                "error": pd.Series(list(iterate(self.error)), dtype=object),
            }
        )

    def validate(self) -> None:
        """Check the rules that every history must follow.

        A completion comes after its invocation; an OK or FAIL operation has one; a process has one
        operation open at a time and none after an operation of unknown outcome; no two events share
        an index.
        Raises: MalformedHistoryError, naming the operation by its invoke_index.
        """
        self._validate_completions()
        self._validate_unique_indexes()
        self._validate_processes()

    def _validate_completions(self) -> None:
        completes_first = self.complete_index <= self.invoke_index
        self._reject_any(np.flatnonzero(completes_first), "it completes before it is invoked")

        lacks_completion = (self.complete_index == OPEN) & (self.outcome != INFO_CODE)
        self._reject_any(np.flatnonzero(lacks_completion), "it has an outcome but no completion")

    def _validate_unique_indexes(self) -> None:
        duplicates = _find_duplicate_indexes(self.invoke_index, self.complete_index)
        if len(duplicates):
            has_duplicate = np.isin(self.invoke_index, duplicates)
            has_duplicate |= np.isin(self.complete_index, duplicates)
            self._reject_any(
                np.flatnonzero(has_duplicate), "two events share its index in the journal"
            )

    def _validate_processes(self) -> None:
        """Check that a process goes on only after its last operation ended with a known outcome."""
        rows_by_process = order_by((self.invoke_index, self.process))
        no_rows = np.zeros(0, np.int64)  # `concatenate` needs at least one array
        overlapping = [no_rows]
        after_unknown = [no_rows]
        for earlier_rows, later_rows in _pair_neighbours(rows_by_process):
            is_same_process = self.process[earlier_rows] == self.process[later_rows]
            is_still_open = self.complete_index[earlier_rows] > self.invoke_index[later_rows]
            is_unknown = self.outcome[earlier_rows] == INFO_CODE
            overlapping.append(later_rows[is_same_process & is_still_open])
            after_unknown.append(later_rows[is_same_process & is_unknown])

        self._reject_any(np.concatenate(overlapping), "its process has another operation open")
        self._reject_any(
            np.concatenate(after_unknown), "its process was retired by an unknown outcome"
        )

    def _reject_any(self, rows: Integers | NDArray[np.intp], message: str) -> None:
        """Raise MalformedHistoryError for the first of these rows, if there are any."""
        if len(rows):
            row = int(np.min(rows))
            description = f"process {self.process[row]} {quoted(str(self.f.value(row)))}: {message}"
            raise MalformedHistoryError(description, operation=int(self.invoke_index[row]))


def _find_duplicate_indexes(invoke_indexes: Integers, complete_indexes: Integers) -> Integers:
    """Return the journal indexes that occur more than once, except for `OPEN`."""
    indexes = np.concatenate([invoke_indexes, complete_indexes])
    indexes.sort()
    indexes = indexes[: np.searchsorted(indexes, OPEN)]  # `OPEN` sorts last
    repeats_previous = indexes[1:] == indexes[:-1]
    duplicates: Integers = indexes[1:][repeats_previous]
    return duplicates


def _pair_neighbours(rows: Integers) -> Iterator[tuple[Integers, Integers]]:
    """Yield rows and their successors, a chunk at a time: [4, 7, 5] gives ([4, 7], [7, 5])."""
    for chunk_start in range(0, len(rows), _OPERATIONS_AT_ONCE):
        # The extra row pairs the last row of this chunk with the first of the next.
        chunk = rows[chunk_start : chunk_start + _OPERATIONS_AT_ONCE + 1]
        yield chunk[:-1], chunk[1:]


def build_history_parts(operations: Iterable[Operation]) -> Iterator[History]:
    """Yield the operations in chunks, as histories that are not validated; at least one chunk.

    Raises: MalformedHistoryError for a number that does not fit into 64 bits.
    """
    remaining = iter(operations)
    may_have_more = True
    while may_have_more:
        chunk = islice(remaining, _OPERATIONS_AT_ONCE)
        try:
            part = History._build_columns(sorted(chunk, key=_INVOKE_INDEX))  # noqa: SLF001
        except OverflowError as error:
            message = "a number of an operation (process, session, version or time) is over 64 bits"
            raise MalformedHistoryError(message) from error
        may_have_more = len(part) == _OPERATIONS_AT_ONCE
        yield part


def join_history_parts(parts: Iterable[History]) -> History:
    """Return the history of the operations of one or more parts, each of which is sorted.

    Raises: MalformedHistoryError when they break a rule of histories.
    """
    history, *others = parts
    if others:
        history = concatenate_tables([history, *others])
        del others  # frees their memory before sorting makes another copy
        history = take_rows(history, np.argsort(history.invoke_index, kind="stable"))
    history.validate()
    return history


def _to_optional_text(value: Value) -> str | None:
    return None if value is None else str(value)
