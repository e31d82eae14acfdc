"""Draws replicas side by side: their differing values, their positions, or their versions.

Each picture is a small table that explains one anomaly. Checkers give their proofs as JSON, in
`anomaly.evidence`, which the structs below parse. `account` describes the run around the anomaly,
and `glyphs` formats keys and values for display.
"""

from typing import Any

import msgspec

from splitbrain.analysis.differences import differing_parts
from splitbrain.analysis.trace_events import records_with
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.odd_replicas import odd_replicas
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import (
    ROWS_SHOWN,
    Cell,
    Picture,
    Tone,
    mark_cell,
    nodes_shown,
)
from splitbrain.engine.report.pictures.versions import VectorClock, told_apart, write_id

VALUE_LIMIT = 50
SHORT_LIMIT = 24
BAR_WIDTH = 30
CLOCKS_SHOWN = 2


class _Values(msgspec.Struct):
    """The proof of "diverged-replicas": a key's value by node, and the nodes that lack the key."""

    key: Any
    values: dict[str, Any]
    missing: tuple[str, ...] = ()


class _Positions(msgspec.Struct):
    """The proof of "stuck-replica": the stuck node, and how far each node has replicated."""

    node: str
    positions: dict[str, int | float]


class _Version(msgspec.Struct):
    """A value in the reference quorum store."""

    dot: tuple[str, int]
    """The id of its write: a node and a counter."""
    stamp: int
    """The timestamp of that write."""
    value: Any
    deleted: bool


class _Versions(msgspec.Struct):
    """What one replica holds of a key. Several versions are concurrent, and called *siblings*."""

    node: str
    key: Any
    versions: tuple[_Version, ...]
    seen: VectorClock | None = None


class _Write(msgspec.Struct):
    """The record of an acknowledged write in a node's trace."""

    dot: tuple[str, int]
    stamp: int
    context: VectorClock
    """The writes that its writer had seen."""


def values_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return each replica's value of the first differing key, and point at the difference."""
    if anomaly.name != "diverged-replicas" or not anomaly.evidence:
        return None
    held = msgspec.convert(anomaly.evidence[0], _Values)
    outside_majority = odd_replicas(anomaly)
    texts = [glyphs.text(canonical(value)) for value in held.values.values()]
    parts, difference_column = differing_parts(texts, VALUE_LIMIT)
    shown = dict(zip(held.values, parts, strict=True)) | dict.fromkeys(held.missing, "missing")
    rows = [
        [Cell(account.label(node)), mark_cell(shown[node], is_wrong=node in outside_majority)]
        for node in nodes_shown(shown, outside_majority)
    ]
    if difference_column:
        rows.append([Cell(""), Cell(" " * difference_column + "^ first difference", Tone.WRONG)])
    return Picture(headings=["replica", f"key {glyphs.key(held.key, VALUE_LIMIT)}"], rows=rows)


def positions_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return a bar for the replication position of each replica, if one of them is stuck."""
    if anomaly.name != "stuck-replica" or not anomaly.evidence:
        return None
    stuck = msgspec.convert(anomaly.evidence[0], _Positions)
    furthest = max(stuck.positions.values(), default=0)
    rows = []
    for node in nodes_shown(stuck.positions, [stuck.node]):
        position = stuck.positions[node]
        is_stuck = node == stuck.node
        bar = glyphs.bar_full * int(BAR_WIDTH * position / furthest) if position > 0 else ""
        lag = f" stuck, {furthest - position:,} behind" if is_stuck else ""
        label = Cell(account.label(node))
        rows.append([label, Cell(f"{position:,}"), mark_cell(bar + lag, is_wrong=is_stuck)])
    return Picture(headings=["replica", "position", ""], rows=rows)


def versions_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the versions that replicas hold at the end, if their dumps prove the anomaly."""
    dumped = [
        proof for proof in anomaly.evidence if isinstance(proof, dict) and "versions" in proof
    ]
    replicas = msgspec.convert(dumped, list[_Versions])
    held = [(replica, version) for replica in replicas for version in replica.versions]
    texts = [glyphs.value(version.value) for _, version in held[:ROWS_SHOWN]]

    # The last column shows what decides between versions. If a replica has siblings, that is the
    # context of each write. Otherwise `contexts` stays empty, and the column shows timestamps.
    has_siblings = any(len(replica.versions) > 1 for replica in replicas)
    contexts = _read_contexts(account) if has_siblings else {}

    rows = []
    for (replica, version), text in zip(held[:ROWS_SHOWN], texts, strict=True):
        key = glyphs.key(replica.key, SHORT_LIMIT)
        # `told_apart` cuts a long value down to the part in which it differs from the others.
        value = "a tombstone" if version.deleted else told_apart(text, texts, SHORT_LIMIT)
        context = contexts.get((version.dot, version.stamp), "?")
        decided_by = str(context) if contexts else str(version.stamp)
        columns = (replica.node, key, value, write_id(version.dot), decided_by)
        rows.append([Cell(column) for column in columns])

    last_heading = "its writer had seen" if contexts else "timestamp"
    return Picture(
        headings=["replica", "key", "held at the end", "write", last_heading],
        rows=rows,
        caption=f"and {len(held) - ROWS_SHOWN:,} more" if len(held) > ROWS_SHOWN else "",
        notes=[
            f"{replica.node}'s vector clock of the key: {replica.seen}"
            for replica in replicas[:CLOCKS_SHOWN]
            if replica.seen is not None
        ],
    )


def _read_contexts(account: Account) -> dict[tuple[tuple[str, int], int], VectorClock]:
    """Return what the writer of each acknowledged write had seen, by its id and timestamp."""
    writes = (
        msgspec.convert(record, _Write)
        for trace in (account.evidence.traces or {}).values()
        for record in records_with(trace, ["acked"])
    )
    return {(write.dot, write.stamp): write.context for write in writes}
