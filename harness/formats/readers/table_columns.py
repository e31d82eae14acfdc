"""Makes events of the rows of a table, working on whole columns.

This is a fast path for the reader `spreadsheet`, which defines what rows mean. It raises
`IrregularTableError` for rare forms, such as notes between the rows or processes with names.

A row is either one event, or a whole operation that becomes two events. For n operations, arrays
of length 2n are built first: row r has its invocation at index r, and its completion at n + r.

    process  f      value  start  end      events
    0        write  5      10     30       invoke write 5 at 10, ok write 5 at 30
    1        read   5      20     40       invoke read null at 20, ok read 5 at 40

`build_events` is the entry point.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    ObjectColumn,
    build_blank_coded_column,
    build_blank_column,
    build_coded_column,
    build_column,
    build_integer_column,
    iterate,
    order_by,
    take_rows,
)
from splitbrain.core.value import Value, from_canonical
from splitbrain.formats.cells import parse_type_cell
from splitbrain.formats.event import NEMESIS
from splitbrain.formats.event_table import (
    EVENT_TYPE_CODES,
    Events,
    EventTable,
    compact_values,
    join_values,
)
from splitbrain.formats.field_names import ReaderState, has_operation_columns
from splitbrain.formats.operation_names import ALIASES, RESULT_ONLY_OPERATIONS
from splitbrain.formats.readers.spreadsheet import (
    INFINITE_END_NOTE,
    OUTCOME_WORDS,
    Sheet,
    pop_outcomes,
)
from splitbrain.formats.transactions import TRANSACTION, normalize_transaction_fields

CODED_COLUMNS = ("f", "type", "outcome", "node", "error", "applied")
"""The columns that have few distinct values, and are kept as codes."""

Types = NDArray[np.int8]

_INVOKE = EVENT_TYPE_CODES["invoke"]
_OK = EVENT_TYPE_CODES["ok"]
_INFO = EVENT_TYPE_CODES["info"]


class IrregularTableError(Exception):
    """The slower reader `spreadsheet` must take over, to read the table or report its error."""


def require_regular(condition: bool | np.bool_) -> None:
    """Raise IrregularTableError unless a condition holds."""
    if not condition:
        raise IrregularTableError


@dataclass(slots=True)
class TableColumns:
    """The converted cells of a table."""

    path: Path
    columns: dict[str, Column] = field(default_factory=dict)
    """Codes for `CODED_COLUMNS`, else integers or objects. Times are in nanoseconds, and named
    without a unit. The process is missing in the rows of the nemesis."""
    may_be_nested: bool = False
    """Whether a cell may hold a map or a list of lists."""
    has_infinite_end: bool = False
    """Whether an end was removed because it means "never"."""

    def __len__(self) -> int:
        return len(self.columns["f"])

    def get(self, name: str) -> Column:
        """Return a column, which is blank if the table lacks it."""
        return self.columns.get(name, build_blank_column(len(self)))

    def get_integers(self, name: str) -> IntegerColumn:
        """Return a column that must hold integers, as `items` with a mask `present`."""
        column = self.get(name)
        if not isinstance(column, IntegerColumn):
            raise IrregularTableError
        return column

    def get_words(self, name: str) -> tuple[list[Value], NDArray[np.int32]]:
        """Return the distinct values of a column, and each row's index among them.

        The values end with None, which is what the index -1 of an empty cell selects.
        """
        column = (
            self.columns[name].codes()
            if name in self.columns
            else build_blank_coded_column(len(self))
        )
        return [*map(from_canonical, column.dictionary), None], column.items

    def map_words(self, name: str, convert: Callable[[Any], object]) -> NDArray[Any]:
        """Return `convert` of each cell of a column, calling it once for each distinct one."""
        words, codes = self.get_words(name)
        converted: NDArray[Any] = np.array([convert(word) for word in words]).take(codes)
        return converted

    def read_types(self, name: str, default: int) -> Types:
        """Return the types of events that a column names. default: for empty cells."""

        def convert(word: Value) -> np.int8:
            return np.int8(
                default if word is None else EVENT_TYPE_CODES[parse_type_cell(word, self.path, 0)]
            )

        return self.map_words(name, convert)

    def is_function(self, *names: str) -> Booleans:
        """Return a mask of the rows whose `f` is one of these names or an alias."""
        return self.map_words("f", lambda f: ALIASES.get(f, f) in names)


@dataclass(frozen=True, slots=True, kw_only=True)
class _RowEvents:
    """For each event its row, and the fields that are not simply cells of that row."""

    row: Integers
    type: Types
    value: Column
    has_value: Booleans
    """Whether the table states a value for the event. That value may be null."""
    time_ns: IntegerColumn


def number_processes(values: Sequence[Any]) -> IntegerColumn:
    """Return a column of process numbers, with an empty cell for each row of the nemesis."""
    require_regular(all(type(value) is int or value == NEMESIS for value in values))
    return build_integer_column([None if value == NEMESIS else value for value in values])


def build_events(table: TableColumns, reader_state: ReaderState) -> EventTable:
    """Return the events of a table. Notes on it are added to `reader_state`."""
    edn_transaction = f":{TRANSACTION}"
    require_regular(table.map_words("f", lambda f: type(f) is str and f != edn_transaction).all())
    require_regular(
        table.map_words("applied", lambda flag: flag is None or type(flag) is bool).all()
    )
    has_operations = has_operation_columns(table.columns)
    events = _split_operations(table, reader_state) if has_operations else _read_events(table)

    # The events of the nemesis, which have no process number, are only counted.
    event_table = EventTable()
    is_of_client = table.get_integers("process").present[events.row]
    event_table.nemesis_event_count = int(np.count_nonzero(~is_of_client))
    if event_table.nemesis_event_count:
        events = take_rows(events, np.flatnonzero(is_of_client))
    event_table.add_block(_add_cells(events, table))

    if has_operations:
        reader_state.needs_time_order = True
    if table.has_infinite_end:
        reader_state.remarks.add(INFINITE_END_NOTE)
    return event_table


def _read_events(table: TableColumns) -> _RowEvents:
    """Return the events of a table in which each row is one."""
    types = table.read_types("type", _INFO)
    values = table.get("value")

    # A completion takes its value from `result` if that cell is filled. If its type is ok, the
    # column `outcome` may name another one.
    if "result" in table.columns:
        results = table.get("result")
        values = _choose((types != _INVOKE) & _find_present(results), results, values)
    if "outcome" in table.columns:
        types = np.where(types == _OK, table.read_types("outcome", _OK), types)

    has_value = np.ones(len(table), np.bool_) if "value" in table.columns else _find_present(values)
    return _RowEvents(
        row=np.arange(len(table)),
        type=types,
        value=values,
        has_value=has_value,
        time_ns=table.get_integers("time"),
    )


def _split_operations(table: TableColumns, reader_state: ReaderState) -> _RowEvents:
    """Return the events of a table in which each row is an operation."""
    start = table.get_integers("start")
    end = table.get_integers("end")
    ends_before_start = end.present & (end.items < start.items)
    require_regular(start.present.all() and not ends_before_start.any())
    require_regular((table.read_types("type", _INFO) != _INVOKE).all())
    table.columns.pop("index", None)
    outcomes = _read_outcomes(table)
    values, has_value = _split_values(table, reader_state)

    # An operation without an end was given up if its process went on. It then gets a completion of
    # type info at the time of its start.
    rows_by_start = order_by((start.items,))
    has_completion = end.present
    if not has_completion.all():
        has_completion = has_completion | _find_rows_with_successor(
            table.get_integers("process"), rows_by_start
        )
    types = np.concatenate([np.full(len(table), _INVOKE), np.where(end.present, outcomes, _INFO)])
    times = np.concatenate([start.items, np.where(end.present, end.items, start.items)])

    event_order = _interleave_events(rows_by_start, has_completion)
    return _RowEvents(
        row=event_order % len(table),
        type=types.astype(np.int8)[event_order],
        value=values.take(event_order),
        has_value=has_value[event_order],
        time_ns=IntegerColumn(times[event_order], np.ones(len(event_order), np.bool_)),
    )


def _interleave_events(rows: Integers, has_completion: Booleans) -> Integers:
    """Return the index of each row's invocation, followed by that of its completion if it has one.

    The rows [1, 0] give [1, 3, 0, 2], or [1, 3, 0] if row 0 has no completion.
    """
    no_event = -1
    completions = np.where(has_completion[rows], rows + len(rows), no_event)
    in_turn = np.stack([rows, completions], axis=1).ravel()
    event_order: Integers = in_turn[in_turn != no_event]
    return event_order


def _read_outcomes(table: TableColumns) -> Types:
    """Return the outcome of each operation, and remove outcomes from the column `result`.

    Usually the column `outcome` or `type` names it. Without either, an operation is ok unless it
    has an error, which makes its outcome unknown.
    """
    if _has_unusual_results(table):
        return _read_outcomes_cell_by_cell(table)
    for name in ("outcome", "type"):
        if name in table.columns:
            return table.read_types(name, _INFO)
    return table.map_words("error", lambda error: np.int8(_INFO if error else _OK))


def _read_outcomes_cell_by_cell(table: TableColumns) -> Types:
    """Let `pop_outcomes` find the outcomes, and adopt its changes to `value` and `result`."""
    names = table.columns.keys() & {"f", "value", "result", "outcome", "type", "error"}
    cells = {name: list(iterate(table.get(name))) for name in names}
    unknown_lines = [0] * len(table)
    outcomes = pop_outcomes(Sheet(table.path, unknown_lines, cells))

    del table.columns["result"]  # it comes back below, unless it held only outcomes
    for name in cells.keys() & {"value", "result"}:
        table.columns[name] = compact_values(cells[name])
    return np.array([EVENT_TYPE_CODES[outcome] for outcome in outcomes], np.int8)


def _has_unusual_results(table: TableColumns) -> bool:
    """Return whether the column `result` may name outcomes, or is empty for all reads."""
    results = table.get("result")
    if isinstance(results, ObjectColumn):
        texts = {result for result in results if type(result) is str}
        if not OUTCOME_WORDS.isdisjoint(map(str.lower, texts)):
            return True

    has_result = _find_present(results)
    is_read = table.is_function("read")
    return bool(has_result.any() and is_read.any() and not has_result[is_read].any())


def _split_values(table: TableColumns, reader_state: ReaderState) -> tuple[Column, Booleans]:
    """Return `value` and `has_value` of all invocations, followed by those of all completions.

    An invocation has the argument, and a completion the answer. They come from these columns:

        operation                     argument  answer
        read, in a table with result  value     result
        read, in a table without      (null)    value
        any other                     value     result if that cell is filled, or else value

    Operations that only return something, such as dequeue, count as reads.
    """
    is_read_like = table.is_function(*RESULT_ONLY_OPERATIONS)

    if "result" in table.columns:
        arguments = table.get("value")
        results = table.get("result")
        answers = _choose(is_read_like | _find_present(results), results, arguments)
        has_answer = _find_present(answers) | ~table.is_function("write")
    else:
        answers = table.get("value")
        arguments = _choose(is_read_like, build_blank_column(len(table)), answers)
        has_answer = np.zeros(len(table), np.bool_)

    # A missing answer may be in an ignored column, which `--field` can name as the value. And the
    # user's own model or checker may not need one.
    if reader_state.ignored_names or reader_state.for_own_code:
        has_answer[:] = True

    # Without the column `value`, only reads have their argument, since they need none.
    has_value = np.concatenate([is_read_like, has_answer])
    if "value" in table.columns:
        has_value[:] = True  # an empty cell in that column is the value null
    return join_values([arguments, answers]), has_value


def _find_rows_with_successor(process: IntegerColumn, order: Integers) -> Booleans:
    """Return a mask of the rows that are not the last of their process in this order."""
    rows_backwards = order[::-1]
    _, first_occurrences = np.unique(process.codes().items[rows_backwards], return_index=True)
    is_followed = np.ones(len(order), np.bool_)
    is_followed[rows_backwards[first_occurrences]] = False
    return is_followed


def _add_cells(events: _RowEvents, table: TableColumns) -> Events:
    """Return the events with the other cells of their rows."""
    rows = events.row

    def take_integers(name: str) -> IntegerColumn:
        return (
            table.get_integers(name).take(rows)
            if name in table.columns
            else build_blank_column(len(rows))
        )

    f = _take_texts(table, "f", rows)
    keys = table.get("key")
    return Events(
        process=table.get_integers("process").items[rows],
        type=events.type,
        f=f,
        value=_normalize_values(events, f) if table.may_be_nested else events.value,
        has_value=events.has_value,
        key=build_column(list(keys.take(rows)))
        if isinstance(keys, ObjectColumn)
        else take_integers("key"),
        time_ns=events.time_ns,
        index=take_integers("index"),
        node=_take_texts(table, "node", rows),
        error=_take_texts(table, "error", rows),
        version=take_integers("version"),
        session=take_integers("session"),
        applied=table.map_words("applied", lambda flag: flag is not False)[rows],
    )


def _take_texts(table: TableColumns, name: str, rows: Integers) -> CodedColumn:
    """Return a column's cells in the given rows, as a coded column of texts.

    Its dictionary has only the texts that occur in these rows, in the order of their first use.
    """
    if name not in table.columns:
        return build_blank_coded_column(len(rows))
    words, codes = table.get_words(name)
    require_regular({type(word) for word in words} <= {str, int, bool, type(None)})
    codes = codes[rows]

    used_codes = _list_by_first_use(codes, len(words))
    used_words = [words[code] for code in used_codes.tolist()]
    texts = build_coded_column([None if word is None else str(word) for word in used_words])
    position_by_code = np.zeros(len(words), np.int64)
    position_by_code[used_codes] = np.arange(len(used_codes))
    return texts.take(position_by_code[codes])


def _list_by_first_use(codes: NDArray[np.int32], code_count: int) -> Integers:
    """Return the distinct codes in the order in which they first occur: [2, 0, 2] gives [2, 0]."""
    never = len(codes)
    first_use = np.full(code_count, never)
    np.minimum.at(first_use, codes, np.arange(len(codes)))
    return np.argsort(first_use)[: np.count_nonzero(first_use != never)]


def _normalize_values(events: _RowEvents, f: CodedColumn) -> Column:
    """Return the values with the usual names in transactions and transfers."""
    type_names = list(EVENT_TYPE_CODES)
    values = list(iterate(events.value))
    for row, value in enumerate(values):
        if type(value) in (list, dict):
            fields = {"type": type_names[events.type[row]], "f": f.value(row), "value": value}
            values[row] = normalize_transaction_fields(fields)["value"]
    return compact_values(values, f)


def _find_present(column: Column) -> Booleans:
    if isinstance(column, IntegerColumn):
        return column.present
    return np.array([value is not None for value in iterate(column)], np.bool_)


def _choose(mask: Booleans, chosen: Column, other: Column) -> Column:
    """Return the values of `chosen` where the mask is set, and elsewhere those of `other`."""
    rows = np.arange(len(mask))
    return join_values([chosen, other]).take(np.where(mask, rows, rows + len(mask)))
