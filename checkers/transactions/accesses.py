"""Micro-operations of transactions as columns, with numbered keys and values.

A transaction is a list of *micro-operations* [f, key, value], each of which reads or changes one
key. Lists and registers share one representation: a write of a register counts as an *append*, and
its read as a list of at most one *element*. A transaction (`txn`) is its row in the history.

For example, let row 7 be [["append", "x", 5], ["r", "x", [4, 5]]], and let "x" get the number 1.
Then `Appends` has an item with txn=7, index=0, key=1 and element=5. `Reads` has an item with txn=7,
index=1, key=1 and length=2, whose `begin` points at the 4 and the 5 in `Reads.elements`.

The input is a `TransactionColumn`. It has the value of each micro-operation in its column `listed`
if that value is a list, and otherwise in `scalar`. A *coded* column has a `dictionary` of distinct
JSON texts, and `items` that are indexes into it, with -1 for null. A *cell* is the index of a
micro-operation in these columns.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from typing import NamedTuple, cast

import numpy as np

from splitbrain.checkers.shared.checker import UnsupportedHistoryError
from splitbrain.checkers.shared.numbering import number_values
from splitbrain.checkers.shared.positions import Columns
from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Codes,
    Column,
    IntegerColumn,
    Integers,
    RaggedColumn,
    TransactionColumn,
    mark_present_rows,
    order_by,
)
from splitbrain.core.history import FAIL_CODE, OK_CODE, History
from splitbrain.core.value import Value, canonical, from_canonical, quoted_value

APPEND = ("append",)
WRITE = ("w", "write")
READ = ("r", "read")

AT_ONCE = 1 << 13
"""How many transactions `Accesses.split_into_parts` yields at a time."""

_NULL = "null"


class NotTransactionsError(UnsupportedHistoryError):
    """The history has operations other than transactions of the expected micro-operations."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Appends(Columns):
    """Micro-operations that append to a list or write a register."""

    txn: Integers
    """Row of the transaction in the history."""
    index: Codes
    """Index of the micro-operation in its transaction."""
    key: Integers
    element: Integers

    def merge(self, other: Appends) -> Appends:
        """Return both sets, sorted by transaction. They must have no transaction in common."""
        if not len(other.txn):
            return self
        names = self.__slots__
        both = Appends(**{n: np.concatenate([getattr(self, n), getattr(other, n)]) for n in names})
        return both.take(order_by((both.txn,)))


@dataclass(frozen=True, slots=True, kw_only=True)
class Reads:
    """Read micro-operations of committed transactions.

    begin, length: the slice of `elements` that each read returned. A register read has one element,
    or none for null.
    txn, index, key: as in `Appends`.
    """

    txn: Integers
    index: Codes
    key: Integers
    begin: Integers
    length: Integers
    elements: Integers

    def take(self, rows: Integers | slice) -> Reads:
        """Return some of the reads, over the same elements."""
        names = ("txn", "index", "key", "begin", "length")
        return replace(self, **{name: getattr(self, name)[rows] for name in names})


