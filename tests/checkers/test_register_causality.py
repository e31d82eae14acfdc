"""The parts of the register checkers with sessions agree with literal definitions."""

from collections import Counter
from dataclasses import replace
from itertools import combinations, pairwise, product
from random import Random

import numpy as np
import pytest
from register_histories import begin, end, histories, is_setter, one_by_one, seen, written
from scaling import scaled

from splitbrain.checkers.registers import seen_sessions
from splitbrain.checkers.registers.causal_order import (
    ancestry,
    bad_patterns,
    causal_past,
    clocks,
    program_order,
    reads_from,
    write_index,
)
from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.registers.causal_order.reads_from import INITIAL, NO_SOURCE, match_reads
from splitbrain.checkers.registers.known_writes import KnownWrites
from splitbrain.checkers.registers.register_checker import RegisterHistory
from splitbrain.checkers.registers.register_keys import RegisterKeys
from splitbrain.checkers.registers.total_order import search, single_key
from splitbrain.checkers.registers.version_order import verify_versions
from splitbrain.checkers.shared.findings import AnomalyCollector
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome

pytestmark = [pytest.mark.thorough, pytest.mark.filterwarnings("error")]


def match_literally(rows):
    """Return the possible origins of what each row read, and the rows that certainly happened."""
    origins = {
        at: [INITIAL] * (seen(it) is None)
        + [
            row
            for row, other in enumerate(rows)
            if is_setter(other) and (other.key, written(other)) == (it.key, seen(it))
        ]
        for at, it in enumerate(rows)
        if it.f != "write" and (it.took_effect or is_setter(it))
    }

    def is_cyclic(at):
        for _ in rows:
            if len(origins.get(at, ())) != 1 or origins[at] == [at]:
                return False
            (at,) = origins[at]
        return True

    unfounded = [
        at for at in origins if origins[at] == [at] or (is_setter(rows[at]) and is_cyclic(at))
    ]
    origins |= {at: [] for at in unfounded}
    certain = {at for at, it in enumerate(rows) if it.took_effect}
    for _ in rows:
        certain |= {origins[at][0] for at in certain if len(origins.get(at, ())) == 1}
    return {at: origins[at] for at in origins if at in certain}, certain - {INITIAL}


@pytest.mark.parametrize("is_unique", [True, False])
@pytest.mark.parametrize("table", ["of pairs", "of values", "renumbered"])
def test_each_read_is_matched_to_the_only_origin_of_its_value(monkeypatch, is_unique, table):
    find_writers = reads_from._find_writers

    def find_in_table(candidates, *others):
        """Values have a loose upper bound, which decides the kind of the table."""
        limit = {"of pairs": 0, "of values": 900, "renumbered": 5000}[table]
        return find_writers(
            replace(candidates, value_limit=candidates.value_limit + limit), *others
        )

    monkeypatch.setattr(reads_from, "_find_writers", find_in_table)
    for rows in histories(50, 24, is_unique=is_unique, wild=[0, 0.5]):
        accesses = match_reads(History.of(rows), None)
        origins, certain = match_literally(rows)
        source = {at: found[0] for at, found in origins.items() if len(found) == 1}
        entries = [at for at in sorted(certain) if is_setter(rows[at]) or at in source]
        number = {INITIAL: INITIAL, None: NO_SOURCE} | {at: n for n, at in enumerate(entries)}
        assert accesses.row.tolist() == entries
        assert accesses.source.tolist() == [number[source.get(at)] for at in entries]
        assert accesses.ambiguous.tolist() == [at for at in origins if len(origins[at]) > 1]
        assert accesses.session_count == len({rows[at].session for at in entries})

        def find_attempt(read, rows=rows):
            attempts = (
                row
                for row, it in enumerate(rows)
                if it.f != "read"
                and not it.may_take_effect
                and (it.key, written(it)) == (read.key, seen(read))
                and begin(it) < read.complete_index
            )
            return next(attempts, -1)

        unwritten = [(at, find_attempt(rows[at])) for at in origins if not origins[at]]
        assert [*accesses.thin_air] == unwritten
        unused = Counter(name_unused(it) for at, it in enumerate(rows) if at not in certain)
        assert accesses.unused == unused


