"""Final reads after healing: each operation is tried at one node after another until it is OK.

Each worker talks to a fixed node. The operations wait in a list, from which a worker takes one
that its node should try. An operation that is not finished goes back into the list.

Most operations are finished by their first answer. Some are sent to every node. If the nodes then
disagree, the one with the newest value is asked once more, to confirm that the value is not lost.

For example, a read that goes to all three nodes gets 7 from n1, fails at n2, and gets 5 from n3. It
is then sent to n1 again, and is finished whatever the outcome.

With `until_empty`, the same generator empties the queues of the system under test, by repeating
each dequeue until it finds nothing.
"""

from collections.abc import Iterable, Sequence

import msgspec

from splitbrain.core.generator import PENDING, Context, Event, Generator, Invocation
from splitbrain.core.operation import Outcome
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.generators.base import DONE, Step

FINAL_TRIES = 5
"""Attempts per operation; clusters with more nodes get one attempt per node."""

EMPTYING_TRIES = 20
"""Attempts per dequeue. This exceeds `FINAL_TRIES` because dequeues may conflict with each other. A
dequeue that has used up its attempts gets new ones if another took an element meanwhile."""

KEYS_READ_AT_EVERY_NODE = 200
"""Number of most recently used keys that are read at every node: more would take too long."""

BATCH = 1000
"""How many operations move from `FinalReads.backlog` to `FinalReads.waiting` at a time. The waiting
list is kept short because every step copies it."""


class FinalOperation(msgspec.Struct, frozen=True):
    """An operation of the final phase, and the attempts at it so far. Nodes are given by index.

    It goes through up to three stages, the last two only with `is_for_all`:

    1. No `answers` yet: the nodes take turns, until one answers or the attempts are used up.
    2. Some `answers`: each node that has not been tried gets one attempt.
    3. `confirm_at` is set, since the answers differ or there is only one: that node is asked again.
    """

    invocation: Invocation
    failed_at: tuple[int, ...] = ()
    """The node of each attempt that was not OK, in order."""
    is_for_all: bool = False
    """Whether every node must answer."""
    answers: tuple[tuple[int, Value], ...] = ()
    """The answers so far, each with its node."""
    confirm_at: int | None = None
    """The node that must confirm its answer. It is None until all nodes have been tried."""
    dequeued_at_start: int = 0
    """The value of `FinalReads.dequeued` when this series of attempts began."""

    def should_go_to(self, node: int, reachable_count: int) -> bool:
        """Return whether this node should get the operation.

        reachable_count: the number of nodes that have a worker. Once the operation has failed at
            all of them, each may try it again.
        """
        if self.confirm_at is not None:
            return node == self.confirm_at
        # An answered operation remains only if it is for all nodes. It goes to those not yet tried.
        if self.answers:
            has_answered = any(node == answerer for answerer, _ in self.answers)
            return not has_answered and node not in self.failed_at

        # Attempts go in rounds, in each of which every reachable node is tried once. With three
        # nodes and four failures, only the fourth failure belongs to the current round.
        round_start = len(self.failed_at) // reachable_count * reachable_count
        return node not in self.failed_at[round_start:]

    def record_attempt(
        self, node: int, event: Event, reachable_count: int, tries: int
    ) -> FinalOperation | None:
        """Return what remains to be done after a node's answer or failure, None when it is done."""
        if self.confirm_at is not None:  # the confirmation is tried only once
            return None

        failed_at = self.failed_at
        answers = self.answers
        if event.outcome is Outcome.OK:
            if not self.is_for_all:
                return None
            answers = (*answers, (node, event.result))
        else:
            failed_at = (*failed_at, node)

        unfinished = msgspec.structs.replace(self, failed_at=failed_at, answers=answers)
        if not answers:
            has_attempts_left = len(failed_at) < tries
            return unfinished if has_attempts_left else None

        tried_nodes = {*failed_at, *(answerer for answerer, _ in answers)}
        if len(tried_nodes) < reachable_count:
            return unfinished

        confirm_at = _choose_confirming_node(answers)
        if confirm_at is None:
            return None
        return msgspec.structs.replace(unfinished, confirm_at=confirm_at)


def _choose_confirming_node(answers: Sequence[tuple[int, Value]]) -> int | None:
    """Return the node with the newest value; None if several nodes answered, and all agree.

    Workloads write increasing numbers, so the largest is the newest. A second answer from that node
    shows that the value is not lost.
    """
    # Any other value, such as the null of an unwritten key, ranks below the written numbers.
    values = [value if isinstance(value, int) else -1 for _, value in answers]
    newest = max(values)
    if len(answers) > 1 and all(value == newest for value in values):
        return None
    node, _ = answers[values.index(newest)]
    return node


