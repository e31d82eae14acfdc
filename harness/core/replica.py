"""What one replica holds, and which replicas must be equal.

`System.read_replica` returns a `Replica`, which the run stores as a `Reading`. Replicas that have
applied their log up to the same position must have the same content.
"""

import zlib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

import msgspec

from splitbrain.core.value import Value, canonical


@dataclass(frozen=True, slots=True)
class Replica:
    """What one node holds, read from that node and not through the leader."""

    content: Mapping[str, Value]
    """The values by key, or hashes of them; without whatever may differ between replicas."""
    position: Value = None
    """How far the node had applied its log before `content` was read.

    Replicas at the same position must be equal. If the position is None, all replicas must be equal
    once the system has settled. If positions are numbers, a replica that has a lower position and
    different content than another must catch up.
    """
    part: str = ""
    """The shard, partition or stream, if each has a position of its own."""
    details: Callable[[], Mapping[str, Value]] | None = None
    """Returns the values by key, if `content` is only a hash. It is called when hashes differ,
    and its result is compared instead."""


def build_hashed_replica(content: Mapping[str, Value], position: Value, part: str = "") -> Replica:
    """Return a replica of which only a hash is stored, unless it differs from others."""
    checksum = zlib.crc32(canonical({**content}).encode())
    return Replica({"hash": checksum}, position, part, lambda: content)


class Reading(msgspec.Struct, frozen=True):
    """A replica as it is stored."""

    content: dict[str, object]
    position: object = None
    # A node may apply a write between reporting its position and its content. So replicas that seem
    # to differ are read again, and a reading is confirmed only if the content is unchanged.
    is_confirmed: bool = False
    """Whether the node had the same content before it reported this position, so that the two
    belong together; without a position, whether it has also had the time to catch up."""
    stuck_s: float | None = None
    """Set to the recovery bound if the replica stayed behind the others for that long, without
    progress and without an excuse."""


class NodeReadings(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The dump of a node of a system with `read_replica`."""

    replicas: dict[str, Reading]
    """By part."""
    error: str | None = None
    """Why the node could not be read."""


def group_by_part(nodes: Mapping[str, NodeReadings]) -> Mapping[str, Mapping[str, Reading]]:
    """Return the readings by part, and then by node."""
    parts: dict[str, dict[str, Reading]] = {}
    for node, node_readings in nodes.items():
        for part, reading in node_readings.replicas.items():
            parts.setdefault(part, {})[node] = reading
    return parts


def contents_differ(readings: Mapping[str, Reading]) -> bool:
    """Return whether any two nodes have different content, regardless of their positions."""
    return len({to_canonical_text(reading.content) for reading in readings.values()}) > 1


def numeric_positions(readings: Mapping[str, Reading]) -> Mapping[str, float]:
    """Return by node the positions that are numbers. Other positions cannot be ordered."""
    return {
        node: reading.position
        for node, reading in readings.items()
        if isinstance(reading.position, int | float) and not isinstance(reading.position, bool)
    }


def find_conflicting_readings(
    readings: Mapping[str, Reading], *, confirmed: bool
) -> Iterator[Mapping[str, Reading]]:
    """Yield each group of nodes that are at the same position and differ in content.

    confirmed: whether to compare only the readings with `is_confirmed`.
    """
    groups: dict[str, dict[str, Reading]] = {}
    for node, reading in readings.items():
        if reading.is_confirmed or not confirmed:
            groups.setdefault(to_canonical_text(reading.position), {})[node] = reading
    return filter(contents_differ, groups.values())


def to_canonical_text(value: object) -> str:
    """Return the canonical text of a content, a value or a position."""
    return canonical(value)  # type: ignore[arg-type]  # msgspec cannot decode the type `Value`
