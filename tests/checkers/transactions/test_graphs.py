"""The graph of dependencies and the search for its cycles, against all paths of small graphs."""

import random
import sys
from itertools import permutations, product
from pathlib import Path

import numpy as np
import pytest

sys.path.insert(0, str(Path(__file__).parent.parent))

from timed_operations import OUTCOMES, at, draw_spans, end_of, evidence_of

from splitbrain.checkers.transactions import cycles, dependencies, levels, real_time
from splitbrain.checkers.transactions.cycles import ONWARD, PROCESS, REALTIME, RW, RWW, WR, WW
from splitbrain.checkers.transactions.serial_order import SerialOrder, Steps


def build(pairs, size):
    """Return a graph in which the proof of each edge is its index."""
    builder = cycles.GraphBuilder(size)
    for proof, (tail, head, kind) in enumerate(pairs):
        builder.add(kind, np.array([tail]), np.array([head]), proof)
    return builder.build()


def name_cycle(kinds):
    has_adjacent = any(kinds[n - 1] == kinds[n] == RW for n in range(len(kinds)))
    if kinds.count(RW) > 1:
        name = "G2-item" if has_adjacent else "G-nonadjacent-item"
    else:
        name = "G-single-item" if {RW, RWW} & {*kinds} else "G1c" if WR in kinds else "G0"
    return name + ("-realtime" if REALTIME in kinds else "-process" * (PROCESS in kinds))


def test_the_class_of_a_cycle_follows_from_the_kinds_of_its_edges():
    for size in (2, 4):
        for kinds in product((WW, WR, RW, RWW, PROCESS, REALTIME), repeat=size):
            cycle = cycles.Cycle(tuple(cycles.Step(n, kind, 0) for n, kind in enumerate(kinds)))
            assert cycle.name == name_cycle(kinds)


@pytest.mark.parametrize("first_seed", range(0, 60, 10))
def test_the_cycles_found_rule_out_the_same_levels_as_all_cycles(first_seed):
    for seed in range(first_seed, first_seed + 10):
        rng = random.Random(seed)
        some_kinds = [WW, WR, RW, RW, RW, rng.choice([PROCESS, REALTIME])]
        links = rng.sample([*permutations(range(5), 2)], 8)
        pairs = [(*link, rng.choice(some_kinds)) for link in links]
        kind = {(tail, head): kind for tail, head, kind in pairs}
        paths = (path for size in range(2, 6) for path in permutations(range(5), size))
        rounds = ([kind.get((path[n - 1], node)) for n, node in enumerate(path)] for path in paths)
        names = {name_cycle(kinds) for kinds in rounds if None not in kinds}
        found = cycles.find_cycles(build(pairs, 5))
        assert levels.find_ruled_out(it.name for it in found) == levels.find_ruled_out(names), seed
        for steps in (it.steps for it in found):
            for step, following in zip(steps, [*steps[1:], steps[0]], strict=True):
                assert pairs[step.proof] == (step.txn, following.txn, step.kind)


def test_eight_components_of_a_class_are_searched():
    pairs = [(n, n ^ 1, WW) for n in range(20)]
    assert len(cycles.find_cycles(build(pairs, 20))) == 8


@pytest.mark.parametrize("most_edges", [0, 1000])
def test_components_are_numbered_along_the_edges(most_edges, monkeypatch):
    monkeypatch.setattr(cycles, "_MAX_EDGES_WITHOUT_SCIPY", most_edges)
    monkeypatch.setattr(cycles, "give_back_memory", lambda: None)
    rng = random.Random(0)
    for _ in range(40):
        pairs = [(*rng.sample(range(7), 2), WW) for _ in range(rng.randint(1, 8))]
        label = cycles.number_components(build(pairs, 4))
        leads = np.eye(len(label), dtype=bool)
        for _, (tail, head, _) in product(range(7), pairs):
            leads[tail] |= leads[head]
        assert len(label) == 1 + max(3, *(max(it) for it in pairs))
        assert ((label[:, None] == label) == (leads & leads.T)).all()
        assert all(0 <= label[tail] <= label[head] for tail, head, _ in pairs)


def list_dependencies(edges):
    """Return (tail, head, kind, proof) of all edges, with those through auxiliary nodes joined."""
    rows = [
        *zip(
            *(it.tolist() for it in (edges.tail, edges.head, edges.kind, edges.proof)), strict=True
        )
    ]
    paths = [it for it in rows if it[2] != ONWARD]
    for tail, head, kind, _ in paths:  # the loop appends to this list
        if head >= edges.transactions:
            paths += [(tail, it[1], kind, it[3]) for it in rows if it[0] == head]
    return {it for it in paths if it[1] < edges.transactions}


