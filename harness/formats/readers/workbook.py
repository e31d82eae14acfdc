"""Reads the table in an Excel workbook."""

import zipfile
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any

from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.value import quoted, quoted_value
from splitbrain.formats.cells import to_integer_if_whole
from splitbrain.formats.event import Event
from splitbrain.formats.event_table import EventTable
from splitbrain.formats.field_names import ReaderState, find_known_columns
from splitbrain.formats.lines import raise_malformed
from splitbrain.formats.readers.spreadsheet import (
    HEADER_SEARCH_ROWS,
    Rows,
    sheet_events,
    sheet_table,
)

UNPACKED_LIMIT_BYTES = 1024**3
"""A sheet has at most a million rows, which take about half of this."""


def workbook_events(path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the events of a workbook, None for each of the nemesis."""
    return sheet_events(_rows(path, reader_state), path, reader_state)


def workbook_table(path: Path, reader_state: ReaderState) -> EventTable | None:
    """Return a workbook's events as columns; None if each of them has to be checked."""
    return sheet_table(_rows(path, reader_state), path, reader_state)


def _rows(path: Path, reader_state: ReaderState) -> Rows:
    """Yield the rows of the first sheet that has a history.

    Raises: MalformedHistoryError for a damaged file, UsageError if openpyxl is not installed.
    """
    try:
        import openpyxl  # noqa: PLC0415 - heavy, and needed for workbooks alone
    except ImportError as error:
        message = f"{path} is an Excel workbook: save it as CSV, or install 'splitbrain[excel]'"
        raise UsageError(message) from error
    try:
        with path.open("rb") as file:
            # zipfile unpacks no more than the sizes that a file declares.
            size = sum(part.file_size for part in zipfile.ZipFile(file).infolist())
            if size > UNPACKED_LIMIT_BYTES:
                limit = f"over the limit of {UNPACKED_LIMIT_BYTES}: save the table as CSV"
                raise_malformed(f"it has {size} bytes when unpacked, {limit}", path)
            book = openpyxl.load_workbook(file, read_only=True, data_only=True)
            sheets = [sheet for sheet in book.worksheets if _has_history(sheet)]
            if len(sheets) > 1:
                first, *others = (quoted_value(sheet.title) for sheet in sheets)
                reader_state.remarks.add(f"only the sheet {first} is read, not {', '.join(others)}")
            for line, row in enumerate(sheets[0].values if sheets else (), start=1):
                yield line, [to_integer_if_whole(cell) for cell in row]
    except HarnessError, MemoryError:
        raise
    except Exception as error:  # noqa: BLE001 - openpyxl passes on whatever its parsers raise
        raise_malformed(f"the Excel workbook cannot be read: {quoted(str(error), 120)}", path)


def _has_history(sheet: Any) -> bool:  # noqa: ANN401 - openpyxl has no types
    sheet.reset_dimensions()  # some programs declare too few rows
    return any(map(find_known_columns, islice(sheet.values, HEADER_SEARCH_ROWS)))
