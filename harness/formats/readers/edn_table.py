"""Reads the events of an EDN file as columns, several times as fast as one by one.

Each event is a map, such as `{:process 3, :type :ok, :f :write, :value 7}`. The file is read in
blocks of lines, by the fastest method that works:

1. `SimilarLines` takes a whole block if most of its lines differ only in their integers.
2. Otherwise maps are grouped by shape, which is the sequence of their keys. Each shape has a
   regular expression that extracts the values. That works for plain maps, whose values are scalars
   or flat vectors. `_convert_field` converts the values, and must agree with `build_edn_event`.
3. Any other map goes through the general parser.

If `_convert_field` meets an unexpected value, the whole file is left to the slow `edn_events`.
"""

import json
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path

from splitbrain.core.operation import tidy_word
from splitbrain.core.value import Value
from splitbrain.formats.edn_value import TUPLE, to_plain_name
from splitbrain.formats.event import NEMESIS, Event, EventType
from splitbrain.formats.event_table import Events, EventTable
from splitbrain.formats.field_names import STANDARD_FIELDS, ReaderState
from splitbrain.formats.header import COMMENT
from splitbrain.formats.lines import blocks
from splitbrain.formats.readers.edn import (
    PLAIN_VALUE_PATTERN,
    Splitter,
    build_edn_event,
    list_plain_map_keys,
    parse_one_event_line,
    parse_plain_value,
)
from splitbrain.formats.similar_lines import SimilarLines

_MOST_SHAPES = 8
_MOST_FIELDS = 100
# In EDN, commas are whitespace. The second "+" makes a repetition possessive: it never backtracks.
_GAP = r"[\s,]++"
_OPTIONAL_GAP = r"[\s,]*+"
_GAPS = re.compile(_GAP)
_RENAMED_COLUMNS = {"time": "time_ns"}
_REQUIRED_COLUMNS = ("process", "type", "f", "value")
_TRUE_BY_DEFAULT = ("has_value", "applied")
_LIST_SEPARATOR = re.compile(rb"\[\d+( |, ?)\d")
"""Captures what the EDN file has between two integers of a vector, as in [1 2] or [1, 2]."""

_NEMESIS_SPELLINGS = (f":{NEMESIS}", f'"{NEMESIS}"')


class IrregularError(Exception):
    """The file has to be read event by event."""


@dataclass(frozen=True, slots=True, eq=False)
class _Shape:
    """The shape of maps with these keys in this order."""

    names: tuple[str, ...]
    """Without their colons."""
    pattern: re.Pattern[str]
    """Matches a whole line, with a group for the value of each key."""

    @classmethod
    def of(cls, text: str) -> _Shape | None:
        """Return the shape of a line that holds one plain map, None if it holds anything else."""
        names = list_plain_map_keys(text.strip(" \t\r,"))
        if names is None or len(set(names)) < len(names) or len(names) > _MOST_FIELDS:
            return None
        if any(name not in names for name in (":process", ":type", ":f")):
            return None
        inner = _GAP.join(f"{re.escape(name)}{_GAP}({PLAIN_VALUE_PATTERN})" for name in names)
        whole = rf"{_OPTIONAL_GAP}\{{{_OPTIONAL_GAP}{inner}{_OPTIONAL_GAP}\}}{_OPTIONAL_GAP}"
        return cls(tuple(name[1:] for name in names), re.compile(whole))


@dataclass(slots=True)
class _Group:
    """The events of one shape in a block.

    If the module's example is the first event of its block, it has the position 0 and the row
    ("3", ":ok", ":write", "7").
    """

    positions: list[int] = field(default_factory=list)
    rows: list[tuple[str, ...]] = field(default_factory=list)


def edn_table(path: Path, reader_state: ReaderState) -> EventTable | None:
    """Return the events of a file; None if only `edn_events` can read it.

    Raises: MalformedHistoryError, though not always for the first invalid line.
    """
    reader = _Reader(path, reader_state)
    try:
        for first_line, block in blocks(path, header=COMMENT):
            for number, part in _split_off_brackets(first_line, block):
                if not reader.read_similar(part):
                    reader.read(number, part.decode())
        reader.finish()
    except IrregularError, ValueError, KeyError, OverflowError:
        return None
    return reader.table


