"""Watches, as in etcd: some workers put and delete items, the others follow the changes."""

from __future__ import annotations

from collections.abc import Sequence

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Context, Generator, Invocation
from splitbrain.core.operation import WATCHES
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators import each_process, rate, reserve
from splitbrain.generators.base import Numbered, Steady, Step
from splitbrain.workloads.final_reads import final_reads
from splitbrain.workloads.keyed import Count, KeyedWorkload, Positive, at_rate

KEY = "watched"
ITEMS, WATCHED_ITEMS = 1024, 256
"""All items, and those of one stream."""
WATCHES_PER_STREAM = (1, 1, 4, 32, 256)
"""Client libraries put all watches of a process on one stream, where they compete for buffers."""
STARTS = (-3000, -300, -30, -3, 1, 1, 1, 30, 3000, 300_000)
"""Revisions at which watches start, counted from the present one of their node."""
KEPT = (0, 10, 100)
"""Revisions that a compaction leaves."""
STREAMS = 6
_REPLACED = tuple(stream for stream in range(STREAMS) for _ in range(3**stream))
"""Each stream lives three times as long as the next, so that some outlast a fault."""
WORKER_RATE_HZ = 200.0


class Watcher(Steady, frozen=True):
    """Opens all streams, reads them, and sometimes replaces one."""

    rng: Keyed
    may_compact: bool
    number: int = 0
    has_compacted: bool = False
    """Then its next watch starts at the oldest revision that is left: a boundary of the API."""

    def step(self, context: Context) -> Step:
        own = self.rng.child(context.process, self.number)
        after = Watcher(self.rng, self.may_compact, self.number + 1)
        if self.number >= STREAMS and not self.has_compacted:
            if own.integer(20):
                read: Value = {
                    "stream": own.integer(STREAMS, 1),
                    "progress": not own.integer(10, 2),
                }
                return Invocation("receive", KEY, read), after
            if self.may_compact and not own.integer(3, 6):
                compact = Invocation("compact", KEY, own.choice(KEPT, 7))
                return compact, msgspec.structs.replace(after, has_compacted=True)
        first = own.integer(ITEMS // WATCHED_ITEMS, 1) * WATCHED_ITEMS
        width = WATCHED_ITEMS // own.choice(WATCHES_PER_STREAM, 2)
        request: Value = {
            "stream": self.number if self.number < STREAMS else own.choice(_REPLACED, 3),
            "items": [first, first + WATCHED_ITEMS],
            "width": width,
            "start": None if self.has_compacted else own.choice(STARTS, 4),
            "progress": not own.integer(2, 5),
        }
        return Invocation("watch", KEY, request), after


class WatchParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the watch workload."""

    updates_per_compaction: Count = 100
    """Updates between two compactions by writers, on average; 0: no client compacts."""
    receives_hz: Positive = 30
    """Operations per second of each watcher; few make it a slow reader."""


class Watches(KeyedWorkload[WatchParameters]):
    """Puts, deletes and compactions, with a client at each node that watches the changes."""

    name = "watch"
    vocabulary = WATCHES
    parameters = WatchParameters
    checker = "splitbrain.checkers.data_types.watch:Watch"
    drawable_parameters = {
        "updates_per_compaction": (0,),
        "receives_hz": (2, 10),
    }
    facts = {}

    def operations(self, load: Load, parameters: WatchParameters, rng: Keyed) -> Generator:
        def change(number: int) -> Invocation:
            own, every = rng.child("change", number), parameters.updates_per_compaction
            if every and not own.integer(every + 1):
                return Invocation("compact", KEY, own.choice(KEPT, 1))
            items = {own.integer(ITEMS, 2), own.integer(ITEMS, own.choice((2, 3), 4))}
            changes: list[Value] = [
                [item, number if own.integer(3, 5 + item) else None] for item in items
            ]
            return Invocation("update", KEY, changes)

        if not (watchers := min(len(load.nodes), load.concurrency // 2)):
            raise UsageError("the workload watch needs two workers", advice="add --concurrency 2")
        watcher = Watcher(rng, may_compact=parameters.updates_per_compaction > 0)
        watching = rate(each_process(watcher), parameters.receives_hz * watchers, rng)
        changing = at_rate(Numbered(change), load, rng, WORKER_RATE_HZ)
        return reserve((watchers, watching), rest=changing)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Delete an item, which shows that the system serves again."""
        return final_reads(load, [Invocation("update", KEY, [[0, None]])])

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Return none: even the reads belong to a client's streams."""
        return []
