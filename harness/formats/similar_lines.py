"""Reads similar lines as columns, without creating an object for each.

A slot is a place in a line that holds one integer, or one run of integers in a list. Lines that
are equal outside their slots are of one kind, and a history has a few dozen kinds:

    line                                      kind    slots      integers
    {:process 3, :f :write, :value 7}         0       0 and 1    3 | 7
    {:process 4, :f :cas, :value [7 8]}       1       2 and 3    4 | 7 8
    {:process 5, :f :write, :value 9}         0       4 and 5    5 | 9

Slots are numbered through a whole block of lines, while a position counts them within one line.
`line_kinds` determines once that kind 0 has its value at position 1. The values of all such lines
are then in the slots `first slot of the line + 1`, and NumPy reads them together.

The exact reader is the slow, general parser of a format. It reads the "odd" lines, for which this
method does not work, and whole blocks that have too many of them.
"""

import re
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, compress, repeat
from typing import Any, NamedTuple

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    ObjectColumn,
    RaggedColumn,
    TransactionColumn,
    build_blank_coded_column,
    build_blank_column,
    build_coded_column,
    build_column,
    compute_begins,
    expand_ranges,
    lengths_to_offsets,
    narrow_to_int32,
)
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.value import Value
from splitbrain.formats.event import Event
from splitbrain.formats.event_table import EVENT_TYPE_CODES, Events, EventTable, join_events
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.key_values import KeyValueColumn
from splitbrain.formats.line_kinds import (
    ABSENT,
    NOWHERE,
    ExactLineReader,
    InnerList,
    Kind,
    Piece,
    Position,
    TextIntegers,
    classify_line,
    extract_integers,
)
from splitbrain.formats.polls import PollColumn
from splitbrain.formats.transactions import MICRO_OPERATIONS

_MAX_NEW_KINDS = 2000
_MIN_LINES_PER_KIND = 8
"""Blocks with more new kinds of lines, or fewer lines per kind, are left to the exact reader."""

_FEW_KINDS = 100
"""This many new kinds are accepted in any block."""

_ODD_SHARE = 3
"""A block is rejected if more than 1 / `_ODD_SHARE` of its lines need the exact reader."""

_TRIES = 3
"""After this many rejected blocks no other is tried."""

_MICRO_NAMES = tuple(f'"{name}"' for name in MICRO_OPERATIONS)


