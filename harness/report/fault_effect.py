"""What a fault did to one node, in words."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.core.effects import EFFECTS, gravest
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.value import Value

NAMES_SHOWN = 4

_MORE_EXACTLY = {
    "stop": "was stopped",
    "restart": "was first killed",
    "file-crash": "was killed at a file operation",
    "file-power": "lost power at a file operation",
    "failpoint": "reached a failpoint",
}


def effect_on(fault: FaultLife, node: str) -> str:
    """Return what a fault did to a node that it hit, such as "was killed"."""
    detail = _field(fault.resolved, "detail")
    if cut_off := _cut_off(_field(detail, "grudge"), node):
        return cut_off
    daemon = _field(detail, "daemon")
    if isinstance(daemon, str):  # the other daemons of the node went on
        return f"had a {fault.kind} of its {daemon}"
    shape = f" ({fault.shape})" if fault.shape else ""
    effect = gravest([effect for effect in fault.effects if node in fault.hit(effect)])
    text = EFFECTS[effect].on_node.format(shape=shape)
    return _MORE_EXACTLY.get(fault.kind) or text or f"was hit by {fault.kind}"


def _cut_off(grudge: Value, node: str) -> str | None:
    """Describe which nodes a node could not reach. grudge: by victim, whose packets it drops."""
    if not isinstance(grudge, dict):
        return None
    deaf = _names(grudge.get(node))
    mute = {victim for victim, peers in grudge.items() if node in _names(peers)}
    if deaf & mute:
        return f"was cut off from {_listed(deaf & mute)}"
    if deaf:
        return f"no longer heard {_listed(deaf)}"
    return f"was no longer heard by {_listed(mute)}" if mute else None


def _listed(nodes: set[str]) -> str:
    if len(nodes) > NAMES_SHOWN:
        return f"{len(nodes)} nodes"
    *names, last = sorted(nodes)
    return f"{', '.join(names)} and {last}" if names else last


def _names(peers: Value) -> set[str]:
    return {str(peer) for peer in peers} if isinstance(peers, list) else set()


def _field(value: Value, name: str) -> Value:
    return value.get(name) if isinstance(value, Mapping) else None
