"""What a fault did to one node, in words."""

from __future__ import annotations

from collections.abc import Mapping

from splitbrain.core.fault_history import FaultLife
from splitbrain.core.value import Value

NAMES_SHOWN = 4

_EFFECTS = {
    "kill": "was killed",
    "pause": "was paused",
    "stop": "was stopped",
    "restart": "was first killed",
    "reboot": "was rebooted",
    "power": "lost power",
    "clock": "had its clock changed",
    "packets": "had its packets disturbed",
    "disk": "had a disk fault",
    "corruption": "had its data damaged",
    "dns": "had a DNS fault",
    "stress": "was under stress",
    "membership": "had a change of its membership",
    "upgrade": "was upgraded",
    "admin": "was given a command",
    "file-crash": "was killed at a file operation",
    "file-power": "lost power at a file operation",
    "reset": "had connections reset",
    "cancel": "had requests given up",
    "failpoint": "reached a failpoint",
    "wipe": "got an empty disk",
}
"""By the kind of fault. Of the others only the name is known."""
_SHAPED = frozenset({"clock", "packets", "disk", "corruption", "dns", "stress", "upgrade", "admin"})
"""Kinds whose shape says what they do; that of the others says how their nodes were chosen."""


def effect_on(fault: FaultLife, node: str) -> str:
    """Return what a fault did to a node that it hit, such as "was killed"."""
    detail = _field(fault.resolved, "detail")
    if fault.kind == "partition":
        return _cut_off(_field(detail, "grudge"), node) or "was hit by a partition"
    daemon = _field(detail, "daemon")
    if isinstance(daemon, str):  # the other daemons of the node went on
        return f"had a {fault.kind} of its {daemon}"
    effect = _EFFECTS.get(fault.kind)
    if effect is None:
        return f"was hit by {fault.kind}"
    return f"{effect} ({fault.shape})" if fault.kind in _SHAPED and fault.shape else effect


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
