"""Convergence of a system that defines `read_replica`.

A *reading* is the content that one node reported for one *part* of the data, such as a table or a
shard. It may have a *position* in the replication log. Replicas at the same position must have the
same content. Without positions they must agree only after the system has settled.

A replica that stays behind is *stuck* if the run watched it for long enough and marked it so.
"""

from collections.abc import Iterable, Mapping
from dataclasses import replace

import msgspec

from splitbrain.analysis.differences import differing_parts
from splitbrain.checkers.shared.findings import AnomalyCollector, unsettled_reason
from splitbrain.checkers.shared.phrases import listed
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.replica import (
    NodeReadings,
    Reading,
    contents_differ,
    find_conflicting_readings,
    group_by_part,
    numeric_positions,
    to_canonical_text,
)
from splitbrain.core.value import Value, require_value
from splitbrain.core.verdict import Verdict

KEYS_NAMED = 3
"""How many differing keys the explanation of an anomaly names."""
KEYS_KEPT = 20
"""How many differing keys its evidence lists."""
VALUE_LIMIT = 60
"""The number of characters to which a value is shortened in the explanation."""


def compare_readings(evidence: Evidence) -> Verdict | None:
    """Return the verdict, or None if the dumps have another format.

    Notes say what could not be compared. With notes and no anomaly this checker abstains, which
    does not make the run unknown: the other checkers have judged what clients saw.
    """
    dumps = evidence.dumps or {}
    try:
        nodes = {node: msgspec.convert(dumps[node], NodeReadings) for node in dumps}
    except msgspec.ValidationError:
        return None
    if not nodes:
        return None

    findings = AnomalyCollector()
    for node, report in nodes.items():
        if report.error:
            findings.notes.append(f"{node} was not read: {report.error}")

    parts = group_by_part(nodes)
    is_damaged = any(Effect.DAMAGES_FILES in life.effects for life in fault_lives(evidence.faults))
    for part, readings in parts.items():
        _compare_part(part, readings, evidence, findings, is_damaged=is_damaged)

    compared = sum(len(readings) for readings in parts.values() if len(readings) > 1)
    if not compared:
        findings.notes.append("no two nodes reported the same data: there was nothing to compare")
    verdict = findings.verdict(replicas=compared)
    abstains = bool(findings.notes) and not findings.anomalies
    return replace(verdict, judges=not abstains)


def _compare_part(
    part: str,
    readings: Mapping[str, Reading],
    evidence: Evidence,
    findings: AnomalyCollector,
    *,
    is_damaged: bool,
) -> None:
    """Report the replicas of one part that have diverged or are stuck."""
    part_suffix = f" of {part}" if part else ""
    # `find_conflicting_readings` yields the groups of nodes with the same position but different
    # contents. A reading is confirmed if the node had the same content before it reported its
    # position, so that the two belong together. Without a position, the node must have had time to
    # catch up.
    diverged_groups = [
        group
        for group in find_conflicting_readings(readings, confirmed=True)
        if _has_positions(group) or not unsettled_reason(evidence)
    ]
    for group in diverged_groups:
        text, proof = _describe_divergence(part_suffix, group)
        if is_damaged:  # few systems promise to notice damage in data that nobody reads
            findings.notes.append(f"no anomaly, since a fault damaged files: {text}")
        else:
            findings.add("diverged-replicas", text, proof)

    stuck = [node for node, reading in readings.items() if reading.stuck_s is not None]
    for node in stuck:
        findings.add("stuck-replica", *_describe_stuck(part_suffix, node, readings))

    # This compares the contents regardless of their positions.
    if not diverged_groups and not stuck and contents_differ(readings):
        note = f"the replicas{part_suffix} differ, but some may only lag"
        if _has_positions(readings):
            note += ": " + ", ".join(
                f"{node} at {to_canonical_text(reading.position)}"
                for node, reading in readings.items()
            )
        findings.notes.append(note)


def _has_positions(readings: Mapping[str, Reading]) -> bool:
    return any(reading.position is not None for reading in readings.values())


def _describe_stuck(
    part_suffix: str, node: str, readings: Mapping[str, Reading]
) -> tuple[str, list[Value]]:
    """Return a sentence about a replica that stays behind, and all positions as evidence."""
    reading = readings[node]
    positions = numeric_positions(readings)
    others = ", ".join(
        f"{other} at {position}" for other, position in positions.items() if other != node
    )
    text = (
        f"the replica{part_suffix} on {node} answers, but has stayed at position "
        f"{reading.position} for {reading.stuck_s:g} s without any fault: {others}"
    )
    return text, [{"node": node, "positions": {**positions}}]


def _describe_divergence(part_suffix: str, group: Mapping[str, Reading]) -> tuple[str, list[Value]]:
    """Return a sentence about the keys in which nodes differ, and their values as evidence."""
    # A key differs if some node lacks it, or if the nodes have different values.
    values_by_key = {
        key: {
            node: reading.content[key] for node, reading in group.items() if key in reading.content
        }
        for key in dict.fromkeys(key for reading in group.values() for key in reading.content)
    }
    differing_keys = [
        key
        for key, values in values_by_key.items()
        if len(values) < len(group) or len({*map(to_canonical_text, values.values())}) > 1
    ]

    clauses = [
        f"{key} is {_describe_holders(values_by_key[key], group)}"
        for key in differing_keys[:KEYS_NAMED]
    ]
    position = next(iter(group.values())).position
    when = (
        "after the system has settled"
        if position is None
        else f"at position {to_canonical_text(position)}"
    )
    count = "1 key" if len(differing_keys) == 1 else f"{len(differing_keys)} keys"

    proof = []
    for key in differing_keys[:KEYS_KEPT]:
        missing = [node for node in group if node not in values_by_key[key]]
        missing_field = {"missing": missing} if missing else {}
        proof.append(require_value({"key": key, "values": values_by_key[key], **missing_field}))
    return f"the replicas{part_suffix} differ in {count} {when}: {'; '.join(clauses)}", proof


def _describe_holders(value_by_node: Mapping[str, object], nodes: Iterable[str]) -> str:
    """Return a text such as "7 on n1 and n2, but missing on n3"."""
    holders_by_text: dict[str, list[str]] = {}
    for node in nodes:
        text = to_canonical_text(value_by_node[node]) if node in value_by_node else "missing"
        holders_by_text.setdefault(text, []).append(node)

    # Long values are cut to the part in which they differ.
    value_texts = [text for text in holders_by_text if text != "missing"]
    excerpts = dict(zip(value_texts, differing_parts(value_texts, VALUE_LIMIT)[0], strict=True))
    return ", but ".join(
        f"{excerpts.get(text, text)} on {listed(holders)}"
        for text, holders in holders_by_text.items()
    )
