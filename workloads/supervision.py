"""Actors that fail or are stopped while they work, and how their supervisors react.

Each key names a family: a supervisor and its worker actor, which keeps a counter in memory. The
operation `fail` makes the worker fail, with a directive that tells the supervisor what to do.
Meanwhile clients increment and read the counter.
"""

from bisect import bisect_right
from itertools import accumulate

import msgspec

from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.operation import INCREMENT, READ, Function, Kind, Vocabulary
from splitbrain.core.randomness import Keyed
from splitbrain.core.workload import Load
from splitbrain.generators.base import Numbered
from splitbrain.workloads.keyed import Count, KeyedWorkload, Positive, key_by_key

FAIL = Function(name="fail", argument=Kind.VALUE)
STOP = Function(name="stop")
FUNCTIONS = ("increment", "read", "fail", "stop")
DIRECTIVES = ("resume", "restart", "stop", "escalate")


class SupervisionParameters(msgspec.Struct, frozen=True, kw_only=True):
    """Parameters of the supervision workload.

    increments, reads, failures, stops: relative weights. There are four kinds of failure, which ask
    the supervisor to resume, restart or stop the worker, or to escalate.
    """

    ops_per_family: Positive = 100
    """Operations before the next supervisor and worker are used."""
    concurrent_families: Count = 0
    """Families in use at a time; with 0, each gets two clients at every node."""
    increments: Positive = 8
    reads: Positive = 4
    failures: Count = 4
    stops: Count = 1


class Supervision(KeyedWorkload[SupervisionParameters]):
    """Volatile counters whose actors fail on purpose."""

    name = "supervision"
    # Other loads resume after the final reads, to prove that all operations work again. This one
    # stops actors on purpose, so that some operations must fail.
    can_resume = False
    vocabulary = Vocabulary.of(READ, INCREMENT, FAIL, STOP)
    parameters = SupervisionParameters
    checker = "splitbrain.checkers.data_types.counter:Counter"
    # The values that hunts may try besides the defaults.
    drawable_parameters = {
        "ops_per_family": (20, 1000),
        "concurrent_families": (1, 5),
        "failures": (0, 16),
        "stops": (0, 8),
    }

    def operations(self, load: Load, parameters: SupervisionParameters, rng: Keyed) -> Generator:
        weights = (parameters.increments, parameters.reads, parameters.failures, parameters.stops)
        cumulative_weights = (*accumulate(weights),)

        def make_family_generator(family_rng: Keyed, _family_number: int) -> Generator:
            def make_operation(number: int) -> Invocation:
                # With the default weights, the draws 0 to 7 increment, 8 to 11 read, and so on.
                # `number` and `-number` label two independent draws; they are not bounds.
                draw = family_rng.integer(cumulative_weights[-1], number)
                f = FUNCTIONS[bisect_right(cumulative_weights, draw)]
                directive = family_rng.choice(DIRECTIVES, -number) if f == "fail" else None
                return Invocation(f, None, directive)

            return Numbered(make_operation)

        # `key_by_key` splits the clients among the families in use, and fills in keys such as
        # "family/3". Without an `unknown_limit`, timeouts do not retire a family early.
        keys = parameters.concurrent_families, parameters.ops_per_family
        return key_by_key(load, rng, "family", keys, make_family_generator, unknown_limit=None)
