"""Converts histories of Jepsen's kafka workload to sends to logs and polls of them.

There an operation holds several micro-operations, and each key names a log:

    invoked               completed
    [:send key value]     [:send key [offset value]]
    [:poll]               [:poll {key [[offset value] ...], ...}]

Each send, and each key in the result of a poll, becomes a separate operation, called a part. The
parts of one operation have its times, and share a `version`, which shows that they belong together.

After `assign`, a consumer may begin at any offset, and must continue from there. After `subscribe`
it shares its logs with a consumer group, so each poll may begin anywhere.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import count

import numpy as np

from splitbrain.core.columns import CodedColumn, Column, TransactionColumn
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.formats.edn_value import decode_map_key

KAFKA_NOTE = "micro-operations of Jepsen's kafka workload: each log's part counts as an operation"
"""The note about such a history."""

_MICRO_NAME_BY_SPELLING = {":send": "send", "send": "send", ":poll": "poll", "poll": "poll"}
_CONSUMER_CHANGES = ("assign", "subscribe")
_DATA_OPERATIONS = ("send", "poll", "txn")
_AUXILIARY_OPERATIONS = ("crash", "debug-topic-partitions")


KAFKA_FACTS: Mapping[str, Value] = {"offset_reset": "earliest", "transactions_by_version": True}
"""Each consumer begins with the earliest existing entry, and the parts of an operation belong
together."""


def convert_kafka_history(history: History) -> History | None:
    """Return such a history as plain sends and polls; None for any other history."""
    used = set(history.functions)
    known_names = {*_DATA_OPERATIONS, *_CONSUMER_CHANGES, *_AUXILIARY_OPERATIONS}
    if used.isdisjoint(_DATA_OPERATIONS) or not used <= known_names:
        return None
    is_data_operation = np.any([history.is_f(name) for name in _DATA_OPERATIONS], axis=0)
    if not _has_micro_operations(history.argument.take(np.flatnonzero(is_data_operation))):
        return None
    return History.of(_OperationSplitter(list(history)).operations())


def _has_micro_operations(column: Column) -> bool:
    """Return whether all values are lists of sends and polls."""
    if isinstance(column, TransactionColumn):
        return _has_only_sends_and_polls(column)
    if not isinstance(column, CodedColumn):
        return False
    texts = [column.dictionary[code] for code in set(column.items.tolist()) if code >= 0]
    # Parse the JSON only if each text begins like a list of micro-operations.
    if not texts or not all(text.startswith('[["') for text in texts):
        return False
    return all(_parse_micro_operations(from_canonical(text)) for text in texts)


def _has_only_sends_and_polls(column: TransactionColumn) -> bool:
    is_foreign_name = np.array(
        [from_canonical(text) not in _MICRO_NAME_BY_SPELLING for text in column.f.dictionary]
    )

    # Most histories of transactions contain neither "send" nor "poll". The dictionary of names is
    # enough to reject those, without a look at their rows.
    has_only_foreign_names = len(is_foreign_name) > 0 and is_foreign_name.all()
    if has_only_foreign_names and column.count.any():
        return False
    used_name_codes = column.f.items[column.indexes()]
    return not is_foreign_name[used_name_codes].any()


def _parse_micro_operations(value: Value) -> Sequence[tuple[str, Sequence[Value]]]:
    """Return a list of sends and polls as (f, arguments); empty if any item is neither."""
    micro_operations = []
    for item in value if isinstance(value, list) else []:
        match item:
            case [str(f), *rest] if f in _MICRO_NAME_BY_SPELLING:
                micro_operations.append((_MICRO_NAME_BY_SPELLING[f], rest))
            case _:
                return ()
    return micro_operations


@dataclass(slots=True)
class _OperationSplitter:
    """Splits operations into one for each log.

    The parts of one operation overlap in time, so each but the first needs a process of its own. A
    session stands for a stretch in which a consumer must continue where its last poll ended.
    Wherever it may jump, it gets a new session.
    """

    originals: Sequence[Operation]
    keys: set[str] = field(default_factory=set)
    """The keys of the logs to which something was sent, as canonical texts."""
    sessions: dict[int, int | None] = field(default_factory=dict)
    """The session in which each process polls, or None if it is in a consumer group. Each of its
    polls then gets a new session."""
    unused_numbers: Iterator[int] = field(default_factory=count)
    """Unused numbers, for new processes and sessions."""

    def __post_init__(self) -> None:
        self.unused_numbers = count(1 + max(operation.process for operation in self.originals))
        for operation in self.originals:
            sends = (rest for f, rest in _parse_micro_operations(operation.argument) if f == "send")
            self.keys.update(canonical(rest[0]) for rest in sends if rest)

    def operations(self) -> Iterator[Operation]:
        """Yield all parts; those of one operation have adjacent indexes."""
        with_parts = [(operation, list(self._parts(operation))) for operation in self.originals]

        # Multiply all event indexes by the largest number of parts, to make room between them.
        spacing = max(1, *(len(parts) for _, parts in with_parts))
        for number, (operation, parts) in enumerate(with_parts):
            for index, part in enumerate(parts):
                ended = operation.complete_index
                yield replace(
                    part,
                    process=operation.process if index == 0 else next(self.unused_numbers),
                    version=number,
                    invoke_index=operation.invoke_index * spacing + index,
                    complete_index=None if ended is None else ended * spacing + index,
                )

    def _parts(self, operation: Operation) -> Iterator[Operation]:
        if operation.f in _CONSUMER_CHANGES:
            self.sessions[operation.process] = (
                None if operation.f == "subscribe" else next(self.unused_numbers)
            )
            return
        answers = (
            _parse_micro_operations(operation.result) if operation.outcome is Outcome.OK else ()
        )
        for index, (f, arguments) in enumerate(_parse_micro_operations(operation.argument)):
            answer = answers[index][1] if index < len(answers) else ()
            if f == "send":
                yield from self._convert_send(operation, arguments, answer)
            else:
                yield from self._split_poll(operation, answer)

    def _convert_send(
        self, operation: Operation, arguments: Sequence[Value], answer: Sequence[Value]
    ) -> Iterator[Operation]:
        match arguments, answer:
            case [key, value], [_, [int(offset), _]]:
                yield replace(operation, f="send", key=key, argument=value, result=offset)
            case [key, value], _:
                yield replace(operation, f="send", key=key, argument=value, result=None)

    def _split_poll(self, operation: Operation, answer: Sequence[Value]) -> Iterator[Operation]:
        logs = answer[0] if answer else None
        if operation.process not in self.sessions:
            self.sessions[operation.process] = next(self.unused_numbers)
        session = self.sessions[operation.process]
        if operation.outcome is Outcome.FAIL and session is not None:
            # An aborted transaction may or may not rewind its consumer. The next poll can thus
            # begin at either offset, so it gets a new session.
            self.sessions[operation.process] = next(self.unused_numbers)

        if logs is None:
            return
        if not isinstance(logs, dict):  # a malformed result is passed on as it is
            yield replace(operation, f="poll", key=None, argument=None, result=logs)
            return
        for name, entries in logs.items():
            yield replace(
                operation,
                f="poll",
                key=self._resolve_log_key(name),
                argument=None,
                result=entries,
                session=next(self.unused_numbers) if session is None else session,
            )

    def _resolve_log_key(self, name: str) -> Value:
        """Return the log that a key in the result of a poll names.

        The keys of maps are always texts, so "8" may stand for the number 8, and so may the keyword
        ":8" from a client that parsed JSON. Choose the reading to which something was sent.
        """
        bare = name.removeprefix(":")
        readings = (decode_map_key(name), name, bare, decode_map_key(bare), f":{name}")
        return next((key for key in readings if canonical(key) in self.keys), readings[0])
