"""Combines the events of an imported history into operations.

A file has two events for each operation: its invocation and its completion. A process has at most
one operation open, so a completion belongs to the last invocation of the same process. `Pairing`
matches them one event at a time, and raises an error where they do not fit.

Files from other tools need some further steps:

- Notes are ignored. A note is an event of type info that completes nothing, like a log message.
- A drain is an operation that empties a queue. Some clients log a dequeue for each value while
  their drain is open, and finally complete the drain with "exhausted". This becomes a sequence of
  dequeues, followed by a drain that returned nothing.
- Processes that have names get numbers.
- A process that continues after an unknown outcome gets a new number, since its old operation may
  still be running.
- Jepsen writes the values of independent keys as pairs [key value]. These are split.
"""

import itertools
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import NoReturn

import numpy as np
from numpy.typing import NDArray

from splitbrain.core.arrays import fill_forward
from splitbrain.core.columns import Integers, order_by
from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.history import INFO_CODE, OUTCOMES, History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, quoted, quoted_value, same
from splitbrain.formats.event import Event, EventType
from splitbrain.formats.lines import raise_malformed
from splitbrain.formats.operation_names import ALIASES, KNOWN_OPERATIONS
from splitbrain.formats.transactions import describe_transaction_mismatch

OPERATIONS_WITHOUT_RESULT = ("write", "cas", "append", "add", "remove", "enqueue")
"""Operations that return nothing: a value in their completion only repeats the argument."""


DRAIN = "drain"
DEQUEUE = "dequeue"

_HUGE_PROCESS_NUMBER = 2**62
"""From this process number on, counting further up might overflow 64 bits."""

_EXHAUSTED = (":exhausted", "exhausted")


@dataclass(frozen=True, slots=True, kw_only=True)
class Paired:
    """The operations of a history, and the changes made to its events."""

    history: History
    nemesis_event_count: int = 0
    """Events of the nemesis that were ignored."""
    renumbered_count: int = 0
    """How often a process continued after an operation of unknown outcome, and got a new number."""
    aliases: tuple[str, ...] = ()
    """The alternative operation names in the file that were replaced by standard ones."""
    failed_cas_count: int = 0
    """The number of compare-and-sets that failed without an error; see
    `Pairing.observe_failed_cas`."""
    unfinished_count: int = 0
    """The number of invocations without a completion."""
    changed_value_count: int = 0
    """Operations that completed with another value than they were invoked with."""
    extracted_key_count: int = 0
    """The number of distinct keys that were split off pairs [key value]."""
    is_timed: bool = True
    """Whether the order of the events is real-time order."""
    process_names: tuple[str, ...] = ()
    """The processes that had names."""
    note_count: int = 0
    """The number of notes that were ignored."""


@dataclass(slots=True)
class _Open:
    """An invocation that awaits its completion. `position` becomes its `invoke_index`."""

    event: Event
    position: int


