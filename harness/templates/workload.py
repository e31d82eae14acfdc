"""The workload example: all clients read and write one key."""

from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.core.operation import READ, WRITE, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.generators import (
    Invocation,
    from_function,
    in_bursts,
    once,
    repeat,
    time_limit,
    until_ok,
)

KEY = "only"


def operation(context, rng):
    """Return the next operation; all randomness comes from `rng`, so that the seed repeats it."""
    if rng.integer(2):
        return Invocation("write", KEY, rng.integer(2**53, 1))  # practically unique
    return Invocation("read", KEY)


class Example:
    name = "example"
    vocabulary = Vocabulary.of(READ, WRITE)
    facts = {"initial": None}  # the value of an unwritten key

    def setup(self, load):
        """Do nothing before the faults begin."""

    def main(self, load):
        rng = Keyed.of(load.seed, self.name)
        operations = from_function(operation, rng)
        hz = load.rate_hz or 100.0
        paced = in_bursts(operations, hz, rng.child("rate"), nodes=len(load.nodes))
        return time_limit(paced, load.time_limit_s)

    def final(self, load, keys):
        return until_ok(repeat(once("read", KEY), 20))

    def checkers(self, load):
        return [Linearizable()]
