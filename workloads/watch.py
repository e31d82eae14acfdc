"""Watches, as in etcd: some workers put and delete items, the others follow the changes.

Every change gets a revision number. A watch delivers the changes to a range of items, from a given
revision on. A stream is a connection that carries one or more watches. A compaction discards old
revisions, after which no watch can start at them.

The operations all have the same key, and these arguments:

- `update`: a list of [item, value], in which None deletes the item.
- `compact`: how many revisions to keep.
- `watch`: opens the "stream" with this number for a range of "items", which is split into watches
  of "width" items each. They "start" at this offset from the node's present revision, or with
  None at the client's last compaction.
- `receive`: takes what has arrived on a "stream".

For `watch` and `receive`, "progress" asks for notifications of the revision that a watch has
reached.

For example, take a `watch` with the "items" [256, 512], the "width" 64 and the "start" -30, at a
node with the revision 1000. It opens four watches on one stream, the first for the items 256 to
319. Each delivers the changes from revision 970 on.

The last argument of `rng.integer(n, label)` and `rng.choice(values, label)` is an arbitrary label:
different labels give independent draws. So `rng.integer(3, 6)` is 0, 1 or 2, and the 6 is no bound.
"""

from collections.abc import Sequence

import msgspec

from splitbrain.core.errors import UsageError
from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.operation import WATCHES, Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators import each_process, each_worker, phases, rate, reserve, time_limit
from splitbrain.generators.base import DONE, Numbered, Steady, Step
from splitbrain.workloads.final_reads import final_reads
from splitbrain.workloads.keyed import Count, KeyedWorkload, Positive, at_rate

KEY = "watched"
ITEMS = 1024
WATCHED_ITEMS = 256
"""The number of items that one stream watches."""
WATCHES_PER_STREAM = (1, 1, 4, 32, 256)
"""The choices for the number of watches on a stream. Some are large, because client libraries put
all watches of a process on one stream, where they compete for buffers."""
START_OFFSETS = (-3000, -300, -30, -3, 1, 1, 1, 30, 3000, 300_000)
"""Revisions at which watches start, counted from the present one of their node."""
KEPT_REVISIONS = (0, 10, 100)
"""The choices for how many revisions a compaction keeps."""
STREAMS = 6
_REPLACEMENT_CHOICES = tuple(stream for stream in range(STREAMS) for _ in range(3**stream))
"""The streams to draw from when one is replaced. Each is listed three times as often as the
previous one, so that the first streams live long enough to outlast a fault."""
WORKER_RATE_HZ = 200.0
_RECEIVE_PAUSE_NS = 200_000_000

# The stages of `AwaitOwnUpdate`. All later stages are receives.
_CATCH_UP = 0
_OPEN_WATCH = 1
_CHANGE_ITEM = 2


