"""Queues: some workers enqueue, others dequeue, and at the end every queue is drained."""

from collections.abc import Sequence

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import QUEUE
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.shapes import OF_QUEUES
from splitbrain.core.workload import Load
from splitbrain.workloads.final_reads import final_reads
from splitbrain.workloads.keyed import KeyedWorkload, KeyParameters, Positive, key_by_key


class QueueParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the queue workload.

    enqueues, dequeues: relative weights; with more enqueues, elements stay in the queue and can be
    lost.
    """

    ops_per_key: Positive = 300
    enqueues: Positive = 5
    dequeues: Positive = 4
    model: str | None = None
    """The guarantees of the queues, see the checker; null: those that the system declares."""


class Queues(KeyedWorkload[QueueParameters]):
    """Elements that are enqueued once and must be dequeued once.

    At the end each queue is drained; systems without `drain` get one dequeue after another.
    """

    name = "queue"
    vocabulary = QUEUE
    parameters = QueueParameters
    # Where operations carry elements, so that a run can send texts in place of these numbers.
    opaque_values = OF_QUEUES
    # The checker gets the parameter `model`, which is also the run's consistency level.
    checker = "splitbrain.checkers.data_types.queue:Queue"
    checker_parameters = ("model",)
    level_parameter = "model"
    # The values that hunts may try.
    drawable_parameters = {
        "ops_per_key": (20, 1000),
        "concurrent_keys": (1, 5),
        "dequeues": (1, 5),
    }
    facts = {}  # by default, checkers would be told the initial value of a key
    optional = frozenset({"drain"})  # a system need not support this operation

    def operations(self, load: Load, parameters: QueueParameters, rng: Keyed) -> Generator:
        """Return a random mix of enqueues and dequeues, on a few queues at a time."""
        weights = {"enqueue": parameters.enqueues, "dequeue": parameters.dequeues}
        # Workers move on after `ops_per_key` operations, however many outcomes are unknown.
        return key_by_key(load, rng, "queue", parameters.keys, weights, unknown_limit=None)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Return operations that empty every queue, the last used first."""
        # `functions` has the operations that the system supports, or is None if it supports all.
        can_drain = load.functions is None or "drain" in load.functions
        f = "drain" if can_drain else "dequeue"
        invocations = (Invocation(f, key) for key in reversed(keys))
        return final_reads(load, invocations, until_empty=not can_drain)

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Return the operations that show, after healing, that `operation` works again.

        They first enqueue `number`, which is new, so that a dequeue has something to take.
        """
        enqueue = Invocation("enqueue", operation.key, number)
        return [enqueue] if operation.f == "enqueue" else [enqueue, operation]
