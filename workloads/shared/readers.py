"""Clients that only read, so that every node is still asked while all writers wait.

During a fault, all ordinary clients (the writers) may be blocked in writes. A node that serves
stale reads would then go unnoticed. So the last workers become readers, one for each node, with
their own timeout. Readers know nothing about the workload: they copy the latest read that a writer
made, and usually aim it at the key that changed last.

A patient client is a writer whose timeout is long enough to outlast a fault.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace

from msgspec import structs

from splitbrain.core.generator import Context, Event, Generator, Invocation, Pending
from splitbrain.core.meanings import (
    Meanings,
    is_declared_by_workload,
)
from splitbrain.core.operation import READ, Function, Outcome, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators.base import DONE, Step, Wrapper
from splitbrain.generators.limits import TimeLimit
from splitbrain.workloads.shared.derived import WorkloadWrapper

READER_HZ = 25.0
OLD_EVERY = 8
"""One in this many reads goes to a random earlier key, instead of the key that changed last."""
_RECENT_KEYS = 32
"""A changed key is added to `Readers.changed_keys`, the sample from which earlier keys are drawn,
unless it is already among this many latest entries."""
_MOST_KEYS = 4096
"""The size at which the sample of changed keys is halved."""
_REPEATABLE = (READ.name, "leased")
"""The built-in reads that readers may copy. The others belong to a session, as `poll` does, or show
no stored data."""


def reader_count(plan: Plan, vocabulary: Vocabulary, nodes: int) -> int:
    """Return the number of readers, which is either one for each node or 0.

    There are readers only if the plan has a timeout for them, the workload has reads that they can
    copy, and enough workers remain to give each node a writer.
    """
    meanings = Meanings(vocabulary)
    can_read = any(_is_for_readers(meanings[f]) for f in vocabulary.functions)
    has_enough_workers = plan.concurrency >= 2 * nodes
    return nodes if plan.reader_timeout_s and can_read and has_enough_workers else 0


def choose_worker_timeouts(plan: Plan, readers: int, nodes: int) -> Mapping[int, float]:
    """Return the timeouts of readers and patient clients, by worker."""
    writers = plan.concurrency - readers
    timeouts = dict.fromkeys(range(writers, plan.concurrency), plan.reader_timeout_s or 0.0)
    if plan.patient_timeout_s and writers >= 2 * nodes:
        # Make one writer of each node patient. Worker w uses node w mod nodes, and adjacent workers
        # share a key. So taking the workers 0, 1 and 2 for three nodes could leave a key with only
        # patient writers. Alternating between each node's first and second worker takes 0, 4 and 2.
        for node in range(nodes):
            worker = node if node % 2 == 0 else node + nodes
            timeouts[worker] = plan.patient_timeout_s
    return timeouts


class Readers(Wrapper, frozen=True):
    """Adds the readers' operations to the generator of the writers.

    The wrapped generator does not see the readers, so they count neither towards its rate nor
    towards its operations per key.
    """

    writers: int
    """The number of writers. All workers after them are readers."""
    pause_ns: int
    """The average time between two reads of one reader."""
    rng: Keyed
    meanings: Meanings
    next_read_ns: Mapping[int, int] = {}
    """When each reader may read again."""
    busy_readers: frozenset[int] = frozenset()
    """The readers that have an operation in flight."""
    last_read: Invocation | None = None
    """The latest read of a writer, which the readers copy. They wait while it is None."""
    last_changed_key: Value = None
    changed_keys: tuple[Value, ...] = ()
    """A sample of all keys that have changed."""

    def step(self, context: Context) -> Step:
        if context.worker < self.writers:
            return self._step_writer(context)
        return self._step_reader(context)

    def _step_writer(self, context: Context) -> Step:
        step, generator = self.generator.step(self._hide_readers(context))
        if step is None:
            return None, DONE

        last_read = self.last_read
        if type(step) is Invocation and _is_copyable_read(step, self.meanings):
            last_read = step
        return step, structs.replace(self, generator=generator, last_read=last_read)

    def _step_reader(self, context: Context) -> Step:
        """Return a copy of the latest read with a key that has changed, once the pause is over."""
        now_ns = context.time_ns
        worker = context.worker
        read = self.last_read
        if read is None or now_ns < self.next_read_ns.get(worker, 0):
            wake_at_ns = self.next_read_ns.get(worker, now_ns + self.pause_ns)
            return Pending(wake_at_ns, is_fixed=True), self

        # The trailing 1 and 2 in the draws below are labels that make them independent.
        rng = self.rng.child(worker, now_ns)
        if not self.changed_keys:
            key = read.key
        elif rng.integer(OLD_EVERY) == 0:
            key = rng.choice(self.changed_keys, 1)
        else:
            key = self.last_changed_key
        if key is None and is_declared_by_workload(self.meanings[read.f]):
            key = read.key  # the change had no key, but a user-defined read may need one

        # The pause is drawn between 0 and twice `pause_ns`, so that it is `pause_ns` on average.
        next_read_ns = {**self.next_read_ns, worker: now_ns + rng.integer(2 * self.pause_ns, 2)}
        busy_readers = self.busy_readers | {worker}
        next_state = structs.replace(self, next_read_ns=next_read_ns, busy_readers=busy_readers)
        return Invocation(read.f, key, read.argument), next_state

    def update(self, context: Context, event: Event) -> Generator:
        """Note that a reader is free again, or remember the key that a writer has changed."""
        if event.worker >= self.writers:
            return structs.replace(self, busy_readers=self.busy_readers - {event.worker})

        last_changed_key = self.last_changed_key
        changed_keys = self.changed_keys
        took_effect = event.outcome is Outcome.OK and event.applied
        if took_effect and not _is_copyable_read(event, self.meanings):
            last_changed_key = event.key
            recent_keys = changed_keys[-_RECENT_KEYS:]  # searching all keys would be slow
            if last_changed_key not in recent_keys:
                changed_keys = _add_to_sample(changed_keys, last_changed_key)

        generator = self.generator.update(self._hide_readers(context), event)
        return structs.replace(
            self, generator=generator, last_changed_key=last_changed_key, changed_keys=changed_keys
        )

    def _hide_readers(self, context: Context) -> Context:
        """Return the context as it would be if the readers did not exist."""
        in_flight = context.in_flight - len(self.busy_readers)
        return structs.replace(context, workers=self.writers, in_flight=in_flight)


def _add_to_sample(keys: tuple[Value, ...], key: Value) -> tuple[Value, ...]:
    """Append a key. A full sample first loses every second key, which keeps keys of every age."""
    if len(keys) >= _MOST_KEYS:
        keys = keys[::2]
    return (*keys, key)


def _is_for_readers(function: Function) -> bool:
    """Return whether any client may repeat a function's reads, also on another key."""
    if function.is_transaction:
        return function.reads
    # An operation that the workload defines qualifies if it only reads, and has a single key.
    if is_declared_by_workload(function):
        return function.only_reads and function.keys == "key"
    return function.name in _REPEATABLE