@dataclass(slots=True)
class Pairing:
    """Processes events in order and keeps the open operation of each process.

    `_invoke` puts an invocation into `_open`, and `_complete` moves it to `_operations`. While a
    process logs dequeues within a drain, the drain is set aside in `_draining`. The other counters
    and collections feed the final steps of `run` and the figures in `Paired`.
    """

    path: Path
    observe_failed_cas: bool
    """Whether a compare-and-set that failed without an error counts as "not applied", and so as
    proof that the register held another value. Otherwise it says nothing about the register."""
    numbers: dict[str, int] = field(default_factory=dict)
    """The numbers of processes that have names. The processes of this file are added."""
    aliases: Mapping[str, str] = field(default_factory=lambda: ALIASES)
    _open: dict[int | str, _Open] = field(default_factory=dict)
    _operations: list[Operation] = field(default_factory=list)
    _position: int = 0
    """The number of the current event, from 1. Notes and nemesis events are not counted."""
    _nemesis: int = 0
    _failed_cas_count: int = 0
    _changed: int = 0
    _last_file_index: int | None = None
    """The last event index that the file itself stated."""
    _used_aliases: set[str] = field(default_factory=set)
    _draining: dict[int | str, _Open] = field(default_factory=dict)
    """For each process, the unfinished drain within which it is logging dequeues."""
    _notes: list[Event] = field(default_factory=list)
    _named: dict[int, Event] = field(default_factory=dict)
    """The invocations of processes that have names, by their position."""

    def run(self, events: Iterable[Event | None]) -> Paired:
        """Pair all events; an invocation that is never completed has an unknown outcome.

        events: None stands for an event of the nemesis, which is only counted.
        """
        for event in events:
            if event is None:
                self._nemesis += 1
                continue
            if event.type is EventType.INFO and self._may_be_note(event):
                self._notes.append(event)
                continue
            self._position += 1
            self._require_order(event)
            if event.type is EventType.INVOKE:
                self._invoke(event)
            else:
                self._complete(event)

        unfinished = list(self._open.values())
        self._operations += [self._build_operation(item, None) for item in unfinished]
        self._require_genuine_notes()
        process_names = self._number_processes()
        plain_operations, key_count = extract_keys(
            _normalize_read_arguments(self._operations), self.path
        )
        operations = sorted(plain_operations, key=lambda item: item.invoke_index)

        original_process = np.array([item.process for item in operations], np.int64)
        outcome = np.array([OUTCOMES.index(item.outcome) for item in operations], np.int8)
        process, renumbered_count = renumber_after_unknown_outcomes(original_process, outcome)
        pairs = zip(operations, process.tolist(), strict=True)
        return Paired(
            history=History.of(replace(item, process=number) for item, number in pairs),
            nemesis_event_count=self._nemesis,
            renumbered_count=renumbered_count,
            aliases=tuple(sorted(self._used_aliases)),
            failed_cas_count=self._failed_cas_count,
            unfinished_count=len(unfinished),
            changed_value_count=self._changed,
            extracted_key_count=key_count,
            process_names=process_names,
            note_count=len(self._notes),
        )

    def _may_be_note(self, event: Event) -> bool:
        """Return whether an info event seems to be a note instead of a completion.

        It is a completion if its `f` is a known operation, or the one that its process has open.
        """
        invoked = self._open.get(event.process)
        return event.f not in KNOWN_OPERATIONS and (invoked is None or invoked.event.f != event.f)

    def _require_genuine_notes(self) -> None:
        """Raise an error if a supposed note has the same `f` as some operation in the file.

        Such an event is really a completion whose invocation is missing.
        """
        used = {item.f for item in self._operations}
        for event in self._notes:
            if event.f in used:
                self._raise_malformed(
                    f"completes {quoted(event.f)}, but it has not invoked it", event
                )

    def _number_processes(self) -> tuple[str, ...]:
        """Give unused numbers to processes that have names, and return the names."""
        if not self._named:
            return ()
        names = tuple(dict.fromkeys(str(self._named[at].process) for at in sorted(self._named)))
        used = {
            operation.process
            for operation in self._operations
            if operation.invoke_index not in self._named
        }
        used.update(self.numbers.values())
        free = (number for number in itertools.count() if number not in used)
        self.numbers.update({name: next(free) for name in names if name not in self.numbers})
        for row, operation in enumerate(self._operations):
            if invocation := self._named.get(operation.invoke_index):
                number = self.numbers[str(invocation.process)]
                session = number if invocation.session is None else invocation.session
                self._operations[row] = replace(operation, process=number, session=session)
        return names

    def _require_order(self, event: Event) -> None:
        """Raise an error if the event indexes in the file decrease."""
        if event.index is None:
            return
        if self._last_file_index is not None and event.index < self._last_file_index:
            order = "the lines must be in the order of the events"
            raise_malformed(
                f"event index {event.index} follows {self._last_file_index}: {order}",
                self.path,
                event.line,
            )
        self._last_file_index = event.index

    def _invoke(self, event: Event) -> None:
        """Open an operation. Only a dequeue within a drain may begin while another is open."""
        invoked = self._open.get(event.process)
        if invoked is not None and (invoked.event.f, event.f) == (DRAIN, DEQUEUE):
            self._draining[event.process] = invoked
        elif invoked is not None:
            self._raise_malformed(
                f"invokes {quoted(event.f)}, but its {quoted(invoked.event.f)} of line "
                f"{invoked.event.line} is still open",
                event,
            )
        self._open[event.process] = _Open(event, self._position)

    def _open_within_drain(self, event: Event) -> None:
        """Supply the missing invocation for a completion that occurs within a drain.

        A client may log only the completions of its dequeues, and does not invoke the drain again
        before completing it. In both cases the drain's invocation is put into `_open` under the
        name of the completed operation, so that `_complete` can pair the two as usual.
        """
        if event.f not in (DRAIN, DEQUEUE):
            return
        invoked = self._open.get(event.process) or self._draining.get(event.process)
        if invoked is not None and invoked.event.f == DRAIN:
            self._open[event.process] = _Open(replace(invoked.event, f=event.f), invoked.position)
            self._draining[event.process] = invoked
        if event.f == DRAIN:
            self._draining.pop(event.process, None)

    def _resume_drain(self, ended: Event) -> None:
        """Move the start of the process's unfinished drain to just after a completed dequeue.

        The next dequeue, or the discovery that the queue is empty, comes after this one. The drain
        gets a position of its own, as if the file had another invocation here.
        """
        drain = self._draining.get(ended.process)
        if drain is not None:
            self._position += 1
            rest = replace(drain.event, time_ns=ended.time_ns)
            self._draining[ended.process] = _Open(rest, self._position)

    def _complete(self, event: Event) -> None:
        """Check that a completion fits its process's open invocation, and add the operation."""
        self._open_within_drain(event)
        event = with_returned_flag(event)
        if event.process not in self._open:
            self._raise_malformed(
                f"completes {quoted(event.f)}, but it has invoked nothing",
                event,
            )
        invoked = self._open[event.process]
        if invoked.event.f != event.f:
            self._raise_malformed(
                f"completes {quoted(event.f)}, but it has invoked "
                f"{quoted(invoked.event.f)} (line {invoked.event.line})",
                event,
            )
        if event.key is not None and not same(event.key, invoked.event.key):
            self._raise_malformed(
                f"completes {quoted(event.f)} of key "
                f"{quoted_value(event.key)}, but it has invoked that of key "
                f"{quoted_value(invoked.event.key)} (line {invoked.event.line})",
                event,
            )

        if event.type is EventType.OK:
            if self._resolve_alias(event.f) == "read" and not event.has_value:
                self._raise_malformed(f"completes {quoted(event.f)} without a result", event)
            why = describe_transaction_mismatch(invoked.event.value, event.value)
            if why is not None:
                self._raise_malformed(
                    f"ends the {quoted(event.f)} of line {invoked.event.line}, but {why}", event
                )

        del self._open[event.process]
        self._operations.append(self._build_operation(invoked, event))
        self._resume_drain(event)

    def _build_operation(self, invoked: _Open, completion: Event | None) -> Operation:
        """Return the operation for two events. completion: None if the file has none."""
        invocation = invoked.event
        f = self._resolve_alias(invocation.f)
        outcome = Outcome.INFO
        applied = True
        if completion is not None:
            outcome = Outcome(completion.type.value)
            if outcome is Outcome.OK:
                applied = completion.applied
            elif outcome is Outcome.FAIL and not completion.applied:
                applied = False
            elif outcome is Outcome.FAIL and f == "cas" and completion.error is None:
                self._failed_cas_count += 1
                applied = not self.observe_failed_cas
        if not applied:
            outcome = Outcome.OK  # it did run, with a false condition

        process = invocation.process
        if isinstance(process, str):
            self._named[invoked.position] = invocation
            process = 0  # a placeholder, which `_number_processes` replaces
        return Operation(
            process=process,
            session=process if invocation.session is None else invocation.session,
            f=f,
            outcome=outcome,
            invoke_index=invoked.position,
            complete_index=None if completion is None else self._position,
            key=invocation.key,
            argument=self._choose_argument(f, invocation, completion),
            result=_result(f, outcome, completion),
            applied=applied,
            version=None if completion is None else completion.version,
            node=invocation.node if completion is None else completion.node or invocation.node,
            start_ns=invocation.time_ns or 0,
            end_ns=None if completion is None else completion.time_ns,
            error=None if completion is None else completion.error,
        )

    def _choose_argument(self, f: str, invocation: Event, completion: Event | None) -> Value:
        """Return the argument of an operation; some clients report it only on completion."""
        if f not in OPERATIONS_WITHOUT_RESULT:
            return invocation.value
        if completion is None or completion.type is not EventType.OK or not completion.has_value:
            if not invocation.has_value:
                self._raise_malformed(f"invokes {quoted(invocation.f)} without a value", invocation)
            return invocation.value

        if completion.value is None or same(completion.value, invocation.value):
            return invocation.value
        if invocation.value is None:
            return completion.value
        self._changed += 1  # the two events disagree, and the invocation wins
        return invocation.value

    def _resolve_alias(self, f: str) -> str:
        """Return the standard name of an operation, and record it if an alias was used."""
        if f not in self.aliases:
            return f
        self._used_aliases.add(f)
        return self.aliases[f]

    def _raise_malformed(self, what: str, event: Event) -> NoReturn:
        raise_malformed(f"process {quoted_value(event.process)} {what}", self.path, event.line)


