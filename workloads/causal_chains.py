"""Causal chains across keys: each worker writes the next key after reading one, at any node."""

from typing import Annotated, Literal

import msgspec

from splitbrain.core.generator import Context, Generator, Invocation
from splitbrain.core.operation import READ, WRITE, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.value_sizes.shapes import OF_REGISTERS
from splitbrain.core.workload import Load
from splitbrain.generators.base import Steady, Step
from splitbrain.generators.old_keys import KeySets
from splitbrain.workloads.keyed import KeyedWorkload, Positive, at_rate, make_key_sets

_ROUND = (("read", 0), ("read", -1), ("read", 1), ("write", 1))
"""The operations that a worker repeats, each with the offset of its key from a random first key."""


class Chain(Steady, frozen=True):
    """Each worker reads a key, its predecessor and its successor, and overwrites the successor.

    The keys form a ring. For example, a worker reads the keys 2, 1 and 3, and then writes key 3.
    Whoever wrote the value in key 2 had read key 1 before. So the read of key 1 tests causality: it
    must not return anything older than what that writer saw.

    Reading key 3 before overwriting it shows which value came first, so the order of a key's writes
    is mostly known. Each value is written once.
    """

    rng: Keyed
    keys: int
    """The number of keys in a ring."""
    rings: KeySets
    """Chooses the ring that an operation uses."""
    number: int = 0
    """The number of operations so far, which also supplies the unique values."""
    turns: tuple[int, ...] = ()
    """The number of operations given to each worker."""

    def step(self, context: Context) -> Step:
        number = self.number + 1
        worker = context.worker
        # `turns` starts empty, so pad it to one counter for each worker.
        turns = [*self.turns] + [0] * (context.workers - len(self.turns))
        round_number, index = divmod(turns[worker], len(_ROUND))
        turns[worker] += 1
        next_state = Chain(self.rng, self.keys, self.rings, number, tuple(turns))

        f, offset = _ROUND[index]
        ring = self.rings.of(self.number)
        # Draw a position below `self.keys`. The same worker and round number always give the same
        # result, so the four operations of a round agree on it.
        first_position = self.rng.child(worker).integer(self.keys, round_number)
        key = f"causal/{ring}.{(first_position + offset) % self.keys}"
        return Invocation(f, key, number if f == "write" else None), next_state


class ChainParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the causal chains workload."""

    keys: Annotated[int, msgspec.Meta(ge=2)] = 4
    """Length of a ring."""
    ops_per_ring: Positive = 300
    """Operations before the next ring is used."""
    consistency: Literal["causal"] = "causal"
    """The only level that can be checked."""


class CausalChains(KeyedWorkload[ChainParameters]):
    """Chains of reads and writes over rings of keys, checked for causal consistency.

    A client that sees a write must see what its writer had read, at any node.
    """

    name = "causal-chains"
    vocabulary = Vocabulary.of(READ, WRITE)
    parameters = ChainParameters
    opaque_values = OF_REGISTERS
    level_parameter = "consistency"
    checks_sessions = True
    # The values that a hunt may choose for each parameter.
    drawable_parameters = {"keys": (2, 10), "ops_per_ring": (50, 3000)}

    def operations(self, load: Load, parameters: ChainParameters, rng: Keyed) -> Generator:
        chain = Chain(
            rng.child("chain"), parameters.keys, make_key_sets(rng, parameters.ops_per_ring)
        )
        return at_rate(chain, load, rng)
