"""Keys that are written once and read in groups: all readers must see the writes in one order.

In a long fork, one reader sees write A but not B, while another sees B but not A. Snapshot
isolation forbids that. A group is a range of consecutive keys that one transaction reads.

With groups of three, the transaction [["w", 4, 1]] writes 1 to key 4. That key is in group 1, which
[["r", 5, None], ["r", 3, None], ["r", 4, None]] reads. The reply has the values in place of None.
"""

from collections.abc import Sequence
from typing import Annotated, Literal

import msgspec

from splitbrain.core.generator import Context, Generator, Invocation
from splitbrain.core.operation import TRANSACTIONS
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.core.value_sizes.shapes import OF_REGISTER_TRANSACTIONS
from splitbrain.core.verdict import Checker
from splitbrain.core.workload import Load
from splitbrain.generators.base import Steady, Step
from splitbrain.generators.old_keys import KeySets
from splitbrain.workloads.keyed import (
    KeyedWorkload,
    Positive,
    at_rate,
    make_key_sets,
    read_at_every_node,
)
from splitbrain.workloads.shared.standard_checkers import make_final_state_checker


class LongForkParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the long fork workload.

    writes, reads: relative weights.
    """

    group_size: Annotated[int, msgspec.Meta(ge=2)] = 3
    """Keys read at a time."""
    writes: Positive = 1
    reads: Positive = 3
    consistency: Literal["snapshot-isolation"] = "snapshot-isolation"
    """The weakest level that forbids long forks."""


class Groups(Steady, frozen=True):
    """Generates writes of the keys 0, 1, 2 and so on, mixed with reads of whole groups.

    Most reads are of the group that is being written, or of the group before it.

    A generator is immutable, so `step` returns an operation and the generator's next state.
    `Steady` means that the results of operations do not affect it.
    """

    rng: Keyed
    parameters: LongForkParameters
    groups: KeySets
    """Chooses the group to read, given the number of keys written so far. `of(n)` is the group of
    key n or, now and then, an older one."""
    number: int = 0
    """The number of operations so far."""
    written: int = 0
    """The number of keys written so far."""

    def step(self, context: Context) -> Step:
        rng = self.rng.child(self.number)
        parameters = self.parameters
        next_key = self.written
        # `rng.integer(n, label)` draws from 0 to n - 1. Different labels give independent draws.
        is_write = rng.integer(parameters.writes + parameters.reads, 0) < parameters.writes
        if is_write:
            next_state = Groups(self.rng, parameters, self.groups, self.number + 1, next_key + 1)
            return Invocation("txn", None, [["w", next_key, 1]]), next_state

        groups_back = rng.integer(2, 1)  # 0 or 1
        group = max(0, self.groups.of(next_key) - groups_back)
        next_state = Groups(self.rng, parameters, self.groups, self.number + 1, next_key)
        return Invocation("txn", None, make_group_read(group, parameters, rng)), next_state


def make_group_read(group: int, parameters: LongForkParameters, rng: Keyed) -> Value:
    """Return a read of a whole group, with its keys in random order."""
    first = group * parameters.group_size
    keys = rng.child("order").shuffled(range(first, first + parameters.group_size))
    return [["r", key, None] for key in keys]


class LongFork(KeyedWorkload[LongForkParameters]):
    """Writes and reads of groups, both as transactions; each key is written once."""

    name = "long-fork"
    vocabulary = TRANSACTIONS
    parameters = LongForkParameters
    # The values in transactions may be sent as texts instead of integers.
    opaque_values = OF_REGISTER_TRANSACTIONS
    checker = "splitbrain.checkers.transactions.long_fork:LongFork"
    # The parameters that are passed on to the checker.
    checker_parameters = ("group_size",)
    # The parameter that names the consistency level, although there is only one to choose here.
    level_parameter = "consistency"
    # Other values that a hunt may choose for each parameter. These are choices, not ranges.
    drawable_parameters = {"group_size": (2, 5), "writes": (3,)}

    def operations(self, load: Load, parameters: LongForkParameters, rng: Keyed) -> Generator:
        groups = make_key_sets(rng, parameters.group_size)
        return at_rate(Groups(rng.child("groups"), parameters, groups), load, rng)

    def final(self, load: Load, keys: Sequence[Value]) -> Generator | None:
        """Read each group, the last one first."""
        parameters = self.read_parameters(load)
        groups = {key // parameters.group_size for key in keys if isinstance(key, int)} or {0}

        rng = Keyed.of(load.seed, self.name)
        reads = (make_group_read(group, parameters, rng) for group in sorted(groups, reverse=True))
        return read_at_every_node(load, (Invocation("txn", None, read) for read in reads))

    def make_final_checker(self, load: Load) -> Checker | None:
        return make_final_state_checker("rw-register")