class Watcher(Steady, frozen=True):
    """A client that opens `STREAMS` streams, and then mostly receives from a random one.

    One time in 20 it replaces a stream instead. A third of these replacements follow a compaction,
    if `may_compact` is set.
    """

    rng: Keyed
    may_compact: bool
    number: int = 0
    """How many operations this watcher has generated."""
    has_compacted: bool = False
    """Whether the previous operation was a compaction. The next watch then starts at the oldest
    revision that is left, which is a boundary case of the API."""

    def step(self, context: Context) -> Step:
        rng = self.rng.child(context.process, self.number)
        next_state = Watcher(self.rng, self.may_compact, self.number + 1)
        if self.number < STREAMS or self.has_compacted:
            return self._open_stream(rng), next_state

        if rng.integer(20) != 0:  # 19 times in 20
            request: Value = {
                "stream": rng.integer(STREAMS, 1),
                "progress": rng.integer(10, 2) == 0,
            }
            return Invocation("receive", KEY, request), next_state

        if self.may_compact and rng.integer(3, 6) == 0:
            compact = Invocation("compact", KEY, rng.choice(KEPT_REVISIONS, 7))
            return compact, msgspec.structs.replace(next_state, has_compacted=True)
        return self._open_stream(rng), next_state

    def _open_stream(self, rng: Keyed) -> Invocation:
        """Return an operation that opens the next stream, or replaces one once all are open."""
        first_item = rng.integer(ITEMS // WATCHED_ITEMS, 1) * WATCHED_ITEMS
        items_per_watch = WATCHED_ITEMS // rng.choice(WATCHES_PER_STREAM, 2)
        request: Value = {
            "stream": self.number if self.number < STREAMS else rng.choice(_REPLACEMENT_CHOICES, 3),
            "items": [first_item, first_item + WATCHED_ITEMS],
            "width": items_per_watch,
            "start": None if self.has_compacted else rng.choice(START_OFFSETS, 4),
            "progress": rng.integer(2, 5) == 0,
        }
        return Invocation("watch", KEY, request)


class AwaitOwnUpdate(msgspec.Struct, frozen=True):
    """Watches an item, changes it, and receives until an event arrives or an operation fails.

    This shows after healing that a node's watches work. A first update lets the node catch up, past
    all compactions. A watch is then opened at the next revision, and must deliver a second update.
    """

    stage: int = _CATCH_UP
    """Advances with each successful operation."""

    def step(self, context: Context) -> Step:
        item = context.worker
        if self.stage in (_CATCH_UP, _CHANGE_ITEM):
            value = self.stage  # gives the two updates different values
            return Invocation("update", KEY, [[item, value]]), self

        request: Value
        if self.stage == _OPEN_WATCH:
            items: Value = [item, item + 1]
            request = {"stream": 0, "items": items, "width": 1, "start": 1, "progress": False}
            return Invocation("watch", KEY, request), self

        request = {"stream": 0, "progress": False}
        at_ns = context.time_ns + _RECEIVE_PAUSE_NS
        return Invocation("receive", KEY, request, at_ns=at_ns), self

    def update(self, context: Context, event: Event) -> Generator:
        if event.outcome is not Outcome.OK:
            return DONE
        responses = event.result if isinstance(event.result, list) else []
        if any(isinstance(response, dict) and response.get("events") for response in responses):
            return DONE
        return AwaitOwnUpdate(self.stage + 1)


class WatchParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the watch workload."""

    updates_per_compaction: Count = 100
    """Updates between two compactions by writers, on average; 0: no client compacts."""
    receives_hz: Positive = 30
    """Operations per second of each watcher; few make it a slow reader."""
    delivery_s: Positive = 30
    """Within how many seconds a new watch must deliver a change, once the system has settled."""


class Watches(KeyedWorkload[WatchParameters]):
    """Puts, deletes and compactions, with a client at each node that watches the changes."""

    name = "watch"
    vocabulary = WATCHES
    parameters = WatchParameters
    checker = "splitbrain.checkers.data_types.watch:Watch"
    checker_parameters = ("delivery_s",)
    drawable_parameters = {
        "updates_per_compaction": (0,),
        "receives_hz": (2, 10),
    }
    facts = {}

    def operations(self, load: Load, parameters: WatchParameters, rng: Keyed) -> Generator:
        def make_change(number: int) -> Invocation:
            change_rng = rng.child("change", number)
            compaction_interval = parameters.updates_per_compaction
            if compaction_interval and change_rng.integer(compaction_interval + 1) == 0:
                return Invocation("compact", KEY, change_rng.choice(KEPT_REVISIONS, 1))

            items = {change_rng.integer(ITEMS, 2)}
            has_second_item = change_rng.integer(2, 4) == 1
            if has_second_item:
                items.add(change_rng.integer(ITEMS, 3))

            # A third of the changes are deletions. Each item has its own label for that draw.
            changes: list[Value] = []
            for item in items:
                is_deleted = change_rng.integer(3, 5 + item) == 0
                changes.append([item, None if is_deleted else number])
            return Invocation("update", KEY, changes)

        watchers = min(len(load.nodes), load.concurrency // 2)
        if not watchers:
            raise UsageError("the workload watch needs two workers", advice="add --concurrency 2")

        watcher = Watcher(rng, may_compact=parameters.updates_per_compaction > 0)
        watching = rate(each_process(watcher), parameters.receives_hz * watchers, rng)
        changing = at_rate(Numbered(make_change), load, rng, WORKER_RATE_HZ)
        # The first workers watch, and all others make changes.
        return reserve((watchers, watching), rest=changing)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Delete an item, to show that the system serves again. Then try each node's watches."""
        deletion = final_reads(load, [Invocation("update", KEY, [[0, None]])])
        watchers = min(load.concurrency, len(load.nodes))
        watching = reserve((watchers, each_worker(AwaitOwnUpdate())), rest=DONE)
        return phases(deletion, time_limit(watching, self.read_parameters(load).delivery_s + 5))

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Retry nothing, since even the reads depend on a client's open streams."""
        return []
