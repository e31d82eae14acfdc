"""Reads histories in tables: CSV and tab-separated text, and the rows of other formats.

A row is an event (`process`, `type`, `f`, ...) or a whole operation, which has a start and an end.
Alternative column names are accepted, and rows above the header are ignored. Cells are converted
column by column, which is several times as fast as row by row.

`Sheet.of` finds the header and reads the cells. `_to_events` then makes a sheet with one event
in each row. The row of an operation becomes two events:

    process  f     value  start  end         process  type    f     value  time
    1        read  7      10     20     ->   1        invoke  read         10
                                             1        ok      read  7      20

The parameter `reader_state` collects notes for the user, such as which columns were ignored. It
also carries settings for the reader.
"""

import csv
import io
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import date, time, timedelta
from itertools import chain, islice
from pathlib import Path
from typing import Any

from splitbrain.core.value import Value
from splitbrain.formats.cells import (
    EVENT_TYPE_BY_WORD,
    Cell,
    is_infinite_end,
    is_rounded,
    parse_column,
    parse_time_ns,
    parse_type_cell,
)
from splitbrain.formats.event import NEMESIS, Event, build_event, require_int64
from splitbrain.formats.event_table import EventTable
from splitbrain.formats.field_names import (
    NS_PER_UNIT,
    TIMES,
    ReaderState,
    find_known_columns,
    has_operation_columns,
)
from splitbrain.formats.lines import LINE_LIMIT_BYTES, lines, raise_malformed
from splitbrain.formats.operation_names import ALIASES, RESULT_ONLY_OPERATIONS
from splitbrain.formats.pairing import OPERATIONS_WITHOUT_RESULT
from splitbrain.formats.transactions import normalize_transaction_fields

DELIMITERS = ",;\t|"
# How many non-blank lines are searched for a header when the delimiter is detected.
_ROWS_LOOKED_AT = 20
# How many rows are searched for the header when a table is read.
HEADER_SEARCH_ROWS = 1000
_TOTALS = re.compile(r"(?:grand |sub-?)?total|(?:sum|summe|gesamt|average|count)\b", re.IGNORECASE)
"""Matches the first cell of a row with totals below a table."""

_IGNORED = "ignored"
"""The column that has the cells of all columns that are not read, if they are asked for."""

# The words that can state an operation's outcome in a cell, such as "ok" or "timeout".
OUTCOME_WORDS = EVENT_TYPE_BY_WORD.keys() - {"true", "false", ""}

INFINITE_END_NOTE = "an end at infinity or the largest integer means that no answer came"

_REGULAR_TYPES: Mapping[str, set[type]] = {
    "process": {int},
    "f": {str},
    "applied": {bool},
    **{name: {int, type(None)} for name in ("index", "version", "session")},
    **{name: {str, type(None)} for name in ("node", "error")},
}
"""The types in columns whose cells need no further check."""

Row = Sequence[Cell]
Rows = Iterator[tuple[int, Row]]
"""The rows of a table, each with its line."""

_INVOCATION = "invocation"
_COMPLETION = "completion"
_RowEvent = tuple[int, str]
"""The row of an operation, and one of its two sides: `_INVOCATION` or `_COMPLETION`."""


def is_table(begins: bytes) -> bool:
    """Return whether a text has a row of column names near its top."""
    return find_delimiter(begins.decode(errors="replace").splitlines()) is not None


