"""Reads the text formats of isolation checkers: reads and writes of registers in transactions.

Plume, PolySI, DBCop and, by default, AWDIT: one line `r(KEY,VALUE,SESSION,TRANSACTION)` or `w(...)`
per operation. Transaction -1 means aborted, and every key initially holds 0.
AWDIT's format `test`: one line `w KEY VALUE` or `r KEY VALUE` per operation, committed transactions
only. Lines of `-` end a transaction, lines of `=` a session.
There are no times, and the order of the sessions in a file has no meaning.

A block of lines is regular if all of them have exactly the usual spelling. Such a block is split
with numpy, by `line_kinds.extract_integers`. Any other is parsed line by line.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

import numpy as np

from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    TransactionColumn,
    build_blank_coded_column,
    build_blank_column,
    build_column,
    concatenate_tables,
    iterate,
    order_by,
    take_rows,
)
from splitbrain.core.history import FAIL_CODE, OK_CODE, History
from splitbrain.core.value import quoted
from splitbrain.formats.field_names import ReaderState
from splitbrain.formats.line_kinds import extract_integers
from splitbrain.formats.lines import blocks, decode_line, raise_malformed
from splitbrain.formats.pairing import Paired
from splitbrain.formats.transactions import TRANSACTION
from splitbrain.util.digits import Letters

MICRO_OPERATION = re.compile(r"\s*([rw])\s+(\d+)\s+(\d+)\s*")
PLUME = re.compile(
    r"\s*([rw])\(\s*(-?\d{1,18})\s*,\s*(-?\d{1,18})\s*,\s*(\d{1,18})\s*,\s*(-?\d{1,18})\s*\)\s*"
)
_END = re.compile(r"\s*(-+|=+)\s*")

_ABORTED = -1

# These match regular lines after `extract_integers` has replaced each integer, or list of integers,
# with the byte 0xff. It recognises only lists that begin with "[", so Plume's "(" is swapped for
# that.
_REGULAR = re.compile(rb"[rw] \xff \xff|-+|=+")
_REGULAR_PLUME = re.compile(rb"[rw]\[\xff(,-\xff)?\)")
_BRACKETS = bytes.maketrans(b"([", b"[(")

# The byte values of the characters with which these kinds of line begin.
_READ, _WRITE, _SESSION_END = b"rw="
# The names of the micro-operations as JSON, indexed by `is_write`.
_NAMES = ('"r"', '"w"')


@dataclass(frozen=True, slots=True, kw_only=True)
class _Operations:
    """Reads and writes, one per row."""

    is_write: Booleans
    key: Column
    value: Column
    session: Integers
    transaction: Integers
    """The transaction's number in its session, or `_ABORTED`."""


class _RegularLines(NamedTuple):
    """The content of a regular block."""

    letters: Letters
    """The first letter of each line."""
    has_minus: Booleans
    """Whether each line has a negative number."""
    integers: Integers
    """The integers of all lines, without their signs."""
    list_starts: Integers
    """Where each list begins in `integers`, followed by the end of the last one."""


def plume_transactions(path: Path, _: ReaderState) -> Paired:
    """Read the transactions of a file in Plume's format, one session after the other."""
    parts = [_plume_lines(path, first_line, block) for first_line, block in blocks(path)]
    is_write = np.concatenate([letters for letters, _ in parts]) == _WRITE
    key, value, session, transaction = np.concatenate([numbers for _, numbers in parts]).T
    # A read of 0 has seen the initial value, unless a committed transaction wrote 0 to that key.
    # The value of such a read becomes null: the second argument of `IntegerColumn` marks it absent.
    writes_zero = is_write & (value == 0) & (transaction != _ABORTED)
    is_initial = ~is_write & (value == 0) & ~np.isin(key, key[writes_zero])
    operations, begin = _group_by_transaction(
        _Operations(
            is_write=is_write,
            key=IntegerColumn(key, np.ones(len(key), np.bool_)),
            value=IntegerColumn(value, ~is_initial),
            session=session,
            transaction=transaction,
        )
    )
    return _build_transactions(operations, begin)


