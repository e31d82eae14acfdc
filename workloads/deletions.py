"""Registers whose values are deleted: a deleted value must not come back."""

from collections.abc import Sequence
from typing import Literal

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import DELETE, READ, WRITE, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.value_sizes.shapes import OF_REGISTERS
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.workloads.final_reads import KEYS_READ_AT_EVERY_NODE
from splitbrain.workloads.keyed import KeyedWorkload, KeyParameters, Positive, key_by_key
from splitbrain.workloads.retry_steps import retry_on_register
from splitbrain.workloads.shared.standard_checkers import make_eventual_checker


class DeletionsParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the deletions workload.

    reads, writes, deletes: relative weights.
    """

    level: Literal["eventual", "strong"] = "eventual"
    """Consistency level of the registers; "eventual" is last-write-wins."""
    reads: Positive = 4
    writes: Positive = 2
    deletes: Positive = 2


class Deletions(KeyedWorkload[DeletionsParameters]):
    """Reads, writes and deletes on keys that a few clients share, one key after another.

    Registers are checked for regularity, which R+W>N guarantees: a read returns the result of the
    latest preceding write or delete, or of a concurrent one. A deleted key reads as null.
    """

    name = "deletions"
    vocabulary = Vocabulary.of(READ, WRITE, DELETE)
    parameters = DeletionsParameters
    # The arguments of writes and the results of reads may be sent as texts instead of integers.
    opaque_values = OF_REGISTERS
    checker = "splitbrain.checkers.registers.deletions:Deletions"
    read_everywhere = KEYS_READ_AT_EVERY_NODE
    # Other values that a hunt may choose for each parameter. These are choices, not ranges.
    drawable_parameters = {
        "ops_per_key": (20, 1000),
        "concurrent_keys": (1, 5),
        "reads": (1, 20),
        "deletes": (1,),
    }

    def operations(self, load: Load, parameters: DeletionsParameters, rng: Keyed) -> Generator:
        reads = parameters.reads
        writes = parameters.writes
        deletes = parameters.deletes
        weights = {"read": reads, "write": writes, "delete": deletes}
        # The prefix of a key selects its level in the reference store; lww is last-write-wins.
        prefix = "strong" if parameters.level == "strong" else "lww"
        # "key" labels the random draws. `parameters.keys` says how many keys are in use at once,
        # and how many operations each gets. `are_registers` says that writes replace values.
        return key_by_key(
            load, rng, "key", parameters.keys, weights, prefix=prefix, are_registers=True
        )

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        return retry_on_register(operation, number)

    def make_final_checker(self, load: Load) -> Checker | None:
        return make_eventual_checker("regular")
