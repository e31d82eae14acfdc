"""Tells from successive readings which replicas are catching up, and which stand still.

A *position* says how far a replica has come, such as the index of its last log entry. Positions may
differ for good reasons: heartbeats and reads can add entries to the log of an idle system, so that
some replica is always a little behind.

So replicas are compared with a fixed *goal*, the furthest position of the first reading, which
every working replica reaches. A replica lags if it is short of the goal and its data differs from
that of the furthest replica. Positions that are not numbers may have no order, and are ignored.

For example, if the first reading finds 90, 100 and 100, the goal is 100. The first replica lags
until it reaches 100, even if the others are at 105 by then.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.core.replica import NodeReadings, Reading, group_by_part, numeric_positions


class LaggingReplica(NamedTuple):
    """A replica that lags, and since when it has not changed."""

    position: object
    content: Mapping[str, object]
    since_s: float


@dataclass(slots=True)
class ReplicaLag:
    """Follows the replicas while nothing is written."""

    behind: Mapping[tuple[str, str], LaggingReplica] = field(default_factory=dict)
    """The lagging replicas, by node and by part of the data, such as a shard."""
    advanced_s: float = -math.inf
    """The last time at which a lagging replica got beyond its own highest position so far."""
    _goals: dict[str, float] = field(default_factory=dict)
    _furthest_positions: dict[tuple[str, str], float] = field(default_factory=dict)

    def note(self, nodes: Mapping[str, NodeReadings], now_s: float) -> None:
        """Take note of a reading of all nodes, which has just ended."""
        behind = {}
        for part, readings in group_by_part(nodes).items():
            self._note_advances(part, readings, now_s)
            for node in self._find_lagging(part, readings):
                reading = readings[node]
                state = (reading.position, reading.content)
                before = self.behind.get((node, part))
                if before is not None and (before.position, before.content) == state:
                    behind[node, part] = before
                else:
                    behind[node, part] = LaggingReplica(reading.position, reading.content, now_s)
        self.behind = behind

    def list_stalled_since(self, moment_s: float) -> list[tuple[str, str]]:
        """Return node and part of the replicas that lag, and have not changed since then."""
        return [replica for replica, state in self.behind.items() if state.since_s <= moment_s]

    def _note_advances(self, part: str, readings: Mapping[str, Reading], now_s: float) -> None:
        for node, position in numeric_positions(readings).items():
            if position > self._furthest_positions.get((node, part), -math.inf):
                self._furthest_positions[node, part] = position
                if (node, part) in self.behind:
                    self.advanced_s = now_s

    def _find_lagging(self, part: str, readings: Mapping[str, Reading]) -> Iterator[str]:
        if len(positions := numeric_positions(readings)) < 2:
            return

        furthest = max(positions, key=positions.__getitem__)
        # The first reading sets the goal. It is lowered if no replica is that far any more.
        goal = min(positions[furthest], self._goals.setdefault(part, positions[furthest]))
        for node, position in positions.items():
            if position < goal and readings[node].content != readings[furthest].content:
                yield node
