"""Reads events in JSON: one per line, in an array, or over several lines each.

An event is an object with process, type, f and other fields:

`{"process":0,"type":"invoke|ok|fail|info","f":"read|write|cas|...","key":null,"value":...,
"time":ns}`; a cas has the value [old, new]. Optional: session, node, error, version, index, and
"applied": false in an ok event for a precondition that was refused. The first line may be a header
that says how to judge the rest (`header`). An object may wrap an array of events:
`{"test": "bank", "events": [...]}`.
"""

import json
import math
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from contextlib import suppress
from io import BytesIO
from itertools import chain
from operator import attrgetter
from pathlib import Path
from typing import Any, Literal

import msgspec

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.value import Value, quoted, quoted_value, require_value
from splitbrain.formats.event import Event, build_event, normalize_type_field
from splitbrain.formats.event_table import EventTable
from splitbrain.formats.field_names import (
    F_NAMES,
    PROCESS_NAMES,
    ReaderState,
    normalize_field_names,
    to_snake_case,
)
from splitbrain.formats.header import START as HEADER
from splitbrain.formats.lines import blocks, decode_line, lines, raise_malformed, require_shallow
from splitbrain.formats.readers.extra_fields import ExtraFields
from splitbrain.formats.similar_lines import SimilarLines
from splitbrain.formats.transactions import normalize_transaction_fields
from splitbrain.util.text_files import why_no_json

_REASON_SHOWN = 120
_FIELDS_COUNTED = 20
_ONE_A_LINE = "an event is a JSON object, one a line"
_LIST_SEPARATOR = re.compile(rb"\[\d+(, ?)\d")
"""Matches two integers of a list."""


