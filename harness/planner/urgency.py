"""Writes scenarios for the situations that are furthest behind their shares.

A situation's *weight* is its wanted share of all scenarios. The most *urgent* situation has the
fewest tries for its weight. `drafter.write` counts a try, and so makes a situation less urgent.

The argument `number` of a random draw only labels it, so that draws from one `rng` are independent.
"""

from __future__ import annotations

import heapq
import itertools
from collections.abc import Iterator, Sequence

from splitbrain.core.scenario import Scenario
from splitbrain.planner.drafter import Drafter
from splitbrain.planner.fault_kinds import DISK, POWER_CUT, FaultKind, select_simplest_kinds
from splitbrain.planner.run_context import RunContext
from splitbrain.planner.run_weights import CONSTANT_S
from splitbrain.planner.situations import Situation, State, Weighted, can_bring_about
from splitbrain.planner.trap_writer import is_write_under_load

LEAST_HEAD_START = 0.3
"""A random number between this and 1 is added to each count, so that runs differ. With a minimum of
0, short hunts would often begin with situations of low weight."""


def write_most_urgent(
    run: RunContext, drafter: Drafter, weighted: Weighted, count: int
) -> list[Scenario]:
    """Write `count` scenarios, the most urgent first. Without any situation, write none."""
    return [*itertools.islice(_write_by_urgency(run, drafter, weighted), count)]


def write_most_urgent_by_group(
    run: RunContext, drafter: Drafter, weighted: Weighted, count: int
) -> list[Scenario]:
    """Write `count` scenarios, taking the most urgent of each group of situations in turn."""
    groups = _split_into_groups(run, weighted)
    streams = [_write_by_urgency(run, drafter, group) for group in groups]
    round_robin = itertools.chain.from_iterable(zip(*streams, strict=True))
    return [*itertools.islice(round_robin, count)]


def _write_by_urgency(run: RunContext, drafter: Drafter, weighted: Weighted) -> Iterator[Scenario]:
    """Yield scenarios without end, each for the situation with the least count per weight."""
    situations = [*weighted]

    def make_heap_entry(index: int) -> tuple[float, int]:
        situation = situations[index]
        tries = drafter.tries.count(situation)
        head_start = run.rng.child(index).uniform(LEAST_HEAD_START, 1, number=tries)
        return (tries + head_start) / weighted[situation], index

    queue = sorted(map(make_heap_entry, range(len(situations))))
    while queue:
        _, index = queue[0]
        yield drafter.write(situations[index], _choose_kind(run, drafter, situations[index]))
        # Writing has counted another try, so the situation moves back in the queue.
        heapq.heapreplace(queue, make_heap_entry(index))


def _choose_kind(run: RunContext, drafter: Drafter, situation: Situation) -> FaultKind:
    """Return a kind that has not come yet; else the simplest or the rarest, by equal chance.

    The simplest kind, such as `kill` for a crash, is listed first. Long scenarios always use it.
    """
    kinds = [kind for kind in run.kinds if can_bring_about(kind, situation)]
    if situation.state is State.CHAIN:
        return select_simplest_kinds(kinds, situation.effect)[0]
    if situation.state in (State.FAR_BEHIND, State.IDLE, State.REPEATED, State.OVERLAPPING):
        return kinds[0]

    rarest = min(kinds, key=lambda kind: drafter.tries.by_kind[kind.name])
    if drafter.tries.by_kind[rarest.name] == 0:
        return rarest
    return run.rng.child("kind").choice((rarest, kinds[0]), number=drafter.scenario_count)


def _split_into_groups(run: RunContext, weighted: Weighted) -> Sequence[Weighted]:
    """Split the situations into groups that take turns. A cluster has only one group.

    On a single node, quick crashes form a group, so that the run does not only wait for rare
    file operations. If the system never has more nodes, disk errors form another.
    """
    if run.has_peers and not run.profile.uses_one_node:
        return (weighted,)
    disks = {key: weighted[key] for key in weighted if key.effect == DISK and not run.has_peers}
    quick = {key: weight for key, weight in weighted.items() if _is_quick_crash(run, key)}
    others = {key: weight for key, weight in weighted.items() if key not in disks | quick}
    return [group for group in (disks, quick, others) if group]


def _is_quick_crash(run: RunContext, situation: Situation) -> bool:
    """Return whether a situation is a plain power cut, or a crash at a very frequent write."""
    if situation.state is not State.AT_FILE:
        return situation.effect == POWER_CUT and situation.state is State.SERVING
    operation = run.list_file_operations(situation)[0]
    is_constant = run.times.estimate_interval_s(operation) <= CONSTANT_S
    return is_constant and is_write_under_load(operation, has_peers=run.has_peers)