class SimilarLines:
    """Reads blocks of lines. read: the exact reader of a line.

    between: matches two integers of a list and captures the separator of this format.
    """

    def __init__(
        self, read: ExactLineReader, between: re.Pattern[bytes], reader_state: ReaderState
    ) -> None:
        self._reader_state = reader_state
        self._read = read
        self._between = between
        self._kind_by_text: dict[bytes, int] = {}
        self._kinds: list[Kind] = []
        self._tries_left = _TRIES

    def add(self, table: EventTable, block: bytes) -> bool:
        """Add the events of a block of whole lines; return False if too few lines are similar."""
        if not self._tries_left:
            return False
        try:
            is_taken = self._add(table, block if block.endswith(b"\n") else block + b"\n")
        except MalformedHistoryError, ValueError:
            is_taken = False
        if not is_taken:
            self._tries_left -= 1
        return is_taken

    def _add(self, table: EventTable, text: bytes) -> bool:
        if not text.isascii():
            text.decode()  # only to raise ValueError for invalid UTF-8
        between = self._between.search(text) if b"[" in text else None
        integers = extract_integers(text, b"," if between is None else between.group(1))
        if integers is None:
            return False
        kind_by_line = self._classify_lines(integers)
        if kind_by_line is None:
            return False

        kinds = self._kinds
        odd_lines = np.flatnonzero(_spread([kind.is_odd for kind in kinds], kind_by_line))
        if len(odd_lines) * _ODD_SHARE > len(kind_by_line):
            return False
        nemesis_count = int(_spread([kind.is_nemesis for kind in kinds], kind_by_line).sum())
        has_event = [kind.event is not None for kind in kinds]
        event_lines = np.flatnonzero(_spread(has_event, kind_by_line))

        first_slots = compute_begins(_spread([kind.slot_count for kind in kinds], kind_by_line))
        block = _Block(integers, kind_by_line[event_lines], first_slots[event_lines], kinds)
        events = block.events()
        if len(odd_lines):
            odd_events = self._read_odd_lines(text, odd_lines)
            nemesis_count += len(odd_lines) - len(odd_events)
            events = _merge_by_line(events, event_lines, odd_events)

        # Change the table last, since a rejected block is read and counted again.
        table.nemesis_event_count += nemesis_count
        table.add_block(events)
        return True

    def _classify_lines(self, integers: TextIntegers) -> Integers | None:
        """Return the index in `_kinds` for each line; None if too many kinds are new."""
        # `rests` are the distinct lines with a placeholder in each slot, so there is one per kind.
        # `lines` has the index in `rests` of each line.
        new_texts = [text for text in integers.rests if text not in self._kind_by_text]
        limit = min(_MAX_NEW_KINDS, _FEW_KINDS + len(integers.lines) // _MIN_LINES_PER_KIND)
        if len(new_texts) > limit:
            return None
        for text in new_texts:
            self._kind_by_text[text] = len(self._kinds)
            self._kinds.append(classify_line(text, self._read, self._reader_state))

        kind_indexes: Integers = np.array([self._kind_by_text[text] for text in integers.rests])
        return kind_indexes[integers.lines]

    def _read_odd_lines(self, text: bytes, odd_lines: Integers) -> dict[int, Event]:
        """Return the events of these lines by line, without those of the nemesis."""
        line_texts = text.split(b"\n")
        events = {}
        for line in odd_lines.tolist():
            event = self._read(line_texts[line].decode(), self._reader_state)
            if event is not None:
                events[line] = event
        return events


def _merge_by_line(events: Events, event_lines: Integers, odd_events: dict[int, Event]) -> Events:
    """Return both groups of events together, in the order of their lines."""
    lines = np.concatenate([event_lines, np.array(list(odd_events), np.int64)])
    return join_events([events, Events.of(list(odd_events.values()))]).take(np.argsort(lines))


def _drop_unused_kinds(
    kinds: Sequence[Kind], kind_by_line: Integers
) -> tuple[list[Kind], Integers]:
    """Return the kinds that some line has, and the index of each line's kind among those."""
    is_used = np.bincount(kind_by_line, minlength=len(kinds)) > 0
    new_indexes = np.cumsum(is_used) - 1
    return list(compress(kinds, is_used.tolist())), new_indexes.take(kind_by_line)


def _spread(value_by_kind: Sequence[object], kind_by_line: Integers) -> NDArray[Any]:
    """Return for each line the value of its kind."""
    by_line: NDArray[Any] = np.array(value_by_kind)[kind_by_line]
    return by_line


class _KeyValue(NamedTuple):
    """The positions at which the lines of one kind have the parts of a value `[key payload]`.

    The payload is a number as in `[1 7]`, a pair as in `[1 [7 8]]`, or a constant as in `[1 nil]`.
    """

    key: int = NOWHERE
    has_number: bool = False
    """Whether the payload is an integer, which then follows the key in the same slot."""
    pair: int = NOWHERE
    """The position of a payload `[old new]`."""
    constant: Value = None

    @classmethod
    def of(cls, kind: Kind) -> _KeyValue | None:
        """Return None if these lines have a value of another form."""
        match kind.pieces:
            case [Position(key)]:
                return cls(key, has_number=True)
            case [Position(key), InnerList(pair)]:
                return cls(key, pair=pair)
            case [Position(key), None | str() as constant]:
                return cls(key, constant=constant)
        is_missing = kind.event is not None and kind.event.value is None and kind.entries is None
        return cls() if is_missing else None

    @property
    def is_key_alone(self) -> bool:
        """Whether the values are `[key nil]`."""
        return self.key != NOWHERE and self == _KeyValue(self.key)


class _Block:
    """Builds the columns for those lines of a block that describe operations.

    `_items` has all integers of the block, and slot s begins at `_items[_slot_starts[s]]`. A field
    that varies is read from a slot. Any other is spread from the kind's template, which is a sample
    event, to all lines of that kind.
    """

    def __init__(
        self,
        integers: TextIntegers,
        kind_by_line: Integers,
        first_slots: Integers,
        kinds: Sequence[Kind],
    ) -> None:
        self._items = integers.items
        self._slot_starts = integers.starts
        self._first_slots = first_slots
        self._heads = np.append(self._items.take(self._slot_starts[:-1]), 0)
        """The first integer of each slot, and a final 0 for missing values."""
        self._kinds, self._kind_by_line = _drop_unused_kinds(kinds, kind_by_line)
        self._templates = [kind.event for kind in self._kinds if kind.event is not None]

    def events(self) -> Events:
        """Return the events as columns."""
        type_by_kind = np.array(
            [EVENT_TYPE_CODES[event.type] for event in self._templates], np.int8
        )
        return Events(
            process=self._read_field("process").items,
            type=type_by_kind[self._kind_by_line],
            f=self._spread_values([event.f for event in self._templates]),
            value=self._read_values(),
            has_value=self._spread_flags([event.has_value for event in self._templates]),
            key=self._read_keys(),
            time_ns=self._read_field("time_ns"),
            index=self._read_field("index"),
            node=self._spread_values([event.node for event in self._templates]),
            error=self._spread_values([event.error for event in self._templates]),
            version=self._read_field("version"),
            session=self._read_field("session"),
            applied=self._spread_flags([event.applied for event in self._templates]),
        )

    def _spread_flags(self, flag_by_kind: Sequence[bool]) -> Booleans:
        by_line: Booleans = np.array(flag_by_kind, np.bool_)[self._kind_by_line]
        return by_line

    def _spread_values(self, value_by_kind: Sequence[Value]) -> CodedColumn:
        if not any(value is not None for value in value_by_kind):
            return build_blank_coded_column(len(self._kind_by_line))
        return build_coded_column(value_by_kind).take(self._kind_by_line)

    def _read_field(self, name: str) -> IntegerColumn:
        positions = [kind.positions.get(name, ABSENT) for kind in self._kinds]
        return self._gather_integers(positions, self._kind_by_line, self._first_slots)

    def _gather_integers(
        self, positions: Sequence[Position], choices: Integers, first_slots: Integers
    ) -> IntegerColumn:
        """Return a column with one integer for each row, which is a line or a micro-operation.

        Row r has its integer at `positions[choices[r]]`, counted from the slot `first_slots[r]`.
        """
        # A `Position` is a number and a sign, since `_items` holds the integers without signs.
        # `ABSENT` is the position of a missing field: its number is `NOWHERE` and its sign 0.
        if all(position == ABSENT for position in positions):
            return build_blank_column(len(choices))
        position_numbers, signs = np.array(positions, np.int64).T
        is_present = signs != ABSENT.sign

        # A row without an integer gets a slot past the end, which "clip" turns into the final 0.
        slots = np.where(is_present, position_numbers, len(self._heads)).take(choices)
        slots += first_slots
        items = self._heads.take(slots, mode="clip")
        if (signs < 0).any():
            items *= signs.take(choices)
        return IntegerColumn(items, is_present.take(choices))

    def _read_keys(self) -> Column:
        """Return the keys. Each kind has either an integer in a slot, or one constant key."""
        numbers = self._read_field("key")
        template_keys = [event.key for event in self._templates]
        has_key_slot = ["key" in kind.positions for kind in self._kinds]
        constant_keys = [
            None if is_in_slot else key
            for key, is_in_slot in zip(template_keys, has_key_slot, strict=True)
        ]
        if not any(key is not None for key in constant_keys):
            return numbers
        if not any(has_key_slot):
            return build_coded_column(constant_keys).take(self._kind_by_line)
        slot_key_by_line = ObjectColumn.of(numbers).items
        constant_key_by_kind = np.fromiter(constant_keys, np.object_, len(constant_keys))
        constant_key_by_line = constant_key_by_kind[self._kind_by_line]
        return build_column(
            np.where(numbers.present, slot_key_by_line, constant_key_by_line).tolist()
        )

    def _read_values(self) -> Column:
        """Return the values in a specialised column if they all fit one, or else as objects.

        There are such columns for `[key payload]` pairs, integers, polls and transactions.
        """
        if (keyed := self._read_key_values()) is not None:
            return keyed
        numbers = self._read_field("value")
        has_polls = any(kind.entries is not None for kind in self._kinds)
        integers_and_polls = self._with_polls(numbers) if has_polls else numbers

        # The kinds whose value is not an integer, a poll's result, or missing.
        other_kinds = [
            kind_index
            for kind_index, kind in enumerate(self._kinds)
            if "value" not in kind.positions and self._templates[kind_index].value is not None
        ]
        if not other_kinds:
            return integers_and_polls
        # `kind.micro` has the micro-operations of a transaction. If no kind has any, `numbers` is
        # only a placeholder for `transactions`, which is then never read.
        is_transaction = [kind.micro is not None for kind in self._kinds]
        transactions = self._read_transactions() if any(is_transaction) else numbers
        are_others_transactions = all(is_transaction[kind_index] for kind_index in other_kinds)
        if are_others_transactions and numbers.is_blank and not has_polls:
            return transactions

        return self._mix_values(integers_and_polls, transactions, other_kinds)

    def _mix_values(
        self, integers_and_polls: Column, transactions: Column, other_kinds: Sequence[int]
    ) -> Column:
        """Return all values as Python objects. Those of `other_kinds` are added kind by kind."""
        column = ObjectColumn.of(integers_and_polls)
        for kind_index in other_kinds:
            lines = np.flatnonzero(self._kind_by_line == kind_index)
            kind = self._kinds[kind_index]
            values: Iterable[Value] = repeat(self._templates[kind_index].value, len(lines))
            if kind.micro is not None:
                values = map(transactions.value, lines.tolist())
            elif kind.pieces:
                values = self._assemble_lists(kind.pieces, self._first_slots[lines])
            column.items[lines] = np.fromiter(values, np.object_, len(lines))
        return column

    def _read_key_values(self) -> KeyValueColumn | None:
        """Return the values if each is `[key value]` or missing, and some are `[key nil]`."""
        layouts = []
        for kind in self._kinds:
            layout = _KeyValue.of(kind)
            if layout is None:
                return None
            layouts.append(layout)
        if not any(layout.is_key_alone for layout in layouts):
            return None
        has_key = self._spread_flags([layout.key != NOWHERE for layout in layouts])
        has_number = self._spread_flags([layout.has_number for layout in layouts])

        # `[1 7]` and `[1 7 8]` are of the same kind, since each has one slot. So check that the
        # slot holds just the key, or the key and a number.
        begin, length = self._locate_slots(self._find_slots([layout.key for layout in layouts]))
        if (has_key & (length != np.where(has_number, 2, 1))).any():
            return None
        keys = self._items.take(begin, mode="clip")
        numbers = self._items.take(begin + 1, mode="clip")

        others = self._read_other_payloads(layouts)
        if others is None:
            return None
        return KeyValueColumn(
            key=IntegerColumn(np.where(has_key, keys, 0), has_key),
            numbers=IntegerColumn(np.where(has_number, numbers, 0), has_number),
            others=others,
        )

    def _read_other_payloads(self, layouts: Sequence[_KeyValue]) -> CodedColumn | None:
        """Return the payloads that are constants or pairs; None if a list is not a pair."""
        payloads = self._spread_values([layout.constant for layout in layouts])
        pair_lines = np.flatnonzero(
            self._spread_flags([layout.pair != NOWHERE for layout in layouts])
        )
        if not len(pair_lines):
            return payloads

        slots = self._find_slots([layout.pair for layout in layouts])[pair_lines]
        begin, length = self._locate_slots(slots)
        if (length != 2).any():
            return None

        # Add each distinct pair to the dictionary of the constants, as JSON.
        texts = map(
            "[{},{}]".format,
            self._items[begin].tolist(),
            self._items[begin + 1].tolist(),
            strict=False,
        )
        codes = {text: code for code, text in enumerate(payloads.dictionary)}
        payloads.items[pair_lines] = [codes.setdefault(text, len(codes)) for text in texts]
        return CodedColumn(payloads.items, tuple(codes))

    def _find_slots(self, position_by_kind: Sequence[int]) -> Integers:
        """Return each line's slot at the position of its kind. For `NOWHERE` it has no meaning."""
        slots: Integers = self._first_slots + np.array(position_by_kind).take(self._kind_by_line)
        return slots

    def _locate_slots(self, slots: Integers) -> tuple[Integers, Integers]:
        """Return where each slot begins in `_items`, and how many integers it has."""
        begin = self._slot_starts.take(slots, mode="clip")
        return begin, self._slot_starts.take(slots + 1, mode="clip") - begin

    def _with_polls(self, numbers: IntegerColumn) -> PollColumn:
        """Add the results of polls, which have one slot for each entry [offset, value].

        Raises: ValueError for an entry that is not a pair.
        """
        poll_lines = np.flatnonzero(
            self._spread_flags([kind.entries is not None for kind in self._kinds])
        )
        poll_kinds = self._kind_by_line[poll_lines]
        entries_by_kind = [kind.entries or range(0) for kind in self._kinds]
        first_positions = _spread([entries.start for entries in entries_by_kind], poll_kinds)
        entry_counts = _spread([len(entries) for entries in entries_by_kind], poll_kinds)

        entry_slots = expand_ranges(self._first_slots[poll_lines] + first_positions, entry_counts)
        begin, length = self._locate_slots(entry_slots)
        if (length != 2).any():
            raise ValueError
        offsets_and_values = self._items.take(np.stack([begin, begin + 1], axis=1).ravel())
        return PollColumn.of(numbers, poll_lines, entry_counts, offsets_and_values)

    def _assemble_lists(self, pieces: Sequence[Piece], first_slots: Integers) -> Iterator[Value]:
        """Yield each line's list. A piece is a slot, a slot in a nested list, or a constant."""
        columns: list[Iterable[list[Value]]] = []
        for piece in pieces:
            if not isinstance(piece, (Position, InnerList)):
                columns.append(repeat([piece], len(first_slots)))
                continue
            begin = self._slot_starts[first_slots + piece.number].tolist()
            end = self._slot_starts[first_slots + piece.number + 1].tolist()
            lists = (self._items[a:b].tolist() for a, b in zip(begin, end, strict=True))
            columns.append(lists if isinstance(piece, Position) else ([inner] for inner in lists))
        return (list(chain.from_iterable(parts)) for parts in zip(*columns, strict=True))

    def _read_transactions(self) -> TransactionColumn:
        """Return the values that are transactions. A micro-operation is one read or write."""
        micro_by_kind = [kind.micro or () for kind in self._kinds]
        all_micro = [micro for micro_operations in micro_by_kind for micro in micro_operations]
        count_by_kind = np.array(
            [len(micro_operations) for micro_operations in micro_by_kind], np.int64
        )
        count_by_line = count_by_kind[self._kind_by_line]
        begin = compute_begins(count_by_line)

        # For each micro-operation of each line: its index in `all_micro`, and its line's first
        # slot.
        micro_indexes = expand_ranges(
            compute_begins(count_by_kind)[self._kind_by_line], count_by_line
        )
        first_slots = np.repeat(self._first_slots, count_by_line)
        is_list = np.array([micro.is_list for micro in all_micro], np.bool_)[micro_indexes]
        return TransactionColumn(
            begin=begin,
            count=count_by_line,
            f=CodedColumn(
                np.array([micro.f for micro in all_micro], np.int32)[micro_indexes], _MICRO_NAMES
            ),
            key=self._gather_integers(
                [micro.key for micro in all_micro], micro_indexes, first_slots
            ),
            scalar=self._gather_integers(
                [micro.scalar for micro in all_micro], micro_indexes, first_slots
            ),
            listed=self._gather_lists(
                [micro.listed for micro in all_micro], micro_indexes, first_slots, is_list
            ),
            is_list=is_list,
            present=self._spread_flags([kind.micro is not None for kind in self._kinds]),
        )

    def _gather_lists(
        self,
        positions: Sequence[Position],
        choices: Integers,
        first_slots: Integers,
        is_list: Booleans,
    ) -> RaggedColumn:
        """Do for lists what `_gather_integers` does. An empty list has no position."""
        position_numbers = np.array([position.number for position in positions], np.int64)
        filled_rows = np.flatnonzero((position_numbers != NOWHERE).take(choices))
        slots = first_slots.take(filled_rows) + position_numbers.take(choices.take(filled_rows))
        begin, count = self._locate_slots(slots)

        lengths = np.zeros(len(choices), np.int64)
        lengths[filled_rows] = count
        items = self._items.take(expand_ranges(begin, count))
        return RaggedColumn(
            offsets=lengths_to_offsets(lengths), items=narrow_to_int32(items), present=is_list
        )
