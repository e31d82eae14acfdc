"""Decides whether a fault gave a daemon a reason to exit, so that it deserves a second start.

A daemon must be able to start after being killed, even repeatedly, so a kill does not excuse a
later exit. A fault excuses an exit only if it took away something that the daemon needs: its disk,
clock, memory or membership. While the daemon is starting, a fault that delays it or keeps it from
its peers also counts.

For example, n1 is killed, and is restarted while a partition cuts it off. If its daemon then exits,
the partition is a reason, since the daemon may need its peers in order to start.

A *kill* is any fault that ends a process. `fault.hit(*effects)` returns the nodes on which a fault
had any of these effects.
"""

import math
from collections.abc import Collection, Mapping, Sequence

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife

_LASTING = (Effect.CHANGES_CLOCKS, Effect.CHANGES_MEMBERS, Effect.UNKNOWN)
"""A daemon may refuse to run even after these are healed."""
_WHILE_RUNNING = (Effect.DENIES_WRITES, Effect.SLOWS_PROCESS)
"""These effects on its node can make a daemon exit at any time while they last."""
_WHILE_STARTING = (Effect.BREAKS_DNS, Effect.SLOWS_DISK, Effect.PAUSES_PROCESS)
"""These effects on its node can only make the start of a daemon fail."""
_BETWEEN_PEERS = (Effect.CUTS_MESSAGES, Effect.DELAYS_MESSAGES, Effect.BREAKS_REQUESTS)
"""These effects on its own node can keep a starting daemon from reaching its peers."""
_ON_PEERS = tuple(effect for effect in Effect if effect is not Effect.PAUSES_THREADS)
"""These effects on the node of a peer can keep that peer from answering a starting daemon."""


def find_reason_to_exit(
    node: str,
    lives: Sequence[FaultLife],
    daemons: Mapping[str, int],
    start_s: float,
    exited: Collection[str] = (),
) -> str | None:
    """Return which fault may have made a daemon of this node exit, and how; None if none.

    lives: the faults of the run.
    daemons: the number of daemons on each node.
    start_s: how long a daemon takes to start.
    exited: the nodes on which other daemons have exited with a reason, and stayed down.
    """
    peers = _find_peers(node, daemons)
    all_kills = [fault for fault in lives if node in fault.hit(Effect.ENDS_PROCESS)]

    # Faults record which node they hit, but this function needs to know about one daemon. If the
    # node has only one, the last kill restarted it, so faults that were over by then are ignored
    # (except for `_LASTING` effects). If the node has several, the last kill may have hit another
    # daemon, so the faults of the whole run are considered.
    is_only_daemon = daemons.get(node, 0) <= 1
    since_ns = _find_last_kill_ns(all_kills) if is_only_daemon else 0
    kills = [kill for kill in all_kills if _find_end_ns(kill) >= since_ns]

    for fault in lives:
        if _can_end_running_daemon(fault, node, since_ns):
            return f"{fault.id} hit its node"

        if any(_overlaps_restart(fault, kill, start_s) for kill in kills):
            if fault.took_hold and node in fault.hit(*_WHILE_STARTING):
                return f"{fault.id} hit its node while it started"
            if _can_keep_from_peers(fault, node, peers):
                return f"{fault.id} may have kept it from its peers"

        killed_peers = peers & fault.hit(Effect.ENDS_PROCESS)
        if killed_peers and _was_killed_while_peers_restarted(kills, fault, start_s):
            return f"{fault.id} had ended its peers, which may still have been starting"

    exited_peers = peers.intersection(exited)
    if kills and exited_peers:
        return f"its peer on {min(exited_peers)} had exited too"
    return None


def _find_peers(node: str, daemon_counts: Mapping[str, int]) -> set[str]:
    """Return the nodes on which other daemons run. That includes this node if it has several."""
    peers = {other for other, count in daemon_counts.items() if other != node and count > 0}
    if daemon_counts.get(node, 0) > 1:
        peers.add(node)
    return peers


def _find_last_kill_ns(kills: Sequence[FaultLife]) -> int:
    """Return when the last kill that took hold began; 0 if there is none."""
    return max((kill.begun_ns or 0 for kill in kills if kill.took_hold), default=0)


def _can_end_running_daemon(fault: FaultLife, node: str, since_ns: int) -> bool:
    if node in fault.hit(*_LASTING):
        return True
    return node in fault.hit(*_WHILE_RUNNING) and _find_end_ns(fault) >= since_ns


def _can_keep_from_peers(fault: FaultLife, node: str, peers: set[str]) -> bool:
    if not peers:
        return False
    return bool(peers & fault.hit(*_ON_PEERS)) or node in fault.hit(*_BETWEEN_PEERS)


def _was_killed_while_peers_restarted(
    kills: Sequence[FaultLife], kill_of_peers: FaultLife, start_s: float
) -> bool:
    return any(_overlaps_restart(kill, kill_of_peers, start_s) for kill in kills)


def _overlaps_restart(fault: FaultLife, kill: FaultLife, start_s: float) -> bool:
    """Return whether `fault` overlaps the time in which `kill` kept a daemon down or starting.

    That time ends `start_s` after the kill was healed.
    """
    if fault.begun_ns is None:
        return False
    ready_ns = _find_end_ns(kill) + start_s * 1e9
    return fault.begun_ns <= ready_ns and (kill.begun_ns or 0) <= _find_end_ns(fault)


def _find_end_ns(fault: FaultLife) -> float:
    """Return when a fault was over; infinity if it never was."""
    if fault.healed_ns is not None:
        return fault.healed_ns
    # No healing was recorded. If the fault left nothing to heal, it counts as having no duration.
    return (fault.begun_ns or 0) if fault.is_healed else math.inf