def _result(f: str, outcome: Outcome, completion: Event | None) -> Value:
    if completion is None or outcome is not Outcome.OK or f in OPERATIONS_WITHOUT_RESULT:
        return None
    return normalize_drain_result(completion.value) if f == DRAIN else completion.value


def with_returned_flag(event: Event) -> Event:
    """Convert the result true or false of a compare-and-set to `applied`."""
    is_flag = type(event.value) is bool and ALIASES.get(event.f, event.f) == "cas"
    if not is_flag or event.type is not EventType.OK:
        return event
    return replace(event, applied=event.applied and event.value is True, value=None)


def normalize_drain_result(value: Value) -> Value:
    """Return the result of a drain: an empty list if it reports that the queue is exhausted."""
    return [] if value in _EXHAUSTED else value


def renumber_after_unknown_outcomes(
    process: Integers, outcome: NDArray[np.int8]
) -> tuple[Integers, int]:
    """Assign an unused number to each process that continues after an unknown outcome.

    process, outcome: one item for each operation, in the order of invocation. Returns the new
    process of each operation, and how many new numbers were assigned. For example, the processes
    [0, 1, 0, 0] with the outcomes [info, ok, ok, ok] become [0, 1, 2, 2].
    """
    if not (outcome == INFO_CODE).any():
        return process, 0

    # Sort by process, so that each operation comes right after its predecessor in that process.
    order = order_by((process,))
    sorted_process = process[order]
    is_unknown = outcome[order] == INFO_CODE
    has_predecessor = np.concatenate([[False], sorted_process[1:] == sorted_process[:-1]])
    follows_unknown = has_predecessor & np.concatenate([[False], is_unknown[:-1]])
    rows_after_unknown = np.sort(order[follows_unknown])
    if not len(rows_after_unknown):
        return process, 0

    # Assign a new number to the first operation after each unknown outcome.
    numbers = process.copy()
    numbers[rows_after_unknown] = _choose_unused_numbers(process, len(rows_after_unknown))

    # Carry that number forward to the later operations of the process.
    starts_process = follows_unknown | ~has_predecessor
    new_process = np.empty_like(process)
    new_process[order] = fill_forward(numbers[order], starts_process)
    return new_process, len(rows_after_unknown)


