"""Finds out when failures began, among operations that are in the order of their time.

The problem: that a system fails more often at the end of a run does not show that a fault is to
blame. A quota may have run out, or a hall may have filled up.

The method: three explanations compete by their likelihood. With x for a failure and | for a fault:

    a step at a fault    ........|..x...x..x..|.x...x..x...x.
    a step elsewhere     ........|............|.......xx.x.xx
    a steady rise        ........|......x.....|..x...x.x.xx.x

A *step* is a position before which one share of the operations fails, and after which another does.
All likelihoods here are natural logarithms.
"""

import numpy as np
import numpy.typing as npt

from splitbrain.analysis.recovery.chance import Tally, estimate_chance
from splitbrain.analysis.recovery.kinds import LEAST_SAMPLE, UNUSUAL_CHANCE
from splitbrain.core.columns import Booleans, Integers

MARGIN = 4.0
"""One explanation clearly beats another if its likelihood is so much higher: about 50 times."""
_Floats = npt.NDArray[np.float64]


def began_with_fault(has_failed: Booleans, follows_fault: Booleans) -> bool:
    """Return whether a step just after a fault explains the failures best."""
    steps = _fit_steps(has_failed)
    at_fault = steps[follows_fault].max(initial=-np.inf)
    return bool(at_fault >= max(steps.max() - MARGIN, _fit_rise(has_failed) + MARGIN))


def measure_rough_start(has_failed: Booleans) -> int:
    """Return how many operations at the beginning failed clearly more often than the rest."""
    if len(has_failed) <= LEAST_SAMPLE or not has_failed.any():
        return 0
    length = int(_fit_steps(has_failed)[: 1 - LEAST_SAMPLE].argmax())
    # Its first half must be rough too. Otherwise it may be a stumble that comes again and again.
    chance = estimate_chance(Tally.of(has_failed[: length // 2]), Tally.of(has_failed[length:]))
    return length if chance <= UNUSUAL_CHANCE else 0


def _fit_steps(has_failed: Booleans) -> _Floats:
    """Return the likelihood of a step just before each operation."""
    attempts = np.arange(len(has_failed))
    failures: Integers = np.cumsum(has_failed) - has_failed
    later = _fit_share(has_failed.sum() - failures, len(has_failed) - attempts)
    return _fit_share(failures, attempts) + later


def _fit_share(failures: Integers, attempts: Integers) -> _Floats:
    return _sum_likelihoods(failures, attempts - failures, failures / np.maximum(1, attempts))


def _fit_rise(has_failed: Booleans) -> float:
    """Return the likelihood of a share that grows from 0 with the time, or with its square."""
    progress = np.linspace(0, 1, len(has_failed) + 1)[1:]
    rises = (has_failed.mean() * (power + 1) * progress**power for power in (1, 2))
    failures = has_failed.astype(np.int64)
    return max(float(_sum_likelihoods(failures, 1 - failures, rise).sum()) for rise in rises)


def _sum_likelihoods(failures: Integers, answers: Integers, shares: _Floats) -> _Floats:
    shares = shares.clip(1e-9, 1 - 1e-9)
    likelihoods: _Floats = np.log(shares) * failures + np.log(1 - shares) * answers
    return likelihoods
