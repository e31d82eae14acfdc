"""Sessions that move between nodes: reads and writes of a few keys, checked for each session.

The four session guarantees are read your writes, monotonic reads, monotonic writes, and writes
follow reads. A key such as "causal/2.0" names its level, its set of keys, and its place in the set.
Each write stores its own serial number, so a read shows which write it saw.
"""

from typing import Literal

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import READ, WRITE, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.value_sizes.shapes import OF_REGISTERS
from splitbrain.core.workload import Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.final_reads import KEYS_READ_AT_EVERY_NODE
from splitbrain.workloads.keyed import KeyedWorkload, Positive, at_rate, make_key_sets


class SessionsParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the sessions workload.

    reads, writes: relative weights.
    """

    level: Literal["sequential", "causal", "strong"] = "sequential"
    """Consistency level of the keys."""
    keys: Positive = 4
    """Keys in use at a time."""
    ops_per_set: Positive = 400
    """Operations before the next set of keys is used."""
    reads: Positive = 3
    writes: Positive = 2


class Sessions(KeyedWorkload[SessionsParameters]):
    """Each client is a session that reads and writes a few keys at one node after another.

    The history is checked for the guarantees of the level and the four session guarantees.
    """

    name = "sessions"
    vocabulary = Vocabulary.of(READ, WRITE)
    parameters = SessionsParameters
    # The written numbers may be replaced with texts of any size.
    opaque_values = OF_REGISTERS
    # The base class chooses the checkers by this parameter, and adds those of the four guarantees.
    level_parameter = "level"
    checks_sessions = True
    # At least this many keys are read at every node at the end.
    read_everywhere = KEYS_READ_AT_EVERY_NODE
    # The values that hunts may try besides the defaults. These are choices, not ranges.
    drawable_parameters = {
        "keys": (1, 10),
        "ops_per_set": (50, 2000),
        "reads": (1, 10),
    }

    def operations(self, load: Load, parameters: SessionsParameters, rng: Keyed) -> Generator:
        keys_rng = rng.child("keys")
        total_weight = parameters.reads + parameters.writes
        sets = make_key_sets(rng, parameters.ops_per_set)

        def make_operation(number: int) -> Invocation:
            # The load moves through small sets of keys, because the anomalies of sessions need only
            # a few operations on a few keys. `sets.of` takes an operation's index, counted from 0.
            set_number = sets.of(number - 1)
            key = f"{parameters.level}/{set_number}.{keys_rng.integer(parameters.keys, number)}"
            # `number` above and `-number` here label two independent draws; they are not bounds.
            if keys_rng.integer(total_weight, -number) < parameters.reads:
                return Invocation("read", key)
            return Invocation("write", key, number)

        # `Numbered` calls the function with 1, 2, 3 and so on.
        return at_rate(Numbered(make_operation), load, rng)
