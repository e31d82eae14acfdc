"""The loads that the runs of a hunt on real nodes have in turn."""

from __future__ import annotations

from typing import NamedTuple

from splitbrain.hunt.workload_turns import ACCUMULATING, CATCHING_UP, TRANSACTIONS


class RunLoad(NamedTuple):
    """By default it is light, which leaves room for more clusters."""

    mostly_writes: bool = False
    is_heavy: bool = False
    """It has the cluster's full rate."""
    has_one_key: bool = False
    """All clients use the same key at a time, so that they race."""
    lags_far: bool = False
    """A follower misses most of it."""
    is_single: bool = False
    """It is on a single node, whose losses no other repairs, and whose writes cost least."""
    is_gentle: bool = False
    """It has transactions, and no fault stops them: their races need many operations."""
    workloads: tuple[str, ...] = ()
    """Those that it prefers."""


LIGHT, _WRITES = RunLoad(), RunLoad(mostly_writes=True)
_HEAVY = _WRITES._replace(is_heavy=True)
_GENTLE = RunLoad(is_heavy=True, is_gentle=True, workloads=(TRANSACTIONS,))
_FAR = _HEAVY._replace(lags_far=True, workloads=CATCHING_UP)
_SINGLE = _HEAVY._replace(is_single=True, workloads=ACCUMULATING)
_IN_TURN = (
    *(LIGHT, _WRITES, _SINGLE, _WRITES, _GENTLE, _HEAVY, _SINGLE, _WRITES),
    *(LIGHT, _FAR, LIGHT, _SINGLE, _HEAVY, _WRITES, LIGHT, _FAR),
    *(_GENTLE, _WRITES, _SINGLE, _FAR, LIGHT, _HEAVY, LIGHT, _FAR),
)
SLOW_FAILOVER_S = 5.0


def load_of(number: int, failover_s: float) -> RunLoad:
    """Return that of a run, from 1. A slow system serves little, so its races come first."""
    if failover_s > SLOW_FAILOVER_S and number == 1:
        return RunLoad(is_heavy=True, has_one_key=True)
    return _IN_TURN[(number - 1) % len(_IN_TURN)]