def _is_copyable_read(operation: Invocation | Event, meanings: Meanings) -> bool:
    """Return whether readers may copy an operation. A transaction must have only reads ("r")."""
    function = meanings[operation.f]
    steps = operation.argument
    if not function.is_transaction:
        return _is_for_readers(function)
    return isinstance(steps, list) and all(
        isinstance(step, list) and step[0] == "r" for step in steps
    )


@dataclass
class WithReaders(WorkloadWrapper):
    """The original workload, with its last workers as `Readers`."""

    readers: int

    def setup(self, load: Load) -> Generator | None:
        return self.original.setup(load)

    def main(self, load: Load) -> Generator:
        writers = load.concurrency - self.readers
        # A reader is no faster than the average writer, and never faster than `READER_HZ`.
        hz = min(READER_HZ, load.rate_hz / writers) if load.rate_hz else READER_HZ
        pause_ns = int(1e9 / hz)
        rng = Keyed.of(load.seed, "readers")
        meanings = Meanings(self.vocabulary)

        main = self.original.main(replace(load, concurrency=writers))
        if isinstance(main, TimeLimit):  # keep it outermost, so that a run can extend the load
            return structs.replace(
                main, generator=Readers(main.generator, writers, pause_ns, rng, meanings)
            )
        return Readers(main, writers, pause_ns, rng, meanings)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        return self.original.final(replace(load, reads_all_everywhere=True), keys)
