"""Generators of earlier releases, in which workers were clients or the nemesis.

All workers are clients now; faults come from schedules.
"""

from splitbrain.core.generator import Generator
from splitbrain.generators.base import DONE

NEMESIS = -1
"""The number of a worker that no longer exists."""


def clients(generator: Generator) -> Generator:
    """Return the generator itself: every worker is a client."""
    return generator


def nemesis(generator: Generator) -> Generator:  # noqa: ARG001
    """Return an exhausted generator: no worker is a nemesis."""
    return DONE
