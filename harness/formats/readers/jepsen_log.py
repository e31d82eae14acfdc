r"""Reads the operations in Jepsen's logs: jepsen.log, history.txt and its terminal output.

Jepsen prints an operation as `PROCESS<TAB>:TYPE<TAB>:F<TAB>VALUE`, followed by `<TAB>ERROR` if
there is one. history.txt has only such lines. In a log they are preceded by the name of the logger,
and by time, level and thread in a format that depends on the version and the test's settings:

    INFO  jepsen.util - 0	:invoke	:read	nil
    INFO [2021-02-23 10:30:56,288] jepsen worker 0 - jepsen.util 0	:invoke	:read	nil
    2024-03-01 10:00:01,000{GMT}	INFO	[jepsen worker 0] jepsen.util: 0	:invoke	:read	nil

Since Jepsen 0.3.12 the logger is `jepsen.print`. Tabs may have become spaces, as in text copied
from a terminal, and colour codes may be left. Porcupine's etcd_NNN.log files have such lines too.
"""

import re
from collections.abc import Iterator
from pathlib import Path

from splitbrain.core.value import Value
from splitbrain.formats.edn_value import find_first_value_end, to_plain_name
from splitbrain.formats.event import NEMESIS, Event, EventType, parse_event_type, parse_process
from splitbrain.formats.event_table import EventTable
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.lines import blocks, decode_line, raise_malformed, require_shallow
from splitbrain.formats.readers.edn import edn_value
from splitbrain.formats.similar_lines import SimilarLines
from splitbrain.formats.transactions import normalize_transaction_fields

_PROCESS = rb"(?:-?\d+|:[\w-]+)"
_TYPE = rb"(?i:invoke|ok|fail|info)"
_LOGGER = rb"[^\n]*?\bjepsen\.(?:util|print)\b(?::\d+)?[\]):]*(?:[ \t]+-)?[ \t]+"
"""Matches the beginning of a log line, up to its message."""

# What may follow the process. A line without a logger must look more clearly like an operation.
_AFTER_LOGGED_PROCESS = rb"[ \t]+(?::|" + _TYPE + rb"[ \t])"
_TAB_AND_KEYWORD = rb"\t[ \t]*:"
_SPACES_AND_TYPE = rb" +:" + _TYPE + rb"[ \t]"
_LEVEL_AND_MESSAGE = rb"I(?i:nfo) *\t(?![ \w-]+\t *(?:nil\b|true\b|false\b|[^ A-Za-z]))"
"""Matches INFO as the level of a log line: no name of an operation and no value follow it."""
_THREE_BARE_COLUMNS = rb"\t *(?!" + _LEVEL_AND_MESSAGE + rb")" + _TYPE + rb" *\t[^\t\n]*\t[^\t\n]*$"
_AFTER_BARE_PROCESS = b"(?:%b|%b|%b)" % (_TAB_AND_KEYWORD, _SPACES_AND_TYPE, _THREE_BARE_COLUMNS)

_LOGGED_LINE = _LOGGER + rb"(?P<logged>" + _PROCESS + _AFTER_LOGGED_PROCESS + rb"[^\n]*)"
_BARE_LINE = rb"(?P<alone>" + _PROCESS + _AFTER_BARE_PROCESS + rb"[^\n]*)"
OPERATION = re.compile(b"^(?:%b|%b)" % (_LOGGED_LINE, _BARE_LINE), re.MULTILINE)
"""Matches a line that describes an operation, which is in the group "logged" or "alone"."""

_COLOURS = re.compile(rb"\x1b\[[0-9;]*[A-Za-z]")
_LIST_SEPARATOR = re.compile(rb"\[\d+( |, ?)\d")
"""Captures the separator between the integers of a vector, as in [1 2] or [1, 2]."""


def jepsen_log_events(path: Path, _: ReaderState) -> Iterator[Event | None]:
    """Yield the events of a log, None for each of the nemesis; skip all other lines."""
    for number, block in blocks(path):
        yield from _read_block(block, path, number)


def jepsen_log_table(path: Path, reader_state: ReaderState) -> EventTable:
    """Return a log's events as a table with a column for each field.

    `SimilarLines` reads a whole block at once if most of its lines are similar, which is several
    times faster than `jepsen_log_events`. Any other block is parsed line by line.
    """
    table = EventTable()
    similar = SimilarLines(
        lambda text, _: _parse_event(_remove_spaces(text), path, 0), _LIST_SEPARATOR, reader_state
    )
    for number, block in blocks(path):
        operations = [
            match["logged"] or match["alone"]
            for match in OPERATION.finditer(_remove_colours(block))
        ]
        if operations and not similar.add(table, _add_spaces(operations)):
            table.add(_read_block(block, path, number))
    return table


def _add_spaces(operations: list[bytes]) -> bytes:
    """Return lines with a space before each column, so that `SimilarLines` recognises integers."""
    return b" " + b"\n ".join(operations).replace(b"\t", b"\t ") + b"\n"


def _remove_spaces(text: str) -> str:
    """Undo `_add_spaces` for one line."""
    return text[1:].replace("\t ", "\t")


def _remove_colours(block: bytes) -> bytes:
    return _COLOURS.sub(b"", block) if b"\x1b" in block else block


def _read_block(block: bytes, path: Path, number: int) -> Iterator[Event | None]:
    """Yield the events of a block whose first line has this number."""
    block = _remove_colours(block)
    begin = 0
    for match in OPERATION.finditer(block):
        number += block.count(b"\n", begin, match.start())
        begin = match.start()
        yield _parse_event(
            decode_line(match["logged"] or match["alone"], path, number), path, number
        )


def _parse_event(text: str, path: Path, line: int) -> Event | None:
    columns = [column.strip() for column in _split_columns(text, path, line)]
    if columns[0] == f":{NEMESIS}":
        return None
    if len(columns) < 4:
        raise_malformed(
            "an operation has process, type, f and value, with tabs or spaces between them",
            path,
            line,
        )

    process, type_name, f, value = columns[:4]
    kind = parse_event_type(type_name.removeprefix(":"), path, line)
    fields: dict[str, Value] = {
        "f": f if f.startswith(":") else f":{f}",
        "value": edn_value(value, path, line),
    }
    error = columns[4] if len(columns) == 5 else None
    if _is_error(kind, fields["value"]):
        error = str(fields["value"])
        fields["value"] = None
    fields = normalize_transaction_fields({**fields, "type": kind.value})
    return Event(
        line=line,
        process=parse_process(edn_value(process, path, line), "process", path, line),
        type=kind,
        f=str(to_plain_name(fields["f"])),
        value=fields["value"],
        error=error,
    )


def _split_columns(text: str, path: Path, line: int) -> list[str]:
    """Split an operation into columns; the error, which is last, may contain tabs and spaces."""
    first, tab, _ = text.partition("\t")
    if tab and " " not in first.strip():
        return text.split("\t", 4)

    # The tabs have become spaces. A value may contain spaces too, so only parsing finds its end.
    words = text.split(maxsplit=3)
    if len(words) < 4:
        return words
    *names, rest = words
    require_shallow(rest, path, line)
    try:
        end = find_first_value_end(rest)
    except ValueError, RecursionError:
        end = len(rest)  # the parser of the value will report the error
    return [*names, rest[:end], rest[end:]] if rest[end:].strip() else [*names, rest]


def _is_error(kind: EventType, value: Value) -> bool:
    """Return whether an unsuccessful event has an error, such as :timed-out, as its value."""
    failed = kind in (EventType.FAIL, EventType.INFO)
    return failed and isinstance(value, str) and value.startswith(":")
