"""Combines events into operations with whole columns, for histories without errors.

Each invocation is paired with the next event of its process. In this example the operations have
the invocations [0, 1] and the completions [2, _NO_EVENT]:

    event    process    type      f        value
    0        7          invoke    read     null
    1        8          invoke    write    5
    2        7          ok        read     5

Indexing a column of events with either array gives a column with one row for each operation. A
column's `items` are either integers, with the mask `present` for those that are not null, or codes,
which index its `dictionary` of distinct JSON texts.

`Pairing` defines the result: it processes one event at a time, and reports errors. This module
raises `_IrregularError` for every error and for rare forms, such as dequeues within a drain. The
file is then left to `Pairing`. When `Pairing` learns a new special case, it is enough to detect
that case here and raise the error.
"""

from dataclasses import dataclass, replace
from operator import is_not

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.columns import (
    Booleans,
    CodedColumn,
    Column,
    IntegerColumn,
    Integers,
    ObjectColumn,
    TransactionColumn,
    build_blank_coded_column,
    build_blank_column,
    build_column,
    expand_ranges,
    iterate,
    mark_present_rows,
    order_by,
)
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.history import FAIL_CODE, INFO_CODE, OK_CODE, OPEN, History
from splitbrain.core.value import Value, canonical, from_canonical, same
from splitbrain.formats.event_table import EVENT_TYPE_CODES, EventTable
from splitbrain.formats.key_values import KeyValueColumn
from splitbrain.formats.operation_names import ALIASES
from splitbrain.formats.pairing import (
    DRAIN,
    OPERATIONS_WITHOUT_RESULT,
    Paired,
    is_key_alone,
    is_scalar,
    normalize_drain_result,
    renumber_after_unknown_outcomes,
    split_key,
)
from splitbrain.formats.polls import PollColumn
from splitbrain.formats.transactions import TRANSACTION, describe_transaction_mismatch
from splitbrain.util.resource_limits import give_back_memory

Objects = NDArray[np.object_]

_NO_EVENT = -1
"""The index of an event that does not exist."""
_NULL_CODE = -1
"""The code of a missing value in a `CodedColumn`."""

_TRIM_MEMORY_ABOVE = 50_000
"""With more operations than this it is worthwhile to return the memory of the events."""

_AT_ONCE = 1 << 13
"""Transactions compared at a time, so that temporary arrays fit into the processor's cache."""


def pair_quickly(table: EventTable, *, observe_failed_cas: bool) -> Paired | None:
    """Return the result of `Pairing`; None if it would refuse the events, or if there are none.

    observe_failed_cas: whether a compare-and-set that failed without an error counts as having
    found another value, rather than as refused.
    """
    if not len(table):
        return None
    try:
        paired = _Quick(table, observe_failed_cas).run()
    except _IrregularError, OverflowError, MalformedHistoryError:
        return None
    if len(paired.history) > _TRIM_MEMORY_ABOVE:
        give_back_memory()
    return paired


class _IrregularError(Exception):
    """Something that only `Pairing` can handle."""


@dataclass(frozen=True, slots=True)
class _Values:
    """The keys, arguments and results of all operations."""

    key: Column
    argument: Column
    result: Column
    changed_count: int = 0
    """How many operations completed with another argument than they were invoked with."""
    extracted_key_count: int = 0
    """How many distinct keys were split off values of the form [key value]."""