def csv_events(path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the events of a CSV file, with None in place of each event of the nemesis."""
    return sheet_events(read_rows(path), path, reader_state)


def read_rows(path: Path) -> Rows:
    """Yield the rows of a table in text, each with its line."""
    csv.field_size_limit(LINE_LIMIT_BYTES)
    # `newline=None` accepts every kind of line break, also that of old spreadsheets for Mac.
    text = io.StringIO("\n".join([line for _, line in lines(path)]), newline=None)
    delimiter = find_delimiter(text) or ","
    text.seek(0)
    reader = csv.reader(text, delimiter=delimiter)
    try:
        for row in reader:
            yield reader.line_num, row
    except csv.Error as error:
        raise_malformed(f"the table cannot be read: {error}", path, reader.line_num)


def sheet_table(rows: Rows, path: Path, reader_state: ReaderState) -> EventTable | None:
    """Return the events of a table as columns; None if `sheet_events` has to check each of them.

    Both convert cells with `_to_events`. This one skips `build_event` if the types show that it
    would neither change nor refuse anything.
    """
    columns = _to_events(Sheet.of(rows, path, reader_state), reader_state).cells
    f = columns["f"]
    value = columns["value"]
    for row, item in enumerate(value):
        if type(item) in (list, dict):
            # Normalise the spelling of a transaction or a transfer, and fill in a missing `f`.
            named = normalize_transaction_fields(
                {"type": columns["type"][row], "f": f[row], "value": item}
            )
            f[row] = named["f"]
            value[row] = named["value"]
    for name, types in _REGULAR_TYPES.items():
        if not set(map(type, columns.get(name, ()))) <= types:
            return None
    columns["time_ns"] = columns.pop("time")
    table = EventTable()
    return table if table.add_fields(columns) else None


def sheet_events(rows: Rows, path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the events of a table, with None in place of each event of the nemesis."""
    return _build_event_objects(
        _to_events(Sheet.of(rows, path, reader_state), reader_state), reader_state
    )


def record_events(
    records: Sequence[tuple[int, Mapping[str, Value]]], path: Path, reader_state: ReaderState
) -> Iterator[Event | None]:
    """Yield the events of records, each given as a line number and a mapping of fields.

    The values have their types already, so a string such as "7" is not parsed as a CSV cell would
    be.
    """
    header = list(dict.fromkeys(name for _, fields in records for name in fields))
    rows = ((line, [*map(fields.get, header)]) for line, fields in records)
    sheet = Sheet.of(chain([(0, header)], rows), path, reader_state, list)
    return _build_event_objects(_to_events(sheet, reader_state), reader_state)


def _build_event_objects(sheet: Sheet, reader_state: ReaderState) -> Iterator[Event | None]:
    for line, *cells in zip(sheet.lines, *sheet.cells.values(), strict=True):
        row = dict(zip(sheet.cells, cells, strict=True))
        has_value = row.pop("has_value")
        ignored = row.pop(_IGNORED, {})
        fields = {k: v for k, v in row.items() if v is not None or (k == "value" and has_value)}
        event = build_event(normalize_transaction_fields(fields), sheet.path, line, reader_state)
        yield replace(event, ignored=ignored) if event and ignored else event


def find_delimiter(text: Iterable[str]) -> str | None:
    """Return the delimiter that gives a row of column names near the top; None if none does."""
    head = [line for line in islice(text, 10 * _ROWS_LOOKED_AT) if line.strip()][:_ROWS_LOOKED_AT]
    rows = ((mark, row) for mark in DELIMITERS for row in csv.reader(head, delimiter=mark))
    return next((mark for mark, row in rows if find_known_columns(row)), None)


def find_ignored_columns(header: Row, columns: Mapping[str, int]) -> dict[str, int]:
    """Return the index of each column that has a name, and is not among `columns`."""
    named = set(columns.values())
    return {str(cell): i for i, cell in enumerate(header) if cell and i not in named}


@dataclass(slots=True)
class Sheet:
    """The rows below the column names."""

    path: Path
    lines: list[int]
    """The line number of each row."""
    cells: dict[str, list[Any]]
    """The cells of each column, by its name."""

    @classmethod
    def of(
        cls,
        rows: Rows,
        path: Path,
        reader_state: ReaderState,
        values: Callable[[list[Cell]], list[Any]] = parse_column,
    ) -> Sheet:
        """Read the rows of a table. reader_state: gets notes about what is not read.

        values: returns the content of the cells of a column.
        """
        header, columns = _read_header(rows, path)
        unread = find_ignored_columns(header, columns)
        reader_state.ignored_names |= unread.keys()

        padding = [None] * len(header)  # spreadsheets may omit empty cells at the end
        line_numbers = []
        raw_rows: list[Row] = []
        for line, row in rows:
            line_numbers.append(line)
            raw_rows.append(row if len(row) >= len(header) else [*row, *padding])

        def read_column(position: int) -> list[Any]:
            return values([row[position] for row in raw_rows])

        cells = {name: read_column(position) for name, position in columns.items()}
        kept_rows = _find_filled_rows(cells)
        while kept_rows and _is_total(raw_rows[kept_rows[-1]], cells["f"][kept_rows[-1]]):
            totals_row = kept_rows.pop()
            reader_state.remarks.add(f"the totals in line {line_numbers[totals_row]} are not read")

        wants_ignored_cells = reader_state.store_ignored_values is not None
        if wants_ignored_cells and unread:
            ignored_columns = (
                map(_date_to_text, read_column(position)) for position in unread.values()
            )
            ignored_rows = zip(*ignored_columns, strict=True)
            cells[_IGNORED] = [dict(zip(unread, row, strict=True)) for row in ignored_rows]
        return cls(path, line_numbers, cells).take(kept_rows)

    def take(self, rows: Sequence[int]) -> Sheet:
        """Return a sheet with the given rows, in the order of `rows`."""
        cells = {name: [column[i] for i in rows] for name, column in self.cells.items()}
        return Sheet(self.path, [self.lines[i] for i in rows], cells)

    def pop(self, name: str, convert: Callable[[Any, Path, int], Any] | None = None) -> list[Any]:
        """Remove a column and return its cells, converted; all None if there is no such column."""
        cells = self.cells.pop(name, None)
        if cells is None:
            return [None] * len(self.lines)
        if convert is None:
            return cells
        rows = zip(cells, self.lines, strict=True)
        return [None if cell is None else convert(cell, self.path, line) for cell, line in rows]

    def pop_times(self, name: str) -> list[int | None]:
        """Remove a column of times and return them in nanoseconds, by the unit in its name."""
        unit = next((unit for unit in NS_PER_UNIT if name + unit in self.cells), "")
        return self.pop(
            name + unit, lambda cell, path, line: parse_time_ns(cell, name, unit, path, line)
        )


def _read_header(rows: Rows, path: Path) -> tuple[Row, dict[str, int]]:
    """Consume the rows up to the header. Return it, and the position of each known column."""
    for _, header in islice(rows, HEADER_SEARCH_ROWS):
        if columns := find_known_columns(header):
            break
    else:
        other = "or process, f, start and end if a row is an operation"
        raise_malformed(
            f"no header row has the columns process, type, f and value, {other}", path, 1
        )
    return header, columns


def _find_filled_rows(cells: Mapping[str, list[Any]]) -> list[int]:
    """Return the rows that have a value in any of these columns."""
    rows = zip(*cells.values(), strict=True)
    return [index for index, row in enumerate(rows) if row.count(None) < len(row)]


def _to_events(sheet: Sheet, reader_state: ReaderState) -> Sheet:
    """Return a table with the fields of events as columns, and an event in each row.

    The column `has_value` says whether the event has a value.
    """
    has_operations = has_operation_columns(sheet.cells)
    _clear_infinite_ends(sheet, reader_state)
    _refuse_rounded_numbers(sheet)
    start, end, event_times = map(sheet.pop_times, TIMES)
    _convert_dates_to_text(sheet)
    if has_operations:
        return _split_into_events(sheet, start, end, reader_state)
    return _convert_event_rows(sheet, event_times)


def _clear_infinite_ends(sheet: Sheet, reader_state: ReaderState) -> None:
    for name in sheet.cells.keys() & {f"end{unit}" for unit in NS_PER_UNIT}:
        if any(map(is_infinite_end, sheet.cells[name])):
            sheet.cells[name] = [
                None if is_infinite_end(cell) else cell for cell in sheet.cells[name]
            ]
            reader_state.remarks.add(INFINITE_END_NOTE)


def _refuse_rounded_numbers(sheet: Sheet) -> None:
    for name, column in sheet.cells.items():
        for cell in dict.fromkeys(cell for cell in column if type(cell) in (str, float)):
            if is_rounded(cell):
                what = f"a spreadsheet rounded the {name} {cell}: format the column as text"
                raise_malformed(what, sheet.path, sheet.lines[column.index(cell)])


def _convert_dates_to_text(sheet: Sheet) -> None:
    for name, column in sheet.cells.items():
        if any(issubclass(kind, (date, time, timedelta)) for kind in set(map(type, column))):
            sheet.cells[name] = [_date_to_text(cell) for cell in column]


def _convert_event_rows(sheet: Sheet, event_times: list[int | None]) -> Sheet:
    """Return the events of a table in which each row is one.

    The column `outcome` overrides the type ok, and `result` overrides the value of a completion.
    """
    kinds = [kind or "info" for kind in sheet.pop("type", parse_type_cell)]
    outcomes = sheet.pop("outcome", parse_type_cell)
    has_values = "value" in sheet.cells
    values = sheet.pop("value")
    results = sheet.pop("result")
    reported = [
        value if kind == "invoke" or result is None else result
        for kind, value, result in zip(kinds, values, results, strict=True)
    ]
    sheet.cells |= {
        "type": [
            outcome if outcome and kind == "ok" else kind
            for kind, outcome in zip(kinds, outcomes, strict=True)
        ],
        "value": reported,
        "has_value": [has_values or value is not None for value in reported],
        "time": event_times,
    }
    return sheet


def _split_into_events(
    sheet: Sheet, start: list[int | None], end: list[int | None], reader_state: ReaderState
) -> Sheet:
    """Return the events of a table in which each row is an operation."""
    cells = sheet.cells
    if "invoke" in (
        EVENT_TYPE_BY_WORD.get(str(cell).strip().lower()) for cell in cells.get("type", ())
    ):
        message = "a row is an event, which has a `time`, or an operation, with `start` and `end`"
        raise_malformed(f"{message}: leave out the other columns", sheet.path, sheet.lines[0])
    _require_times(sheet, start, end)
    outcomes = pop_outcomes(sheet)
    values = _pop_values(sheet, reader_state)

    # Events are ordered by the table's own indexes if it has them, and else later by their times.
    has_indexes = "invoke_index" in cells
    reader_state.needs_time_order = not has_indexes
    invoke_index = sheet.pop("invoke_index", _parse_index)
    complete_index = sheet.pop("complete_index", _parse_index)
    rows_by_start = sorted(range(len(start)), key=lambda row: start[row] or 0)
    if not has_indexes:
        # A process has one operation at a time, so close those that it gave up, as unknown.
        for row in _find_abandoned_rows(cells["process"], end, rows_by_start):
            end[row] = start[row]
            outcomes[row] = "info"

    # A note is a row without process and `f`. It becomes a single event of type info.
    is_note = [
        f is None and process is None
        for f, process in zip(cells["f"], cells["process"], strict=True)
    ]
    events: list[_RowEvent] = []
    for row in rows_by_start:
        events.append((row, _INVOCATION))
        has_ended = end[row] is not None or complete_index[row] is not None
        if has_ended and not is_note[row]:
            events.append((row, _COMPLETION))
    if has_indexes:
        indexes = dict(zip(events, _pick_cells(events, invoke_index, complete_index), strict=True))
        events.sort(key=lambda event: indexes[event] or 0)

    opening_types = ["info" if note else "invoke" for note in is_note]
    event_sheet = sheet.take([row for row, _ in events])
    event_sheet.cells |= {
        "type": _pick_cells(events, opening_types, outcomes),
        "value": _pick_cells(events, values.arguments, values.answers),
        "has_value": _pick_cells(events, values.has_argument, values.has_answer),
        "time": _pick_cells(events, start, end),
        "index": _pick_cells(events, invoke_index, complete_index),
    }
    return event_sheet


def _pick_cells(
    events: Sequence[_RowEvent], at_invocation: Sequence[Any], at_completion: Sequence[Any]
) -> list[Any]:
    """Return for each event the cell of its row, from the column for its side."""
    return [
        at_completion[row] if side == _COMPLETION else at_invocation[row] for row, side in events
    ]


def _find_abandoned_rows(
    processes: Sequence[Cell], end: Sequence[int | None], rows_by_start: Sequence[int]
) -> list[int]:
    """Return the operations that have no end, although their process went on to another."""
    last_rows = {str(processes[row]): row for row in rows_by_start}
    return [
        row
        for row, process in enumerate(processes)
        if end[row] is None and last_rows[str(process)] != row
    ]


@dataclass(frozen=True, slots=True, kw_only=True)
class _OperationValues:
    """For each row, the value of its invocation (argument) and of its completion (answer).

    The flags tell a value that is null from one that the table does not give.
    """

    arguments: list[Any]
    has_argument: list[bool]
    answers: list[Any]
    has_answer: list[bool]


def _pop_values(sheet: Sheet, reader_state: ReaderState) -> _OperationValues:
    """Remove the columns `value` and `result`, and divide their cells between the two events.

    For example:

        f      value  result            argument  answer
        write  7      (empty)      ->   7         7
        read          7            ->             7
        read   7      (no column)  ->             7
    """
    # `ALIASES` gives the standard name of an operation. Read-like ones, such as `read` and
    # `dequeue`, have a result but no argument.
    names = [ALIASES.get(str(f), f) for f in sheet.cells["f"]]
    is_read_like = [name in RESULT_ONLY_OPERATIONS for name in names]
    has_value_column = "value" in sheet.cells
    has_result_column = "result" in sheet.cells
    values = sheet.pop("value")
    results = sheet.pop("result")

    if has_result_column:
        # An operation such as a write, whose result is empty, repeats its argument.
        arguments = values
        answers = [
            result if reads or result is not None else value
            for value, result, reads in zip(values, results, is_read_like, strict=True)
        ]
    else:
        # The only value of a read is its result.
        arguments = [
            None if reads else value for value, reads in zip(values, is_read_like, strict=True)
        ]
        answers = values

    # An empty cell normally means null. But without a column `value`, the table does not say what
    # a write with an empty result wrote, and without `result` too, it gives no answers at all.
    # Such answers are marked as missing, unless they may come from elsewhere: `--field` may take
    # them from an unread column, or the user's own model or checker judges the history.
    may_be_elsewhere = bool(reader_state.ignored_names) or reader_state.for_own_code
    if has_value_column or may_be_elsewhere:
        has_answer = [True] * len(names)
    else:
        has_answer = [
            has_result_column and (answer is not None or name != "write")
            for name, answer in zip(names, answers, strict=True)
        ]
    return _OperationValues(
        arguments=arguments,
        has_argument=[has_value_column or reads for reads in is_read_like],
        answers=answers,
        has_answer=has_answer,
    )


def _require_times(sheet: Sheet, start: list[int | None], end: list[int | None]) -> None:
    """Refuse an operation that has no place in the order: any guess could hide an anomaly."""
    cells = sheet.cells
    order_name = "invoke_index" if "invoke_index" in cells else "start"
    order_cells = cells.get("invoke_index", start)
    for row, (line, begun, ended) in enumerate(zip(sheet.lines, start, end, strict=True)):
        if (
            order_cells[row] is None
            and cells["f"][row] is not None
            and cells["process"][row] not in (NEMESIS, f":{NEMESIS}")
        ):
            raise_malformed(
                f"the operation has no {order_name}: fill it in, or remove the row",
                sheet.path,
                line,
            )
        if begun is not None and ended is not None and ended < begun:
            raise_malformed("the operation ends before it starts", sheet.path, line)


def pop_outcomes(sheet: Sheet) -> list[str]:
    """Return the outcome of each operation, and remove the cells that state it.

    Outcomes come from the first of these that applies:

    1. The column `outcome` or `type`.
    2. The column `result`, if it has only words such as "ok", and is not empty for all reads.
    3. A single cell of `result` that has such a word.
    4. The column `error`: an operation with an error has an unknown outcome, and any other is ok.

    If all reads leave `result` empty while other operations use it, what the reads returned is
    taken to be in `value`, and is moved to `result`:

        f      value  result         value  result  outcome
        write  7      timeout   ->   7              info
        read   7                            7       ok
    """
    cells = sheet.cells
    result_words = {str(cell).lower() for cell in cells.get("result", ()) if cell is not None}
    outcome_columns = ["outcome", "type"]
    if result_words:
        reads = [row for row, f in enumerate(cells["f"]) if ALIASES.get(str(f), f) == "read"]
        if reads and all(cells["result"][row] is None for row in reads):
            _move_values_to_results(cells, reads)
        elif result_words <= OUTCOME_WORDS:
            outcome_columns.append("result")

    for name in outcome_columns:
        if name in cells:
            return [outcome or "info" for outcome in sheet.pop(name, parse_type_cell)]

    errors = cells.get("error", [None] * len(sheet.lines))
    outcomes = ["info" if error else "ok" for error in errors]
    if result_words & OUTCOME_WORDS:
        _move_results_to_outcomes(cells, outcomes)
    return outcomes


def _move_values_to_results(cells: Mapping[str, list[Any]], rows: Sequence[int]) -> None:
    """Move what these reads returned from the column `value` to `result`."""
    if "value" not in cells:
        return
    for row in rows:
        cells["result"][row] = cells["value"][row]
        cells["value"][row] = None


def _move_results_to_outcomes(cells: Mapping[str, list[Any]], outcomes: list[str]) -> None:
    """Move each result such as "timeout" to `outcomes`, unless it may be data that was read."""
    written_texts = {cell for cell in cells.get("value", ()) if type(cell) is str}
    for row, result in enumerate(cells["result"]):
        word = str(result).lower()
        if word not in OUTCOME_WORDS:
            continue
        f = cells["f"][row]
        returns_nothing = ALIASES.get(str(f), f) in OPERATIONS_WITHOUT_RESULT
        may_be_data = EVENT_TYPE_BY_WORD[word] == "ok" or result in written_texts
        if returns_nothing or not may_be_data:
            outcomes[row] = EVENT_TYPE_BY_WORD[word]
            cells["result"][row] = None


def _parse_index(cell: Any, path: Path, line: int) -> int:  # noqa: ANN401
    return require_int64(cell, "index", path, line)


def _date_to_text(cell: Cell) -> Value:
    """Return a date or time of a workbook as text."""
    if isinstance(cell, timedelta):
        return str(cell)
    return cell.isoformat() if isinstance(cell, (date, time)) else cell


def _is_total(row: Row, f: Cell) -> bool:
    """Return whether a row names no operation, and begins with a word such as "Total"."""
    if type(f) is str:
        return False
    return isinstance(row[0], str) and _TOTALS.match(row[0].strip()) is not None
