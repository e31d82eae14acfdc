"""A generator that retries each kind of operation after healing, until it succeeds.

After healing, the final phase checks that everything works again. A *probe* asks that one kind of
operation succeeds once, perhaps at a certain node. An *attempt* at a probe is a short list of
operations, its *steps*, which one worker sends in order. It succeeds if all of them do. Unless the
probe brings its own steps, they are made from one of its *examples*, which are earlier operations
of the same kind.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

from msgspec import structs

from splitbrain.analysis.recovery.probes import Probe
from splitbrain.core.generator import PENDING, Context, Event, Generator, Invocation
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Outcome
from splitbrain.core.value import canonical
from splitbrain.generators.base import DONE, Step

Retry = Callable[[Invocation], Sequence[Invocation]]
"""Turns an example into the steps of an attempt. If it returns none, the probe is dropped."""


@dataclass(slots=True, eq=False)
class _Task:
    """A probe, and how far it has come."""

    probe: Probe
    failed_nodes: list[str] = field(default_factory=list)
    """The node of each attempt that has failed, so its length is the number of those attempts."""
    steps: list[Invocation] = field(default_factory=list)
    """The remaining operations of the current attempt; between attempts, those of the next one."""
    keys: frozenset[str] = frozenset()
    """The keys that the attempt uses."""


class Retries:
    """Attempts each probe until it succeeds, or has used up its tries.

    No two attempts use a key at the same time, so a healthy system has no reason to refuse one.
    Unlike other generators, this one changes in place.

    tries: the most attempts at a probe. For a probe that is not tied to a node, this limit is
        raised to the number of nodes, so that every node can be tried.
    limit_s: no attempt begins after this time.
    first_example: the index of the example for the first attempt. Each further attempt takes the
        next example, since the failure may be specific to the key of the previous one.
    interval_ns: the least time between two operations.
    """

    def __init__(
        self,
        probes: Iterable[Probe],
        retry: Retry,
        meanings: Meanings,
        *,
        nodes: Sequence[str],
        tries: int,
        limit_s: float,
        first_example: int = 0,
        interval_ns: int = 0,
    ) -> None:
        self._retry = retry
        self._meanings = meanings
        self._nodes = nodes
        self._tries = tries
        self._limit_ns = limit_s * 1e9
        self._first_example = first_example
        self._interval_ns = interval_ns
        self._next_ns = 0
        self._queue = [self._prepare_attempt(_Task(probe)) for probe in probes]
        self._running: dict[int, _Task] = {}
        """The task that each busy worker is attempting."""

    def step(self, context: Context) -> Step:
        if context.time_ns >= self._limit_ns:
            self._queue.clear()
        task = self._running.get(context.worker) or self._assign_task(context.worker)
        if task is not None:
            at_ns = max(self._next_ns, context.time_ns)
            self._next_ns = at_ns + self._interval_ns
            return structs.replace(task.steps[0], at_ns=at_ns), self
        return (PENDING, self) if self._queue or self._running else (None, DONE)

    def update(self, context: Context, event: Event) -> Generator:
        task = self._running[event.worker]
        del task.steps[0]
        # A write whose condition was false does not prove that writing works.
        has_worked = event.outcome is Outcome.OK and (
            event.applied or self._meanings[event.f].only_reads
        )
        if has_worked and task.steps:
            return self

        del self._running[event.worker]
        if not has_worked:
            task.failed_nodes.append(self._get_node(event.worker))
            tries = self._tries if task.probe.node else max(self._tries, len(self._nodes))
            if len(task.failed_nodes) < tries:
                self._queue.append(self._prepare_attempt(task))
        return self

    def _prepare_attempt(self, task: _Task) -> _Task:
        examples = task.probe.examples
        example = examples[(self._first_example + len(task.failed_nodes)) % len(examples)]
        task.steps = [*(task.probe.steps or self._retry(example))]
        task.keys = collect_keys(task.steps, self._meanings)
        return task

    def _assign_task(self, worker: int) -> _Task | None:
        """Assign a worker the first queued task that suits its node, and whose keys are free."""
        node = self._get_node(worker)
        in_use = {key for task in self._running.values() for key in task.keys}
        # Drop the probes for which `retry` returned no steps.
        self._queue = [task for task in self._queue if task.steps]
        for task in self._queue:
            if self._suits_node(task, node) and in_use.isdisjoint(task.keys):
                self._queue.remove(task)
                self._running[worker] = task
                return task
        return None

    def _suits_node(self, task: _Task, node: str) -> bool:
        if task.probe.node is not None:
            return task.probe.node == node
        # Any node will do, but each gets its turn before one is tried again.
        completed_rounds = len(task.failed_nodes) // len(self._nodes)
        return task.failed_nodes.count(node) <= completed_rounds

    def _get_node(self, worker: int) -> str:
        return self._nodes[worker % len(self._nodes)]


def collect_keys(operations: Iterable[Invocation | Event], meanings: Meanings) -> frozenset[str]:
    """Return the keys of some operations, in canonical form."""
    keys = (
        key
        for operation in operations
        for key in meanings.keys(operation.f, operation.key, operation.argument)
    )
    return frozenset(map(canonical, keys))
