"""Speeds up the reading of history files, whose lines mostly differ only in their integers.

The *exact reader* is the slow, general parser of a format. This module lets it read only one line
of each kind. `extract_integers` splits each line into its integers and the *rest*, and lines with
the same rest are of one *kind*. `classify_line` fills a rest with *markers*, which are large,
recognisable integers, and gives that line to the exact reader. The field of the event in which a
marker appears shows what the integer at that position means in all lines of the kind.

For `{"process":3,"type":"ok","f":"read","value":7}` it reads the line with 271828182845904000 for
the 3 and 271828182845904001 for the 7, and finds them in `process` and in `value`. So nothing here
knows a format's syntax or field names. If a marker was changed or became part of something else,
as in a time in milliseconds or in a text, lines of this kind are "odd", and are read one by one.

A micro-operation is one read or write within a transaction. `similar_lines.py` uses the resulting
kinds to build columns.
"""

import io
import itertools
from collections import defaultdict
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import numpy as np

from splitbrain.core.columns import Booleans, Integers, expand_ranges
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.value import Value
from splitbrain.formats.event import Event, EventType
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.lines import find_line_parts
from splitbrain.formats.polls import POLL
from splitbrain.formats.transactions import MICRO_OPERATIONS, TRANSACTION
from splitbrain.util.digits import PART_BYTES, Letters, digits_in, numbers_at, runs_of

# Step 1: split the lines into their integers and their rests.

# Bytes that never occur in UTF-8 mark an integer, the digits within strings, and removed bytes.
INTEGER = b"\xff"
_TO_REMOVE = 0xC0
_DISGUISED_ZERO = 0xF5  # the other nine digits follow it
_DIGITS = b"0123456789"
# A table for `bytes.translate` that turns disguised digits back, and keeps all other bytes.
_RESTORE_DIGITS = bytes(range(_DISGUISED_ZERO)) + _DIGITS + INTEGER

_MAY_PRECEDE_INTEGER = np.isin(np.arange(256), list(b":[, -"))
"""Characters that may precede an integer; other digits belong to a string or a float."""

_OPENING_BRACKET = ord("[")


@dataclass(frozen=True, slots=True)
class TextIntegers:
    """The integers of a text, and its lines without them.

    With # for the byte `INTEGER`, the three lines `a 5`, `b [6,7]` and `a 8` give:

        items     5, 6, 7, 8
        starts    0, 1, 3, and finally the length 4
        rests     `a #`, `b [#]`
        lines     0, 1, 0
    """

    items: Integers
    """All integers, without their signs."""
    starts: Integers
    """For each `INTEGER` byte, the index in `items` of the first integer that it stands for."""
    lines: Integers
    """The index in `rests` of each line."""
    rests: Sequence[bytes]
    """The distinct lines, with one byte `INTEGER` for each integer, and one for a whole list."""


def extract_integers(text: bytes, between: bytes) -> TextIntegers | None:
    """Split a text in UTF-8 whose lines all end with a line break.

    between: the separator of integers in a list. Return None if the text begins with a digit, or
    if an integer in it is too large or has a leading zero.
    """
    # Looking up a line that is new gives it the next number.
    number_by_rest: defaultdict[bytes, int] = defaultdict(itertools.count().__next__)
    letters = np.frombuffer(text, np.uint8)
    items = []
    starts = []
    lines = []
    item_count = 0
    for place in find_line_parts(text, PART_BYTES):
        part = _split_part(letters[place], between)
        if part is None:
            return None

        part_items, part_starts, part_rest = part
        items.append(part_items)
        starts.append(part_starts + item_count)
        rests = io.BytesIO(part_rest)  # it finds line breaks much faster than `split`
        lines.append(np.fromiter(map(number_by_rest.__getitem__, rests), np.int64))
        item_count += len(part_items)

    starts.append(np.array([item_count]))
    return TextIntegers(
        items=np.concatenate(items),
        starts=np.concatenate(starts),
        lines=np.concatenate(lines),
        rests=[line[:-1] for line in number_by_rest],
    )


