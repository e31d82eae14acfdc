"""The register workload: reads, writes and compare-and-set on independent keys."""

from collections.abc import Sequence
from typing import Literal

import msgspec

from splitbrain.core.generator import Context, Event, Generator, Invocation
from splitbrain.core.operation import CAS, REGISTER, Outcome
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.shapes import OF_REGISTERS
from splitbrain.core.workload import Load
from splitbrain.generators.base import Step
from splitbrain.workloads.final_reads import KEYS_READ_AT_EVERY_NODE
from splitbrain.workloads.keyed import (
    Count,
    KeyedWorkload,
    KeyParameters,
    gets_short_turns,
    key_by_key,
)
from splitbrain.workloads.retry_steps import retry_on_register

RECENT = 3
"""How many observed values of a key are remembered."""


class OneRegister(msgspec.Struct, frozen=True):
    """Random operations on one key, chosen by weight; each value is written once."""

    rng: Keyed
    """The key's own randomness."""
    weights: tuple[int, int, int]
    """The relative weights of reads, writes and compare-and-sets."""
    number: int = 0
    """The number of operations so far, which also supplies the unique values."""
    recent: tuple[Value, ...] = ()
    """Recently observed values of the key, newest first; compare-and-set expects one of these, so
    that some match and some are not applied."""
    deletes: int = 0
    """The relative weight of deletes."""

    def step(self, context: Context) -> Step:
        number = self.number + 1
        reads, writes, swaps = self.weights
        # The draw falls into one of four consecutive ranges: reads, writes, compare-and-sets and
        # deletes. The last argument of `integer` is no bound: it gives each operation its own draw.
        draw = self.rng.integer(reads + writes + swaps + self.deletes, number)
        next_state = OneRegister(self.rng, self.weights, number, self.recent, self.deletes)

        # Until a value has been observed, deletes and compare-and-sets become writes.
        if draw >= reads + writes + swaps and self.recent:
            return Invocation("delete"), next_state
        if draw < reads:
            return Invocation("read"), next_state
        if draw < reads + writes or not self.recent:
            return Invocation("write", None, number), next_state
        return Invocation("cas", None, [self._choose_expected_value(number), number]), next_state

    def update(self, context: Context, event: Event) -> Generator:
        """Remember the value that a successful operation has read or written."""
        if event.outcome is not Outcome.OK or not event.applied:
            return self

        value = event.result if event.f == "read" else event.argument
        if event.f == "cas" and isinstance(value, list):
            value = value[1]  # the argument is [expected, new]

        recent = self.recent
        if value is None or (recent and recent[0] == value):
            return self
        if value in recent:
            recent = tuple(other for other in recent if other != value)
        return OneRegister(
            self.rng, self.weights, self.number, (value, *recent)[:RECENT], self.deletes
        )

    def _choose_expected_value(self, number: int) -> Value:
        """Return usually the newest value, and sometimes one that may be outdated."""
        # Three quarters of the draws give index 0, and the rest are spread over all indexes.
        # The label `-number` makes this draw independent of the one in `step`.
        draw = self.rng.integer(4 * len(self.recent), -number)
        return self.recent[max(0, draw - 3 * len(self.recent))]


class RegisterParameters(KeyParameters, frozen=True, kw_only=True):
    """Parameters of the register workload.

    reads, writes, cas: relative weights.
    """

    reads: Count = 4
    writes: Count = 3
    cas: Count = 3
    deletes: Count = 2
    """The weight of deletes on the keys that get few operations, if the system has `delete` and the
    level is "linearizable"."""
    # Two levels combine linearizable writes with weaker reads. "linearizable-writes" has the reads
    # of "eventual", and "ordered-sequential" has the reads of "sequential".
    consistency: Literal[
        "linearizable",
        "ordered-sequential",
        "sequential",
        "regular",
        "linearizable-writes",
        "eventual",
    ] = "linearizable"
    """The level to check for. With "eventual" a read may return any value that was written before,
    but the nodes must agree in the end. "linearizable-writes" allows such reads too, and
    "ordered-sequential" those of "sequential"; with both, writes and compare-and-sets are
    linearizable among themselves."""

    def __post_init__(self) -> None:
        if not self.reads + self.writes:
            raise ValueError("one of the weights reads and writes must be more than 0")


class Register(KeyedWorkload[RegisterParameters]):
    """Reads, writes and compare-and-set on keys that a few clients share, one key after another.

    Systems without compare-and-set get only reads and writes.
    """

    name = "register"
    vocabulary = REGISTER
    parameters = RegisterParameters
    opaque_values = OF_REGISTERS  # which integers a run may replace by texts
    level_parameter = "consistency"
    read_everywhere = KEYS_READ_AT_EVERY_NODE
    drawable_parameters = {
        "ops_per_key": (10, 1000),
        "concurrent_keys": (1, 5),
        "reads": (1, 20),
        "writes": (1, 10),
        "cas": (0,),
    }
    optional = frozenset({CAS.name})

    def operations(self, load: Load, parameters: RegisterParameters, rng: Keyed) -> Generator:
        # `load.functions` has the system's operations, or is None if they are not restricted.
        # Deletes are used only if they are listed explicitly.
        has_cas = load.functions is None or "cas" in load.functions
        weights = (parameters.reads, parameters.writes, parameters.cas if has_cas else 0)
        deletes = parameters.deletes if "delete" in (load.functions or ()) else 0

        def make_register_generator(key_rng: Keyed, key_number: int) -> Generator:
            # After a delete, null is no longer a unique value, and the checker has to search for an
            # order. So deletes go only to "brief" keys, which get few operations and are cheap to
            # search.
            return OneRegister(
                key_rng, weights, deletes=deletes if gets_short_turns(key_number) else 0
            )

        return key_by_key(
            load,
            rng,
            "key",
            parameters.keys,
            make_register_generator,
            prefix="",  # the keys are plain numbers
            are_registers=True,  # old keys are read before they are overwritten, and some are brief
        )

    def retry_steps(
        self, load: Load, operation: Invocation, number: int
    ) -> Sequence[Invocation] | None:
        return retry_on_register(operation, number)