def json_events(path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the events of a file, None for each of the nemesis.

    reader_state: records unusual field names.
    """
    for line, text in lines(path):
        if text.strip() and not (line == 1 and text.startswith(HEADER)):
            yield parse_json_event(text, path, line, reader_state)


def parse_json_event(text: str, path: Path, line: int, reader_state: ReaderState) -> Event | None:
    """Return the event that a JSON object describes, None for one of the nemesis."""
    fields = normalize_type_field(json_object(text, path, line))
    fields = normalize_transaction_fields(normalize_field_names(fields, reader_state))
    return build_event(fields, path, line, reader_state)


def json_table(path: Path, reader_state: ReaderState) -> EventTable:
    """Return the events of a file as columns, several times as fast as `json_events`.

    Each block of lines is read by the fastest of these methods that works:

    1. `SimilarLines`, if most lines differ only in their integers.
    2. `_add_ordinary`, if all lines have the usual fields and simple values.
    3. The same two again, after removing the fields that are not read.
    4. `parse_json_event`, line by line.

    The blocks of a file are alike, so after a block that needed step 3, the next one begins there.

    Raises: MalformedHistoryError as `json_events`, though not always for the first invalid line.
    """
    table = EventTable()

    def read_line(text: str, line_state: ReaderState) -> Event | None:
        return parse_json_event(text.rstrip("\r"), path, 0, line_state)

    extra_fields = ExtraFields(path, read_line, reader_state)
    similar = SimilarLines(read_line, _LIST_SEPARATOR, reader_state)
    similar_when_reduced = SimilarLines(read_line, _LIST_SEPARATOR, reader_state)

    def add_unchanged(block: bytes) -> bool:
        return similar.add(table, block) or _add_ordinary(table, block)

    def add_reduced(block: bytes) -> bool:
        reduced = extra_fields.remove(block)
        if not reduced:
            return False
        return similar_when_reduced.add(table, reduced) or _add_ordinary(table, reduced)

    first, second = add_unchanged, add_reduced
    for number, block in blocks(path, header=HEADER):
        if first(block):
            continue
        if second(block):
            first, second = second, first
            continue

        texts = enumerate(block.split(b"\n"), start=number)
        decoded = ((line, decode_line(text, path, line)) for line, text in texts)
        table.add(
            parse_json_event(text, path, line, reader_state)
            for line, text in decoded
            if text.strip()
        )
    return table


class _Line(msgspec.Struct, gc=False, forbid_unknown_fields=True):
    """A regular event. A block with any other field or type is left to `parse_json_event`."""

    process: int | Literal["nemesis"]
    type: Literal["invoke", "ok", "fail", "info"]
    f: str
    key: Any = msgspec.UNSET
    value: Any = msgspec.UNSET
    time: int | msgspec.UnsetType | None = msgspec.UNSET
    index: int | msgspec.UnsetType | None = msgspec.UNSET
    node: str | msgspec.UnsetType | None = msgspec.UNSET
    error: str | msgspec.UnsetType | None = msgspec.UNSET
    version: int | msgspec.UnsetType | None = msgspec.UNSET
    session: int | msgspec.UnsetType | None = msgspec.UNSET
    applied: bool | msgspec.UnsetType = msgspec.UNSET


_decoder = msgspec.json.Decoder(_Line)
_HIDES_NAME_END = (b"\\", b" :", b"\t:", b"\r:")
"""With an escape, or a blank before a colon, counting `":` does not give the number of fields."""

_SAMPLE = 100
_RENAMED_COLUMNS = {"time": "time_ns"}
"""Column names of fields, if they differ."""

_DEFAULTS = {"applied": True}
"""Default values of missing fields, if they are not null."""

Columns = dict[str, list[Any]]


def _add_ordinary(table: EventTable, block: bytes) -> bool:
    """Decode a block of lines as a whole; return False if it must be read line by line.

    A duplicate field is an error, but the parser silently keeps the last one. To detect that, the
    decoded fields are compared in number with the `":` that ends each name in the text.
    """
    try:
        # If the first line has other fields, fail before the whole block is scanned.
        _decoder.decode(BytesIO(block.lstrip(b"\r\n")).readline())
        block.decode()  # only to raise ValueError for invalid UTF-8
        block = block.strip(b"\r\n")
        records = _decode_block(block)
    except msgspec.MsgspecError, ValueError, RecursionError:
        return False

    # Look for each sequence's first byte before the whole sequence. That search is many times as
    # fast, and usually shows that the sequence cannot occur.
    if any(sequence[:1] in block and sequence in block for sequence in _HIDES_NAME_END):
        return False

    # A string such as ":r" also contains `":`, and makes this count too high. Its block is then
    # read by `parse_json_event`, which is right, since `normalize_transaction_fields` may have to
    # remove that colon.
    names_in_text = block.count(b'":')
    may_have_maps = block.count(b"{") > len(records)

    # First extract only the fields that the first lines use. If the counts then differ, later lines
    # may use further fields, so try again with all fields.
    for names in (_list_used_fields(records[:_SAMPLE]), _Line.__struct_fields__):
        columns = {name: list(map(attrgetter(name), records)) for name in names}
        maps: list[dict[str, Value]] = []
        if may_have_maps:
            maps = [value for value in columns.get("value", ()) if type(value) is dict]
        if _count_fields(columns, maps) == names_in_text:
            return _is_plain(columns, maps) and table.add_fields(_with_defaults(columns))
    return False


def _count_fields(columns: Columns, maps: Sequence[dict[str, Value]]) -> int:
    """Return how many fields all lines have, including those of the values that are maps."""
    outer_count = sum(len(items) - items.count(msgspec.UNSET) for items in columns.values())
    return outer_count + sum(map(len, maps))


def _decode_block(block: bytes) -> list[_Line]:
    """Decode all lines at once if each has exactly one object, and otherwise one by one.

    `decode_lines` is too lenient: it accepts two objects on one line, and one object on two lines.
    Neither occurs if every line break is between two objects, and there are as many objects as
    lines.
    """
    line_breaks = block.count(b"\n")
    if line_breaks == block.count(b"}\n{"):
        records = _decoder.decode_lines(block)
        if len(records) == line_breaks + 1:
            return records
    return [_decoder.decode(line) for line in block.split(b"\n")]


def _list_used_fields(records: Sequence[_Line]) -> list[str]:
    return [
        name
        for name in _Line.__struct_fields__
        if any(getattr(line, name) is not msgspec.UNSET for line in records)
    ]


def _is_plain(columns: Columns, maps: Sequence[dict[str, Value]]) -> bool:
    """Return whether keys and values are scalars and lists of scalars, without infinite floats.

    maps: the values that are maps. The same must hold for their items.
    """
    items = [*columns.get("value", ())]
    if maps:
        items = [value for value in items if type(value) is not dict]
        items += chain.from_iterable(map(dict.values, maps))
    items += columns.get("key", ())
    kinds = set(map(type, items))
    if list in kinds:
        inner = [item for value in items if type(value) is list for item in value]
        kinds = (kinds - {list}) | set(map(type, inner))
        items += inner
    if float in kinds and not all(math.isfinite(i) for i in items if type(i) is float):
        return False
    return not kinds & {list, dict}


def _with_defaults(columns: Columns) -> Columns:
    """Return the columns of `Events`, with default values in place of missing fields."""
    values = columns.get("value", ())
    if msgspec.UNSET in values:
        columns["has_value"] = [value is not msgspec.UNSET for value in values]
    elif not values:
        columns["has_value"] = [False] * len(columns["process"])

    filled: Columns = {}
    for name, items in columns.items():
        column_name = _RENAMED_COLUMNS.get(name, name)
        filled[column_name] = items
        if msgspec.UNSET in items:
            default = _DEFAULTS.get(name)
            filled[column_name] = [default if item is msgspec.UNSET else item for item in items]
    return filled


def json_object(text: str, path: Path, line: int) -> dict[str, Value]:
    """Return the fields of one object."""
    require_shallow(text, path, line)
    if text.lstrip().startswith("["):
        raise_malformed(_ONE_A_LINE, path, line)
    try:
        fields: Value = msgspec.json.decode(text)
        if isinstance(fields, dict):
            # An overflowing number is decoded as infinity, which is not a valid value.
            require_value(fields.get("key"))
            require_value(fields.get("value"))
            _require_unique_fields(text, fields)
    except (msgspec.DecodeError, ValueError, RecursionError) as error:
        raise_malformed(f"invalid JSON: {quoted(str(error), _REASON_SHOWN)}", path, line)
    if not isinstance(fields, dict):
        raise_malformed(_ONE_A_LINE, path, line)
    return fields


def _require_unique_fields(text: str, fields: dict[str, Value]) -> None:
    """Refuse an object with a duplicate field, of which the parser silently keeps the last.

    Raises: ValueError naming the field.
    """
    # Parsing again is slow, so first count each name in the text, where that is quick and reliable.
    cannot_count = len(fields) > _FIELDS_COUNTED or "\\u" in text
    if cannot_count or any(text.count(f'"{name}"') > 1 for name in fields):
        json.loads(text, object_pairs_hook=_reject_duplicates)


def _reject_duplicates(pairs: list[tuple[str, object]]) -> None:
    for name, count in Counter(name for name, _ in pairs).most_common(1):
        if count > 1:
            raise ValueError(f"duplicate field {quoted_value(name)}")


_decode_items = msgspec.json.Decoder(list[msgspec.Raw]).decode
_decode_fields = msgspec.json.Decoder(dict[str, msgspec.Raw]).decode
_EVENT_FIELD_NAMES = {"process", "f", *PROCESS_NAMES, *F_NAMES}

_TOKENS = re.compile(r'"(?:[^"\\]|\\.)*"|[{}]', re.DOTALL)


def json_array_events(path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the events of a file, None for each of the nemesis.

    The file is an array, as for Elle's command line, or has objects of several lines each, as
    written by `jq .`. reader_state: as for `json_events`.
    """
    for line, event in json_objects(path):
        yield parse_json_event(event, path, line, reader_state)


def json_objects(path: Path) -> Iterator[tuple[int, str]]:
    """Yield the objects in an array, or consecutive objects, each with the line where it begins.

    Raises: MalformedHistoryError for an invalid array; objects are not parsed.
    """
    text = "\n".join(line for _, line in lines(path))
    end = 0
    line = 1
    array = text if text.lstrip().startswith("[") else _unwrap_events(text)
    for item in _split_objects(text) if array is None else _split_array(array, path):
        begin = text.index(item, end)
        line += text.count("\n", end, begin)
        yield line, item
        line += item.count("\n")
        end = begin + len(item)


def _unwrap_events(text: str) -> str | None:
    """Return the only array of events in a text that is one object; None for other texts."""
    arrays = []
    with suppress(msgspec.MsgspecError, RecursionError):
        fields = _decode_fields(text)
        if "f" in fields:
            return None  # the object is itself an event
        for value in map(bytes, fields.values()):
            if _is_event_array(value):
                arrays.append(value.decode())  # noqa: PERF401 - an error keeps the earlier arrays
    return arrays[0] if len(arrays) == 1 else None


def _is_event_array(text: bytes) -> bool:
    """Return whether JSON is an array whose first item names a process or an operation."""
    try:
        items = _decode_items(text)
        names = list(_decode_fields(items[0])) if items else []
    except msgspec.MsgspecError:
        return False
    return any(to_snake_case(name) in _EVENT_FIELD_NAMES for name in names)


def _split_array(text: str, path: Path) -> Iterator[str]:
    try:
        items = _decode_items(text)
    except (msgspec.MsgspecError, RecursionError) as error:
        message = f"invalid JSON array of events: {quoted(why_no_json(text), _REASON_SHOWN)}"
        raise MalformedHistoryError(message, path=path) from error
    for item in items:
        yield bytes(item).decode()


def _split_objects(text: str) -> Iterator[str]:
    """Split a text after each outermost object."""
    depth = 0
    begins = 0
    for match in _TOKENS.finditer(text):
        depth += {"{": 1, "}": -1}.get(match.group(), 0)
        if not depth and match.group() == "}":
            yield text[begins : match.end()].strip()
            begins = match.end()
    if text[begins:].strip():
        yield text[begins:].strip()
