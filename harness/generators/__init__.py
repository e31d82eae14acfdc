"""Generators: immutable values that return the next operation, and combinators for them.

`from_function` makes a generator of a function; `once`, `repeat`, `mix`, `sequence`, `phases`,
`limit`, `time_limit`, `rate` and the others combine them; `simulate` runs one without a cluster.
"""

from splitbrain.core.generator import PENDING, Context, Event, Generator, Invocation, Pending
from splitbrain.generators.base import DONE
from splitbrain.generators.choice import mix, soonest
from splitbrain.generators.functions import accepted, changed, from_function
from splitbrain.generators.keys import independent_keys
from splitbrain.generators.limits import limit, time_limit, until_ok
from splitbrain.generators.processes import processes
from splitbrain.generators.sequence import once, phases, repeat, sequence
from splitbrain.generators.simulate import (
    Ending,
    Simulated,
    all_unknown,
    mixed,
    perfect,
    quick,
    simulate,
)
from splitbrain.generators.timing import delay, in_bursts, rate, sleep, stagger
from splitbrain.generators.workers import each_process, each_worker, reserve

__all__ = [
    "DONE",
    "PENDING",
    "Context",
    "Ending",
    "Event",
    "Generator",
    "Invocation",
    "Pending",
    "Simulated",
    "accepted",
    "all_unknown",
    "changed",
    "delay",
    "each_process",
    "each_worker",
    "from_function",
    "in_bursts",
    "independent_keys",
    "limit",
    "mix",
    "mixed",
    "once",
    "perfect",
    "phases",
    "processes",
    "quick",
    "rate",
    "repeat",
    "reserve",
    "sequence",
    "simulate",
    "sleep",
    "soonest",
    "stagger",
    "time_limit",
    "until_ok",
]