@dataclass(frozen=True, slots=True, kw_only=True)
class Accesses:
    """The micro-operations of a history, in the order of their transactions.

    committed, aborted: by row, whether the client was told that the transaction committed or
    aborted.
    """

    history: History
    committed: Booleans
    aborted: Booleans
    appends: Appends
    """Appends of committed transactions and of transactions with an unknown outcome."""
    aborted_appends: Appends
    """Appends of aborted transactions."""
    reads: Reads
    key_limit: int
    """An exclusive upper bound of the numbers of keys."""
    null_element: int | None = None
    """The number of the element null; None if it was never written."""
    reasons: tuple[str, ...] = ()
    """What was left out, and why."""

    def get_read(self, number: int) -> Sequence[Value]:
        """Return a read as [f, key, value], by its index in `reads`."""
        return self._micro_operation(self.reads, number)

    def get_append(self, entry: int) -> Sequence[Value]:
        """Return an append or write as [f, key, value], by its index in `appends`."""
        return self._micro_operation(self.appends, entry)

    def _micro_operation(self, among: Reads | Appends, number: int) -> Sequence[Value]:
        txn = int(among.txn[number])
        index = int(among.index[number])
        result = self.history.result.value(txn)
        micro = self.history.argument.value(txn) if result is None else result
        return cast("list[list[Value]]", micro)[index]

    def split_into_parts(self) -> Iterator[tuple[slice, slice]]:
        """Yield slices of `reads` and of `appends` that hold the same whole transactions.

        Temporary arrays for such a part fit into the processor's cache.
        """
        first_rows = np.arange(0, max(len(self.history), 1), AT_ONCE)
        row_borders = np.append(first_rows, len(self.history))
        read_borders = np.searchsorted(self.reads.txn, row_borders)
        append_borders = np.searchsorted(self.appends.txn, row_borders)
        for read, append in zip(pairwise(read_borders), pairwise(append_borders), strict=True):
            yield slice(*read), slice(*append)

    def select_keys(self, which: Booleans) -> Accesses:
        """Return the accesses to the keys whose numbers are true in the mask `which`."""
        return replace(
            self,
            appends=self.appends.take(which[self.appends.key]),
            aborted_appends=self.aborted_appends.take(which[self.aborted_appends.key]),
            reads=self.reads.take(np.flatnonzero(which[self.reads.key])),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class _MicroOperations:
    """The micro-operations of some transactions. Each array has one item per micro-operation.

    If row 7 appends and then reads, and row 9 only reads, `txn` is [7, 7, 9], `index` is [0, 1, 0]
    and `is_append` is [True, False, False].
    """

    column: TransactionColumn
    cells: Integers
    """The index of each micro-operation in `column`."""
    txn: Integers
    index: Codes
    """The index of each micro-operation in its transaction."""
    is_append: Booleans


def split_transactions(history: History, changes: Sequence[str] = APPEND) -> Accesses:
    """Split the transactions of a history into micro-operations.

    changes: the names of the micro-operations that change a key. This also selects the data type:
    keys hold lists if it is the constant `APPEND`, and are registers otherwise.

    Raises: NotTransactionsError naming the first operation that is not a transaction.
    """
    # Take micro-operations from the result if there is one, since only that has what was read. For
    # other transactions the argument shows what they tried to write.
    committed = history.outcome == OK_CODE
    has_result = committed & mark_present_rows(history.result)
    answered = _extract_micro_operations(
        history, history.result, np.flatnonzero(has_result), changes
    )
    requested = _extract_micro_operations(
        history, history.argument, np.flatnonzero(~has_result), changes
    )

    are_lists = changes is APPEND
    numbering = _ElementNumbering(answered, requested, are_lists=are_lists)
    # Number the keys of both groups together, so that equal keys get equal numbers.
    numbered_keys = number_values(
        [micro.column.key.take(micro.cells) for micro in (answered, requested)]
    )
    answered_keys, requested_keys = numbered_keys.singles

    appends = _collect_appends(answered, answered_keys, numbering).merge(
        _collect_appends(requested, requested_keys, numbering)
    )
    aborted = history.outcome == FAIL_CODE
    is_aborted = aborted[appends.txn]

    # Collect the reads, which only transactions with a result have.
    reads = np.flatnonzero(~answered.is_append)
    reasons: tuple[str, ...] = ()
    if are_lists:
        reads, reasons = _keep_list_reads(answered, reads)
    # So far only written values are numbered, so null has a number only if it was written.
    null = numbering.null
    number_reads = numbering.number_list_reads if are_lists else numbering.number_register_reads
    begin, length, elements = number_reads(answered.column, answered.cells[reads])
    return Accesses(
        history=history,
        committed=committed,
        aborted=aborted,
        appends=appends.take(~is_aborted) if is_aborted.any() else appends,
        aborted_appends=appends.take(is_aborted),
        reads=Reads(
            txn=answered.txn[reads],
            index=answered.index[reads],
            key=answered_keys[reads],
            begin=begin,
            length=length,
            elements=elements,
        ),
        key_limit=numbered_keys.limit,
        null_element=null,
        reasons=reasons,
    )


def _keep_list_reads(
    answered: _MicroOperations, read: Integers
) -> tuple[Integers, tuple[str, ...]]:
    """Drop reads that returned something other than a list, and describe the first of them."""
    cells = answered.cells[read]
    is_other = (
        mark_present_rows(answered.column.scalar.take(cells)) & ~answered.column.is_list[cells]
    )
    if not is_other.any():
        return read, ()
    first = int(np.argmax(is_other))
    value = quoted_value(answered.column.scalar.value(int(cells[first])))
    reason = f"operation {answered.txn[read[first]]} read {value}, which is not a list"
    return read[~is_other], (reason,)


def _extract_micro_operations(
    history: History, column: Column, rows: Integers, changes: Sequence[str]
) -> _MicroOperations:
    """Return the micro-operations of these transactions. Raises: NotTransactionsError."""
    part = column.take(rows)
    if not isinstance(part, TransactionColumn):
        part = _build_empty_column(part, history, rows)

    # The dictionary has JSON strings: remove their quotes.
    names = [text[1:-1] for text in part.f.dictionary]
    cells = part.indexes()
    f = part.f.items[cells]
    is_append = _is_one_of(f, names, changes)
    # Each transaction has `count` consecutive cells, from its `begin` on.
    txn = np.repeat(rows, part.count)
    others = np.flatnonzero(~(is_append | _is_one_of(f, names, READ)))
    if len(others):
        first = int(others[0])
        raise NotTransactionsError(
            f"operation {txn[first]} has a micro-operation {part.f.value(int(cells[first]))!r}, "
            f"not {changes[0]!r} or 'r'"
        )
    index = (cells - np.repeat(part.begin, part.count)).astype(np.int32)
    return _MicroOperations(column=part, cells=cells, txn=txn, index=index, is_append=is_append)


def _is_one_of(f: Codes, names: Sequence[str], wanted: Sequence[str]) -> Booleans:
    """Return which codes in `f` stand for a wanted name. names: the name of each code."""
    is_wanted_code = [name in wanted for name in names]
    is_wanted_code.append(False)  # the code -1, for null, selects this last item
    return np.array(is_wanted_code)[f]


def _collect_appends(micro: _MicroOperations, key: Integers, numbers: _ElementNumbering) -> Appends:
    selected = np.flatnonzero(micro.is_append)
    return Appends(
        txn=micro.txn[selected],
        index=micro.index[selected],
        key=key[selected],
        element=numbers.number_values(micro.column, micro.cells[selected]),
    )


def _build_empty_column(part: Column, history: History, rows: Integers) -> TransactionColumn:
    """Return an empty column if no row has micro-operations. Raises: NotTransactionsError."""
    for row in range(len(part)):
        if part.value(row) not in (None, []):
            raise NotTransactionsError(
                f"operation {rows[row]} ({history.f.value(int(rows[row]))}) is not a transaction"
            )

    no_values = CodedColumn(np.zeros(0, np.int32), ())
    zeros = np.zeros(len(part), np.int64)
    return TransactionColumn(
        begin=zeros,
        count=zeros,
        f=no_values,
        key=no_values,
        scalar=no_values,
        listed=no_values,
        is_list=np.zeros(0, np.bool_),
        present=np.zeros(len(part), np.bool_),
    )


class _ReadElements(NamedTuple):
    """What some reads returned. The fields have the same meaning as in `Reads`."""

    begin: Integers
    length: Integers
    elements: Integers


class _ElementNumbering:
    """Numbers values so that equal values, and only these, share a number.

    If all values are 64-bit integers each is its own number, which avoids a table of millions.
    """

    def __init__(
        self, answered: _MicroOperations, requested: _MicroOperations, *, are_lists: bool
    ) -> None:
        self._table: dict[str, int] = {}
        self._uses_values_as_numbers = _has_only_integers(answered, requested, are_lists=are_lists)

    @property
    def null(self) -> int | None:
        """The number of null; None if it was never written."""
        return self._table.get(_NULL)

    def number_values(self, column: TransactionColumn, cells: Integers) -> Integers:
        """Return the number of each micro-operation's whole value."""
        if not self._uses_values_as_numbers:
            return self._number_by_text(column, cells)
        scalar = column.scalar
        if isinstance(scalar, IntegerColumn):
            return scalar.items[cells]
        # All values are integers, and this column holds none. So `cells` must be empty.
        return cells[:0]

    def number_list_reads(self, column: TransactionColumn, cells: Integers) -> _ReadElements:
        """Number the items of the lists that these micro-operations read."""
        listed = column.listed
        if isinstance(listed, RaggedColumn):  # such a column has only lists of integers
            # The lists lie end to end in `items`: that of cell n is `offsets[n]:offsets[n + 1]`.
            begin = listed.offsets[cells]
            items = (
                listed.items
                if self._uses_values_as_numbers
                else self._number_integers(listed.items)
            )
            return _ReadElements(begin, listed.offsets[cells + 1] - begin, items)
        if self._uses_values_as_numbers:
            # No read returned a list, so all of them count as empty.
            return _ReadElements(np.zeros_like(cells), np.zeros_like(cells), cells[:0])
        return self._number_coded_lists(listed.take(cells).codes())

    def _number_coded_lists(self, coded: CodedColumn) -> _ReadElements:
        """Number the items of each distinct list once. Reads of equal lists share their items."""
        # The dictionary may have an unused value that is not a list.
        decoded = map(from_canonical, coded.dictionary)
        lists = [items if isinstance(items, list) else [] for items in decoded]
        lists.append([])  # the code -1, for null, selects this last item

        length = np.array([*map(len, lists)], np.int64)
        items = self._number_texts(canonical(item) for elements in lists for item in elements)
        begin = np.cumsum(length) - length
        return _ReadElements(begin[coded.items], length[coded.items], items)

    def number_register_reads(self, column: TransactionColumn, cells: Integers) -> _ReadElements:
        """Number values read from registers, as lists with one item, or none for null."""
        present = column.is_list[cells] | mark_present_rows(column.scalar.take(cells))
        length = present.astype(np.int64)
        begin = np.cumsum(length) - length
        return _ReadElements(begin, length, self.number_values(column, cells[present]))

    def _number_by_text(self, column: TransactionColumn, cells: Integers) -> Integers:
        numbers = self._number_column(column.scalar.take(cells))
        is_list = column.is_list[cells]
        if is_list.any():
            numbers[is_list] = self._number_column(column.listed.take(cells[is_list]))
        return numbers

    def _number_column(self, column: Column) -> Integers:
        coded = column.codes()
        texts = [*coded.dictionary, _NULL] if (coded.items < 0).any() else coded.dictionary
        return self._number_texts(texts)[coded.items]

    def _number_integers(self, items: Integers) -> Integers:
        distinct, index = np.unique(items, return_inverse=True)
        return self._number_texts(map(str, distinct.tolist()))[index]

    def _number_texts(self, texts: Iterable[str]) -> Integers:
        return np.array([self._table.setdefault(t, len(self._table)) for t in texts], np.int64)


def _has_only_integers(
    answered: _MicroOperations, requested: _MicroOperations, *, are_lists: bool
) -> bool:
    """Return whether only integers were written, and reads returned only integers or null."""
    for micro in (answered, requested):
        if not _are_integers(micro.column, micro.cells[micro.is_append]):
            return False

    column = answered.column
    reads = answered.cells[~answered.is_append]
    if not are_lists:
        return _are_integers(column, reads, may_be_null=True)
    has_integer_lists = isinstance(column.listed, RaggedColumn)
    return has_integer_lists or not column.is_list[reads].any()


def _are_integers(column: TransactionColumn, cells: Integers, *, may_be_null: bool = False) -> bool:
    """Return whether the values of these micro-operations are 64-bit integers."""
    if not len(cells):
        return True
    scalar = column.scalar
    if not isinstance(scalar, IntegerColumn) or column.is_list[cells].any():
        return False
    return may_be_null or bool(scalar.present[cells].all())


def split_register_transactions(history: History, initial: Value = None) -> Accesses:
    """Split transactions over registers, all of which had the same initial value.

    A read of the initial value must have no element, but `split_transactions` does that only for
    null. So any other initial value is swapped with null throughout the history. That does not
    change which isolation levels hold, since they depend only on which values are equal.

    Raises: NotTransactionsError.
    """
    if initial is None:
        return split_transactions(history, WRITE)
    text = canonical(initial)
    exchanged = replace(
        history,
        argument=_swap_null_and_initial(history.argument, text),
        result=_swap_null_and_initial(history.result, text),
    )
    return replace(split_transactions(exchanged, WRITE), history=history)


def _swap_null_and_initial(column: Column, initial: str) -> Column:
    """Exchange null and the initial value among the values of micro-operations.

    initial: as JSON text. With "0", the values 0, null, 5 become null, 0, 5.
    """
    if not isinstance(column, TransactionColumn):
        return column

    scalar = column.scalar.codes()
    is_null = ~column.is_list & (scalar.items < 0)

    # Work on the column to which the initial value belongs: that of lists or that of scalars.
    listed = column.listed.codes()
    values = listed if initial.startswith("[") else scalar
    is_in_values = column.is_list if values is listed else ~column.is_list
    dictionary = values.dictionary
    if initial not in dictionary:
        dictionary = (*dictionary, initial)
    initial_code = dictionary.index(initial)
    is_initial = is_in_values & (values.items == initial_code)

    codes = values.items.astype(np.int32)
    codes[is_initial] = -1
    codes[is_null] = initial_code
    exchanged = CodedColumn(codes, dictionary)
    if values is scalar:
        return replace(column, scalar=exchanged)
    return replace(column, listed=exchanged, is_list=(column.is_list | is_null) & ~is_initial)