def _split_off_brackets(first_line: int, block: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield a block in up to three parts, so that the middle one can be read as `SimilarLines`.

    A vector around all maps opens on the first line and closes on the last. These are split off.
    """
    if block.startswith((b"[", b"(")):
        opening, line_break, block = block.partition(b"\n")
        yield first_line, opening + line_break
        first_line += 1

    stripped = block.rstrip()
    closing_offset = stripped.rfind(b"\n") + 1 if stripped.endswith((b"]", b")")) else len(block)
    middle = block[:closing_offset]
    closing = block[closing_offset:]
    if middle:
        yield first_line, middle
    if closing:
        yield first_line + middle.count(b"\n"), closing


class _Reader:
    """Reads blocks into `table`. Shapes and an unfinished map carry over to the next block."""

    def __init__(self, path: Path, reader_state: ReaderState) -> None:
        self._reader_state = reader_state
        self.table = EventTable()
        self._path = path
        # Cuts the text into maps, which may span lines or share one.
        self._splitter = Splitter(path)
        self._shapes: list[_Shape] = []
        self._similar = SimilarLines(
            partial(parse_one_event_line, path=path), _LIST_SEPARATOR, reader_state
        )

    def read_similar(self, block: bytes) -> bool:
        """Read a block of whole lines if most are similar, and each holds a map."""
        return self._splitter.is_between_maps and self._similar.add(self.table, block)

    def read(self, first_line: int, block: str) -> None:
        """Read a block of whole lines."""
        groups: dict[_Shape, _Group] = {}
        parsed_events: list[tuple[int, Event | None]] = []
        position = 0
        is_between_maps = self._splitter.is_between_maps
        texts = block.removesuffix("\n").split("\n")
        for line, text in enumerate(texts, start=first_line):
            # A line inside an unfinished map is no event, even if it looks like one.
            matched = self._match_shape(text) if is_between_maps else None
            if matched is not None:
                shape, values = matched
                group = groups.get(shape)
                if group is None:
                    group = groups[shape] = _Group()
                group.positions.append(position)
                group.rows.append(values)
                position += 1
                continue

            for map_line, fields in self._splitter.feed(line, text):
                event = build_edn_event(fields, self._path, map_line, self._reader_state)
                parsed_events.append((position, event))
                position += 1
            is_between_maps = self._splitter.is_between_maps
        self._add_block(groups, parsed_events, position)

    def finish(self) -> None:
        """Check that the file does not end inside a map."""
        self._splitter.finish()

    def _match_shape(self, text: str) -> tuple[_Shape, tuple[str, ...]] | None:
        """Return a line's shape and the texts of its values, learning a new shape if needed."""
        for shape in self._shapes:
            match = shape.pattern.fullmatch(text)
            if match is not None:
                return shape, match.groups()
        if len(self._shapes) == _MOST_SHAPES:
            return None
        new_shape = _Shape.of(text)
        if new_shape is None:
            return None
        self._shapes.append(new_shape)
        match = new_shape.pattern.fullmatch(text)
        return None if match is None else (new_shape, match.groups())

    def _add_block(
        self,
        groups: Mapping[_Shape, _Group],
        others: Sequence[tuple[int, Event | None]],
        count: int,
    ) -> None:
        """Add the `count` events of a block to the table, in the order of the file.

        groups: the events that matched a shape. others: the rest, each with its position. None
        is an event of the nemesis, whose row `add_fields` drops because its process is `NEMESIS`.
        """
        columns = _make_default_columns(groups.keys(), count, needs_all=bool(others))
        for shape, group in groups.items():
            self._fill(columns, shape, group, count)
        for position, event in others:
            for name, items in columns.items():
                items[position] = NEMESIS if event is None else getattr(event, name)
        if count and not self.table.add_fields(columns):
            raise IrregularError  # a number has more than 64 bits

    def _fill(
        self, columns: dict[str, list[object]], shape: _Shape, group: _Group, count: int
    ) -> None:
        """Convert the values of one group, and put them at their positions in `columns`."""
        is_whole_block = len(group.positions) == count

        # Note the fields that have no meaning here, unless only the nemesis has this shape.
        process_index = shape.names.index("process")
        if any(row[process_index] not in _NEMESIS_SPELLINGS for row in group.rows):
            self._reader_state.record_ignored(shape.names)

        texts_by_field = zip(*group.rows, strict=True)
        for name, texts in zip(shape.names, texts_by_field, strict=True):
            if name not in STANDARD_FIELDS:
                continue
            values = list(self._convert_field(name, texts))
            if is_whole_block:
                columns[_RENAMED_COLUMNS.get(name, name)] = values
                continue
            column = columns[_RENAMED_COLUMNS.get(name, name)]
            for position, value in zip(group.positions, values, strict=True):
                column[position] = value
        if "value" not in shape.names:
            for position in group.positions:
                columns["has_value"][position] = False

    def _convert_field(self, name: str, texts: Sequence[str]) -> Iterable[object]:
        if name == "type":
            return _convert_distinct(texts, _parse_type)
        if name == "applied":
            return _convert_distinct(texts, lambda text: text != "false")
        if name == "process":
            return _convert_distinct(
                texts, lambda text: NEMESIS if text in _NEMESIS_SPELLINGS else int(text)
            )
        if name in ("time", "index", "version", "session"):
            return _parse_integers(texts)
        return _parse_values(texts) if name in ("value", "key") else _parse_names(name, texts)


def _make_default_columns(
    shapes: Iterable[_Shape], count: int, *, needs_all: bool
) -> dict[str, list[object]]:
    """Return the columns that events of these shapes need, each with `count` default values.

    needs_all: make every column, because the block also has events that matched no shape.
    """
    names = set[str](Events.__slots__ if needs_all else _REQUIRED_COLUMNS)
    for shape in shapes:
        names.update(
            _RENAMED_COLUMNS.get(name, name) for name in shape.names if name in STANDARD_FIELDS
        )
        if "value" not in shape.names:
            names.add("has_value")
    return {name: [True if name in _TRUE_BY_DEFAULT else None] * count for name in names}


def _convert_distinct[T](texts: Sequence[str], convert: Callable[[str], T]) -> Iterable[T]:
    """Convert strings that mostly repeat, each distinct one once."""
    converted = {text: convert(text) for text in set(texts)}
    return map(converted.__getitem__, texts)


def _parse_type(text: str) -> str:
    """Return the type of an event. Raises: ValueError if there is no such type."""
    return EventType(tidy_word(str(to_plain_name(parse_plain_value(text))))).value


def _parse_integers(texts: Sequence[str]) -> Iterable[int | None]:
    if "nil" in texts:
        return (None if text == "nil" else int(text) for text in texts)
    return map(int, texts)


def _parse_names(field_name: str, texts: Sequence[str]) -> Iterable[str | None]:
    """Return names without the colon of a keyword; other values are left to `edn_events`."""

    def parse_name(text: str) -> str | None:
        value = to_plain_name(parse_plain_value(text))
        if isinstance(value, str):
            return value
        if value is None and field_name != "f":
            return None
        raise IrregularError

    return _convert_distinct(texts, parse_name)


def _parse_values(texts: Sequence[str]) -> Iterable[Value]:
    """Parse plain values; as JSON if there are only numbers, nil, booleans and vectors of those.

    With commas as separators and null for nil the two formats are identical, and the JSON parser,
    which refuses what only EDN has (`7N`, `[ 1 ]`), reads a whole block in the time of a few
    values.
    """
    # Without its tag, `#jepsen.independent/tuple [1 5]` is an ordinary vector.
    whole = ",".join(texts).replace(f"#{TUPLE} ", "")
    if '"' not in whole and ":" not in whole:
        try:
            values: list[Value] = json.loads(f"[{_GAPS.sub(',', whole).replace('nil', 'null')}]")
        except ValueError:
            pass
        else:
            return values
    return map(parse_plain_value, texts)