class FinalReads(msgspec.Struct, frozen=True):
    """Operations that are tried until they succeed, at most `tries` times."""

    waiting: tuple[FinalOperation, ...]
    """The operations that wait for a worker."""
    nodes: int
    """The number of nodes; worker w uses node w mod nodes."""
    tries: int
    until_empty: bool = False
    """Whether the operations are dequeues, each of which is repeated until its queue is empty."""
    in_flight: tuple[tuple[int, FinalOperation], ...] = ()
    """The operation that each worker is trying now."""
    dequeued: int = 0
    """How many elements have been taken from the system's queues."""
    backlog: tuple[FinalOperation, ...] = ()
    """Operations that join the waiting list when it gets short."""

    def step(self, context: Context) -> Step:
        """Hand a worker one of the first waiting operations that its node should try."""
        if self.backlog and len(self.waiting) < context.workers:
            waiting = (*self.waiting, *self.backlog[:BATCH])
            refilled = msgspec.structs.replace(self, waiting=waiting, backlog=self.backlog[BATCH:])
            return refilled.step(context)

        node = context.worker % self.nodes
        reachable_count = min(self.nodes, context.workers)
        for index, operation in enumerate(self.waiting[: context.workers]):
            if operation.should_go_to(node, reachable_count):
                waiting = (*self.waiting[:index], *self.waiting[index + 1 :])
                in_flight = (*self.in_flight, (context.worker, operation))
                return operation.invocation, msgspec.structs.replace(
                    self, waiting=waiting, in_flight=in_flight
                )
        # This worker has nothing to do now. It waits, since other attempts may fail and come back.
        return (PENDING, self) if self.waiting or self.in_flight else (None, DONE)

    def update(self, context: Context, event: Event) -> Generator:
        """Record the outcome of an attempt, and let its operation wait again unless it is done."""
        operations_by_worker = dict(self.in_flight)
        operation = operations_by_worker.pop(event.worker, None)
        if operation is None:
            return self
        next_state = msgspec.structs.replace(self, in_flight=tuple(operations_by_worker.items()))

        node = event.worker % self.nodes
        reachable_count = min(self.nodes, context.workers)
        unfinished = operation.record_attempt(node, event, reachable_count, self.tries)
        if unfinished is not None:
            return msgspec.structs.replace(next_state, waiting=(*self.waiting, unfinished))
        if self.until_empty:
            return next_state.continue_emptying(operation, node, event)
        return next_state

    def continue_emptying(self, dequeue: FinalOperation, node: int, event: Event) -> FinalReads:
        """Decide whether to repeat a dequeue that has succeeded or used up its attempts."""
        is_ok = event.outcome is Outcome.OK
        took_element = is_ok and event.applied
        if took_element:
            dequeued = self.dequeued + 1
            # The queue may hold more, so dequeue again, avoiding the other nodes that have failed.
            # Each entry of `failed_at` counts as an attempt, so list each such node only once.
            failed_at = tuple(dict.fromkeys(other for other in dequeue.failed_at if other != node))
            again = FinalOperation(dequeue.invocation, failed_at, dequeued_at_start=dequeued)
            return msgspec.structs.replace(self, waiting=(again, *self.waiting), dequeued=dequeued)

        # An OK without an element means that the queue is empty. Failures, however, may be
        # conflicts with other dequeues, so start again if those have made progress.
        have_others_succeeded = self.dequeued > dequeue.dequeued_at_start
        if not is_ok and have_others_succeeded:
            again = FinalOperation(dequeue.invocation, dequeued_at_start=self.dequeued)
            return msgspec.structs.replace(self, waiting=(*self.waiting, again))
        return self


def final_reads(
    load: Load,
    invocations: Iterable[Invocation],
    *,
    until_empty: bool = False,
    everywhere: int = 0,
) -> Generator:
    """Return a generator that gets each operation answered by any node.

    Some systems answer only at the leader, so an operation that one node refused is tried at
    others.
    until_empty: see `FinalReads`.
    everywhere: how many of the operations, from the first on, are sent to every node: one stale
        answer may come from a node that lags, but stale answers from all nodes show that the newer
        value is lost.
    """
    nodes = len(load.nodes)
    operations = tuple(
        FinalOperation(invocation, is_for_all=index < everywhere)
        for index, invocation in enumerate(invocations)
    )
    tries = EMPTYING_TRIES if until_empty else FINAL_TRIES
    return FinalReads((), nodes, max(tries, nodes), until_empty, backlog=operations)
