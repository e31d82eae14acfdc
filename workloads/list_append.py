"""Transactions that append to lists and read them, checked for a consistency level.

Every appended element is unique, so a read of a list reveals the order of all appends to it. The
keys are divided into numbered sets. A transaction stays within one set, and the load moves from set
to set, which keeps the lists short.
"""

import math
from collections.abc import Iterable, Sequence
from functools import lru_cache
from typing import Any

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import TRANSACTIONS
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.shapes import OF_LIST_TRANSACTIONS
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.keyed import (
    WORKER_RATE_HZ,
    KeyedWorkload,
    Positive,
    at_rate,
    make_key_sets,
    read_at_every_node,
)
from splitbrain.workloads.shared.standard_checkers import make_final_state_checker

KEY_MARGIN = 1.5
"""If the used keys are unknown, the final reads cover this many times the expected number."""


class ListAppendParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the list-append workload.

    appends, reads: relative weights.
    """

    keys: Positive = 4
    """Keys in use at a time."""
    txns_per_set: Positive = 100
    """Transactions before the next set of keys is used."""
    length: Positive = 4
    """Maximum number of operations in a transaction."""
    appends: Positive = 1
    reads: Positive = 1
    consistency: str = "strict-serializable"
    """See the checker."""


def list_keys(number: int, parameters: ListAppendParameters) -> Sequence[int]:
    """Return the keys of the set with this number."""
    return range(number * parameters.keys, (number + 1) * parameters.keys)


class ListAppend(KeyedWorkload[ListAppendParameters]):
    """Transactions on a few lists, then on the next few; at the end every list is read.

    Operations are `txn`, whose argument and result are lists of ["append", key, element] and of
    ["r", key, list], with null for the list in the argument.
    """

    name = "list-append"
    vocabulary = TRANSACTIONS
    parameters = ListAppendParameters
    opaque_values = OF_LIST_TRANSACTIONS
    checker = "splitbrain.checkers.transactions.list_append:ListAppend"
    checker_parameters = ("consistency",)
    data_type = "list-append"
    """For the checker `final-state`."""
    level_parameter = "consistency"
    drawable_parameters = {
        "keys": (1, 20),
        "txns_per_set": (20, 1000),
        "length": (2, 10),
        "reads": (5,),
    }

    def operations(self, load: Load, parameters: ListAppendParameters, rng: Keyed) -> Generator:
        transactions_rng = rng.child("txn")
        total_weight = parameters.appends + parameters.reads
        sets = make_key_sets(rng, parameters.txns_per_set)

        @lru_cache(maxsize=1)  # workers that must still wait ask for the same operation again
        def make_transaction(number: int) -> Invocation:
            txn_index = number - 1  # `Numbered` counts from 1
            txn_rng = transactions_rng.child(txn_index)
            keys = list_keys(sets.of(txn_index), parameters)
            key_rng = txn_rng.child("key")
            function_rng = txn_rng.child("f")

            steps: list[Value] = []
            for index in range(1 + txn_rng.integer(parameters.length)):
                # These generators return the same value for the same label. Passing `index` as the
                # label gives each step its own random key and function.
                key = key_rng.choice(keys, index)
                if function_rng.integer(total_weight, index) < parameters.appends:
                    # Each transaction has its own range of elements, which makes them unique.
                    steps.append(["append", key, txn_index * parameters.length + index])
                else:
                    steps.append(["r", key, None])
            return Invocation("txn", None, steps)

        return at_rate(Numbered(make_transaction), load, rng)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Return a transaction for each set that has one of the keys, the last one first."""
        parameters = self.read_parameters(load)
        # `keys` are those that the load used. Read each of their sets whole, in one transaction.
        sets: Iterable[int] = {key // parameters.keys for key in keys if isinstance(key, int)}
        if not keys:  # plans of releases up to 0.7.0 do not record the keys of transactions
            rate_hz = load.rate_hz or WORKER_RATE_HZ * load.concurrency
            transactions = KEY_MARGIN * rate_hz * load.time_limit_s
            sets = range(math.ceil(transactions / parameters.txns_per_set) + 1)

        reads: list[Any] = [
            [["r", key, None] for key in list_keys(number, parameters)] for number in sorted(sets)
        ]
        # Keys that are not integers come from the steps of a test. They are in no set, so each is
        # read separately.
        reads += [[["r", key, None]] for key in keys if not isinstance(key, int)]
        return read_at_every_node(
            load, (Invocation("txn", None, steps) for steps in reversed(reads))
        )

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        """Repeat a transaction's writes with new elements, or a read-only one unchanged."""
        steps = msgspec.convert(operation.argument, list[tuple[str, Any, Any]])
        # No earlier transaction had this `number`, so the elements derived from it are unique.
        first_element = number * self.read_parameters(load).length
        writes: list[Value] = [
            [f, key, first_element + index] for index, (f, key, _) in enumerate(steps) if f != "r"
        ]
        return [Invocation(operation.f, None, writes) if writes else operation]

    def make_final_checker(self, load: Load) -> Checker | None:
        from splitbrain.checkers.transactions.levels import REAL_TIME_LEVELS  # noqa: PLC0415 - slow import

        # At levels that respect real time, the main checker already finds a lost write, as a cycle.
        if self.level(load) in REAL_TIME_LEVELS:
            return None
        return make_final_state_checker(self.data_type)