@pytest.mark.parametrize("result", [None, True, False, 1, "a", [1]])
def test_a_refused_compare_and_set_is_a_read_if_it_returned_a_value(result):
    write, refused = one_by_one(("write", result), ("cas", [7, 8]))
    accesses = match_reads(History.of([write, replace(refused, applied=False, result=result)]), 0)
    is_read = not isinstance(result, bool | None)
    assert accesses.source.tolist() == [NO_SOURCE] + [0] * is_read
    assert accesses.unused == ({} if is_read else {"refused compare-and-sets": 1})


def name_unused(operation):
    if operation.outcome is Outcome.INFO:
        return f"{'reads' if operation.f == 'read' else 'unseen operations'} of unknown outcome"
    refused = "refused compare-and-sets" if operation.f == "cas" else f"refused {operation.f}s"
    return "failed" if operation.outcome is Outcome.FAIL else refused


def test_only_sessions_whose_operations_overlap_are_split_by_process():
    rng = Random(0)
    for drawn in histories(150, 8):
        rows = [replace(it, session=rng.randrange(4)) for it in drawn]
        accesses = match_reads(History.of(rows), None)
        entries = [rows[row] for row in accesses.row]
        split = {
            one.session
            for one, other in combinations(entries, 2)
            if one.session == other.session and begin(other) < end(one) < np.inf
        }
        names = [(it.session, it.process if it.session in split else -1) for it in entries]
        assert accesses.session.tolist() == [sorted({*names}).index(name) for name in names]
        assert accesses.has_split_session == bool(split)


class Causality:
    """A history with its causal order. `before` and `in_session` list what precedes each entry."""

    def __init__(self, rows):
        history = History.of(rows)
        self.accesses = accesses = match_reads(history, None)
        self.past = Past(accesses)
        self.case = RegisterHistory(
            accesses=accesses,
            initial=None,
            phrases=Phrases(),
            registers=RegisterKeys(history=history, original=history),
        )
        self.entries = entries = [rows[row] for row in accesses.row]
        self.source = {int(at): int(accesses.source[at]) for at in np.flatnonzero(accesses.reads)}
        self.in_session = [
            [
                n
                for n, it in enumerate(entries[:at])
                if it.session == last.session and it.took_effect
            ]
            for at, last in enumerate(entries)
        ]
        self.before = [
            {*earlier, self.source.get(at, INITIAL)} - {INITIAL}
            for at, earlier in enumerate(self.in_session)
        ]
        for middle, earlier in product(range(len(entries)), self.before):
            if middle in earlier:
                earlier |= self.before[middle]
        self.is_cyclic = any(at in earlier for at, earlier in enumerate(self.before))

    def writes_of(self, entry):
        key = self.entries[entry].key
        return [at for at, it in enumerate(self.entries) if is_setter(it) and it.key == key]

    def is_newer(self, write, source):
        return source == INITIAL or source in self.before[write]

    def list_missed(self, read):
        source = self.source[read]
        known = set() if source == INITIAL else {source, *self.before[source]}
        return [write for write in self.writes_of(read) if write in self.before[read] - known]


def acyclic(examples, size=20, **options):
    cases = map(Causality, histories(examples, size, **{"stale": [0.3, 0.7], **options}))
    return (it for it in cases if it.source and not it.is_cyclic)


def test_clocks_and_paths_are_those_of_the_transitive_closure():
    for it in map(Causality, histories(80, 16, wild=[0, 0.4])):
        past = it.past
        assert past.previous.tolist() == [max(earlier, default=-1) for earlier in it.in_session]
        assert past.program.position.tolist() == [*map(len, it.in_session)]
        assert bool(len(past.clocks.cyclic)) == past.ancestry.is_cyclic == it.is_cyclic
        if it.is_cyclic or not it.entries:
            continue
        pairs = [*product(range(len(it.entries)), repeat=2)]
        expected = [earlier in it.before[later] for later, earlier in pairs]
        assert past.clocks.follows(*np.array(pairs).T).tolist() == expected
        assert past.ancestry.follows(*np.array(pairs).T).tolist() == expected
        for last, earlier in enumerate(it.before):
            assert {*np.flatnonzero(bad_patterns._mask_causal_past(past, last))} == {*earlier, last}
            in_session = np.flatnonzero(bad_patterns._mask_session_up_to(past, last))
            assert in_session.tolist() == [*it.in_session[last], last]
        for (later, earlier), follows in zip(pairs, expected, strict=True):
            path = past.find_path(earlier, later)
            assert path[:1] + path[-1:] == [earlier, later] * follows
            for one, other in pairwise(path):
                assert one in (*it.in_session[other], it.source.get(other))


