"""Extract sends and polls from a history of logs.

Each key is a log, and an *entry* is a value at an offset. Keys and values are numbered, so that the
rules can work on arrays.

Offsets may have any size and format, so `Scale` replaces each by a 64-bit integer, its *position*.
Small integers are their own positions. The Redis IDs "5-0", "5-1" and "9-0" would get the positions
0, 2 and 4, where 3 means "after 5-1".

A *coded* column has a `dictionary` of distinct JSON texts, and `items` that are indexes into it,
with -1 for null.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import lru_cache
from typing import cast

import numpy as np

from splitbrain.checkers.shared.numbering import (
    compact_integers,
    index_distinct,
    list_distinct_texts,
    number_values,
)
from splitbrain.checkers.shared.numbers import Number, parse_number
from splitbrain.checkers.shared.positions import compute_positions as compute_times
from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    build_column,
    narrow_to_int32,
)
from splitbrain.core.history import History
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.util.digits import digits_in, numbers_at, runs_of

_TEXTS_AT_ONCE = 1000

_LARGEST = 2**62
"""Integer offsets of a smaller magnitude can be used as positions unchanged. The bound is well
below the 64-bit limit, so that adding 1 to a position cannot overflow."""

_REDIS = re.compile(r"(\d{1,20})-(\d{1,20})")
"""The ID of an entry in a Redis stream: milliseconds, and a number of at most 64 bits."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Entries:
    """The entries that replies showed, as parallel arrays with one item for each entry.

    row: the operation that got the reply. offset: a position. value: the number of the value.
    """

    row: Integers
    offset: Integers
    value: Integers


@dataclass(frozen=True, slots=True)
class Scale:
    """Converts offsets to positions, and positions back to text.

    Adding 1 to the position of an offset never skips the next offset: the sum is either the
    position of that next offset, or lies between the two.
    """

    has_integer_offsets: bool = True
    """Whether all offsets are small integers, which are their own position. Otherwise the position
    of an offset is twice its rank."""
    texts: Sequence[str] = ()
    """All offsets in order."""
    _ranks: Mapping[Number, int] = field(default_factory=dict)

    @classmethod
    def of(cls, columns: Sequence[Column]) -> Scale:
        """Build a scale for all offsets of columns that `_prefer_integers` has returned."""
        if all(_is_small(column) for column in columns):
            return cls()
        texts: dict[Number, str] = {}
        for column in columns:
            for text in list_distinct_texts(column):
                number = _parse_offset(from_canonical(text))
                if number is not None:
                    texts.setdefault(number, text)
        order = sorted(texts)
        ranks = {item: at for at, item in enumerate(order)}
        return cls(has_integer_offsets=False, texts=[texts[item] for item in order], _ranks=ranks)

    def positions(self, column: Column) -> tuple[Integers, Booleans]:
        """Return the position of each row's offset, and a mask of the rows that have an offset."""
        if self.has_integer_offsets:
            assert isinstance(column, IntegerColumn)
            return column.items, column.present
        coded = column.codes()
        numbers = [_parse_offset(from_canonical(text)) for text in coded.dictionary]
        # -1 means "not an offset". The dictionary may also have offsets that no row uses. Those may
        # lack a rank, and their default of 0 is never looked up.
        position_by_code = [
            -1 if item is None else 2 * self._ranks.get(item, 0) for item in numbers
        ]
        # Null has the code -1, which selects the extra last item.
        position_by_row: Integers = np.array([*position_by_code, -1], np.int64)[coded.items]
        return np.maximum(position_by_row, 0), position_by_row >= 0

    def position(self, value: Value) -> int | None:
        number = _parse_offset(value)
        if self.has_integer_offsets or number is None:
            return number if type(number) is int else None
        return 2 * self._ranks[number] if number in self._ranks else None

    def format_offset(self, position: int) -> str:
        if self.has_integer_offsets:
            return str(position)
        rank, is_after = divmod(position, 2)
        return f"after {self.texts[rank]}" if is_after else self.texts[rank]


