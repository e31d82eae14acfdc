"""When failures began, against the likelihoods written out one operation at a time."""

import math
import random

import numpy as np
import pytest

from splitbrain.analysis.recovery.onset import began_with_fault, measure_rough_start


def to_mask(outcomes):
    return np.array([outcome == "x" for outcome in outcomes])


def rate(failed, shares):
    shares = [min(max(share, 1e-9), 1 - 1e-9) for share in shares]
    return sum(math.log(it if fails else 1 - it) for fails, it in zip(failed, shares, strict=True))


def rate_step(failed, at):
    parts = [part for part in (failed[:at], failed[at:]) if part]
    return sum(rate(part, [sum(part) / len(part)] * len(part)) for part in parts)


def rate_rise(failed):
    mean, times = sum(failed) / len(failed), [(n + 1) / len(failed) for n in range(len(failed))]
    rises = ([2 * mean * it for it in times], [3 * mean * it * it for it in times])
    return max(rate(failed, rise) for rise in rises)


@pytest.mark.parametrize("seed", range(12))
def test_a_fault_is_blamed_if_a_step_there_fits_about_best_and_beats_a_steady_rise(seed):
    rng = random.Random(seed)
    begin, share = rng.randrange(8, 30), rng.uniform(0.6, 1)
    failed = [rng.random() < (share if n >= begin else 0.02) for n in range(40)]
    steps = [rate_step(failed, at) for at in range(40)]
    least = max(max(steps) - 4, rate_rise(failed) + 4)
    blamed = [began_with_fault(np.array(failed), np.arange(40) == at) for at in range(40)]
    assert blamed == [step >= least for step in steps]


@pytest.mark.parametrize(("fault_at", "is_blamed"), [(30, True), (10, False), (None, False)])
def test_only_a_fault_at_the_first_failure_is_blamed(fault_at, is_blamed):
    assert began_with_fault(to_mask("." * 30 + "x" * 30), np.arange(60) == fault_at) == is_blamed


@pytest.mark.parametrize(
    ("outcomes", "length"),
    [
        ("x" * 8 + "." * 20, 8),
        ("x" * 7 + "." * 21, 7),
        ("x" * 12 + "." * 19, 11),
        ("x" * 5 + "." * 20, 0),
        ("x" * 10 + "." * 10, 0),
        ("." * 10 + "x" * 10 + "." * 40, 0),
        ("." * 30, 0),
        ("x..", 0),
    ],
)
def test_a_rough_start_is_rough_from_its_beginning_and_leaves_a_sample(outcomes, length):
    assert measure_rough_start(to_mask(outcomes)) == length
