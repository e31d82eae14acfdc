"""All clients read and write one key, so that each operation contends with all others."""

from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.every_run.stats import Stats
from splitbrain.core.operation import READ, WRITE, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.workload import Floor
from splitbrain.generators import Invocation, from_function, once, rate
from splitbrain.generators import repeat, sequence, time_limit, until_ok

TRIES = 20


def operation(context, rng):
    if rng.integer(2):
        return Invocation("write", "hot", rng.integer(2**53, 1))  # hardly ever a value twice
    return Invocation("read", "hot")


class HotKey:
    name = "hot-key"
    vocabulary = Vocabulary.of(READ, WRITE)
    floor = Floor(during=10, after=1)
    facts = {"initial": None}

    def setup(self, load):
        return None

    def main(self, load):
        rng = Keyed.of(load.seed, self.name)
        operations = from_function(operation, rng)
        paced = rate(operations, load.rate_hz or 200.0, rng.child("rate"))
        return time_limit(paced, load.time_limit_s)

    def final(self, load, keys):
        return sequence(*(until_ok(repeat(once("read", key), TRIES)) for key in keys))

    def checkers(self, load):
        return [Linearizable(), Stats(floor_during=self.floor.during, floor_after=self.floor.after)]
