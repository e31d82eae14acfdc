"""Says what faults did to files, from their proofs in the journal.

A fault's proof is the JSON value in which its nemesis recorded what it observed. Three things are
read from it: the system call at which a node was crashed ("held"), the files that a power cut
shortened, and deliberate corruption. Each becomes a `Clue`, which is one line of a report.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import NamedTuple

from splitbrain.core.clues import Clue
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.value import Value

# The maximum number of clues that `file_damage` returns.
SHOWN = 5

# What a power cut did to a file, in the order in which it is reported.
_EMPTIED = 0
_REMOVED = 1
_SHORTENED = 2


class _Damage(NamedTuple):
    """What happened to one file on one node."""

    node: str
    key: str
    """Damage with the same key on several nodes becomes one clue."""
    text: str


def file_damage(
    evidence: Evidence, faults: Sequence[FaultLife], ignored: Collection[str] = ()
) -> Sequence[Clue]:
    """Return what some faults did to files, in order of time.

    faults: sorted so that the likeliest cause of the anomaly comes first. If several faults did the
    same damage, it is reported only for the first of them.
    ignored: nodes whose files do not matter.
    """
    clues: list[Clue] = []
    reported_keys: set[str] = set()
    for fault in faults:
        damage_by_key: dict[str, list[_Damage]] = {}
        for damage in _list_damage(fault):
            if damage.key not in reported_keys and damage.node not in ignored:
                damage_by_key.setdefault(damage.key, []).append(damage)
        reported_keys.update(damage_by_key)
        origin_ns = evidence.origin_ns or 0
        clues += [_build_clue(group, fault, origin_ns) for group in damage_by_key.values()]
    return sorted(clues[:SHOWN], key=lambda clue: clue.time_ns or 0)


def _build_clue(group: Sequence[_Damage], fault: FaultLife, origin_ns: int) -> Clue:
    """Return one clue for the same damage on several nodes, with the text of the first."""
    first = group[0]
    sizes_differ = any(damage.text != first.text for damage in group)
    return Clue(
        time_ns=fault.earliest_ns - origin_ns,
        latest_ns=fault.latest_ns - origin_ns,
        nodes=tuple(damage.node for damage in group),
        text=first.text,
        remark=f"the sizes are those of {first.node}" if sizes_differ else "",
    )


def _list_damage(fault: FaultLife) -> Iterator[_Damage]:
    """Yield all damage that the proof of one fault records."""
    proof = _as_mapping(fault.proof)
    crash = "power cut" if "power" in proof else "crash"
    for node, held in fault.held_calls.items():
        text = f"the {crash} came at the system call {held.get('call')} on {held['file']}"
        yield _Damage(node, key=text, text=text)
    # The entries of the nodes are below "power" if the proof has that, and else at its top level.
    for node, entry in _as_mapping(proof.get("power") or fault.proof).items():
        node_proof = _as_mapping(entry)
        yield from _describe_shortened_files(node, _as_mapping(node_proof.get("shortened")))
        if corruption := _describe_corruption(node_proof):
            yield _Damage(node, key=corruption, text=corruption)


def _describe_shortened_files(node: str, sizes: Mapping[str, Value]) -> Iterator[_Damage]:
    """Yield the files that a power cut has emptied, then those that it removed or shortened."""
    ranked = []
    for file, before_and_after in sizes.items():
        match before_and_after:
            case [int(before), int() | None as after]:
                state_after = "is gone" if after is None else f"has {after:,}"
                text = (
                    f"{file} had {before:,} bytes before the power cut, and {state_after} after it"
                )
                rank = {0: _EMPTIED, None: _REMOVED}.get(after, _SHORTENED)
                ranked.append((rank, _Damage(node, key=f"{rank} {file}", text=text)))
    return (damage for _, damage in sorted(ranked))


def _describe_corruption(node_proof: Mapping[str, Value]) -> str | None:
    """Describe the corruption in one node's part of a proof; None if there is none."""
    match node_proof:
        case {"file": file, "flipped_bits": [int(bit), *others]}:
            more = f", and {len(others)} more" if others else ""
            return f"a bit was flipped in byte {bit // 8:,} of {file}{more}"
        case {"file": file, "bytes_before": int(before), "bytes_after": int(after)}:
            return f"{file} was truncated from {before:,} bytes to {after:,}"
        case {"file": file, "copied_bytes": int(size), "to_byte": int(offset)}:
            return f"{size:,} bytes of {file} were overwritten, from byte {offset:,} on"
        case {"file": file, "of_them_changed": int(count)}:
            return f"{count:,} blocks of {file} got their earlier content back"
        case {"file": file, "what": what}:  # the form in which the simulator records it
            return f"{file} was corrupted ({what})"
    return None


def _as_mapping(value: Value) -> Mapping[str, Value]:
    return value if isinstance(value, dict) else {}
