"""Decides whether a fault gave a daemon a reason to exit, so that it deserves a second start.

A crash alone is no reason: a daemon must start after it. Nor is a second crash, or any other fault
that merely came at about the same time. The fault must have taken away something that this daemon
needs: its disk, clock, memory or membership, or, while it started, its time or its peers.
"""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping, Sequence

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife

_LASTING = (Effect.CHANGES_CLOCKS, Effect.CHANGES_MEMBERS, Effect.UNKNOWN)
"""A daemon may refuse to run even after these are healed."""
_WHILE_RUNNING = (Effect.DENIES_WRITES, Effect.SLOWS_PROCESS)
_WHILE_STARTING = (Effect.BREAKS_DNS, Effect.SLOWS_DISK, Effect.PAUSES_PROCESS)
_BETWEEN_PEERS = (Effect.CUTS_MESSAGES, Effect.DELAYS_MESSAGES, Effect.BREAKS_REQUESTS)
_OF_PEERS = tuple(effect for effect in Effect if effect is not Effect.PAUSES_THREADS)


def reason_to_exit(
    node: str,
    lives: Sequence[FaultLife],
    daemons: Mapping[str, int],
    start_s: float,
    exited: Collection[str] = (),
) -> str | None:
    """Return which fault may have made a daemon of this node exit, and how; None if none.

    daemons: how many each node has. start_s: how long a start takes.
    exited: the nodes on which other daemons have exited with a reason, and stayed down.
    """
    ends = [life for life in lives if node in life.hit(Effect.ENDS_PROCESS)]
    peers = {other for other, count in daemons.items() if count > (other == node)}
    since_ns = 0
    if node not in peers:  # each end was this daemon's, so only its last start has failed
        since_ns = max((end.begun_ns or 0 for end in ends if end.took_hold), default=0)
    ends = [end for end in ends if _healed_ns(end) >= since_ns]
    for life in lives:
        is_recent = _healed_ns(life) >= since_ns
        if node in life.hit(*_LASTING) or (is_recent and node in life.hit(*_WHILE_RUNNING)):
            return f"{life.id} hit its node"
        if any(_meets_start(life, end, start_s) for end in ends):
            if life.took_hold and node in life.hit(*_WHILE_STARTING):
                return f"{life.id} hit its node while it started"
            if peers & life.hit(*_OF_PEERS) or (peers and node in life.hit(*_BETWEEN_PEERS)):
                return f"{life.id} may have kept it from its peers"
        if peers & life.hit(Effect.ENDS_PROCESS) and any(
            _meets_start(end, life, start_s) for end in ends
        ):
            return f"{life.id} had ended its peers, which may still have been starting"
    if ends and (absent := peers.intersection(exited)):
        return f"its peer on {min(absent)} had exited too"
    return None


def _meets_start(life: FaultLife, end: FaultLife, start_s: float) -> bool:
    """Return whether a fault was there between a daemon's end and the time when it is ready."""
    if life.begun_ns is None:
        return False
    ready_ns = _healed_ns(end) + start_s * 1e9
    return life.begun_ns <= ready_ns and (end.begun_ns or 0) <= _healed_ns(life)


def _healed_ns(life: FaultLife) -> float:
    if life.healed_ns is not None:
        return life.healed_ns
    return (life.begun_ns or 0) if life.is_healed else math.inf
