"""The one meaning of a percentile: the nearest rank, which is always a value that was measured."""

from typing import Any

import numpy as np
from numpy.typing import NDArray


def count_above_percentile(count: int, percent: int) -> int:
    """Return how many of so many values may exceed a percentile: 2 of 250 for the 99th."""
    return count * (100 - percent) // 100


def compute_percentile(values: NDArray[Any], percent: int) -> float:
    """Return the least value that `percent` % of all do not exceed. There must be a value."""
    rank = len(values) - count_above_percentile(len(values), percent) - 1
    return float(np.partition(values, rank)[rank])