@dataclass(frozen=True, slots=True)
class _DigitRuns:
    """The runs of consecutive digits in a text. Each array has one item for each run."""

    offset_before: Integers
    """The offset in the text of the letter before the first digit."""
    last_offset: Integers
    """The offset of the last digit."""
    letter_before: Letters

    @classmethod
    def find(cls, letters: Letters, is_digit: Booleans) -> _DigitRuns:
        offset_before, last_offset = runs_of(is_digit)
        return cls(offset_before, last_offset, letters.take(offset_before))

    def __len__(self) -> int:
        return len(self.last_offset)

    def select(self, mask: Booleans) -> _DigitRuns:
        return _DigitRuns(
            self.offset_before[mask], self.last_offset[mask], self.letter_before[mask]
        )

    def list_digit_offsets(self) -> Integers:
        return expand_ranges(self.offset_before + 1, self.last_offset - self.offset_before)


def _split_part(letters: Letters, between: bytes) -> tuple[Integers, Integers, bytes] | None:
    """Return `items` and `starts` as in `TextIntegers`, and the text without its integers."""
    is_digit = digits_in(letters)
    if is_digit[0]:
        return None

    runs = _DigitRuns.find(letters, is_digit)
    rest = letters.copy()
    is_integer = _MAY_PRECEDE_INTEGER.take(runs.letter_before)
    if not is_integer.all():
        # Disguise the digits of strings and floats, so that they are not removed below.
        other_digits = runs.select(~is_integer).list_digit_offsets()
        rest[other_digits] += _DISGUISED_ZERO - ord("0")
        is_digit[other_digits] = False
        runs = runs.select(is_integer)

    items = numbers_at(letters, is_digit, runs.offset_before, runs.last_offset)
    if items is None:
        return None
    starts = _find_starts(letters, runs, between)
    return items, starts, _replace_integers(rest, runs, starts, len(between))


def _replace_integers(
    text: Letters, runs: _DigitRuns, starts: Integers, separator_length: int
) -> bytes:
    """Return a text with one `INTEGER` byte for each integer or list of them. Overwrites `text`."""
    offset_before = runs.offset_before
    has_separators_to_remove = len(starts) < len(runs)
    if has_separators_to_remove:
        continues_list = np.ones(len(runs), np.bool_)
        continues_list[starts] = False
        separator_ends = np.compress(continues_list, offset_before)
        for distance in range(separator_length):
            text[separator_ends - distance] = _TO_REMOVE
        offset_before = offset_before.take(starts)

    # This sets the first digits, `text[offset_before + 1]`, without a temporary array.
    text[1:][offset_before] = INTEGER[0]
    return text.tobytes().translate(None, _DIGITS + bytes([_TO_REMOVE]))


def _find_starts(letters: Letters, runs: _DigitRuns, separator: bytes) -> Integers:
    """Return the indexes of the runs that stand alone or begin a list.

    For `a 5 [6,7] 8` these are 0, 1 and 3, since the 7 continues a list.
    """
    # An integer may continue a list if exactly the separator lies between it and the one before.
    continues_list = runs.letter_before == separator[-1]
    continues_list[1:] &= runs.offset_before[1:] - runs.last_offset[:-1] == len(separator)
    continues_list[:1] = False
    if not continues_list.any():
        return np.arange(len(runs))
    for distance, letter in enumerate(reversed(separator[:-1]), start=1):
        continues_list &= letters.take(runs.offset_before - distance) == letter

    # A sequence of integers is a list only if a bracket precedes its first one.
    sequence_starts = np.flatnonzero(~continues_list)
    sequence_lengths = np.diff(sequence_starts, append=len(runs))
    is_list = runs.letter_before.take(sequence_starts) == _OPENING_BRACKET
    continues_list &= np.repeat(is_list, sequence_lengths)
    return np.flatnonzero(~continues_list)


def restore_digits(rest: bytes) -> bytes:
    """Return one of `TextIntegers.rests` with the original digits of its strings and floats."""
    return rest.translate(_RESTORE_DIGITS)


