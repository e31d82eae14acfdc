"""Reads a failing key repeatedly during a fault that the system claims to tolerate.

An *absence* is a period in which faults keep some nodes away, while the remaining nodes (the
*rest*) must still serve. A key is *suspect* if its operations keep failing on the remaining nodes.

The problem: the built-in workloads stop using a key after a few failures. The history would not
show whether the key's shard failed over a moment later, or never.

The method: `WithKeyRetries` wraps the load's generator, and tracks failing keys with `KeyFailover`.
At intervals, one client of each remaining node reads the oldest suspect key, in addition to the
load. While no key is suspect, the load is unchanged.

Writes are never retried. Users' workloads get no retries at all, because their checkers may rely on
the order of their operations. In both cases, failover is judged only by the operations of the load
itself.
"""

from collections.abc import Sequence

from msgspec import structs

from splitbrain.analysis.recovery.absences import AbsenceWatch
from splitbrain.analysis.recovery.key_failover import Attempt, KeyFailover
from splitbrain.analysis.recovery.kinds import list_outage_outcomes
from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.journal import FaultEvent
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import READ, Outcome
from splitbrain.core.quorum import Quorum
from splitbrain.core.workload import Load
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.generators.base import Step, Wrapper
from splitbrain.generators.limits import TimeLimit

PAUSE_NS = 250_000_000
"""The pause between two retries at one node. A retry may occupy the only client of that node, so
the pause leaves time for the normal load."""


def add_key_retries(
    generator: Generator, experiment: Experiment, load: Load, events: Sequence[FaultEvent]
) -> Generator:
    """Return the load's generator, with retries if its workload allows them.

    events: the scheduler's list, which grows during the load.
    """
    if experiment.has_users_workload or experiment.plan.operations is not None:
        return generator

    quorum = Quorum.of(experiment.facts)
    vocabulary = experiment.vocabulary
    if not (quorum.has_promise and vocabulary.keyed and READ.name in vocabulary.functions):
        return generator

    retries = KeyRetries(experiment, load, events)
    if isinstance(generator, TimeLimit):
        # Wrap the generator inside the time limit. The final phase resumes the load by removing the
        # limit, and expects it to be the outermost generator.
        return structs.replace(generator, generator=WithKeyRetries(generator.generator, retries))
    return WithKeyRetries(generator, retries)


class KeyRetries:
    """Decides which worker retries which key. Unlike a generator, it changes in place."""

    def __init__(self, experiment: Experiment, load: Load, events: Sequence[FaultEvent]) -> None:
        self._workload = experiment.workload
        self._quorum = Quorum.of(experiment.facts)
        self._meanings = Meanings.of(experiment.facts)
        self._load = load
        self._events = events
        self._seen_events = 0
        self._absences = AbsenceWatch()
        self._keys: KeyFailover | None = None
        """None unless the system has to serve without some nodes now."""
        self._next_retry_ns: dict[str, int] = {}
        """When each node of the rest may begin its next retry. A node has no entry while its retry
        is in flight, so that it never has two."""
        self._started_ns: dict[int, int] = {}
        """By worker, when its operation in flight began. Operations from before this absence have
        no entry, and are ignored."""
        self.retrying_workers: set[int] = set()

    def has_absence(self) -> bool:
        """Catch up with the faults, and return whether nodes are away now.

        Whenever a fault changes its state, a new absence begins, and all suspects are forgotten.
        """
        if self._seen_events != len(self._events):
            for event in self._events[self._seen_events :]:
                self._absences.note(event, self._seen_events)
                self._seen_events += 1
            self._started_ns = {}
            self._keys = None
            if absence := self._absences.find_current(self._quorum):
                self._keys = KeyFailover(self._meanings, absence.rest)
                self._next_retry_ns = dict.fromkeys(absence.rest, 0)
        return self._keys is not None

    def take_retry(self, context: Context) -> Invocation | None:
        """Return a read for a worker, if one is due at its node."""
        node = self._find_node(context.worker)
        next_ns = self._next_retry_ns.get(node)
        if self._keys is None or next_ns is None or context.time_ns < next_ns:
            return None

        self._next_retry_ns[node] = context.time_ns + PAUSE_NS  # in case no key needs a retry now
        for streak in self._keys.find_open_suspects():
            read = Invocation(READ.name, streak.key)
            if not self._keys.was_answered(READ.name, streak.key) and self._may_repeat(read):
                del self._next_retry_ns[node]
                self.retrying_workers.add(context.worker)
                return read
        return None

    def _may_repeat(self, read: Invocation) -> bool:
        """Return whether the workload would retry this read by simply sending it again."""
        # The last argument is a fresh value for writes to use, which a read does not need.
        return self._workload.retry_steps(self._load, read, 0) == [read]

    def note_start(self, context: Context, operation: Invocation) -> None:
        self._started_ns[context.worker] = max(context.time_ns, operation.at_ns)

    def note_end(self, context: Context, event: Event) -> None:
        """Count a completed operation as a failure of its key, or as an answer."""
        started_ns = self._started_ns.pop(event.worker, None)
        if self._keys is None or started_ns is None or event.key is None:
            return

        node = self._find_node(event.worker)
        if event.worker in self.retrying_workers:
            self._next_retry_ns[node] = context.time_ns + PAUSE_NS

        attempt = Attempt(event.f, (event.key,), node, started_ns, context.time_ns)
        # Count only outcomes that a healthy system would not give. `marks_refusals=False` allows
        # for clients that report a proper refusal, such as a mismatched compare-and-set, as `Fail`.
        if event.outcome in list_outage_outcomes(self._meanings[event.f], marks_refusals=False):
            self._keys.add_failure(attempt)
        else:
            self._keys.add_answer(attempt, is_success=event.outcome is Outcome.OK)

    def _find_node(self, worker: int) -> str:
        return self._load.nodes[worker % len(self._load.nodes)]


class WithKeyRetries(Wrapper, frozen=True):
    """Inserts retries into a load, and hides their results from the load's own generator."""

    retries: KeyRetries

    def step(self, context: Context) -> Step:
        has_absence = self.retries.has_absence()
        if has_absence and (retry := self.retries.take_retry(context)):
            self.retries.note_start(context, retry)
            return retry, self

        step, generator = self.generator.step(context)
        if has_absence and isinstance(step, Invocation):
            self.retries.note_start(context, step)
        return step, WithKeyRetries(generator, self.retries)

    def update(self, context: Context, event: Event) -> Generator:
        self.retries.note_end(context, event)
        if event.worker in self.retries.retrying_workers:
            self.retries.retrying_workers.remove(event.worker)
            return self
        return WithKeyRetries(self.generator.update(context, event), self.retries)