class _Quick:
    """Pairs the events of one table.

    `_invocation` and `_completion` have the indexes of each operation's two events. NumPy takes
    `_NO_EVENT` for the last event, so what is read at `_completion` counts only where `_finished`
    is set. `_f_codes` has each operation's index in `_f_names`.
    """

    def __init__(self, table: EventTable, observe_failed_cas: bool) -> None:
        self._nemesis_event_count = table.nemesis_event_count
        self._events = table.pop_all()
        self._observe_failed_cas = observe_failed_cas
        self._f_names = [str(from_canonical(text)) for text in self._events.f.dictionary]
        self._standard_names = [ALIASES.get(name, name) for name in self._f_names]
        self._invocation, self._completion = self._match_events()
        self._finished = self._completion != _NO_EVENT
        self._f_codes = self._events.f.items.take(self._invocation)

    def run(self) -> Paired:
        self._require_order()
        outcome, applied, failed_cas_count = self._build_outcomes()
        values = self._build_values(outcome)
        events = self._events
        original_process = events.process[self._invocation]
        # A file may reuse a process after an unknown outcome, but a history needs a new number.
        process, renumbered_count = renumber_after_unknown_outcomes(original_process, outcome)

        history = History(
            process=process,
            session=self._build_sessions(original_process),
            f=self._build_functions(),
            key=values.key,
            argument=values.argument,
            result=values.result,
            version=_take_optional(events.version, self._completion),
            applied=applied,
            outcome=outcome,
            invoke_index=self._invocation + 1,  # `Pairing` counts events from 1
            complete_index=np.where(self._finished, self._completion + 1, OPEN),
            start_ns=events.time_ns.items[self._invocation],
            end_ns=_take_optional(events.time_ns, self._completion),
            node=self._build_nodes(),
            error=self._take_at_completion(events.error),
        )

        used_codes = np.flatnonzero(np.bincount(self._f_codes))
        return Paired(
            history=history,
            nemesis_event_count=self._nemesis_event_count,
            renumbered_count=renumbered_count,
            aliases=tuple(
                sorted({self._f_names[code] for code in used_codes.tolist()} & ALIASES.keys())
            ),
            failed_cas_count=failed_cas_count,
            unfinished_count=int((~self._finished).sum()),
            changed_value_count=values.changed_count,
            extracted_key_count=values.extracted_key_count,
        )

    def _match_events(self) -> tuple[Integers, Integers]:
        """Return the event indexes of the invocations, and those of their completions."""
        events = self._events
        invocation = np.flatnonzero(events.type == EVENT_TYPE_CODES["invoke"])
        completion = _find_next_events(events.process).take(invocation)
        is_open = completion == _NO_EVENT
        if len(invocation) + np.count_nonzero(~is_open) != len(events):
            raise _IrregularError  # a completion has no invocation
        if not (is_open | (events.type.take(completion) != EVENT_TYPE_CODES["invoke"])).all():
            raise _IrregularError  # a process has two invocations in a row

        # Both events of an operation must have the same `f` and key. An open operation passes,
        # since its invocation is compared with itself.
        last_event = np.where(is_open, invocation, completion)
        if (events.f.items.take(last_event) != events.f.items.take(invocation)).any():
            raise _IrregularError
        if not _have_matching_keys(events.key, last_event, invocation):
            raise _IrregularError
        return invocation, completion

    def _require_order(self) -> None:
        """Give up if the event indexes that the file itself states ever decrease."""
        index = self._events.index
        if (np.diff(index.items[index.present]) < 0).any():
            raise _IrregularError

    def _is_function(self, *names: str) -> Booleans:
        """Return a mask of the operations whose `f` is one of these names or an alias."""
        is_wanted_code = np.array([name in names for name in self._standard_names])
        mask = np.zeros(len(self._f_codes), np.bool_)
        for code in np.flatnonzero(is_wanted_code).tolist():
            mask |= self._f_codes == code
        return mask

    def _has_ok_event(self) -> Booleans:
        """Return a mask of the operations whose completion has the type ok in the file."""
        is_ok: Booleans = self._events.type[self._completion] == EVENT_TYPE_CODES["ok"]
        is_ok &= self._finished
        return is_ok

    def _build_outcomes(self) -> tuple[NDArray[np.int8], Booleans, int]:
        """Return `outcome`, `applied`, and how many compare-and-sets failed without an error."""
        events = self._events
        # Event types are numbered like outcomes, except that "invoke" comes before them.
        stated_outcome = events.type[self._completion] - 1
        outcome = np.where(self._finished, stated_outcome, INFO_CODE).astype(np.int8)

        # A failure that the file marks as not applied did run, with a false condition.
        stated_applied = events.applied[self._completion]
        outcome[(outcome == FAIL_CODE) & ~stated_applied] = OK_CODE
        is_ok = outcome == OK_CODE
        applied = stated_applied | ~is_ok
        if (is_ok & self._is_function("read") & ~events.has_value[self._completion]).any():
            raise _IrregularError  # a successful read has no result

        # With `observe_failed_cas`, a compare-and-set that failed without an error counts as
        # "not applied" too.
        has_no_error = events.error.items[self._completion] < 0
        is_failed_cas = self._is_function("cas") & (outcome == FAIL_CODE) & has_no_error
        if self._observe_failed_cas:
            outcome[is_failed_cas] = OK_CODE
            applied[is_failed_cas] = False
        return outcome, applied, int(is_failed_cas.sum())

    def _build_values(self, outcome: NDArray[np.int8]) -> _Values:
        """Return keys, arguments and results, in the fastest way that the type of values allows.

        The value of a completion is usually the result (`has_result`). But writes and the like have
        no result, and their completion states the argument again (`reports_argument`). It is used
        if the invocation has none. If the two differ, the invocation wins.
        """
        events = self._events
        key = events.key.take(self._invocation)
        succeeded = (outcome == OK_CODE) & self._finished
        if isinstance(events.value, TransactionColumn) and self._is_function(TRANSACTION).all():
            ok_event = np.where(succeeded, self._completion, _NO_EVENT)
            _require_matching_transactions(events.value, self._invocation, ok_event)
            return _Values(key, events.value.take(self._invocation), events.value.take(ok_event))

        reports_value = self._has_ok_event() & events.has_value[self._completion]
        is_write_like = self._is_function(*OPERATIONS_WITHOUT_RESULT)
        if (is_write_like & ~events.has_value[self._invocation] & ~reports_value).any():
            raise _IrregularError  # neither event has the argument
        reports_argument = is_write_like & reports_value
        has_result = succeeded & ~is_write_like

        # The file's reader may have stored the values in a compact type: only integers, integers
        # and the results of polling a log, or pairs [key value]. Each has a fast path. Anything
        # else is paired as Python objects.
        if isinstance(events.value, IntegerColumn):
            return self._pair_integers(key, events.value, reports_argument, has_result)
        if isinstance(events.value, PollColumn):
            values = self._pair_integers(key, events.value.numbers, reports_argument, has_result)
            return self._add_poll_results(values, events.value)
        if isinstance(events.value, KeyValueColumn) and not mark_present_rows(key).any():
            split = self._pair_key_values(events.value, reports_value, has_result)
            if split is not None:
                return split

        values = self._extract_keys(self._pair_objects(key, reports_argument, has_result), outcome)
        return replace(values, argument=_compact(values.argument), result=_compact(values.result))

    def _pair_integers(
        self,
        key: Column,
        event_values: IntegerColumn,
        reports_argument: Booleans,
        has_result: Booleans,
    ) -> _Values:
        """Do the work of `_build_values` for values that are all integers."""
        invoked = event_values.take(self._invocation)
        completed = event_values.take(self._completion)
        has_argument = invoked.present & ~self._is_function("read")
        reports_argument = reports_argument & completed.present
        is_only_reported = reports_argument & ~has_argument
        is_changed = reports_argument & has_argument & (invoked.items != completed.items)

        # Both columns are copies, and so may be changed in place.
        invoked.items[is_only_reported] = completed.items[is_only_reported]
        argument = _mask_in_place(invoked.items, has_argument | is_only_reported)
        result = _mask_in_place(completed.items, has_result & completed.present)
        return _Values(key, argument, result, changed_count=int(is_changed.sum()))

    def _add_poll_results(self, values: _Values, event_values: PollColumn) -> _Values:
        """Return the values with the lists that polls returned among their integer results."""
        assert isinstance(values.result, IntegerColumn)
        # An open operation gets event 0, which is an invocation and so has no result.
        polled = event_values.results.take(np.maximum(self._completion, 0))
        return replace(values, result=PollColumn(values.result, polled).codes())

    def _pair_key_values(
        self, event_values: KeyValueColumn, reports_value: Booleans, has_result: Booleans
    ) -> _Values | None:
        """Split values of the form [key value]; return None unless all operations are usual ones.

        A usual read is invoked with [key nil]. Any other usual operation has no result, and
        completes with the value that it was invoked with.
        """
        invoked = event_values.take(self._invocation)
        completed = event_values.take(self._completion)
        is_read = self._is_function("read")
        if not invoked.key.present.all() or not is_read.any():
            return None

        has_other_key = ~completed.key.present | (completed.key.items != invoked.key.items)
        changes_key = has_other_key & (reports_value | has_result)
        changes_value = reports_value & invoked.differs_from(completed)
        is_unusual_read = is_read & invoked.has_value()
        is_unusual_write = ~is_read & (has_result | changes_value)
        if (changes_key | is_unusual_read | is_unusual_write).any():
            return None
        return _Values(
            key=invoked.key,
            argument=invoked.without_keys(~is_read),
            result=completed.without_keys(has_result),
            extracted_key_count=_count_distinct(invoked.key),
        )

    def _pair_objects(
        self, key: Column, reports_argument: Booleans, has_result: Booleans
    ) -> _Values:
        """Do the work of `_build_values` for values of any type, as Python objects."""
        event_values = ObjectColumn.of(self._events.value).items
        invoked = event_values[self._invocation]
        completed = event_values[self._completion]

        # The readers of tables use one object for equal cells, which then need not be compared.
        may_differ = np.fromiter(
            map(is_not, invoked, completed, strict=False), np.bool_, len(completed)
        )
        self._require_usual_completions(invoked, completed, may_differ)
        self._clear_read_arguments(invoked)
        # A drain empties a queue. If it only reports that the queue is exhausted, it returned [].
        for row in np.flatnonzero(self._is_function(DRAIN)).tolist():
            completed[row] = normalize_drain_result(completed[row])

        reporting_rows = np.flatnonzero(reports_argument & may_differ)
        changed_count = _fill_in_arguments(invoked, completed, reporting_rows)
        completed[~has_result] = None
        return _Values(key, ObjectColumn(invoked), ObjectColumn(completed), changed_count)

    def _require_usual_completions(
        self, invoked: Objects, completed: Objects, may_differ: Booleans
    ) -> None:
        """Give up on two kinds of successful completion, which only `Pairing` handles.

        One is a transaction whose micro-operations differ from those of its invocation. The other
        is a boolean value, in a history that has successful compare-and-sets.
        """
        ok_rows = np.flatnonzero(self._has_ok_event())
        compared_rows = ok_rows[may_differ[ok_rows]]
        for request, answer in zip(invoked[compared_rows], completed[compared_rows], strict=True):
            if type(request) is list and describe_transaction_mismatch(request, answer):
                raise _IrregularError

        if bool in _collect_types(completed[ok_rows]) and self._is_function("cas")[ok_rows].any():
            raise _IrregularError  # the boolean may say whether it was applied

    def _clear_read_arguments(self, arguments: Objects) -> None:
        """Replace the scalar arguments of reads, which are only placeholders, with None."""
        read_rows = np.flatnonzero(self._is_function("read"))
        if _collect_types(arguments[read_rows]) <= {type(None)}:
            return
        has_scalar = [*map(is_scalar, arguments[read_rows])]
        if all(has_scalar) and list in _collect_types(arguments[self._is_function("write")]):
            raise _IrregularError  # if writes have [key value], these scalars may be keys
        arguments[read_rows[np.array(has_scalar, np.bool_)]] = None

    def _extract_keys(self, values: _Values, outcome: NDArray[np.int8]) -> _Values:
        """Split the key off each value if operations have no keys, and a read has [key nil]."""
        read_arguments = values.argument.take(np.flatnonzero(self._is_function("read")))
        if mark_present_rows(values.key).any() or not any(
            map(is_key_alone, iterate(read_arguments))
        ):
            return values

        operations = zip(
            self._f_codes.tolist(),
            iterate(values.argument),
            iterate(values.result),
            (outcome == OK_CODE).tolist(),
            strict=True,
        )
        split_rows = []
        for f_code, argument, result, is_ok in operations:
            split = split_key(self._standard_names[f_code], argument, result, is_ok=is_ok)
            if split is None:
                raise _IrregularError
            split_rows.append(split)
        keys, arguments, results = (build_column(items) for items in zip(*split_rows, strict=True))
        return _Values(keys, arguments, results, values.changed_count, _count_distinct(keys))

    def _build_functions(self) -> CodedColumn:
        """Return the column `f`, with the standard name in place of each alias."""
        distinct_names = list(dict.fromkeys(self._standard_names))
        new_codes = np.array([*map(distinct_names.index, self._standard_names)], np.int32)
        return CodedColumn(new_codes.take(self._f_codes), tuple(map(canonical, distinct_names)))

    def _build_sessions(self, process: Integers) -> Integers:
        sessions = _take_optional(self._events.session, self._invocation)
        return process if sessions.is_blank else np.where(sessions.present, sessions.items, process)

    def _build_nodes(self) -> CodedColumn:
        """Return the node of each operation's completion, or else that of its invocation."""
        column = self._events.node
        if '""' in column.dictionary:
            raise _IrregularError  # an empty name means None
        nodes = self._take_at_completion(column)
        np.copyto(nodes.items, column.items[self._invocation], where=nodes.items == _NULL_CODE)
        return nodes

    def _take_at_completion(self, column: CodedColumn) -> CodedColumn:
        if not column.dictionary:
            return build_blank_coded_column(len(self._invocation))
        codes = np.where(self._finished, column.items[self._completion], _NULL_CODE)
        return CodedColumn(codes.astype(np.int32), column.dictionary)


