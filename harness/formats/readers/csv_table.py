"""The fast reader of CSV: Arrow for large and regular files, and `spreadsheet` for the others."""

import csv
from contextlib import suppress
from itertools import islice
from pathlib import Path

from splitbrain.formats.event_table import EventTable
from splitbrain.formats.field_names import ReaderState, find_known_columns
from splitbrain.formats.lines import lines
from splitbrain.formats.readers.spreadsheet import (
    HEADER_SEARCH_ROWS,
    find_delimiter,
    find_ignored_columns,
    read_rows,
    sheet_table,
)
from splitbrain.formats.readers.table_columns import (
    IrregularTableError,
    build_events,
    require_regular,
)

_ARROW_FROM_BYTES = 200_000
"""A smaller file is read in less time than Arrow is imported."""


def csv_table(path: Path, reader_state: ReaderState) -> EventTable | None:
    """Return the events of a CSV file as columns; None if each of them has to be checked."""
    if path.is_file() and path.stat().st_size >= _ARROW_FROM_BYTES:
        with suppress(IrregularTableError, OverflowError, csv.Error):
            return _read_with_arrow(path, reader_state)
    return sheet_table(read_rows(path), path, reader_state)


def _read_with_arrow(path: Path, reader_state: ReaderState) -> EventTable:
    from splitbrain.formats.readers.csv_columns import read_columns  # noqa: PLC0415 - heavy

    head = [f"{line}\n" for _, line in islice(lines(path), HEADER_SEARCH_ROWS)]
    require_regular(not any("\r" in line for line in head))
    delimiter = find_delimiter(head) or ","
    reader = csv.reader(head, delimiter=delimiter)
    header: list[str] = next(filter(find_known_columns, reader), [])
    require_regular(reader.line_num < len(head))

    positions = find_known_columns(header)
    require_regular(positions.keys().isdisjoint({"invoke_index", "complete_index"}))
    table = read_columns(
        path, positions, delimiter=delimiter, width=len(header), header_line=reader.line_num
    )
    reader_state.ignored_names.update(find_ignored_columns(header, positions))
    return build_events(table, reader_state)
