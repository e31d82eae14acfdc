"""A workload that sends to and polls logs, as in Kafka, NATS JetStream or Redis streams."""

from collections.abc import Sequence

import msgspec

from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.operation import LOG, Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.shapes import OF_LOGS
from splitbrain.core.workload import Load
from splitbrain.generators import each_worker, reserve
from splitbrain.generators.base import DONE, Step
from splitbrain.workloads.final_reads import FINAL_TRIES
from splitbrain.workloads.keyed import KeyedWorkload, KeyParameters, Positive, key_by_key
from splitbrain.workloads.retry_steps import retry_with_new_value


class ReadThrough(msgspec.Struct, frozen=True):
    """Polls one log after another from its beginning until there is nothing more."""

    keys: tuple[Value, ...]
    """The logs that remain to be read. The first is being read now."""
    offset: int = 0
    """Where the next poll starts."""
    tries: int = FINAL_TRIES
    """The attempts that remain for the poll at this offset."""

    def step(self, context: Context) -> Step:
        if not self.keys:
            return None, DONE
        return Invocation("poll", self.keys[0], self.offset), self

    def update(self, context: Context, event: Event) -> Generator:
        if not self.keys:
            return self
        if event.outcome is not Outcome.OK and self.tries > 1:
            return ReadThrough(self.keys, self.offset, self.tries - 1)

        # A poll returns [offset, value] pairs. Continue after the last offset.
        match event.result:
            case [*_, [int(last), _]] if event.outcome is Outcome.OK and last >= self.offset:
                return ReadThrough(self.keys, last + 1)
        # This log has ended, or its attempts are used up.
        return ReadThrough(self.keys[1:])


class LogParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the log workload.

    sends, polls: relative weights.
    """

    ops_per_key: Positive = 500
    sends: Positive = 1
    polls: Positive = 1


class Logs(KeyedWorkload[LogParameters]):
    """Values sent to logs that all clients poll; at the end every log is read at every node."""

    name = "log"
    vocabulary = LOG
    parameters = LogParameters
    # Which numbers in the operations may be replaced by texts of various sizes.
    opaque_values = OF_LOGS
    checker = "splitbrain.checkers.data_types.log:Log"
    # The values that hunts may try for each parameter.
    drawable_parameters = {
        "ops_per_key": (50, 5000),
        "concurrent_keys": (1, 5),
        "sends": (5,),
        "polls": (5,),
    }
    facts = {}

    def operations(self, load: Load, parameters: LogParameters, rng: Keyed) -> Generator:
        weights = {"send": parameters.sends, "poll": parameters.polls}
        # `unknown_limit=None` keeps a log in use however many of its outcomes are unknown.
        return key_by_key(load, rng, "log", parameters.keys, weights, unknown_limit=None)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Return polls that read every log in full at each node, starting with the newest log."""
        # One worker for each node reads all logs, and the remaining workers do nothing.
        readers = min(load.concurrency, len(load.nodes))
        return reserve((readers, each_worker(ReadThrough(tuple(reversed(keys))))), rest=DONE)

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Retry only sends. A poll depends on its client's position, so it cannot be repeated."""
        return retry_with_new_value(operation, number) if operation.f == "send" else []