def _collect_types(values: Objects) -> set[type]:
    return set(map(type, values))


def _mask_in_place(items: Integers, present: Booleans) -> IntegerColumn:
    """Return a column of `items`, after setting those that are not present to 0."""
    items *= present
    return IntegerColumn(items, present)


def _count_distinct(keys: Column) -> int:
    if isinstance(keys, IntegerColumn):
        return 1 + int(np.count_nonzero(np.diff(np.sort(keys.items))))
    return len(keys.codes().dictionary)


def _find_next_events(process: Integers) -> Integers:
    """Return for each event the next one of its process, or else `_NO_EVENT`."""
    if int(process.max()) - int(process.min()) < 1 << 16:
        # Numbers within such a range stay distinct when they are cut to 16 bits, and NumPy has a
        # fast radix sort for that type.
        process = process.astype(np.uint16)
        order = np.argsort(process, kind="stable")
    else:
        order = order_by((process,))
    sorted_process = process.take(order)

    # In this order, each event is followed by the next one of its process, unless it is the last.
    following = np.empty(len(order), np.int64)
    following[order[:-1]] = order[1:]
    is_last_of_process = np.append(sorted_process[1:] != sorted_process[:-1], True)
    following[order[is_last_of_process]] = _NO_EVENT
    return following


def _have_matching_keys(key: Column, completion: Integers, invocation: Integers) -> bool:
    """Return whether completions have the key of their invocation, or none."""
    if not isinstance(key, IntegerColumn):
        code = key.codes().items
        return not ((code[completion] >= 0) & (code[completion] != code[invocation])).any()
    is_same = key.present[invocation] & (key.items[completion] == key.items[invocation])
    return not (key.present[completion] & ~is_same).any()