def test_a_step_in_a_session_is_free_and_one_to_a_reader_costs_1():
    for it in acyclic(30):
        graph = it.past.build_graph()
        expected = [(before[-1], at, 0) for at, before in enumerate(it.in_session) if before]
        expected += [(source, read, 1) for read, source in it.source.items() if source != INITIAL]
        assert sorted(zip(graph.tail, graph.head, graph.cost, strict=True)) == sorted(expected)


def test_bits_are_freed_after_their_last_successor_unless_they_are_of_a_write():
    carries_bits = np.array([True, True, True, False, True, True])
    tails, heads, writes = np.array([0, 1, 1]), np.array([1, 2, 5]), np.array([0])
    slots, after = ancestry._plan_freeing(carries_bits, tails, heads, writes)
    assert [*zip(slots[:4], after[:4], strict=True)] == [(2, 2), (4, 4), (1, 5), (5, 5)]
    assert min(after[4:]) >= len(carries_bits) + ancestry.BITS


def test_a_query_looks_further_back_once_a_skipped_write_may_follow_its_source():
    """Concurrent writes precede two reads, which returned two of them."""
    for writes in range(2, 7):
        nodes = np.arange(writes + 2)
        edges = np.tile(nodes[:writes], 2), np.repeat(nodes[writes:], writes)
        key = np.zeros_like(nodes)
        for first, second in combinations(range(writes), 2):
            missed = ancestry.Ancestry(edges, nodes).find_missed(
                (nodes[:writes], key[:writes]), (nodes[writes:], key[:2]), np.array([first, second])
            )
            assert {(0, second), (1, first)} <= {*zip(*missed, strict=True)}


def test_an_edge_is_useful_unless_an_earlier_one_between_its_sessions_implies_it():
    for it in acyclic(40, 36):
        program = it.past.program
        edges = [*zip(*it.past.edges, strict=True)]
        attached = [edge for edge in edges if not program.detached[[*edge]].any()]
        useful = [
            edge not in attached
            or not any(
                (program.session[[*other]] == program.session[[*edge]]).all()
                and other[1] >= edge[1]
                for other in attached[: attached.index(edge)]
            )
            for edge in edges
        ]
        assert clocks._find_useful_edges(program, *it.past.edges).tolist() == useful


def test_clocks_grow_with_unordered_timeouts_and_stop_at_their_limit(monkeypatch):
    none = np.zeros(0, np.int64)
    program = program_order.build_program(np.zeros(31, np.int64), np.ones(31, np.bool_))
    assert clocks.compute_clocks(program, none, none, np.arange(31)).chain_count == 31

    # Timeouts that each saw the one before share a chain.
    chained = clocks.compute_clocks(program, np.arange(1, 30), np.arange(29), np.arange(31))
    assert chained.chain_count == 2

    program = program_order.build_program(np.arange(5), np.zeros(5, np.bool_))
    arguments = program, np.array([1, 2]), np.array([0, 0]), np.arange(5)
    size = clocks.compute_clocks(*arguments).rows.nbytes
    monkeypatch.setattr(clocks, "CLOCK_LIMIT_BYTES", size)
    clocks.compute_clocks(*arguments)
    monkeypatch.setattr(clocks, "CLOCK_LIMIT_BYTES", size - 1)
    with pytest.raises(clocks.ClocksTooLarge, match=r"5 sessions need 0\.0 GB"):
        clocks.compute_clocks(*arguments)


@pytest.mark.parametrize(("sessions", "timeouts"), [(64, 0), (65, 0), (60, 4), (60, 5), (3, 62)])
def test_clocks_are_too_wide_beyond_64_sessions_and_timeouts(sessions, timeouts):
    session = np.array([0] * timeouts + [*range(sessions)])
    program = program_order.build_program(session, np.arange(len(session)) < timeouts)
    assert program.has_many_chains == (sessions + timeouts > 64)


