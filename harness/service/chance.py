"""Estimates how likely a series of failures is to be a coincidence.

Healthy systems fail too, for example when transactions conflict. So a series is compared with a
*baseline*: the answers and failures that came before it. Laplace's rule of succession says that
after f failures in n attempts, the next attempt fails with the probability (f + 1) / (n + 2).

After 8 answers and no failure, two failures in a row have the chance 1/10 * 2/11, or about 0.02.
After 4 answers and 4 failures it is 5/10 * 6/11, or about 0.27.
"""

from __future__ import annotations

import math
from dataclasses import dataclass
from typing import NamedTuple

import numpy as np

from splitbrain.core.columns import Integers


@dataclass(frozen=True, slots=True)
class Baseline:
    """A sample of answers and failures, as sorted times, that shows how usual failures are."""

    answers_ns: Integers
    failures_ns: Integers

    def estimate_chance(self, length: int, at_ns: int) -> float:
        """Return how likely so many failures in a row are, by the sample up to a time."""
        answers = int(np.searchsorted(self.answers_ns, at_ns, "right"))
        failures = int(np.searchsorted(self.failures_ns, at_ns, "right"))
        return estimate_series_chance(length, answers, failures)


class Baselines(NamedTuple):
    """The baseline of all operations, and that of the operations that met no fault."""

    overall: Baseline
    without_faults: Baseline

    def estimate_chance(self, length: int, at_ns: int) -> float:
        """Return the lower of the two baselines' estimates.

        Either baseline alone can make an outage look like a coincidence. The overall one includes
        the failures that faults caused, and the one without faults may have very few operations.
        """
        return min(baseline.estimate_chance(length, at_ns) for baseline in self)


def estimate_series_chance(length: int, answers: int, failures: int) -> float:
    """Return how likely so many failures in a row are, after these answers and failures.

    It is Laplace's rule of succession, applied to one failure after another.
    """
    failed = failures + 1
    tried = failures + answers + 2
    # This is the product of (failed + i) / (tried + i) for i below `length`, in logarithms.
    numerator = math.lgamma(failed + length) - math.lgamma(failed)
    return math.exp(numerator - math.lgamma(tried + length) + math.lgamma(tried))
