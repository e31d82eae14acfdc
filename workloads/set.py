"""Sets whose elements are added one at a time and read as a whole."""

from collections.abc import Sequence
from typing import Literal

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import SET
from splitbrain.core.randomness import Keyed
from splitbrain.core.value_sizes.shapes import OF_SETS
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.workloads.keyed import Count, KeyedWorkload, KeyParameters, Positive, key_by_key
from splitbrain.workloads.retry_steps import retry_with_new_value
from splitbrain.workloads.shared.standard_checkers import make_final_state_checker


class SetParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the set workload.

    adds, reads: relative weights; without reads, only the final reads are checked.
    """

    ops_per_key: Positive = 200
    adds: Positive = 3
    reads: Count = 1
    consistency: Literal["linearizable", "read-after-write", "eventual"] = "linearizable"
    """See the checker."""


class Sets(KeyedWorkload[SetParameters]):
    """Elements that are added to sets, which a few clients share one after another."""

    name = "set"
    vocabulary = SET
    parameters = SetParameters
    # Where operations carry elements, so that a run can send texts in place of these numbers.
    opaque_values = OF_SETS
    # The checker gets the parameter `consistency`, which is also what `self.level` returns.
    checker = "splitbrain.checkers.data_types.set:Set"
    checker_parameters = ("consistency",)
    level_parameter = "consistency"
    # The values that hunts may try.
    drawable_parameters = {
        "ops_per_key": (20, 1000),
        "concurrent_keys": (1, 5),
        "reads": (0, 6),
    }

    def operations(self, load: Load, parameters: SetParameters, rng: Keyed) -> Generator:
        """Return a random mix of adds and reads, on a few sets at a time."""
        weights = {"add": parameters.adds, "read": parameters.reads}
        # Workers move on after `ops_per_key` operations, however many outcomes are unknown.
        return key_by_key(load, rng, "set", parameters.keys, weights, unknown_limit=None)

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Return the operation to try again after healing. An add gets the new element `number`."""
        return retry_with_new_value(operation, number)

    def make_final_checker(self, load: Load) -> Checker | None:
        """Return a checker that the nodes end with equal sets, if reads may be stale until then.

        Sets that are wrong at all nodes are left to the main checker.
        """
        if self.level(load) != "eventual":
            return None
        return make_final_state_checker("set", only_divergence=True)