@pytest.mark.parametrize("bits", [None, 2, 3])
def test_stale_reads_are_counted_and_the_shortest_proofs_are_shown(monkeypatch, bits):
    monkeypatch.setattr(write_index, "_READS_AT_ONCE", 3)
    if bits:
        monkeypatch.setattr(ancestry, "BITS", bits)
        monkeypatch.setattr(program_order, "WIDE", 0)
    for it in acyclic(50, 40):
        missed = it.past.find_missed()
        pairs = [*zip(missed.read.tolist(), missed.write.tolist(), strict=True)]
        assert len(pairs) == len({*pairs})
        assert all(write in it.list_missed(read) for read, write in pairs)
        concurrent = [(r, w) for r, w in pairs if not it.is_newer(w, it.source[r])]
        assert [*zip(*missed.concurrent, strict=True)] == concurrent

        stale = [
            read
            for read, source in it.source.items()
            if any(it.is_newer(write, source) for write in it.list_missed(read))
        ]
        findings = AnomalyCollector()
        assert (bad_patterns.check_causal_order(it.case, it.past, findings) is None) == bool(stale)
        names = {True: "write-co-init-read", False: "write-co-read"}
        assert findings.counts == Counter(names[it.source[read] == INITIAL] for read in stale)
        for name, count in findings.counts.items():
            shown = [anomaly for anomaly in findings.anomalies if anomaly.name == name]
            assert len(shown) == min(count, 3)
            if all(entry.took_effect for entry in it.entries):
                sizes = [len(anomaly.operations) for anomaly in shown]
                assert sizes == sorted(sizes)


def test_a_derived_edge_is_proved_by_the_shortest_path_to_the_earliest_read():
    for it in acyclic(60, 60, keys=1, functions=("read", "read", "write")):
        read, write = it.past.find_missed().concurrent
        for before, after in {*zip(write.tolist(), it.accesses.source[read].tolist(), strict=True)}:
            readers = sorted(r for r in read[write == before].tolist() if it.source[r] == after)
            shortest = min((it.past.find_path(before, reader) for reader in readers), key=len)
            assert (
                bad_patterns._find_shortest_proof(it.case, it.past, before, after, (read, write))
                == shortest
            )


def test_causal_memory_examines_the_ends_of_sessions_that_missed_a_write():
    rng = Random(0)
    for it in acyclic(100, 30, functions=("write", "cas", "cas", "read")):
        readers = sorted(rng.sample([*it.source], min(len(it.source), 2)))
        session, detached = it.accesses.session, it.past.program.detached
        sessions = {session[read] for read in readers if not detached[read]}
        ends = [max(np.flatnonzero(session == number)) for number in sorted(sessions)]
        branches = [
            r for r in it.source if detached[r] and (r in readers or session[r] in sessions)
        ]
        found = bad_patterns._find_last_entries(it.case, it.past, np.array(readers))
        assert [*found] == ends + branches


def test_the_closest_pairs_are_picked_within_the_limits_but_enough_for_a_report(monkeypatch):
    monkeypatch.setattr(causal_past, "_MAX_CANDIDATES", 6)
    monkeypatch.setattr(causal_past, "_MAX_SPANNED_ENTRIES", 20)
    for seed in range(scaled(100)):
        earlier, later = np.random.default_rng(seed).integers(3 + seed % 40, size=(2, 9))
        distance = abs(earlier - later)
        closest = sorted(range(9), key=distance.__getitem__)[:6]
        while len(closest) > 3 and sum(distance[closest]) >= 20:
            closest.pop()
        assert causal_past.pick_closest_pairs(earlier, later) == sorted(closest)


