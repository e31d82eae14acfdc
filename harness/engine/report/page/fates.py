"""The fate of every write: whether a later operation returned it, or a checker found it lost.

A write is an operation that leaves a value which others can read: a write or compare-and-set of a
register, an added element, an enqueued or sent message, an appended value, or a transaction with
any of these. If a value was written several times, an operation that returns it has seen the last
of these writes that had begun by then.

The method has three steps: collect all values that were written and all that were returned, match
them by key and value (`writes_of`), and ask `losses.py` which are lost. Everything works on arrays,
since a history may have a million operations. A row is a position in the history.

For matching, each distinct (key, value) that was written gets a number, called its *pair*:

    row 0  write x 5      pair 0     SEEN, by row 2
    row 1  write y 5      pair 1     UNREAD
    row 2  read x -> 5    pair 0
    row 3  read x -> 9    _NO_PAIR
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import IntEnum
from itertools import chain
from typing import Final

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.arrays import index_in, invert_order
from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    RaggedColumn,
    TransactionColumn,
    build_column,
    concatenate_columns,
    expand_ranges,
    mark_present_rows,
)
from splitbrain.core.history import FAIL_CODE, OK_CODE, History
from splitbrain.core.meanings import BUILT_IN_MEANINGS, READING_STEPS, Meanings
from splitbrain.core.operation import BUILT_IN, DEQUEUE, READ, WRITE, Function
from splitbrain.core.run import RunResult
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.core.verdict import Verdict
from splitbrain.engine.report.page.excerpt import is_long
from splitbrain.engine.report.page.losses import NEVER_READ, Written, counted_elements, lost

WRITES = ("write", "cas", "add", "broadcast", "append", "enqueue", "send")
EXTENDING = ("add", "broadcast", "append")
"""Writes that add to a value. Reads show each of them only if that value is a list or a set."""
MICRO_WRITES = ("append", "w", "write")
"""The names of the writing steps within a transaction."""
EDN_SET = "#set"
"""How an EDN set is written in JSON: see docs/guides/histories.md."""
_NO_PAIR = -1  # as `index_in` returns it
_LARGEST = 2**40
"""Larger values are renumbered, so that a key and a value together fit into 64 bits."""


class Fate(IntEnum):
    """What became of a write. The page's script uses these numbers.

    REFUSED: it had no effect. UNREAD: acknowledged, but never read, for example because it was soon
    overwritten. UNKNOWN: its outcome is unknown, and it was never read. SEEN: acknowledged, and
    another operation returned it. RECOVERED: its outcome was unknown, and another operation
    returned it. LOST: a checker found that it is gone. A transaction with several writes gets the
    fate with the highest number.
    """

    NO_WRITE = 0
    REFUSED = 1
    UNREAD = 2
    UNKNOWN = 3
    SEEN = 4
    RECOVERED = 5
    LOST = 6


@dataclass(frozen=True, slots=True)
class Values:
    """Values that operations wrote or returned."""

    row: Integers
    """The row of the operation."""
    key: Integers
    """A number that stands for the key."""
    value: Column


def fates(
    history: History,
    verdicts: Mapping[str, Verdict],
    final: int = 0,
    meanings: Meanings = BUILT_IN_MEANINGS,
) -> NDArray[np.int8] | None:
    """Return the fate of each operation; None if nothing was written that is read in any way.

    final: the index in the journal at which the final phase began, or 0 if there was none.
    """
    written = writes_of(history, meanings)
    if written is None:
        return None
    outcome = history.outcome[written.row]
    is_seen = written.first != NEVER_READ
    fate = np.where(
        outcome == OK_CODE,
        np.where(is_seen, Fate.SEEN, Fate.UNREAD),
        np.where(is_seen, Fate.RECOVERED, Fate.UNKNOWN),
    )
    fate[outcome == FAIL_CODE] = Fate.REFUSED
    fate[lost(replace(written, final=final), verdicts)] = Fate.LOST

    # If nothing was ever seen or lost, the fates would tell the reader nothing.
    if fate.max() < Fate.SEEN:
        return None
    by_operation = np.zeros(len(history), np.int8)
    np.maximum.at(by_operation, written.row, fate.astype(np.int8))
    return by_operation


def fates_of(result: RunResult) -> NDArray[np.int8] | None:
    """Return the `fates` of a result; None also if its history is too long for that."""
    history = result.evidence.history
    phases = result.evidence.phases or ()
    final = next((index for index, phase in phases if phase.name == "final"), 0)
    if not history or is_long(history):
        return None
    return fates(history, result.verdicts, final, Meanings.of(result.evidence.facts))


def loss_text(result: RunResult) -> str | None:
    """Return how many writes were lost; None if none was.

    Only sets and queues show every loss. In a register a later write hides it.
    """
    history = result.evidence.history
    fate = fates_of(result)
    if history is None or fate is None:
        return None
    is_lost = fate == Fate.LOST
    is_acknowledged = (fate != Fate.NO_WRITE) & history.took_effect
    # The number is exact only if a checker has counted the same number of lost elements.
    prefix = "" if int(is_lost.sum()) == counted_elements(result.verdicts) else "at least "
    parts = []
    if count := int((is_lost & is_acknowledged).sum()):
        total = int(is_acknowledged.sum())
        parts.append(f"{prefix}{count:,} of {total:,} acknowledged writes were lost")
    if count := int((is_lost & ~is_acknowledged).sum()):
        writes = "write was" if count == 1 else "writes were"
        parts.append(f"{prefix}{count:,} unacknowledged {writes} read and then lost")
    return "; ".join(parts) or None


def writes_of(history: History, meanings: Meanings) -> Written | None:
    """Return the writes of a history with the operations that returned them, if there are any.

    In the result, `row` and `first` have an entry for each written value: the row of its write, and
    that of its first reader or `NEVER_READ`. `write` and `reader` have one for each time that a
    value was returned: the index of the written value, and the row that returned it.
    """
    # Give a user's operations the names of built-in ones, which the code below knows.
    names = [str(from_canonical(text)) for text in history.f.dictionary]
    usual = [_usual_name(meanings[name]) for name in names]
    history = replace(history, f=replace(history.f, dictionary=tuple(map(canonical, usual))))

    if isinstance(history.argument, TransactionColumn):
        collected = _collect_from_transactions(history)
    else:
        collected = _collect_from_operations(history)
    if collected is None:
        return None
    written, returned = collected
    if not len(written.row):
        return None

    matched = _match_with_writes(history, written, returned)
    has_renamed_functions = usual != names
    if has_renamed_functions and not len(matched.reader):
        # A user's reads may return the values in a form of their own, in which none is recognized.
        return None
    return matched


def _usual_name(function: Function) -> str:
    """Return the built-in function whose argument and result are most like those of this one."""
    # Keep the name if it is built in, if its meaning is not declared, or if the function touches
    # other keys than its own. `takes` means that it takes an item that may be absent, like a job.
    if function.name in BUILT_IN or not function.is_declared or function.keys != "key":
        return function.name
    if function.only_reads:
        return READ.name
    if function.takes:
        return DEQUEUE.name
    return function.name if function.reads or function.removes else WRITE.name


def _match_with_writes(history: History, written: Values, returned: Values) -> Written:
    """Match each returned value with the last write of its pair that began before its reader ended.

    Each write gets the sort key `pair * row_limit + row`, which orders by pair and then by start.
    One binary search among these keys then finds the write for a returned value.
    """
    row_limit = len(history) + 1
    written_pair, returned_pair = _number_key_value_pairs(written, returned)

    can_be_read = (history.outcome[written.row] != FAIL_CODE) & (written_pair != _NO_PAIR)
    readable_writes = np.flatnonzero(can_be_read)
    sort_keys = written_pair[readable_writes] * row_limit + written.row[readable_writes]
    order = np.argsort(sort_keys)

    # From here on, each array has an entry for each returned value. Rows are sorted by their start,
    # so the write must be below the first row that began after the reader had ended.
    first_later_row = np.searchsorted(history.invoke_index, history.complete_index[returned.row])
    position = _find_last_below(sort_keys[order], returned_pair * row_limit + first_later_row)
    if len(readable_writes):
        write = readable_writes[order[position]]
    else:
        write = np.zeros(len(position), np.int64)  # placeholders, which `has_write` rules out

    # If the pair has no such write, the search lands on a write of another pair, or on -1.
    has_write = (position >= 0) & (returned_pair != _NO_PAIR)
    has_same_pair = written_pair[write] == returned_pair
    is_own_write = written.row[write] == returned.row
    is_match = has_write & has_same_pair & ~is_own_write

    write = write[is_match]
    reader_rows = returned.row[is_match]
    first_readers = _find_first_readers(history, write, reader_rows, write_count=len(written.row))
    return Written(
        history=history, row=written.row, first=first_readers, write=write, reader=reader_rows
    )


def _find_last_below(ascending: Integers, limits: Integers) -> Integers:
    """Return for each limit the position of the last smaller number, or -1 if there is none."""
    positions: Integers = np.searchsorted(ascending, limits) - 1
    return positions


def _find_first_readers(
    history: History, seen_writes: Integers, reader_rows: Integers, write_count: int
) -> Integers:
    """Return for each write the row of its reader that ended first, or `NEVER_READ`."""
    row_by_rank = np.argsort(history.complete_index, kind="stable")
    reader_ranks = invert_order(row_by_rank)[reader_rows]

    # A write without readers keeps a rank beyond all rows, which selects the appended entry.
    first_ranks = np.full(write_count, len(row_by_rank))
    np.minimum.at(first_ranks, seen_writes, reader_ranks)
    first_rows: Integers = np.append(row_by_rank, NEVER_READ)[first_ranks]
    return first_rows


def _number_key_value_pairs(written: Values, returned: Values) -> tuple[Integers, Integers]:
    """Return the pair of each written value, and the pair of each returned one.

    Null, and values that were never written, get `_NO_PAIR`.
    """
    value = concatenate_columns([written.value, returned.value])
    items = value.items if isinstance(value, IntegerColumn) else value.codes().items.astype(int)
    if len(items) and (items.min() < -_LARGEST or items.max() > _LARGEST):
        items = np.unique(items, return_inverse=True)[1]

    # Combine the key and the value into one code. Only a null value gets a negative one.
    items = items - items.min(initial=0)
    code = np.concatenate([written.key, returned.key]) * (items.max(initial=0) + 1) + items
    code[~mark_present_rows(value)] = -1

    written_codes, returned_codes = np.split(code, [len(written.row)])
    code_by_pair = np.unique(written_codes[written_codes >= 0])
    return index_in(code_by_pair, written_codes), index_in(code_by_pair, returned_codes)


_Pick = Callable[[Value], Sequence[Value]]
"""Returns some of the parts of a value."""
_WHOLE_VALUE: Final = None
"""Passed instead of a `_Pick` to use each value as it is, without splitting it."""


def _collect_from_operations(history: History) -> tuple[Values, Values] | None:
    """Return the values that operations wrote, and those that they returned.

    None if reads return sums of what was written, such as the value of a counter.
    """
    succeeded = history.took_effect
    read_results = history.result.take(np.flatnonzero(history.is_f("read") & succeeded))
    has_extending_writes = any(history.is_f(f).any() for f in EXTENDING)
    if has_extending_writes and not all(map(_is_list, _list_sample_texts(read_results))):
        return None

    # If plain writes store lists, a list that is read is one value, not a set of elements.
    write_arguments = history.argument.take(np.flatnonzero(history.is_f("write")))
    writes_lists = any(map(_is_list, _list_sample_texts(write_arguments)))
    key = history.key.codes().items.astype(np.int64) + 1  # a null key has the code -1

    def collect(f: str, is_wanted: Booleans, column: Column, pick: _Pick | None) -> Values:
        rows = np.flatnonzero(history.is_f(f) & is_wanted)
        origins, parts = _pick_parts(column.take(rows), pick)
        return Values(rows[origins], key[rows[origins]], parts)

    # An operation whose condition was false is no write, but a refused or unknown one is.
    is_attempt = history.applied | (history.outcome != OK_CODE)
    written = [
        collect(f, is_attempt, history.argument, _pick_new_value if f == "cas" else _WHOLE_VALUE)
        for f in WRITES
    ]
    returned = [
        collect(
            "read", succeeded, history.result, _WHOLE_VALUE if writes_lists else _pick_elements
        ),
        collect("dequeue", succeeded, history.result, _WHOLE_VALUE),
        collect("drain", succeeded, history.result, _pick_elements),
        collect("poll", succeeded, history.result, _pick_polled_values),
        collect("cas", succeeded, history.argument, _pick_expected_value),
    ]
    return _concatenate(written), _concatenate(returned)


def _collect_from_transactions(history: History) -> tuple[Values, Values] | None:
    """Return the values that transactions wrote, and those that committed ones read."""
    # A result repeats all steps with the values that were read. Without one, use the argument.
    has_result = (history.outcome == OK_CODE) & mark_present_rows(history.result)
    with_result = np.flatnonzero(has_result)
    without_result = np.flatnonzero(~has_result)
    steps = concatenate_columns(
        [history.result.take(with_result), history.argument.take(without_result)]
    )
    if not isinstance(steps, TransactionColumn):
        return None

    # The steps of all transactions lie end to end; `writes` and `reads` are positions among them.
    steps = steps.compact()
    row_by_step = np.repeat(np.concatenate([with_result, without_result]), steps.count)
    key_by_step = steps.key.codes().items.astype(np.int64) + 1

    # A step's value is in `steps.listed` if it is a list, and otherwise in `steps.scalar`.
    writes = np.flatnonzero(_is_any(steps.f, MICRO_WRITES) & ~steps.is_list)
    returned = []
    for part, is_list in ((steps.scalar, False), (steps.listed, True)):
        is_read = _is_any(steps.f, READING_STEPS) & (steps.is_list == is_list)
        reads = np.flatnonzero(is_read & has_result[row_by_step])
        origins, values = _pick_parts(part.take(reads), _pick_elements if is_list else _WHOLE_VALUE)
        returned.append(Values(row_by_step[reads[origins]], key_by_step[reads[origins]], values))
    written = Values(row_by_step[writes], key_by_step[writes], steps.scalar.take(writes))
    return written, _concatenate(returned)


def _is_any(column: CodedColumn, names: Sequence[str]) -> Booleans:
    """Return the mask of the items that are one of these names. Stored texts have quotes."""
    codes = [code for code, text in enumerate(column.dictionary) if text[1:-1] in names]
    return np.isin(column.items, codes)


def _concatenate(parts: Sequence[Values]) -> Values:
    return Values(
        np.concatenate([part.row for part in parts]),
        np.concatenate([part.key for part in parts]),
        concatenate_columns([part.value for part in parts]),
    )


def _pick_parts(column: Column, pick: _Pick | None) -> tuple[Integers, Column]:
    """Apply `pick` to each value; return the origins of all parts, and the parts.

    The origin of a part is the position of its value. For the elements of the values [7, 8] and
    [9], the origins are [0, 0, 1] and the parts are [7, 8, 9].
    """
    index = np.arange(len(column))
    if pick is None or (isinstance(column, IntegerColumn) and pick is _pick_elements):
        return index, column
    if isinstance(column, RaggedColumn) and pick is _pick_elements:
        # This column already stores its lists of integers end to end.
        items = column.items.astype(np.int64)
        count = np.diff(column.offsets)
        return np.repeat(index, count), IntegerColumn(items, np.ones(len(items), np.bool_))

    # `codes.items` are indexes into a dictionary of distinct JSON texts, or -1 for null.
    codes = column.codes()

    # Pick from each distinct value only once, and repeat its parts wherever it occurs.
    used, position_in_used = np.unique(codes.items, return_inverse=True)
    parts_by_code = [
        pick(from_canonical(codes.dictionary[c])) if c >= 0 else () for c in used.tolist()
    ]
    count = np.fromiter(map(len, parts_by_code), np.int64, len(parts_by_code))
    parts = build_column([*chain.from_iterable(parts_by_code)])
    starts = np.cumsum(count) - count
    count_by_value = count[position_in_used]
    part_positions = expand_ranges(starts[position_in_used], count_by_value)
    return np.repeat(index, count_by_value), parts.take(part_positions)


def _pick_elements(value: Value) -> Sequence[Value]:
    """Return the elements of a list, a set, or several versions of one."""
    if isinstance(value, dict):
        value = value.get(EDN_SET)
    if not isinstance(value, list):
        return () if value is None else (value,)
    return [part for item in value for part in (item if isinstance(item, list) else [item])]


def _pick_polled_values(value: Value) -> Sequence[Value]:
    """Return the values of [offset, value] pairs."""
    pairs = value if isinstance(value, list) else ()
    return [pair[-1] for pair in pairs if isinstance(pair, list) and pair]


def _pick_expected_value(pair: Value) -> Sequence[Value]:
    return pair[:1] if isinstance(pair, list) else ()


def _pick_new_value(pair: Value) -> Sequence[Value]:
    return pair[1:2] if isinstance(pair, list) else ()


def _list_sample_texts(column: Column) -> Iterator[str]:
    """Yield JSON texts from which `_is_list` can tell whether a column holds lists.

    A column of only integers yields "0", and one of only lists "[]". Any other column yields each
    of its distinct values.
    """
    if isinstance(column, IntegerColumn):
        if column.present.any():
            yield "0"
    elif isinstance(column, (RaggedColumn, TransactionColumn)):
        if len(column):
            yield "[]"
    else:
        codes = column.codes()
        yield from (codes.dictionary[code] for code in np.unique(codes.items).tolist() if code >= 0)


def _is_list(text: str) -> bool:
    return text.startswith(("[", f'{{"{EDN_SET}"'))