def _require_matching_transactions(
    value: TransactionColumn, invocation: Integers, completion: Integers
) -> None:
    """Give up unless each transaction completed with the reads and writes that it was invoked with.

    invocation, completion: event indexes. Transactions with `_NO_EVENT` are not checked.
    """
    rows = np.flatnonzero(completion != _NO_EVENT)
    invocation = invocation[rows]
    completion = completion[rows]
    if not value.present[completion].all():
        raise _IrregularError
    if (value.count[invocation] != value.count[completion]).any():
        raise _IrregularError

    for first in range(0, len(rows), _AT_ONCE):
        batch = slice(first, first + _AT_ONCE)
        count = value.count[invocation[batch]]
        begin = value.begin[invocation[batch]]
        # The indexes of all micro-operations of these invocations, and then those of their
        # counterparts in the completions.
        requests = expand_ranges(begin, count)
        answers = requests + np.repeat(value.begin[completion[batch]] - begin, count)
        if not _answers_match(value, requests, answers):
            raise _IrregularError


def _answers_match(value: TransactionColumn, requests: Integers, answers: Integers) -> bool:
    """Return whether the micro-operations at these indexes agree, apart from what reads saw."""
    f_codes = value.f.items.take(requests)
    if (f_codes != value.f.items.take(answers)).any():
        return False
    if not _are_same(value.key, requests, answers):
        return False

    is_write_by_code = [text != '"r"' for text in value.f.dictionary]
    is_write_by_code.append(True)  # `_NULL_CODE` selects the last item
    writes = np.flatnonzero(np.array(is_write_by_code).take(f_codes))
    return _are_same(value.scalar, requests.take(writes), answers.take(writes))