@pytest.mark.parametrize("covers_reads", [False, True])
def test_each_read_that_missed_a_known_write_is_found_with_its_reason(monkeypatch, covers_reads):
    monkeypatch.setattr(seen_sessions, "PAIRS_AT_ONCE", 3)
    for it in acyclic(60, 40):
        versions = verify_versions(it.accesses)
        known = KnownWrites(it.past, versions, covers_reads=covers_reads)

        def has_missed(read, knower, it=it, versions=versions):
            write, source = it.source.get(knower) if covers_reads else knower, it.source[read]
            if write not in it.writes_of(read):
                return False
            if source != INITIAL and versions.trusted[it.accesses.key[read]]:
                return it.entries[write].version > it.entries[source].version
            return it.is_newer(write, source)

        count, examples = known.find_missed_in_session()
        assert count == len(examples)
        assert {missed.read: missed.known_by for missed in examples} == {
            read: knower
            for read in it.source
            for knower in it.in_session[read]
            if has_missed(read, knower)
        }

        reasons = {
            (read, knower, (it.source[reader], reader))
            for read in it.source
            for reader in it.in_session[read]
            if it.source.get(reader, INITIAL) != INITIAL
            for knower in it.in_session[it.source[reader]]
            if has_missed(read, knower)
        }
        count, examples = known.find_missed_across_sessions()
        assert count == len(examples) == len({read for read, _, _ in reasons})
        assert {(missed.read, missed.known_by, missed.link) for missed in examples} <= reasons


def test_the_shorter_lists_of_sessions_are_paired_in_batches(monkeypatch):
    monkeypatch.setattr(seen_sessions, "PAIRS_AT_ONCE", 4)
    ours = seen_sessions.SessionLists(np.arange(5), np.array([0, 1, 2, 3]), np.array([3, 1, 3, 2]))
    theirs = replace(ours, sessions=np.arange(10, 17), length=np.array([2, 2, 4, 0]))
    batches = ours.choose_shorter(theirs).pair_with(np.array([6, 7, 8, 9]))
    assert [[*zip(*batch, strict=True)] for batch in batches] == [
        [(6, 10), (6, 11), (7, 1)],
        [(8, 2), (8, 3), (8, 4)],
    ]


def test_a_block_is_a_chain_of_compare_and_sets_and_each_fork_loses_an_update():
    for it in acyclic(120, functions=("write", "read", *["cas"] * 4), stale=[0, 0.2]):
        blocks = single_key._Blocks.of(it.accesses)
        size = len(it.entries)
        assert len(blocks.block) == size + max(it.accesses.key) + 1
        takers = {}
        for write in np.flatnonzero(it.accesses.writes).tolist():
            chain = [write]
            while chain[-1] in it.source:
                chain.append(it.source[chain[-1]])
            root = size + it.accesses.key[write] if chain[-1] == INITIAL else chain[-1]
            assert (blocks.block[write], blocks.depth[write]) == (root, len(chain) - 1)
            assert blocks.trace_chain(write, it.accesses) == {*chain} - {INITIAL}
            if write in it.source:
                takers.setdefault((it.entries[write].key, chain[1]), []).append(write)

        forks = [{value, *pair} for (_, value), all_ in takers.items() for pair in pairwise(all_)]
        findings = AnomalyCollector()
        single_key.add_single_key_violations(it.case, it.past, findings)
        assert findings.counts["lost-update"] == len(forks)
        for anomaly in findings.anomalies if forks else ():
            listed = {INITIAL, *map(it.entries.index, anomaly.operations)}
            assert any(fork <= listed for fork in forks)


def test_the_search_is_given_sessions_with_shortcuts_and_sources():
    for it in acyclic(30, 30):
        expected = [(source, read) for read, source in it.source.items() if source != INITIAL]
        for at, earlier in enumerate(it.in_session):
            expected += [(previous, at) for previous in earlier[-1:]]
            if earlier and len(earlier) % 2 == 0 and not it.past.program.detached[at]:
                stride = max(2**n for n in range(6) if len(earlier) % 2**n == 0)
                expected.append((earlier[-stride], at))
        assert sorted(zip(*search._list_forced_pairs(it.past), strict=True)) == sorted(expected)


def test_a_proof_is_completed_by_sources_and_by_the_first_reader_of_a_timeout():
    for it in acyclic(40, 30):
        first_reader = {source: read for read, source in reversed(it.source.items())}
        for start in range(len(it.entries)):
            proof = {start}
            for _ in it.entries:
                proof |= {it.source.get(at, INITIAL) for at in proof} - {INITIAL}
                proof |= {first_reader[at] for at in proof if not it.entries[at].took_effect}
            assert search._complete_proof(it.accesses, {start}).tolist() == sorted(proof)
