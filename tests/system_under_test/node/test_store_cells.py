"""Cells against a deliberately dumb model: sets of writes, and which replica knows which.

The model keeps for every replica the set of all writes it ever received, directly or by exchange,
each with the set of writes that its writer had read. A version is current when no write that the
replica received had read it. No clocks, no dots.
"""

from dataclasses import dataclass, field

import hypothesis.strategies as st
from hypothesis import given, settings
from scaling import scaled

from splitbrain.system_under_test.reference.node.store.cell import (
    EMPTY,
    Cell,
    Version,
    in_order,
    merge_newest,
    merge_siblings,
)
from splitbrain.system_under_test.reference.node.store.clocks import (
    NOTHING,
    Seen,
    is_covered,
    merge_clocks,
)

REPLICAS, SESSIONS = 3, 3

STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("read"), st.integers(0, SESSIONS - 1), st.integers(0, REPLICAS - 1)),
        st.tuples(st.just("write"), st.integers(0, SESSIONS - 1), st.integers(0, REPLICAS - 1)),
        st.tuples(st.just("blind"), st.integers(0, SESSIONS - 1), st.integers(0, REPLICAS - 1)),
        st.tuples(st.just("sync"), st.integers(0, REPLICAS - 1), st.integers(0, REPLICAS - 1)),
    ),
    max_size=25,
)


@dataclass
class SimulatedCluster:
    """Both sides: cells and contexts as the store has them, sets of writes as the model has."""

    cells: list[Cell] = field(default_factory=lambda: [EMPTY] * REPLICAS)
    contexts: list[Seen] = field(default_factory=lambda: [NOTHING] * SESSIONS)
    received: list[set[int]] = field(default_factory=lambda: [set() for _ in range(REPLICAS)])
    read: list[set[int]] = field(default_factory=lambda: [set() for _ in range(SESSIONS)])
    had_read: dict[int, set[int]] = field(default_factory=dict)

    def current(self, replica: int) -> set[int]:
        """Return the writes of the model that no received write had read."""
        received = self.received[replica]
        return {w for w in received if not any(w in self.had_read[other] for other in received)}

    def step(self, kind: str, one: int, replica: int) -> None:
        if kind == "sync":
            whole = merge_siblings(self.cells[one], self.cells[replica])
            self.cells[one] = self.cells[replica] = whole
            self.received[one] = self.received[replica] = (
                self.received[one] | self.received[replica]
            )
        elif kind == "read":
            self.contexts[one] = self.cells[replica].seen
            self.read[one] = set(self.received[replica])
        else:
            self.write(one, replica, blind=kind == "blind")

    def write(self, session: int, replica: int, *, blind: bool) -> None:
        number = len(self.had_read) + 1
        seen = NOTHING if blind else self.contexts[session]
        version = Version(dot=(f"r{replica}", number), stamp=0, context=seen)
        base = self.cells[replica]
        kept = [v for v in base.versions if not seen.covers(v.dot)]
        new = base.seen.union(seen).up_to(version.dot)
        self.cells[replica] = Cell(in_order([*kept, version]), new)
        self.had_read[number] = set() if blind else set(self.read[session])
        # Whoever had read a write overwrites it, and what that had overwritten.
        self.received[replica] = self.received[replica] | {number} | self.had_read[number]
        self.contexts[session] = seen.with_dot(version.dot)
        self.read[session] = self.had_read[number] | {number}


@settings(max_examples=scaled(300), deadline=None)
@given(STEPS)
def test_siblings_are_the_writes_that_no_writer_had_read(steps) -> None:
    world = SimulatedCluster()
    for step in steps:
        world.step(*step)
        for replica, cell in enumerate(world.cells):
            assert {v.dot[1] for v in cell.versions} == world.current(replica)
            assert all(cell.seen.covers(v.dot) for v in cell.versions)


@settings(max_examples=scaled(200), deadline=None)
@given(STEPS, st.integers(0, 2), st.integers(0, 2), st.integers(0, 2))
def test_merging_cells_is_a_lattice(steps, i, j, k) -> None:
    world = SimulatedCluster()
    for step in steps:
        world.step(*step)
    a, b, c = world.cells[i], world.cells[j], world.cells[k]
    for join in (merge_siblings, merge_newest):
        once = join(EMPTY, a)
        assert join(once, once) == once
        assert join(a, b) == join(b, a)
        assert join(join(a, b), c) == join(a, join(b, c))
    assert Cell.from_json(a.to_json()) == a


def test_two_blind_writes_at_one_replica_are_both_kept() -> None:
    world = SimulatedCluster()
    for step in [("blind", 0, 0), ("blind", 1, 0), ("sync", 0, 1)]:
        world.step(*step)
    assert len(world.cells[1].versions) == 2


def test_an_old_replica_does_not_bring_a_sibling_back() -> None:
    world = SimulatedCluster()
    for step in [("blind", 0, 0), ("sync", 0, 1), ("read", 1, 0), ("write", 1, 0), ("sync", 1, 0)]:
        world.step(*step)
    assert [v.dot for v in world.cells[1].versions] == [("r0", 2)]


CLOCKS = st.dictionaries(st.sampled_from("abc"), st.integers(0, 3))


@given(CLOCKS, CLOCKS)
def test_vector_clocks_compare_as_maps_in_which_absent_is_zero(one, other) -> None:
    full = [[clock.get(actor, 0) for actor in "abc"] for clock in (one, other)]
    assert is_covered(one, other) == all(x <= y for x, y in zip(*full, strict=True))
    both = merge_clocks(one, other)
    assert [both.get(actor, 0) for actor in "abc"] == list(map(max, *full, strict=False))


DOTS = st.frozensets(st.tuples(st.sampled_from("abc"), st.integers(1, 4)))


@given(CLOCKS, DOTS, CLOCKS, DOTS)
def test_seen_equals_a_set_of_dots(clock, dots, other_clock, other_dots) -> None:
    one = NOTHING.union(Seen(clock, dots))
    other = NOTHING.union(Seen(other_clock, other_dots))

    def members(seen: Seen) -> set[tuple[str, int]]:
        return {(actor, n) for actor in "abc" for n in range(1, 6) if seen.covers((actor, n))}

    assert members(one.union(other)) == members(one) | members(other)
