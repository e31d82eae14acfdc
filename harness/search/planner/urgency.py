"""Writes scenarios for the situations that are furthest behind their shares.

A hunt should try each situation, such as a crash of a newly elected leader, in proportion to its
*weight*. `Weighted` maps situations to their weights. The most *urgent* one has the fewest tries
for its weight: 3 tries at weight 4 come before 1 try at weight 1. `drafter.write` writes a scenario
and counts the try, which makes its situation less urgent.

The argument `number` of a random draw only labels it, so that draws from one `rng` are independent.
"""

import heapq
import itertools
from collections.abc import Callable, Iterator, Sequence

from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.drafter import Drafter
from splitbrain.search.planner.fault_kinds import DISK, POWER_CUT, FaultKind, select_simplest_kinds
from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.situations import Situation, State, Weighted, can_bring_about

LEAST_HEAD_START = 0.3
"""A random number between this and 1 is added to each count, so that runs differ. With a minimum of
0, short hunts would often begin with situations of low weight."""

_STATES_WITH_LONG_SCENARIOS = (
    State.FAR_BEHIND,  # a node misses thousands of writes
    State.IDLE,  # no client reaches a node for a long time
    State.REPEATED,  # a node crashes each time the system serves again
    State.OVERLAPPING,  # crashes, pauses and network faults overlap
)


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
    """Choose the kind of fault for a situation, which names only an effect such as a crash.

    Long scenarios use the simplest kind, such as `kill`, which is listed first. Others use a kind
    that was never tried, or else the simplest or the least tried one, by equal chance.
    """
    kinds = [kind for kind in run.kinds if can_bring_about(kind, situation)]
    if situation.state is State.CHAIN:
        # Several leaders must fail in a row, so the kind must hit a chosen node at once.
        return select_simplest_kinds(kinds, situation.effect)[0]
    if situation.state in _STATES_WITH_LONG_SCENARIOS:
        return kinds[0]

    rarest = min(kinds, key=lambda kind: drafter.tries.by_kind[kind.name])
    if drafter.tries.by_kind[rarest.name] == 0:
        return rarest
    return run.rng.child("kind").choice((rarest, kinds[0]), number=drafter.scenario_count)


def _split_into_groups(run: RunContext, weighted: Weighted) -> Sequence[Weighted]:
    """Split the situations into groups that take turns. A cluster has only one group.

    On a single node, plain power cuts form a group, since they are quick. If the system never has
    more nodes, disk errors form another.
    """
    is_always_single = not run.has_peers
    if not (is_always_single or run.profile.uses_one_node):
        return (weighted,)

    def select(is_wanted: Callable[[Situation], bool]) -> dict[Situation, float]:
        return {situation: weighted[situation] for situation in weighted if is_wanted(situation)}

    disks = select(lambda situation: is_always_single and situation.effect == DISK)
    quick = select(lambda it: it.effect == POWER_CUT and it.state is State.SERVING)
    others = select(lambda situation: situation not in disks | quick)
    return [group for group in (disks, quick, others) if group]
