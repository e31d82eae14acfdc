"""Verifies a reported cycle edge by edge, from the operations alone, as its reader would."""

import json
import re
from collections.abc import Iterator
from functools import cached_property
from typing import Any

from brute_force import in_process, in_time, micro_of

from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly


def reads(txn: Operation, key: Any) -> list[Any]:
    return [value for f, k, value in txn.result or () if f == "r" and k == key]


def writes(txn: Operation, key: Any) -> list[Any]:
    return [value for f, k, value in micro_of(txn) if f != "r" and k == key]


class Lists:
    """The edges between transactions over lists."""

    def __init__(self, history: History) -> None:
        self.txns = [txn for txn in history if txn.outcome is not Outcome.FAIL]

    def false_edges(self, anomaly: Anomaly) -> Iterator[str]:
        """Yield the reasons in a cycle that the history does not bear out."""
        txns = [anomaly.operations[at] for at, _ in anomaly.cycle]
        steps = zip(txns, txns[1:] + txns[:1], anomaly.edges, anomaly.cycle, strict=True)
        for one, other, kind, (_, why) in steps:
            if kind in ("process", "realtime"):
                holds = (in_process if kind == "process" else in_time)(one, other)
            else:
                key = json.loads(re.search(r"key (\S+)", why)[1])
                holds = getattr(self, kind)(one, other, key, anomaly.name)
            if not holds or one is other or one not in self.txns:
                yield f"{anomaly.name}: {why}"

    def wr(self, one, other, key, _name) -> bool:
        return any(item in read for read in reads(other, key) for item in writes(one, key))

    def rw(self, one, other, key, _name) -> bool:
        return any(item not in read for read in reads(one, key) for item in writes(other, key))

    def ww(self, one, other, key, _name) -> bool:
        return any(
            first in read and second not in read[: read.index(first)]
            for txn in self.txns
            for read in reads(txn, key)
            for first in writes(one, key)
            for second in writes(other, key)
        )


class Registers(Lists):
    """The same for registers, where the order of writes follows from what was seen."""

    def wr(self, one, other, key, _name) -> bool:
        return any(value in writes(one, key) for value in reads(other, key))

    def rw(self, one, other, key, _name) -> bool:
        own = writes(other, key)
        replaced = [value for value in (None, *reads(other, key)) if value not in own]
        return bool(own) and any(value in replaced for value in reads(one, key))

    def ww(self, one, other, key, name) -> bool:
        has_seen = in_time if name.endswith("-realtime") else self._has_seen
        readers = (txn for txn in self.txns if self.wr(other, txn, key, name))
        return bool(writes(one, key)) and any(has_seen(one, txn) for txn in readers)

    def _has_seen(self, writer: Operation, reader: Operation) -> bool:
        past, new = set(), {reader.invoke_index}
        while new and writer.invoke_index not in past:
            new = set().union(*(self._sources[at] for at in new)) - past
            past |= new
        return writer.invoke_index in past

    @cached_property
    def _sources(self) -> dict[int, set[int]]:
        by = {(k, v): t.invoke_index for t in self.txns for f, k, v in micro_of(t) if f == "w"}
        return {
            txn.invoke_index: {by[k, v] for _, k, v in txn.result or () if (k, v) in by}
            | {other.invoke_index for other in self.txns if in_process(other, txn)}
            for txn in self.txns
        }
