"""Cycles of small random graphs are those that a search of all paths finds."""

from itertools import pairwise, permutations
from random import Random

import numpy as np
from scaling import scaled

from splitbrain.checkers.registers.causal_order.graphs import (
    Edges,
    find_cyclic_components,
    shortest_cycle,
)

NODES = 6


def test_components_have_the_edges_of_all_cycles_and_yield_their_cheapest():
    for seed in range(scaled(200)):
        rng = Random(seed)
        # Free edges lead forward, as those of a session do. A pair may have several edges.
        pairs = rng.choices([*permutations(range(NODES), 2)], k=rng.randint(4, 12))
        rows = [
            (tail, head, rng.choice([1, 2, 3, *[0, 0] * (tail < head)])) for tail, head in pairs
        ]
        cost = {(tail, head): it for tail, head, it in sorted(rows, reverse=True)}

        def weigh(cycle, cost=cost):
            steps = [cost[step] for step in pairwise([*cycle, cycle[0]])]
            return sum(steps), steps.count(0)

        cycles = [
            cycle
            for length in range(2, NODES + 1)
            for cycle in permutations(range(NODES), length)
            if cycle[0] == min(cycle) and cost.keys() >= {*pairwise([*cycle, cycle[0]])}
        ]
        tails, heads, costs = np.array(rows).T
        order = np.array(rng.sample(range(NODES), NODES))
        components = find_cyclic_components(Edges(tail=tails, head=heads, cost=costs), order)
        assert {step for it in components for step in zip(it.tail, it.head, strict=True)} == {
            step for cycle in cycles for step in pairwise([*cycle, cycle[0]])
        }, seed
        for component in components:
            least = min(weigh(cycle) for cycle in cycles if cycle[0] in component.tail)
            assert weigh(shortest_cycle(component)) == least, seed