def _plume_lines(path: Path, first_line: int, block: bytes) -> tuple[Letters, Integers]:
    """Return the letter and the four numbers of each line in a block."""
    regular = _regular_lines(block.translate(_BRACKETS), _REGULAR_PLUME)
    if regular is not None and _has_plume_numbers(regular):
        numbers = regular.integers.reshape(-1, 4)
        transactions = numbers[:, 3]
        transactions[regular.has_minus] *= -1
        return regular.letters, numbers

    first_letters = bytearray()
    integers = list[int]()
    for line, text in _texts(path, first_line, block):
        match = PLUME.fullmatch(text)
        if match is None:
            what = "a line is r(KEY,VALUE,SESSION,TRANSACTION) or w(...)"
            raise_malformed(f"{what}, not {quoted(text)}", path, line)
        first_letters.append(ord(match[1]))
        integers += map(int, match.groups()[1:])
    return np.frombuffer(first_letters, np.uint8), np.array(integers, np.int64).reshape(-1, 4)


def _has_plume_numbers(lines: _RegularLines) -> bool:
    """Return whether each line has four numbers of at most 18 digits, as `PLUME` requires."""
    # The numbers of a line form one list, or two if a minus sign interrupts it.
    lists_up_to_line = np.cumsum(np.where(lines.has_minus, 2, 1))
    integers_per_line = np.diff(lines.list_starts[lists_up_to_line], prepend=0)
    return bool((integers_per_line == 4).all() and lines.integers.max(initial=0) < 10**18)


def awdit_transactions(path: Path, _: ReaderState) -> Paired:
    """Read the transactions of a file in AWDIT's format `test`."""
    parts = []
    session = 0
    transaction = 0
    for first_line, block in blocks(path):
        letters, key, value = _awdit_lines(path, first_line, block)
        is_operation = (letters == _READ) | (letters == _WRITE)
        sessions = session + np.cumsum(letters == _SESSION_END)
        transactions = transaction + np.cumsum(~is_operation)
        parts.append(
            _Operations(
                is_write=letters[is_operation] == _WRITE,
                key=key,
                value=value,
                session=sessions[is_operation],
                transaction=transactions[is_operation],
            )
        )
        session += int((letters == _SESSION_END).sum())
        transaction += int((~is_operation).sum())
    operations, begin = _group_by_transaction(concatenate_tables(parts))
    return _build_transactions(operations, begin)


