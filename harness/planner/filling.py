"""Plans the runs of a hunt that fill the system with data.

The problem: with their default settings, storage libraries rotate a segment or flush a table after
4 to 256 MB, and merge once they have several. An ordinary run writes a few MB.

The method: some runs write large values to many keys, and end with a crash of all nodes, so that
the final reads verify the files. These runs alternate between two profiles. With
`FILLING_FIRST`, faults wait until most data is written. With `FILLING`, faults hit the large writes
from the start. The bytes planned here are an upper limit: `controller/fill_room.py` lowers them to
what the hosts have room for.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace

from msgspec import structs

from splitbrain.controller.experiment import Experiment
from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitWrites
from splitbrain.planner.profiles import FILLING, FILLING_FIRST, Profile
from splitbrain.planner.times import MAX_LOAD_SHARE_OF_HUNT
from splitbrain.values.sizes import KIB, MIB

ON_ONE_NODE = (3, 5)
"""The number of the first run that fills the system, and the interval between such runs."""
WITH_PEERS = (7, 12)
"""The corresponding numbers for a cluster, in which a hunt has much else to test."""
FILLING_FIRST_S = (15.0, 45.0)
"""Runs with `FILLING_FIRST` alternate between these durations. The longer one writes more
than 1 GiB."""
BYTES_PER_S = 32 * MIB
"""The rate at which one node is filled, at about 600 operations a second."""
WRITE_BYTES = 96 * KIB
"""The mean size of a written value."""
CALM_SHARE = 0.7
"""The share of the bytes that is written before the first fault, in at most this share of the time.
The remaining writes keep merges going during the faults."""


def can_fill(usual: Experiment) -> bool:
    """Return whether a hunt may fill this system.

    An attached system is never filled: the harness did not install it, and others may be using it.

    usual: the experiment of an ordinary run of the hunt.
    """
    system = usual.system
    kind = usual.cluster.cluster_kind
    if usual.cluster.is_attached or kind.is_simulated or kind.emulated:
        return False
    # A system sets `max_value_bytes` if its client can store long texts. `uses_old_keys` is false
    # only for an old edition of the load, which never returns to a key.
    supports_large_values = system.max_value_bytes is not None and usual.load.uses_old_keys
    return supports_large_values and system.max_fill_bytes != 0


def count_fills_until(number: int, *, has_peers: bool) -> int:
    """Return how many runs fill the system, up to and including the run with this number."""
    first, every = WITH_PEERS if has_peers else ON_ONE_NODE
    return (number - first) // every + 1


def choose_fill_profile(fill: int) -> Profile:
    """Return the profile of the nth run that fills, counted from 1."""
    return FILLING_FIRST if fill % 2 else FILLING


def with_fill_size_and_time(
    plan: Plan, fill: int, most_bytes: int | None, fixed: Collection[str], hunt_s: float
) -> Plan:
    """Return the plan of the nth run that fills, with its bytes and the time that they need.

    fill: that n, counted from 1. most_bytes: the system's limit; None if it has none.
    fixed: the fields of the plan that must not change. hunt_s: the length of the hunt.
    """
    load_s = plan.time_limit_s
    if choose_fill_profile(fill).fills_first and "time_limit_s" not in fixed:
        # Only fills 1, 3, 5 and so on get here, and they alternate between the lengths.
        wanted_s = FILLING_FIRST_S[fill // 2 % len(FILLING_FIRST_S)]
        if most_bytes is not None:
            wanted_s = min(wanted_s, most_bytes * plan.node_count / BYTES_PER_S)
        load_s = max(load_s, min(wanted_s, MAX_LOAD_SHARE_OF_HUNT * hunt_s))
    wanted_bytes = int(min(load_s, max(FILLING_FIRST_S)) * BYTES_PER_S / plan.node_count)
    return replace(
        plan, time_limit_s=load_s, fill_bytes=min(wanted_bytes, most_bytes or wanted_bytes)
    )


def delay_faults_until_filled(plan: Plan) -> Plan:
    """Return a plan whose first fault waits until most bytes are written."""
    if not plan.scenarios:
        return plan
    writes = round(CALM_SHARE * plan.fill_bytes / WRITE_BYTES)
    wait = AwaitWrites(writes, round(CALM_SHARE * plan.time_limit_s, 3))
    first, *others = plan.scenarios
    return replace(plan, scenarios=(structs.replace(first, steps=(wait, *first.steps)), *others))