# Step 2: find out what the integers of each rest mean.

ExactLineReader = Callable[[str, ReaderState], Event | None]
"""The exact reader. It returns the event of a line, or None if the line describes the nemesis, and
raises an error if the line is invalid."""

NUMBERS = ("process", "time_ns", "index", "version", "session")
"""The integer fields of events."""

_FIRST_MARKER = 271_828_182_845_904_000
"""The first marker integer; the others follow it."""

_MARKER_PREFIX = str(_FIRST_MARKER)[:-3]
_MOST_INTEGERS = 1000


class Position(NamedTuple):
    """The position of an integer in its line, and its sign.

    A list of integers counts as one.
    """

    number: int
    """The index among the line's integers; `NOWHERE` if there is none."""
    sign: int


NOWHERE = -1
ABSENT = Position(NOWHERE, 0)


class Micro(NamedTuple):
    """Where the lines of a kind have the parts of one micro-operation."""

    f: int
    """An index in `MICRO_OPERATIONS`."""
    key: Position
    scalar: Position = ABSENT
    """The position of a value that is an integer."""
    listed: Position = ABSENT
    """The position of a value that is a list. An empty list has none."""
    is_list: bool = False


class InnerList(NamedTuple):
    """The position of a list of integers within another list, as in `[key [old new]]`."""

    number: int


Piece = Position | InnerList | Value
"""Part of a list: consecutive integers, a list of them, or a value that all lines share."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Kind:
    """The meaning of all lines that are equal apart from their integers."""

    slot_count: int
    """How many integers each line has. A list of them counts as one."""
    event: Event | None = None
    """The event common to all, None if they describe no operation."""
    positions: dict[str, Position] = field(default_factory=dict)
    """Where the numbers are in such a line, by field, including keys and values."""
    pieces: tuple[Piece, ...] | None = None
    """The items of the value, if it is a list."""
    micro: tuple[Micro, ...] | None = None
    """The micro-operations of the value, if it is a transaction."""
    entries: range | None = None
    """The positions of the lists of integers that a poll returned."""
    is_nemesis: bool = False
    """Whether the lines describe the nemesis."""
    is_odd: bool = False
    """Whether the exact reader must read each of the lines."""


def classify_line(line: bytes, read: ExactLineReader, reader_state: ReaderState) -> Kind:
    """Determine the meaning of all lines with one rest.

    line: the rest, in which the byte `INTEGER` stands for each integer or list of integers.
    reader_state: what the exact reader has noted about the file, such as the fields it ignored.
    """
    count = line.count(INTEGER)
    odd = Kind(slot_count=count, is_odd=True)
    if not line.strip():
        return Kind(slot_count=0)
    if count > _MOST_INTEGERS:
        return odd

    text = _insert_markers(line)
    # Read with a state of its own, so that the markers of an odd line stay out of `reader_state`.
    probed = ReaderState()
    try:
        event = read(text.decode(), probed)
    except MalformedHistoryError, ValueError:
        return odd

    has_varying_field_names = any(_MARKER_PREFIX in name for name in probed.ignored_names)
    has_named_process = event is not None and type(event.process) is str
    if has_varying_field_names or has_named_process:
        return odd

    reader_state.update(probed)
    if event is None:
        return Kind(slot_count=count, is_nemesis=True)
    return _locate_markers(event, count) or odd


def _insert_markers(line: bytes) -> bytes:
    """Return a line with the next marker in place of each `INTEGER` byte."""
    first, *others = restore_digits(line).split(INTEGER)
    return first + b"".join(b"%d%b" % (_FIRST_MARKER + i, text) for i, text in enumerate(others))


def _locate_markers(event: Event, count: int) -> Kind | None:
    """Return the kind that an event with markers shows; None if one is part of something else."""
    positions = {}
    for name in (*NUMBERS, "key", "value"):
        position = _decode_marker(getattr(event, name))
        if position is not None:
            positions[name] = position

    for name in (*NUMBERS, "key", "f", "node", "error"):
        if name not in positions and not _is_same_for_all(getattr(event, name)):
            return None
    return _locate_value(event, Kind(slot_count=count, event=event, positions=positions))


def _locate_value(event: Event, kind: Kind) -> Kind | None:
    """Return the kind with the layout of the event's value; None if no layout fits that value."""
    entries = _locate_poll_entries(event)
    if entries is not None:
        return replace(kind, event=replace(event, value=None), entries=entries)

    if event.f == TRANSACTION and event.value is not None:
        micro = _locate_transaction(event.value)
        return None if micro is None else replace(kind, micro=micro)

    if isinstance(event.value, list):
        pieces = tuple(map(_locate_piece, event.value))
        return replace(kind, pieces=pieces) if all(map(_is_supported_piece, pieces)) else None

    is_integer = "value" in kind.positions
    return kind if is_integer or _is_same_for_all(event.value) else None