def _choose_unused_numbers(process: Integers, count: int) -> Integers:
    """Return the numbers after the highest process, or the lowest free ones if that is huge."""
    first_unused = int(process.max()) + 1
    if first_unused < _HUGE_PROCESS_NUMBER:
        return first_unused + np.arange(count)
    used = set(process.tolist())
    free = (number for number in itertools.count() if number not in used)
    return np.fromiter(free, np.int64, count)


def _normalize_read_arguments(operations: Sequence[Operation]) -> Sequence[Operation]:
    """Rewrite the reads that were invoked with a scalar, such as `read 3`.

    If the writes look like `write [3 7]`, the scalar is usually the key, and becomes [3 nil].
    Otherwise it is a meaningless placeholder, and is removed.
    """
    convert = _pair_key_argument if _do_reads_name_keys(operations) else _drop_placeholder
    return [*map(convert, operations)]


def _do_reads_name_keys(operations: Sequence[Operation]) -> bool:
    """Return whether reads and deletes have only a key, and all other operations [key value]."""
    if not any(operation.f == "write" for operation in operations):
        return False
    for operation in operations:
        if operation.f in ("read", "delete"):
            has_key_in_argument = is_scalar(operation.argument)
        else:
            split = split_key(operation.f, operation.argument, None, is_ok=False)
            has_key_in_argument = split is not None
        if operation.key is not None or not has_key_in_argument:
            return False

    # If every read's argument equals its result, the file merely repeats the result there.
    reads = (operation for operation in operations if operation.f == "read")
    return any(read.argument != read.result for read in reads)


