"""Registers with read and write quorums: what N, R and W guarantee, and what they do not.

Each key has N replicas. A read waits for R of them, and a write for W.
"""

from typing import Literal

from splitbrain.core.generator import Generator
from splitbrain.core.operation import READ, WRITE, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.value_sizes.shapes import OF_REGISTERS
from splitbrain.core.workload import Load
from splitbrain.workloads.final_reads import KEYS_READ_AT_EVERY_NODE
from splitbrain.workloads.keyed import KeyedWorkload, KeyParameters, Positive, key_by_key
from splitbrain.workloads.register import OneRegister


class QuorumParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the quorum register workload.

    reads, writes: relative weights.
    """

    promise: Literal["regular", "eventual", "strong"] = "regular"
    """With "regular", a read returns the latest preceding write or a concurrent one; that needs
    R+W>N. With "eventual", reads may be stale, and the report says by how much. With "strong", the
    keys are linearizable."""
    reads: Positive = 4
    writes: Positive = 3


class QuorumRegister(KeyedWorkload[QuorumParameters]):
    """Reads and writes on keys that a few clients share, one key after another.

    N, R and W are options of the system.
    """

    name = "quorum-register"
    vocabulary = Vocabulary.of(READ, WRITE)
    parameters = QuorumParameters
    # A run may replace the numbers that are written and read with texts of varying sizes.
    opaque_values = OF_REGISTERS
    # The parameter that selects the level of consistency to check.
    level_parameter = "promise"
    # At the end, this many recently used keys are read at every node.
    read_everywhere = KEYS_READ_AT_EVERY_NODE
    # The values that a hunt may choose for each parameter. `KeyParameters` declares the first two.
    drawable_parameters = {
        "ops_per_key": (10, 1000),
        "concurrent_keys": (1, 5),
        "reads": (1, 20),
    }

    def operations(self, load: Load, parameters: QuorumParameters, rng: Keyed) -> Generator:
        weights = (parameters.reads, parameters.writes, 0)  # no compare-and-set
        # Keys look like "lww/7". In splitbrain's own reference store, the prefix selects the key's
        # level of consistency; lww is last-write-wins.
        prefix = "strong" if parameters.promise == "strong" else "lww"
        return key_by_key(
            load,
            rng,
            name="key",
            keys=parameters.keys,  # how many are in use at once, and for how many operations
            make=lambda key_rng, _key_number: OneRegister(key_rng, weights),
            prefix=prefix,
            are_registers=True,
        )