def _is_supported_piece(piece: Piece) -> bool:
    """Return whether a piece is a constant, or stands for integers without a minus sign."""
    if isinstance(piece, Position):
        return piece.sign > 0
    return isinstance(piece, InnerList) or _is_same_for_all(piece)


def _locate_piece(item: Value) -> Piece:
    """Return an `InnerList` for [marker], a `Position` for a marker, and else the item itself."""
    match item:
        case [inner] if (position := _decode_marker(inner)) and position.sign > 0:
            return InnerList(position.number)
    return _decode_marker(item) or item


def _locate_poll_entries(event: Event) -> range | None:
    """Return the positions in the result of a poll; None unless it has only lists of integers.

    A whole list of integers gets one marker, so each entry [offset, value] appears as [marker].
    """
    if event.f != POLL or event.type is not EventType.OK or not isinstance(event.value, list):
        return None
    positions = [
        _decode_marker(item[0]) if isinstance(item, list) and len(item) == 1 else None
        for item in event.value
    ]
    first = positions[0].number if positions and positions[0] else 0
    entries = range(first, first + len(positions))
    return entries if positions == [Position(number, 1) for number in entries] else None


def _decode_marker(value: Value) -> Position | None:
    """Return the position that a marker stands for; None if the value is no marker."""
    if type(value) is not int or not _FIRST_MARKER <= abs(value) < _FIRST_MARKER + _MOST_INTEGERS:
        return None
    return Position(abs(value) - _FIRST_MARKER, 1 if value > 0 else -1)


def _is_same_for_all(value: Value) -> bool:
    """Return whether a value contains no number, which could differ between lines.

    The number 0 is allowed: it cannot be a marker, and is the default for a missing process.
    """
    if isinstance(value, str):
        return _MARKER_PREFIX not in value
    if isinstance(value, (list, dict)):
        inner = [*value, *value.values()] if isinstance(value, dict) else value
        return all(map(_is_same_for_all, inner))
    return value is None or isinstance(value, bool) or value == 0


def _locate_transaction(value: Value) -> tuple[Micro, ...] | None:
    """Return the micro-operations of a transaction; None if one is irregular."""
    micro_operations = []
    for item in value if isinstance(value, list) else [value]:
        match item:
            case [str(f), key, result] if f in MICRO_OPERATIONS and (at := _decode_marker(key)):
                micro = _locate_micro(MICRO_OPERATIONS.index(f), at, result)
            case _:
                micro = None
        if micro is None:
            return None
        micro_operations.append(micro)
    return tuple(micro_operations)


def _locate_micro(f: int, key: Position, value: Value) -> Micro | None:
    """Return a micro-operation whose value is null, a marker, [] or [marker]; otherwise None."""
    if value is None:
        return Micro(f, key)
    if position := _decode_marker(value):
        return Micro(f, key, scalar=position)
    match value:
        case []:
            return Micro(f, key, is_list=True)
        case [item] if (position := _decode_marker(item)) and position.sign > 0:
            return Micro(f, key, listed=position, is_list=True)
    return None
