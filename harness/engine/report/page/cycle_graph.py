"""A cycle of transactions as a ring: an arrow for each edge, with its type."""

import math
from collections.abc import Mapping, Sequence

from splitbrain.core.verdict import Anomaly

LIMIT = 8
"""The most transactions in a graph; longer cycles are only listed."""
RADIUS = 46
LABEL_RADIUS = 66
NODE_RADIUS = 15
ARROW = 7
"""The length and the width of an arrow's head. All sizes are in SVG units."""

Point = tuple[float, float]


def cycle_graph(anomaly: Anomaly) -> Mapping[str, Sequence[Mapping[str, object]]] | None:
    """Return nodes and edges around the origin; None if there is no graph to draw."""
    count = len(anomaly.cycle)
    if not 2 <= count <= LIMIT:
        return None
    types = anomaly.edges or ("",) * count
    turn = 2 * math.pi / count

    # Two transactions stand side by side. With more, the first one is at the top.
    first = math.pi if count == 2 else -math.pi / 2
    angles = [first + turn * number for number in range(count)]
    return {
        "nodes": [
            {"name": f"T{index + 1}", **_at(_point(RADIUS, angle))}
            for angle, (index, _) in zip(angles, anomaly.cycle, strict=True)
        ],
        "edges": [
            {"type": kind, **_at(_point(LABEL_RADIUS, angle + turn / 2)), **_arrow(angle, turn)}
            for angle, kind in zip(angles, types, strict=True)
        ],
    }


def _arrow(angle: float, turn: float) -> Mapping[str, str]:
    """Return the line of an arrow along the ring, and its head, as SVG paths."""
    # A length along the ring, divided by the radius, is an angle. Stay 3 units clear of the nodes.
    clearance = (NODE_RADIUS + 3) / RADIUS
    begin = angle + clearance
    end = angle + turn - clearance

    # The line ends at the neck, where the head begins.
    neck = end - ARROW / RADIUS
    line = f"M{_text(_point(RADIUS, begin))}A{RADIUS} {RADIUS} 0 0 1 {_text(_point(RADIUS, neck))}"
    corners = [_point(RADIUS - ARROW / 2, neck), _point(RADIUS, end)]
    corners.append(_point(RADIUS + ARROW / 2, neck))
    return {"line": line, "head": f"M{'L'.join(map(_text, corners))}Z"}


def _point(radius: float, angle: float) -> Point:
    return radius * math.cos(angle), radius * math.sin(angle)


def _at(point: Point) -> Mapping[str, str]:
    return {"x": f"{point[0]:.1f}", "y": f"{point[1]:.1f}"}


def _text(point: Point) -> str:
    return f"{point[0]:.1f} {point[1]:.1f}"