def _pair_key_argument(operation: Operation) -> Operation:
    """Convert a bare key to Jepsen's [key nil], and the result of a read to [key value]."""
    key = operation.argument
    if not is_scalar(key):
        return operation
    result = operation.result
    if operation.f == "read" and operation.outcome is Outcome.OK:
        has_key_already = split_key("read", [key, None], result, is_ok=True) is not None
        if not has_key_already:
            result = [key, result]
    return replace(operation, argument=[key, None], result=result)


def _drop_placeholder(operation: Operation) -> Operation:
    if operation.f == "read" and is_scalar(operation.argument):
        return replace(operation, argument=None)
    return operation


def is_scalar(value: Value) -> bool:
    """Return whether a value is neither null nor a collection."""
    return isinstance(value, str | int | float)


def extract_keys(operations: Sequence[Operation], path: Path) -> tuple[Sequence[Operation], int]:
    """Return operations with their keys extracted from their values, and the number of keys.

    jepsen.independent makes each value a pair of key and value, but the file does not say so. Such
    a history is recognised by its reads, which are invoked with [key nil] instead of plain nil.

    Other histories are returned unchanged, with 0 keys.
    Raises: MalformedHistoryError when reads have keys in them and another operation has none.
    """
    if not any(item.f == "read" and is_key_alone(item.argument) for item in operations):
        return operations, 0
    if any(item.key is not None for item in operations):
        return operations, 0
    with_keys = []
    for item in operations:
        values = split_key(item.f, item.argument, item.result, is_ok=item.outcome is Outcome.OK)
        if values is None:
            message = (
                f"reads are invoked with [key nil], as with independent keys, but "
                f"process {item.process}'s {quoted(item.f)} of {quoted_value(item.argument)} "
                f"(event {item.invoke_index}) has no key"
            )
            raise MalformedHistoryError(message, path=path)
        key, argument, result = values
        with_keys.append(replace(item, key=key, argument=argument, result=result))
    return with_keys, len({canonical(item.key) for item in with_keys})


def is_key_alone(value: Value) -> bool:
    """Return whether a value is [key nil], the argument of a read."""
    pair = _pair(value)
    return pair is not None and pair[0] is not None and pair[1] is None


def split_key(
    f: str, argument: Value, result: Value, *, is_ok: bool
) -> tuple[Value, Value, Value] | None:
    """Return key, argument and result of an operation on independent keys, None for any other.

    A compare-and-set may have both of its values after the key: [key old new].

    is_ok: whether the operation succeeded. Only then must the result of a read be [key value].
    """
    if f == "cas" and isinstance(argument, list) and len(argument) == 3:
        argument = [argument[0], argument[1:]]
    pair = _pair(argument)
    if pair is None or pair[0] is None:
        return None
    key, value = pair
    if f != "read":
        return key, value, result

    # A read is invoked with [key nil]. If it succeeds, it must complete with the same key.
    if value is not None:
        return None
    answer = _pair(result)
    if is_ok and (answer is None or not same(answer[0], key)):
        return None
    return key, None, result if answer is None else answer[1]


def _pair(value: Value) -> list[Value] | None:
    return value if isinstance(value, list) and len(value) == 2 else None
