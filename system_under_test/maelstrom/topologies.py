"""The neighbours that the request `topology` suggests to each node."""

import math
from collections.abc import Sequence
from typing import Literal

Shape = Literal["grid", "line", "total", "tree", "tree2", "tree3", "tree4"]


def neighbours(shape: Shape, ids: Sequence[str]) -> dict[str, list[str]]:
    """Return the neighbours of each node. A grid is filled by rows, a tree by levels."""
    width = math.ceil(math.sqrt(len(ids)))

    def are_joined(low: int, high: int) -> bool:
        if shape == "grid":
            # One is below the other, or they are side by side in the same row.
            return high - low == width or (high - low == 1 and high % width != 0)
        # A line is a tree in which each node has one child.
        children = {"line": 1, "tree3": 3, "tree4": 4}.get(shape, 2)
        return shape == "total" or (high - 1) // children == low

    return {
        node: [peer for j, peer in enumerate(ids) if i != j and are_joined(min(i, j), max(i, j))]
        for i, node in enumerate(ids)
    }
