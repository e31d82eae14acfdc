"""Find operations that must be removed together, so that removing them creates no anomaly.

A read whose writer was removed looks like a read of a value that was never written. So every
operation that may have seen the effect of a removed one is removed too, and so on transitively. The
rest is then independent of what was removed: any order that explains the whole history also
explains the rest. So if the rest has no explanation, neither had the whole.

For example, take "write 1", "compare-and-set from 1 to 2" and "read 2". Removing the write takes
the compare-and-set with it, since that saw 1, and then the read, since that saw 2.

`minimize` uses this to shrink a history. An operation's *number* is its index in that history.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence

from splitbrain.checkers.shared.observations import get_end_index, is_match
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical

KeyValue = tuple[str, str]
"""A value of a key, both as canonical text."""

_DEQUEUES = ("dequeue", "drain")
_READS = ("read", "poll", *_DEQUEUES)
_UPDATES = ("write", "append", "add")
"""The functions that change a key without learning anything about its state."""
_WRITES = (*_UPDATES, "enqueue", "send")
"""The functions that store their argument."""
_SESSION_BOUND = ("poll", "acquire", "release")
"""The functions whose effect depends on what the session did to the key before."""
_KNOWN = (*_READS, *_WRITES, *_SESSION_BOUND, "cas")


class Effects:
    """Which operations may have seen the effects of which, by their number.

    is_timely: whether the checker respects real time, so that a read cannot see a write that began
    after it had ended. Otherwise a later write may explain a read.
    """

    def __init__(self, operations: Sequence[Operation], *, is_timely: bool = False) -> None:
        self.operations = operations
        self._is_timely = is_timely

        # What each operation wrote and saw, and the inverse of both.
        self._written_value: dict[int, KeyValue] = {}
        self._seen_values: dict[int, list[KeyValue]] = defaultdict(list)
        self._writers: dict[KeyValue, list[int]] = defaultdict(list)
        self._readers: dict[KeyValue, list[int]] = defaultdict(list)

        self._operations_by_key: dict[str, list[int]] = defaultdict(list)
        self._observers_by_key: dict[str, list[int]] = defaultdict(list)
        """By key, the operations whose result may reveal the key's state: all except `_UPDATES`."""
        self._unapplied_cas: dict[str, list[tuple[int, str]]] = defaultdict(list)
        """By key, each compare-and-set that was not applied, with the value that it expected."""
        self._session_bound: dict[tuple[str, int], list[int]] = defaultdict(list)
        """The `_SESSION_BOUND` operations, by key and session."""
        self._keys_with_append: set[str] = set()
        self._opaque_keys: set[str] = set()
        """The keys with an operation whose meaning is unknown. They are only removed as a whole."""

        for number, operation in enumerate(operations):
            self._index_operation(number, operation, canonical(operation.key))

    def _index_operation(self, number: int, operation: Operation, key: str) -> None:
        self._operations_by_key[key].append(number)
        if operation.f not in _KNOWN:
            self._opaque_keys.add(key)
            return
        if operation.f in _SESSION_BOUND:
            self._session_bound[key, operation.session].append(number)
        if operation.f == "append":
            self._keys_with_append.add(key)
        if operation.f not in _UPDATES:
            self._observers_by_key[key].append(number)

        if operation.f in _WRITES:
            self._index_write(number, (key, canonical(operation.argument)))
        elif operation.f == "cas":
            expected, new = _split_cas_argument(operation)
            if is_match(operation):
                self._index_write(number, (key, canonical(new)))
            else:
                self._unapplied_cas[key].append((number, canonical(expected)))

        for value in _list_seen_values(operation):
            seen = key, canonical(value)
            self._readers[seen].append(number)
            self._seen_values[number].append(seen)

    def _index_write(self, number: int, written: KeyValue) -> None:
        self._written_value[number] = written
        self._writers[written].append(number)

    def values(self, number: int) -> Iterable[KeyValue]:
        """Return the values that an operation wrote or saw."""
        written = [self._written_value[number]] if number in self._written_value else []
        return dict.fromkeys([*written, *self._seen_values[number]])

    def include_dependents(self, kept: Iterable[int], dropped: Iterable[int]) -> set[int]:
        """Return the operations of `kept` that are in `dropped` or depend on one that is."""
        remaining = set(kept)
        removed: set[int] = set()
        pending = list(dropped)
        while pending:
            number = pending.pop()
            if number in remaining:
                remaining.remove(number)
                removed.add(number)
                dependents = self._find_dependents(number, remaining)
                pending += [other for other in dependents if other in remaining]
        return removed

    def include_writers(self, kept: Iterable[int]) -> set[int]:
        """Extend some operations: if one saw a value that none of them wrote, add its writers."""
        extended = set(kept)
        pending = list(extended)
        while pending:
            for seen in self._seen_values[pending.pop()]:
                writers = self._writers[seen]
                if writers and extended.isdisjoint(writers):
                    extended.update(writers)
                    pending += writers
        return extended

    def _find_dependents(self, number: int, remaining: set[int]) -> Iterator[int]:
        """Yield the operations that cannot stay once this one is removed."""
        operation = self.operations[number]
        key = canonical(operation.key)
        if key in self._opaque_keys:
            yield from self._operations_by_key[key]
            return
        if operation.f in _SESSION_BOUND:
            yield from self._session_bound[key, operation.session]
        if operation.f in _DEQUEUES:
            # Without its dequeue, an element would stay in the queue, ahead of all later ones. So
            # the operation that enqueued it must go too.
            for element in self._seen_values[number]:
                yield from self._writers[element]

        written = self._written_value.get(number)
        if written is None:
            return
        for observer in self._list_observers(operation, written):
            if self._can_see(observer, operation):
                yield observer
        # If no writer of the value is left, all its readers must go, whenever they ran.
        if remaining.isdisjoint(self._writers[written]):
            yield from self._readers[written]

    def _list_observers(self, writer: Operation, written: KeyValue) -> list[int]:
        """Return the operations whose result may show a write, regardless of when they ran."""
        key, value = written
        # This write may be why a compare-and-set did not find the value that it expected.
        unapplied = [number for number, expected in self._unapplied_cas[key] if expected != value]

        # After appends of the strings "a" and "b", a read returns "ab", so `_readers` lists it
        # under neither value. On a key with appends, any observer may therefore have seen the
        # write. Appending one element to a list is the exception, because a read of a list is
        # listed under each of its elements.
        appends_element = writer.f == "append" and not isinstance(writer.argument, (str, list))
        if key in self._keys_with_append and not appends_element:
            return self._observers_by_key[key] + unapplied
        return self._readers[written] + unapplied

    def _can_see(self, reader: int, writer: Operation) -> bool:
        return not self._is_timely or get_end_index(self.operations[reader]) > writer.invoke_index


def _list_seen_values(operation: Operation) -> Iterator[Value]:
    """Yield the value that an operation may have seen. For a list, yield each element too."""
    if operation.f == "poll" and operation.took_effect and isinstance(operation.result, list):
        # A poll returns pairs of [offset, value].
        yield from (pair[-1] for pair in operation.result if isinstance(pair, list) and pair)
        return
    if operation.f == "cas" and is_match(operation):
        seen, _ = _split_cas_argument(operation)
    elif operation.f in _READS and operation.took_effect:
        seen = operation.result
    else:
        return
    yield seen
    if isinstance(seen, list):
        yield from seen


def _split_cas_argument(operation: Operation) -> tuple[Value, Value]:
    match operation.argument:
        case [old, new]:
            return old, new
    return None, None
