"""Recovers the fields of a history file that its reader has ignored.

An event may have a field that we do not know, such as "account", which turns out to be its key
or a flag of success. Keeping all such fields would slow down every reader, and few are ever needed.
So `IgnoredFields` reads the file a second time when one is asked for.

Reading sorts, splits and merges operations, so row n of the history need not be operation n of the
file. But each operation keeps its node. The second pass therefore replaces the node with a *label*,
a serial number under which `Labels` stores the ignored fields:

    event in the file   f: write, node: n1, account: 7
    row of the history  f: write, node: "0"
    in `Labels`         "0": {"account": 7}
"""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace

from splitbrain.core.columns import Column, build_column, iterate
from splitbrain.core.history import History
from splitbrain.core.value import Value
from splitbrain.formats.event import Event, EventType
from splitbrain.formats.operation_names import (
    ALIASES,
    COMPLETED_VALUE_FIELD,
    FINAL_READ_FIELD,
    FINAL_READS,
)
from splitbrain.formats.pairing import OPERATIONS_WITHOUT_RESULT, split_key


@dataclass(slots=True)
class Labels:
    """The ignored fields of operations, by label."""

    _fields: dict[Value, dict[str, Value]] = field(default_factory=dict)

    def add(self, fields: Mapping[str, Value]) -> str:
        """Return the label for another operation."""
        label = str(len(self._fields))
        self._fields[label] = dict(fields)
        return label

    def label_events(self, events: Iterable[Event | None]) -> Iterator[Event | None]:
        """Yield the events with labels as nodes. A completion gets the label of its invocation."""
        open_labels: dict[int | str, str] = {}
        for event in events:
            if event is None:
                yield None
                continue
            if event.type is EventType.INVOKE:
                label = open_labels[event.process] = self.add({})
            else:
                label = open_labels.pop(event.process, "") or self.add({})
            fields = self._fields[label]
            fields |= {name: value for name, value in event.ignored.items() if value is not None}

            # The history also loses two other things, which are kept here as if they were fields:
            # the value with which a write completed, and that a read was named as a final one.
            if (
                event.type is EventType.OK
                and ALIASES.get(event.f, event.f) in OPERATIONS_WITHOUT_RESULT
            ):
                fields[COMPLETED_VALUE_FIELD] = event.value
            if event.f in FINAL_READS:
                fields[FINAL_READ_FIELD] = True
            yield replace(event, node=label)

    def remove_keys(self, history: History) -> None:
        """Remove the key from each completed value, in a history whose values were [key value]."""
        for item in history:
            fields = self._fields[item.node]
            # This is (key, value, result), or None if the value has no key.
            split = split_key(item.f, fields.get(COMPLETED_VALUE_FIELD), None, is_ok=True)
            fields[COMPLETED_VALUE_FIELD] = split[1] if split else fields.get(COMPLETED_VALUE_FIELD)

    def columns(self, history: History, names: Iterable[str]) -> dict[str, Column]:
        """Return a column for each named field. history: has a label in place of each node."""
        rows = [self._fields.get(label, {}) for label in iterate(history.node)]
        return {name: build_column([row.get(name) for row in rows]) for name in names}


@dataclass(slots=True, eq=False)
class IgnoredFields(Mapping[str, Column]):
    """The columns of ignored fields by name, read when the first one is asked for."""

    names: Collection[str]
    read: Callable[[], Mapping[str, Column]]
    _columns: Mapping[str, Column] | None = None

    def __iter__(self) -> Iterator[str]:
        return iter(self.names)

    def __len__(self) -> int:
        return len(self.names)

    def __contains__(self, name: object) -> bool:
        return name in self.names

    def __getitem__(self, name: str) -> Column:
        if name not in self.names:
            raise KeyError(name)
        if self._columns is None:
            self._columns = self.read()
        return self._columns[name]