@pytest.mark.parametrize("seed", range(20))
def test_readers_of_a_version_precede_those_that_replaced_it(seed):
    rng = random.Random(seed)
    reads, writes = (sorted(rng.sample([*product(range(3), range(5))], 8)) for _ in range(2))
    builder = cycles.GraphBuilder(5)
    builder.add_anti_dependencies(
        np.array(reads).T[::-1], np.array(writes).T[::-1], np.arange(8), 3
    )
    expected = set()
    for version, reader in reads:
        updaters = [txn for it, txn in writes if it == version and (it, txn) in reads]
        for proof, (replaced, writer) in enumerate(writes):
            if replaced != version or reader == writer:
                continue
            are_updaters = reader in updaters and writer in updaters
            if not are_updaters or abs(updaters.index(reader) - updaters.index(writer)) == 1:
                expected.add((reader, writer, RW, proof))
            if [reader] == updaters[-1:] and not are_updaters:
                expected.add((reader, writer, RWW, proof))
    assert list_dependencies(builder.build()) == expected


@pytest.mark.parametrize("seed", range(5))
def test_real_time_leads_from_each_success_to_all_that_began_after_it(seed):
    rng = random.Random(seed)
    rows = [at(*span, "txn", outcome=rng.choice(OUTCOMES)) for span in draw_spans(rng, 9)]
    history, builder = evidence_of(rows).history, cycles.GraphBuilder(9)
    builder.add_realtime(history, np.arange(9), np.flatnonzero(history.took_effect))
    pairs = [
        (a, b) for a, b in product(range(9), repeat=2) if end_of(rows[a]) < rows[b].invoke_index
    ]
    assert list_dependencies(builder.build()) == {(*it, REALTIME, cycles.NONE) for it in pairs}


@pytest.mark.parametrize("at_once", [1, 3, 1000])
def test_a_long_chain_of_overlapping_transactions_fits_real_time(at_once, monkeypatch):
    monkeypatch.setattr(real_time, "_AT_ONCE", at_once)
    history = evidence_of(at(n, 30 + n, "txn") for n in range(20)).history
    chain = np.arange(20, dtype=np.int32)[::-1]
    assert real_time.fits_real_time(history, [(chain[:-1], chain[1:])], 20)
    assert not real_time.fits_real_time(history, [(chain, np.roll(chain, -1))], 20)


def test_proofs_by_writes_differ_from_positions_and_from_no_proof():
    for entry in range(4):
        proof = int(dependencies.encode_write_proof(np.array(entry)))
        assert dependencies.decode_write_proof(proof) == entry
        assert dependencies.is_write_proof(proof)
        assert not dependencies.is_write_proof(entry + cycles.NONE)


def has_order(txns, left, state, failed):
    """Return whether some order of transactions, each (sources by key, keys written), exists."""
    if not left or (left, state) in failed:
        return not left
    failed.add((left, state))
    return any(
        has_order(
            txns,
            left - {n},
            tuple(n if k in txns[n][1] else it for k, it in enumerate(state)),
            failed,
        )
        for n in left
        if all(state[key] == source for key, source in txns[n][0].items())
    )


@pytest.mark.parametrize("first_seed", range(0, 400, 100))
def test_the_search_finds_an_order_or_steps_that_have_none(first_seed):
    size, keys = 8, range(3)
    for seed in range(first_seed, first_seed + 100):
        rng, txns, state = random.Random(seed), {}, [size] * 3
        for n in rng.sample(range(size), size):
            read, written = (rng.sample(keys, rng.randint(0, 2)) for _ in range(2))
            txns[n] = ({key: state[key] for key in read}, written)
            state = [n if key in written and rng.random() < 0.8 else state[key] for key in keys]
        values = [(key, size) for key in keys] + [(key, n) for n in txns for key in txns[n][1]]
        steps = Steps(
            begun=[0] * size + [-1],
            ended=[1] * size + [-1],
            predecessors=[*([*txns[n][0].values()] for n in range(size)), []],
            writes=[[at for at, it in enumerate(values) if it[1] == n] for n in range(size)] + [[]],
            key=[key for key, _ in values],
            writer=[n for _, n in values],
            readers=[[n for n in txns if txns[n][0].get(key) == by] for key, by in values],
        )
        stuck = SerialOrder(steps, 2000).find_refutation(range(size))
        among = frozenset(txns if stuck is None else stuck)
        kept = {
            n: ({k: by for k, by in txns[n][0].items() if by in {*among, size}}, txns[n][1])
            for n in among
        }
        assert has_order(kept, among, (size,) * 3, set()) is (stuck is None), seed
