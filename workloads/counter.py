"""The counter workload: several workers share a counter for a while, then move to a new one."""

from collections.abc import Sequence
from typing import Literal

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import COUNTER
from splitbrain.core.randomness import Keyed
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.workloads.keyed import (
    Count,
    KeyedWorkload,
    KeyParameters,
    Positive,
    key_by_key,
    mix_by_weight,
)
from splitbrain.workloads.shared.standard_checkers import make_final_state_checker


class CounterParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the counter workload.

    increments, decrements, reads: relative weights. Every second counter is never decremented: its
    reads are checked exactly.
    """

    increments: Positive = 4
    decrements: Count = 2
    reads: Positive = 3
    consistency: Literal["linearizable", "eventual"] = "linearizable"
    """With "eventual" reads may lag, and only the final ones must be right."""


class Counters(KeyedWorkload[CounterParameters]):
    """Increments, decrements and reads of counters that a few clients share."""

    name = "counter"
    vocabulary = COUNTER
    parameters = CounterParameters
    # The checker is given by name, since it is slow to import. It gets the parameter `consistency`,
    # which is also what `self.level` returns.
    checker = "splitbrain.checkers.data_types.counter:Counter"
    checker_parameters = ("consistency",)
    level_parameter = "consistency"
    # The values that a hunt may try for each parameter.
    drawable_parameters = {
        "ops_per_key": (20, 1000),
        "concurrent_keys": (1, 5),
        "decrements": (0,),
        "reads": (1, 10),
    }

    def operations(self, load: Load, parameters: CounterParameters, rng: Keyed) -> Generator:
        increments = parameters.increments
        reads = parameters.reads
        make_mixed = mix_by_weight(
            increment=increments, decrement=parameters.decrements, read=reads
        )
        make_growing = mix_by_weight(increment=increments, read=reads)

        def make_counter_generator(key_rng: Keyed, number: int) -> Generator:
            if number % 2 == 0:
                return make_mixed(key_rng, number)
            return make_growing(key_rng, number)

        # The keys are like "counter/7". `parameters.keys` says how many are in use at once, and
        # after how many operations the workers move on.
        return key_by_key(load, rng, "counter", parameters.keys, make_counter_generator)

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        # At its end, a run retries the operations that have not worked again since the faults.
        # Operations on counters need no unique values, so the same one can simply be repeated.
        return [operation]

    def make_final_checker(self, load: Load) -> Checker | None:
        if self.level(load) != "eventual":
            return None
        # Report only counters on which the nodes disagree. A value that is wrong at all nodes is
        # left to the counter checker.
        return make_final_state_checker("counter", only_divergence=True)
