"""Reads data from before an upgrade after each of its steps.

The problem: a load overwrites its keys within moments. So a build that cannot read the data of the
other one shows little, and the next step of the upgrade may hide even that.

The method: the load writes its first keys briefly, and then leaves them alone (`Load.kept_keys`).
Whenever an upgrade or a rollback is over, these keys get final reads beside the load. So do the
keys that were written last, since a rollback must keep what the new build wrote. The workload's own
checkers judge the reads.

Workloads of users get no extra reads, because their checkers may rely on the order of operations.
Nor do those whose reads change data or depend on the client, such as queues and logs.
"""

from collections.abc import Sequence
from functools import partial

from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import READ, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.generators.base import Step, Wrapper
from splitbrain.generators.limits import TimeLimit

ENOUGH_SUCCESSES = 150
"""A load that does not move on from its first keys has written its old data after so many."""


class OldData:
    """Knows the keys to read, and who reads them. Unlike a generator, it changes in place."""

    def __init__(self, experiment: Experiment) -> None:
        self._experiment = experiment
        self._meanings = Meanings.of(experiment.facts)
        self._events: Sequence[FaultEvent] | None = None
        self._seen_events = 0
        self._successes = 0
        self._first_keys: dict[str, Value] = {}
        """The kept keys and the one after them, by their canonical text."""
        self._last_keys: dict[str, Value] = {}
        """The keys that were written last, in order."""
        self._reads: Generator | None = None
        """The reads after the last step, until they are done."""
        self._reading_workers: set[int] = set()

    def add_reads(self, generator: Generator, events: Sequence[FaultEvent]) -> Generator:
        """Return the load's generator with the reads. events: the scheduler's, which grow."""
        # The planned operations of a shrunk run include the reads that it needs.
        if not self._experiment.load.kept_keys or self._experiment.plan.operations is not None:
            return generator
        self._events = events
        if isinstance(generator, TimeLimit):  # the final phase expects the limit to be outermost
            return structs.replace(generator, generator=_WithReads(generator.generator, self))
        return _WithReads(generator, self)

    def is_up_to_date(self) -> bool:
        """Return whether the old data is written, and has been read since the last step."""
        if self._events is None:
            return True
        has_moved_on = len(self._first_keys) > self._experiment.load.kept_keys
        is_written = has_moved_on or self._successes >= ENOUGH_SUCCESSES
        return is_written and self._reads is None and not self._has_new_step(self._events[:])

    def take_read(self, context: Context) -> Invocation | None:
        """Return a read for a worker, if one is due at its node."""
        assert self._events is not None
        if self._reads is None and self._seen_events < len(self._events):
            events = self._events[:]
            if self._has_new_step(events):
                keys = self._list_keys()
                workload = self._experiment.workload
                self._reads = workload.final(self._experiment.load, keys) if keys else None
            self._seen_events = len(events)
        concurrency = self._experiment.load.concurrency  # further workers are a test's own clients
        if self._reads is None or context.worker >= concurrency:
            return None

        context = structs.replace(context, workers=concurrency)
        step, self._reads = self._reads.step(context)
        if step is None:
            self._reads = None
        if not isinstance(step, Invocation):
            return None
        self._reading_workers.add(context.worker)
        return step

    def note_end(self, context: Context, event: Event) -> bool:
        """Take note of a completed operation; return whether it was one of the extra reads."""
        if event.worker in self._reading_workers:
            self._reading_workers.remove(event.worker)
            assert self._reads is not None
            self._reads = self._reads.update(context, event)
            return True
        if event.outcome is not Outcome.OK or event.worker >= self._experiment.load.concurrency:
            return False

        self._successes += 1
        kept_count = self._experiment.load.kept_keys
        text = canonical(event.key)
        if len(self._first_keys) <= kept_count:
            self._first_keys[text] = event.key
        if self._meanings.stores_data(event.f, event.argument):
            self._last_keys.pop(text, None)
            self._last_keys[text] = event.key
            if len(self._last_keys) > kept_count:
                del self._last_keys[next(iter(self._last_keys))]
        return False

    def _has_new_step(self, events: Sequence[FaultEvent]) -> bool:
        return any(
            event.state == FaultState.HEALED and Effect.UPGRADES in (event.effects or ())
            for event in events[self._seen_events :]
        )

    def _list_keys(self) -> list[Value]:
        experiment = self._experiment
        vocabulary = experiment.vocabulary
        has_reads = vocabulary.keyed and READ.name in vocabulary.functions
        if experiment.has_users_workload or not has_reads:
            return []
        keys = {**self._first_keys, **self._last_keys}.values()
        reads = [Invocation(READ.name, key) for key in keys]
        # A read may be added if the workload would also retry it by simply sending it again.
        retry_steps = partial(experiment.workload.retry_steps, experiment.load)
        return [read.key for read in reads if retry_steps(read, 0) == [read]]


class _WithReads(Wrapper, frozen=True):
    """Inserts the reads into a load, and hides their results from the load's own generator."""

    old_data: OldData

    def step(self, context: Context) -> Step:
        if read := self.old_data.take_read(context):
            return read, self
        step, generator = self.generator.step(context)
        return step, _WithReads(generator, self.old_data)

    def update(self, context: Context, event: Event) -> Generator:
        if self.old_data.note_end(context, event):
            return self
        return _WithReads(self.generator.update(context, event), self.old_data)