def _awdit_lines(path: Path, first_line: int, block: bytes) -> tuple[Letters, Column, Column]:
    """Return the first letter of each line, and the keys and values of those that have them."""
    regular = _regular_lines(block, _REGULAR)
    if regular is not None:
        present = np.ones(len(regular.integers) // 2, np.bool_)
        key_column = IntegerColumn(regular.integers[::2], present)
        value_column = IntegerColumn(regular.integers[1::2], present)
        return regular.letters, key_column, value_column

    first_letters = bytearray()
    keys = list[int]()
    values = list[int]()
    for line, text in _texts(path, first_line, block):
        match = MICRO_OPERATION.fullmatch(text)
        if match is not None:
            keys.append(int(match[2]))
            values.append(int(match[3]))
        elif not _END.fullmatch(text):
            what = "a line is `r KEY VALUE`, `w KEY VALUE`, or of - or ="
            raise_malformed(f"{what}, not {quoted(text)}", path, line)
        first_letters.append(ord(text.lstrip()[0]))
    return np.frombuffer(first_letters, np.uint8), build_column(keys), build_column(values)


def _regular_lines(block: bytes, pattern: re.Pattern[bytes]) -> _RegularLines | None:
    """Split a block into its letters and integers; return None if it is not regular."""
    split = extract_integers(block if block.endswith(b"\n") else block + b"\n", b",")
    if split is None:
        return None
    # `rests` has the distinct lines that remain once integers are replaced with 0xff. For each line
    # of the block, `lines` has its index in `rests`.
    if not all(map(pattern.fullmatch, split.rests)):
        return None
    letters = np.array([line[0] for line in split.rests], np.uint8)[split.lines]
    has_minus = np.array([b",-" in line for line in split.rests], np.bool_)[split.lines]
    return _RegularLines(letters, has_minus, split.items, split.starts)


def _texts(path: Path, first_line: int, block: bytes) -> Iterator[tuple[int, str]]:
    """Yield the lines that are not blank, with their numbers."""
    for line, raw in enumerate(block.split(b"\n"), start=first_line):
        text = decode_line(raw, path, line)
        if text.strip():
            yield line, text


def _group_by_transaction(operations: _Operations) -> tuple[_Operations, Integers]:
    """Sort reads and writes by transaction, and also return the row at which each one begins.

    Aborted writes come first. Each is a transaction of its own, since the file gives them all the
    same number. Aborted reads are dropped. The sessions follow, in the order in which they appear.
    """
    is_aborted = operations.transaction == _ABORTED
    aborted_writes = np.flatnonzero(is_aborted & operations.is_write)
    operations = take_rows(
        operations, np.concatenate([aborted_writes, np.flatnonzero(~is_aborted)])
    )

    # The id of a session or transaction is its first row, so ids sort in the order of the file.
    # Each aborted write gets a negative session of its own, which keeps it apart.
    sessions = operations.session.copy()
    sessions[: len(aborted_writes)] = -1 - np.arange(len(aborted_writes))
    session_ids = _first_rows(sessions)

    # Transaction numbers are unique only within a session, so pack both into one integer.
    session_and_number = session_ids * len(sessions) + _first_rows(operations.transaction)
    transaction_ids = _first_rows(session_and_number)

    sorted_rows = order_by((transaction_ids, session_ids))
    begins_transaction = np.diff(transaction_ids[sorted_rows], prepend=-1) != 0
    return take_rows(operations, sorted_rows), np.flatnonzero(begins_transaction)


def _build_transactions(operations: _Operations, begin: Integers) -> Paired:
    """Return a history in which transactions run in turn. begin: the first row of each."""
    row_count = len(operations.is_write)
    transaction_count = len(begin)
    all_true = np.ones(len(begin), np.bool_)
    result = TransactionColumn(
        begin=begin,
        count=np.diff(begin, append=row_count),
        f=CodedColumn(operations.is_write.astype(np.int32), _NAMES),
        key=operations.key,
        scalar=operations.value,
        listed=build_blank_column(row_count),
        is_list=np.zeros(row_count, np.bool_),
        present=all_true,
    )
    is_failed = operations.transaction[begin] == _ABORTED
    positions = np.arange(transaction_count)
    no_result = -1
    return Paired(
        history=History(
            process=operations.session[begin],
            session=operations.session[begin],
            f=CodedColumn(np.zeros(transaction_count, np.int32), (f'"{TRANSACTION}"',)),
            key=build_blank_column(transaction_count),
            argument=replace(
                result, scalar=_keep_written_values(operations.value, operations.is_write)
            ),
            result=result.take(np.where(is_failed, no_result, positions)),
            version=build_blank_column(transaction_count),
            applied=all_true,
            outcome=np.where(is_failed, FAIL_CODE, OK_CODE).astype(np.int8),
            invoke_index=2 * positions + 1,
            complete_index=2 * positions + 2,
            start_ns=np.zeros(transaction_count, np.int64),
            end_ns=build_blank_column(transaction_count),
            node=build_blank_coded_column(transaction_count),
            error=build_blank_coded_column(transaction_count),
        ),
        is_timed=False,
    )


def _first_rows(numbers: Integers) -> Integers:
    """Return for each number the first row that has it: [7, 5, 7] gives [0, 1, 0]."""
    _, first, which = np.unique(numbers, return_index=True, return_inverse=True)
    return first[which]


def _keep_written_values(value: Column, is_write: Booleans) -> Column:
    """Return the values of writes; those of reads are missing."""
    if isinstance(value, IntegerColumn):
        return IntegerColumn(np.where(is_write, value.items, 0), is_write)
    items = zip(iterate(value), is_write.tolist(), strict=True)
    return build_column([item if is_written else None for item, is_written in items])
