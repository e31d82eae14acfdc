"""Counters that only increase, read by all workers for the whole run.

Nothing decrements them, so a client that sees 4 after 5 was seen has found an anomaly.
"""

from typing import Literal

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import COUNTER
from splitbrain.core.randomness import Keyed
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.keyed import KeyedWorkload, Positive, at_rate
from splitbrain.workloads.shared.standard_checkers import make_final_state_checker


class MonotonicParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the monotonic workload.

    increments, reads: relative weights.
    """

    keys: Positive = 4
    """Number of counters."""
    increments: Positive = 1
    reads: Positive = 1
    # With "realtime", a value is compared with those of all operations that ended before its own
    # began. With "session", only one session's values are compared, so replicas may lag.
    order: Literal["realtime", "session"] = "realtime"
    """See the checker."""


class MonotonicCounters(KeyedWorkload[MonotonicParameters]):
    """Increments and reads of the same few counters throughout the run."""

    name = "monotonic"
    vocabulary = COUNTER.without({"decrement"})
    parameters = MonotonicParameters
    checker = "splitbrain.checkers.data_types.monotonic:Monotonic"
    checker_parameters = ("order",)  # passed on to the checker
    level_parameter = "order"  # selects the level of consistency
    drawable_parameters = {"keys": (1, 20), "reads": (5,)}  # other values that hunts may try

    def operations(self, load: Load, parameters: MonotonicParameters, rng: Keyed) -> Generator:
        growth_rng = rng.child("growth")
        total_weight = parameters.increments + parameters.reads

        def make_operation(number: int) -> Invocation:
            operation_rng = growth_rng.child(number - 1)
            # The trailing 0 and 1 label the draws; they are not bounds.
            draw = operation_rng.integer(total_weight, 0)
            f = "increment" if draw < parameters.increments else "read"
            return Invocation(f, f"counter/{operation_rng.integer(parameters.keys, 1)}")

        # `Numbered` calls the function with 1, 2, 3 and so on.
        return at_rate(Numbered(make_operation), load, rng)

    def make_final_checker(self, load: Load) -> Checker | None:
        # The main checker misses increments that were lost before anybody saw them.
        is_linearizable = self.level(load) == "realtime"
        return make_final_state_checker("counter", linearizable_writes=is_linearizable)
