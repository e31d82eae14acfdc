"""Plans the runs of a hunt that fill the system with data.

The problem: with their default settings, storage libraries rotate a segment or flush a table after
4 to 256 MB, and merge once they have several. An ordinary run writes a few MB.

The method: some runs write large values to many keys, and end with a crash of all nodes, so that
the final reads verify the files. These runs alternate between two profiles. With
`FILLING_FIRST`, faults wait until most data is written. With `FILLING`, faults hit the large writes
from the start. The bytes planned here are an upper limit: `controller/fill_room.py` lowers them to
what the hosts have room for.
"""

from collections.abc import Collection
from dataclasses import replace

from msgspec import structs

from splitbrain.core.run import Plan
from splitbrain.core.scenario import AwaitWrites
from splitbrain.core.value_sizes.sizes import KIB, MIB
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.search.planner.profiles import FILLING, FILLING_FIRST, Profile
from splitbrain.search.planner.times import MAX_LOAD_SHARE_OF_HUNT

ON_ONE_NODE = (3, 5)
"""The first run that fills a single node, and the interval: the runs 3, 8, 13 and so on."""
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
    # A system sets `max_value_bytes` if its client can store long texts.
    supports_large_values = system.max_value_bytes is not None and not usual.plan.integer_values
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
        wanted_s = _choose_fill_duration_s(fill, most_bytes, plan.node_count)
        affordable_s = MAX_LOAD_SHARE_OF_HUNT * hunt_s
        load_s = max(load_s, min(wanted_s, affordable_s))

    # The rate is divided among the nodes: in 15 s, clients write 480 MiB to one, or 160 to three.
    filling_s = min(load_s, max(FILLING_FIRST_S))
    fill_bytes = int(filling_s * BYTES_PER_S / plan.node_count)
    if most_bytes:
        fill_bytes = min(fill_bytes, most_bytes)
    return replace(plan, time_limit_s=load_s, fill_bytes=fill_bytes)


def _choose_fill_duration_s(fill: int, most_bytes: int | None, node_count: int) -> float:
    """Return the next of `FILLING_FIRST_S`, or less if `most_bytes` are written sooner."""
    earlier_turns = fill // 2  # only the fills 1, 3, 5 and so on have `FILLING_FIRST`
    duration_s = FILLING_FIRST_S[earlier_turns % len(FILLING_FIRST_S)]
    if most_bytes is None:
        return duration_s
    return min(duration_s, most_bytes * node_count / BYTES_PER_S)


def delay_faults_until_filled(plan: Plan) -> Plan:
    """Return a plan whose first fault waits until most bytes are written."""
    if not plan.scenarios:
        return plan
    writes = round(CALM_SHARE * plan.fill_bytes / WRITE_BYTES)
    longest_wait_s = round(CALM_SHARE * plan.time_limit_s, 3)
    wait = AwaitWrites(writes, longest_wait_s)
    first, *others = plan.scenarios
    return replace(plan, scenarios=(structs.replace(first, steps=(wait, *first.steps)), *others))