def _are_same(column: Column, left: Integers, right: Integers) -> bool:
    left_values = column.take(left)
    right_values = column.take(right)
    if isinstance(left_values, IntegerColumn) and isinstance(right_values, IntegerColumn):
        same_items = left_values.items == right_values.items
        return bool((same_items & (left_values.present == right_values.present)).all())
    return all(map(same, iterate(left_values), iterate(right_values), strict=False))


def _compact(column: Column) -> Column:
    return build_column(column.items.tolist()) if isinstance(column, ObjectColumn) else column


def _take_optional(column: IntegerColumn, events: Integers) -> IntegerColumn:
    """Return the items of these events, and a missing value for `_NO_EVENT`."""
    if column.is_blank:
        return build_blank_column(len(events))
    return _mask_in_place(column.items[events], column.present[events] & (events != _NO_EVENT))


def _fill_in_arguments(invoked: Objects, completed: Objects, rows: Integers) -> int:
    """Fill the nulls of `invoked` from `completed`; return in how many other rows they differ."""
    changed = 0
    kinds = _collect_types(invoked[rows]) | _collect_types(completed[rows])
    if kinds in ({int}, {str}):  # `!=` is exact within these types, so skip equal rows at once
        rows = rows[invoked[rows] != completed[rows]]
    for row, argument, reported in zip(rows.tolist(), invoked[rows], completed[rows], strict=True):
        if reported is None or _is_same_value(argument, reported):
            continue
        if argument is None:
            invoked[row] = reported
        else:
            changed += 1
    return changed


def _is_same_value(left: Value, right: Value) -> bool:
    """Return `same(left, right)`, with shortcuts for the most common types."""
    kind = type(left)
    if kind is not type(right):
        return False
    if kind is int or kind is str:
        return left == right
    if left == right and kind is list and set(map(type, left)) == set(map(type, right)) == {int}:  # type: ignore[arg-type]
        return True
    return same(left, right)