@dataclass(frozen=True, slots=True, kw_only=True)
class PollResults:
    """The results of polls.

    offsets, values: of all entries, concatenated.
    """

    is_valid: Booleans
    """By poll, whether it returned a list of [offset, value]."""
    counts: Integers
    """Number of entries that each valid poll returned."""
    offsets: Column
    values: Column

    @classmethod
    def of(cls, results: Column) -> PollResults:
        column = results.codes()
        plain = cls._parse_integers_quickly(column)
        if plain is not None:
            return plain

        # The general case: parse each distinct result once. Null counts as an empty list.
        used_codes, text_index = index_distinct(column.items)
        texts = [column.dictionary[code] if code >= 0 else "[]" for code in used_codes.tolist()]
        entries_by_text = [_parse_poll(text) for text in texts]
        is_valid_text = np.array([entries is not None for entries in entries_by_text], np.bool_)
        is_valid = is_valid_text[text_index]
        entries_by_poll = [entries_by_text[text] or () for text in text_index[is_valid].tolist()]
        code_by_value: dict[str, int] = {}
        codes = [
            code_by_value.setdefault(text, len(code_by_value))
            for entries in entries_by_poll
            for _, text in entries
        ]
        return cls(
            is_valid=is_valid,
            counts=np.fromiter(map(len, entries_by_poll), np.int64, len(entries_by_poll)),
            offsets=build_column([offset for entries in entries_by_poll for offset, _ in entries]),
            values=CodedColumn(np.array(codes, np.int32), tuple(code_by_value)),
        )

    @classmethod
    def _parse_integers_quickly(cls, column: CodedColumn) -> PollResults | None:
        """Parse lists of pairs of integers without creating an object for each.

        Return None if there is anything else.
        """
        parts = []
        texts = (*column.dictionary, "[]")  # null has the code -1, which selects "[]"
        # An empty column also gets one part, because `np.concatenate` needs at least one array.
        for first in range(0, len(column) or 1, _TEXTS_AT_ONCE):
            codes = column.items[first : first + _TEXTS_AT_ONCE].tolist()
            part = _integer_pairs([texts[code] for code in codes])
            if part is None:
                return None
            parts.append(part)
        counts, offsets, values = (
            np.concatenate(arrays, dtype=np.int64) for arrays in zip(*parts, strict=True)
        )
        present = np.ones(len(offsets), np.bool_)
        return cls(
            is_valid=np.ones(len(column), np.bool_),
            counts=counts,
            offsets=IntegerColumn(offsets, present),
            values=IntegerColumn(values, present),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Record:
    """The logs of a history. Offsets are represented as positions, see `Scale`.

    begin, end: by row, when the operation began and ended. These numbers only order the events,
    and are no clock times. An operation of unknown outcome ends after all others.
    """

    history: History
    scale: Scale
    begin: Integers
    end: Integers
    key: Integers
    """By row, the number of its log."""
    key_limit: int
    """An exclusive upper bound of the numbers in `key`."""
    value: Integers
    """By row, the number of the value that a send was to add."""
    value_limit: int
    """An exclusive upper bound of the numbers in `value`."""
    sent: Entries
    """The entries of successful sends that returned their offset."""
    polled: Entries
    """The entries that polls returned, each in order."""
    poll_rows: Integers
    """Rows of successful polls."""
    poll_sizes: Integers
    """By item of `poll_rows`, the number of entries that it returned."""
    requested_offset: Integers
    """By item of `poll_rows`, the offset at which it asked to begin."""
    has_requested: Booleans
    """By item of `poll_rows`, whether it asked for an offset."""
    malformed_polls: Integers
    """Polls that returned something other than entries."""
    has_malformed_poll: Booleans
    """By log, whether it has a malformed poll, whose entries are missing from `polled`."""

    @classmethod
    def of(cls, history: History) -> Record:
        is_send = history.is_f("send")
        is_ok = history.took_effect
        send_rows = np.flatnonzero(is_ok & is_send)
        poll_rows = np.flatnonzero(is_ok & ~is_send)
        results = PollResults.of(history.result.take(poll_rows))
        malformed = poll_rows[~results.is_valid]
        poll_rows = poll_rows[results.is_valid]
        counts = results.counts

        # Offsets occur in the results of sends and polls, and as the arguments of polls. Convert
        # all three to positions on one scale.
        send_column = _prefer_integers(history.result.take(send_rows))
        poll_column = _prefer_integers(results.offsets)
        request_column = _prefer_integers(history.argument.take(poll_rows))
        scale = Scale.of([send_column, poll_column, request_column])
        sent_offsets, has_offset = scale.positions(send_column)
        polled_offsets, _ = scale.positions(poll_column)
        requested, has_requested = scale.positions(request_column)

        # Number sent and polled values together, so that equal values get equal numbers.
        numbered = number_values([history.argument, results.values])
        value, polled_values = numbered.singles  # one array for each of the two columns

        # Free these columns early, since they may have millions of values.
        del results, send_column, poll_column, request_column

        # Give each log a small number. The log without a key gets 0.
        key_codes = history.key.codes().items.astype(np.int64)
        key, key_limit = compact_integers(key_codes, key_codes >= 0)
        has_malformed_poll = np.zeros(key_limit, np.bool_)
        has_malformed_poll[key[malformed]] = True
        send_rows = send_rows[has_offset]
        sent_offsets = sent_offsets[has_offset]
        begin, end = compute_times(history)
        return cls(
            history=history,
            scale=scale,
            begin=begin,
            end=end,
            key=key,
            key_limit=key_limit,
            value=value,
            value_limit=numbered.limit,
            sent=Entries(row=send_rows, offset=sent_offsets, value=value[send_rows]),
            polled=Entries(
                row=np.repeat(poll_rows, counts), offset=polled_offsets, value=polled_values
            ),
            poll_rows=poll_rows,
            poll_sizes=counts,
            requested_offset=requested,
            has_requested=has_requested,
            malformed_polls=malformed,
            has_malformed_poll=has_malformed_poll,
        )

    def pack_log_and_value(self, sends: Integers) -> Integers:
        """Return an integer for each send, which is equal for sends of one value to one log."""
        return self.key[sends] * self.value_limit + self.value[sends]

    def value_at(self, row: int, offset: int) -> Value:
        """Return the original value that a send added, or that a poll returned at a position."""
        operation = self.history[row]
        if operation.f == "send":
            return cast("Value", operation.argument)
        pairs = operation.result if isinstance(operation.result, list) else []
        return next((pair[1] for pair in pairs if self.scale.position(pair[0]) == offset), None)


def _integer_pairs(texts: Sequence[str]) -> tuple[Integers, Integers, Integers] | None:
    """Return the number of pairs in each canonical text, and their first and second integers.

    Return None unless all texts are lists of pairs of 64-bit integers.
    """
    # Put each text on a line, and find the runs of digits. Two runs make a pair.
    lines = "\n".join(["", *texts, ""]).encode()
    letters = np.frombuffer(lines, np.uint8)
    is_digit = digits_in(letters)
    before_digits, last_digit = runs_of(is_digit)
    newlines = np.flatnonzero(letters == ord("\n"))
    runs_before_newline = np.searchsorted(before_digits, newlines)
    pairs_per_line = np.diff(runs_before_newline) // 2

    # Check the syntax: without its numbers, a line with two pairs must read [[,],[,]].
    expected_punctuation = b"\n".join([b"", *map(_without_digits, pairs_per_line.tolist()), b""])
    if lines.translate(None, b"-0123456789") != expected_punctuation:
        return None

    # That check takes [5] for an empty list, so also make sure that no number is left over.
    if 2 * pairs_per_line.sum() != len(before_digits):
        return None

    items = numbers_at(letters, is_digit, before_digits, last_digit)
    if items is None:
        return None
    if b"-" in lines:
        items[letters.take(before_digits) == ord("-")] *= -1
    items = narrow_to_int32(items)
    return pairs_per_line, items[::2], items[1::2]


@lru_cache(maxsize=256)
def _without_digits(pairs: int) -> bytes:
    """Return a list of this many pairs with the integers left out: `[[,],[,]]` for two."""
    return b"[%b]" % b",".join([b"[,]"] * pairs)


def _parse_offset(value: Value) -> Number | None:
    """Return an offset as a number that can be compared; None if it is not an offset."""
    if isinstance(value, str) and (redis_id := _REDIS.fullmatch(value)):
        return (int(redis_id[1]) << 64) + int(redis_id[2])
    return parse_number(value)


def _prefer_integers(column: Column) -> Column:
    """Return a column of integers if all its values are integers, else the column itself."""
    if not isinstance(column, CodedColumn):
        return column
    used, value_index = index_distinct(column.items)
    texts = ["null" if code < 0 else column.dictionary[code] for code in used.tolist()]
    values = from_canonical(f"[{','.join(texts)}]")
    assert isinstance(values, list)
    rebuilt = build_column(values)
    return rebuilt.take(value_index) if isinstance(rebuilt, IntegerColumn) else column


def _is_small(column: Column) -> bool:
    if not isinstance(column, IntegerColumn):
        return False
    items = column.items
    return int(items.min(initial=0)) > -_LARGEST and int(items.max(initial=0)) < _LARGEST


def _parse_poll(text: str) -> Sequence[tuple[Value, str]] | None:
    """Return the offsets and canonical values in the result of a poll; None for anything else."""
    value = from_canonical(text)
    if not isinstance(value, list):
        return None
    pairs = []
    for item in value:
        match item:
            case [offset, content] if _parse_offset(offset) is not None:
                pairs.append((offset, canonical(content)))
            case _:
                return None
    return pairs
