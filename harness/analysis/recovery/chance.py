"""The statistical test of recovery: how likely so many failures are to be a coincidence.

Healthy systems fail too, for example when transactions conflict. So a *sample* is compared with a
*baseline*: the answers and failures that came before it. Laplace's rule of succession says that
after f failures in n attempts, the next attempt fails with the probability (f + 1) / (n + 2).
Applying it to one attempt after another gives the beta-binomial distribution. Its upper tail is the
*chance* of the failures.

An outage of a kind, a node or a key is a sample in which everything has failed, and gets the same
test. After 8 answers and no failure, two failures in a row have the chance 1/10 * 2/11, or about
0.02. After 4 answers and 4 failures it is 5/10 * 6/11, or about 0.27.
"""

import math
from typing import NamedTuple

import numpy as np

from splitbrain.core.columns import Booleans


class Tally(NamedTuple):
    """How many of some operations have failed."""

    failures: int
    attempts: int

    @classmethod
    def of(cls, has_failed: Booleans) -> Tally:
        return cls(int(has_failed.sum()), len(has_failed))

    @property
    def share(self) -> float:
        return self.failures / max(1, self.attempts)


class Shares(NamedTuple):
    """The failures of a sample, beside those of its baseline."""

    sample: Tally
    baseline: Tally


def estimate_chance(sample: Tally, baseline: Tally) -> float:
    """Return how likely a system that has not changed is to have at least a sample's failures."""
    failures, attempts = sample
    failure_weight = baseline.failures + 1
    answer_weight = baseline.attempts - baseline.failures + 1
    log_chance_of_all = _log_rising(failure_weight, attempts) - _log_rising(
        failure_weight + answer_weight, attempts
    )

    # Go down from "all attempts fail". Each step turns one of the failures into an answer.
    counts = np.arange(attempts, failures, -1)
    answers = attempts - counts
    ratios = counts * (answer_weight + answers) / ((answers + 1) * (failure_weight + counts - 1))
    log_chances = log_chance_of_all + np.cumsum(np.log(ratios))
    return math.exp(log_chance_of_all) + float(np.exp(log_chances).sum())


def _log_rising(first: int, count: int) -> float:
    """Return the logarithm of first * (first + 1) * ..., with `count` factors."""
    return math.lgamma(first + count) - math.lgamma(first)
