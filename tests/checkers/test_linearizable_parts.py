"""The parts of the checker `linearizable` agree with literal definitions."""

from collections import Counter
from dataclasses import replace
from itertools import combinations, pairwise, product
from math import inf
from random import Random

import numpy as np
import pytest
from register_histories import begin, end, histories, is_setter, of_key, seen, written
from scaling import scaled
from sequential_search import has_order

from splitbrain.checkers.registers.linearizability import (
    anomaly,
    lost_writes,
    register_route,
    shrinking,
    time_conflicts,
    witness,
)
from splitbrain.checkers.registers.linearizability.cluster_lookup import ClusterLookup
from splitbrain.checkers.registers.linearizability.clusters import group_by_kind
from splitbrain.checkers.registers.linearizability.diagnosis import RegisterCase
from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.linearizability.register_route import Judgement
from splitbrain.checkers.registers.linearizability.version_route import _is_linearization
from splitbrain.checkers.registers.linearizable import Linearizable
from splitbrain.checkers.registers.models import CasRegister
from splitbrain.checkers.shared.observations import drop_end_if_unknown
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.evidence import from_history
from splitbrain.core.history import History
from splitbrain.core.operation import Outcome

pytestmark = [pytest.mark.thorough, pytest.mark.filterwarnings("error")]

MODEL = CasRegister()
PHRASES = Phrases()
CHAINS = ("read", "read", "write", "cas", "cas", "cas")


def is_legal(rows):
    """Search all orders. A refused compare-and-set is a step that rules out one value."""

    def step(state, it):
        if it.f == "refusal":
            return state if state != (seen(it),) else None
        if it.f != "write" and state != (seen(it),):
            return None
        return state if it.f == "read" else (written(it),)

    steps = [replace(it, f="refusal", applied=True) if is_refusal(it) else it for it in rows]
    return has_order(steps, (None,), step)


def is_refusal(it):
    return it.f == "cas" and not it.applied


def observes(it):
    return it.f != "write" and it.took_effect


def test_chains_list_each_root_with_its_followers_by_depth():
    for seed in range(scaled(200)):
        rng = Random(seed)
        size = rng.randint(1, 20)
        parent = [
            rng.choice([*[max(0, at - 1)] * 9, at, rng.randrange(size)]) for at in range(size)
        ]
        paths = []
        for at in range(size):
            paths.append(path := [at])
            while parent[path[-1]] not in path:
                path.append(parent[path[-1]])
        rooted = [path for path in paths if parent[path[-1]] == path[-1]]
        sizes = Counter(path[-1] for path in rooted)
        members = sorted((it[-1], len(it), it[0]) for it in rooted if sizes[it[-1]] > 1)
        chains = register_route.find_chains(np.array(parent))
        assert chains.members.tolist() == [member for _, _, member in members]
        assert chains.starts.tolist() == [at for at, it in enumerate(members) if it[1] == 1]
        assert chains.cyclic.tolist() == [path[0] for path in paths if path not in rooted]


def test_the_closest_pair_is_the_first_of_the_least_distance():
    for seed in range(scaled(300)):
        rng = Random(seed)
        left, right = (sorted(rng.sample(range(14), rng.randint(1, 4))) for _ in range(2))
        masks = (np.isin(np.arange(14), it) for it in (left, right))
        closest = min(product(left, right), key=lambda pair: abs(pair[0] - pair[1]))
        assert time_conflicts._find_closest_pair(*masks) == closest


def test_a_refusal_needs_a_search_unless_another_value_was_certainly_there():
    for rows in histories(150, 40, ("read", "write", "cas", "cas"), stale=[0], wild=[0]):
        judged = register_route.judge_by_clusters(History.of(rows), MODEL, None)
        for key, number in {it.key: judged.parts.key[at] for at, it in enumerate(rows)}.items():
            own = of_key(rows, key)
            values = {seen(it) for it in own if observes(it)}
            for _ in own:
                values |= {seen(it) for it in own if it.f == "cas" and written(it) in values}
            clusters = {None: [(-1, -1)]} | {
                written(it): [(begin(it), end(it))]
                for it in own
                if is_setter(it) and (it.took_effect or written(it) in values)
            }
            for it in own:
                if it.f == "read" and it.took_effect:
                    clusters[it.result].append((begin(it), end(it)))
            first_end = {value: min(it[1] for it in spans) for value, spans in clusters.items()}
            last_start = {value: max(spans)[0] for value, spans in clusters.items()}
            is_undecided = any(
                clusters[old][0][0] < begin(it)
                and not any(
                    (first_end[old] < last_start[other] and first_end[other] < end(it))
                    or (first_end[other] < last_start[old] and begin(it) < last_start[other])
                    for other in clusters.keys() - {old}
                )
                for it in own
                if is_refusal(it) and (old := seen(it)) in clusters
            )
            expected = Judgement.REFUSALS_UNDECIDED if is_undecided else Judgement.LINEARIZABLE
            assert judged.judgement[number] == expected


def list_illegal_keys(examples, **options):
    """Yield a history, what clusters found in it, and the number of a key that they refute."""
    for rows in histories(examples, 18, CHAINS, keys=2, **options):
        history = History.of(rows)
        judged = register_route.judge_by_clusters(history, MODEL, None)
        for key in np.flatnonzero(judged.judgement == Judgement.ILLEGAL).tolist():
            yield history, judged, key


@pytest.mark.parametrize("limit", [0, 1000])
def test_a_witness_proves_its_key_illegal_and_names_only_what_it_lists(monkeypatch, limit):
    monkeypatch.setattr(witness, "SMALL_KEY_LIMIT", limit)
    monkeypatch.setattr(witness, "_MAX_EVIDENCE_ROWS", limit + 5)
    for history, judged, key in list_illegal_keys(150, stale=[0.05, 0.2], wild=[0, 0.15]):
        found = witness.Witness(history, judged, None, PHRASES, key).anomaly()
        own = list(history.take(judged.parts.key == key))
        assert all(it in own for it in found.operations)
        assert not is_legal(found.operations)
        assert all(it in found.operations for it in own if PHRASES.name(it) in found.explanation)


def test_a_conflict_is_a_part_of_a_chain_with_the_operations_that_contradict_real_time():
    for history, judged, key in list_illegal_keys(300, stale=[0.1], wild=[0, 0.1]):
        lookup = ClusterLookup(history, judged, key)
        if lookup.filter_by_key(judged.violations.taken_twice):
            continue
        for segments in time_conflicts.ConflictFinder(
            history, judged, key, lookup
        ).find_conflicts():
            for segment, other in zip(segments, segments[::-1], strict=True):
                clusters = segment.clusters
                assert {*judged.clusters.key[[*clusters]]} == {key}
                assert all(judged.clusters.taken[new] == old for old, new in pairwise(clusters))
                outer = {
                    *lookup.find_cluster_rows(clusters[0]),
                    *lookup.find_cluster_rows(clusters[-1]),
                }
                assert {segment.early_row, segment.late_row} - {None} <= outer
                if segment.early_row is not None and 0 <= clusters[0] < len(judged.clusters.row):
                    assert end(history[segment.early_row]) < begin(history[other.late_row])
                if segment is other:
                    ended = judged.clusters.first_end[clusters[-1]]
                    assert (judged.clusters.last_start[[*clusters[1:-1]]] < ended).all()


def diagnose(observer, rows):
    """Return the name and the proof by the first rule that applies. Values are unique."""
    value = seen(observer)
    setter = {written(it): it for it in rows if is_setter(it)}
    origin = [setter[value]] if value in setter else []
    if value is not None and not origin:
        failed = [
            it
            for it in rows
            if it.f != "read" and it.outcome is Outcome.FAIL
            if written(it) == value and begin(it) < end(observer)
        ]
        return ("failed-write-observed" if failed else "thin-air-read"), failed
    if origin and end(observer) < begin(*origin):
        return "future-read", origin

    takers = [it for it in rows if it.f == "cas" and it.took_effect and seen(it) == value]
    if observer in takers[1:]:
        return "lost-update", [*origin, takers[0]]
    name = "stale-read" if observer.f == "read" else "lost-update"
    newer = [
        it
        for it in setter.values()
        if end(it) < begin(observer) and (it in takers or not origin or end(*origin) < begin(it))
    ]
    if newer:
        return name, [*origin, newer[-1]]

    def cluster(of):
        return [it for it in rows if it is setter.get(of) or (observes(it) and seen(it) == of)]

    proofs = []
    for other, update in setter.items():
        first, last = min(cluster(other), key=end), cluster(other)[-1]
        is_older = any(
            end(update) < begin(it) or (it.f == "cas" and seen(it) == other) for it in origin
        )
        if other == value or is_older or end(first) > begin(observer):
            continue
        if not origin:
            proofs.append([update, first])
        elif end(early := min(cluster(value), key=end)) < begin(last):
            proofs.append([*origin, update, first, early, last])
    return (name, *proofs) if proofs else None


def test_an_observer_is_accused_by_the_first_rule_that_applies():
    for drawn in histories(500, 12, keys=1, stale=[0.3, 0.6]):
        rows = [*map(drop_end_if_unknown, drawn)]
        if any(it.f == "cas" and seen(it) == written(it) for it in rows):
            continue
        for observer in filter(observes, rows):
            found = RegisterCase([observer], rows, None, PHRASES).find_violations()
            expected = diagnose(observer, rows)
            assert len(found) == bool(expected)
            for violation in found:
                name, *proofs = expected
                assert violation.name == name
                assert {*map(begin, violation.operations)} in [
                    {*map(begin, [observer, *proof])} for proof in proofs
                ]
                assert PHRASES.describe(observer) in violation.explanation
                if observer.f == "read":
                    assert "and so found" not in violation.explanation
                    assert "the compare-and-set began" not in violation.explanation
                else:
                    assert f"found {shown(seen(observer))}" in violation.explanation
                    assert "the read began" not in violation.explanation


def find_loss(rows, is_linearizable):
    """Return the lost update of a key and its late reads, or None."""
    setters = [
        it
        for it in rows
        if is_setter(it) and not (is_linearizable and it.f == "cas" and seen(it) == written(it))
    ]
    update = next((it for it in reversed(setters) if it.took_effect), None)
    if update is None:
        return None

    def is_older(value):
        origins = [it for it in setters if written(it) == value]
        if all(end(it) < begin(update) for it in origins):
            return bool(origins) or value is None
        return (
            is_linearizable
            and len(origins) == 1
            and begin(*origins) < begin(update)
            and any(observes(it) and seen(it) == value and end(it) < begin(update) for it in rows)
        )

    reads = [it for it in rows if observes(it) and it not in setters]
    holders = [update, *(it for it in reads if not is_older(seen(it)))]
    late = [it for it in reads if begin(it) > max(map(end, holders))]
    nodes = {it.node for it in late}
    is_repeated = any(end(one) < begin(other) for one, other in combinations(late, 2))
    is_gone = None in nodes or nodes >= {it.node for it in holders}
    return (update, late) if is_repeated and is_gone else None


@pytest.mark.parametrize("is_linearizable", [True, False])
@pytest.mark.parametrize("is_unique", [True, False])
def test_lost_writes_and_their_proofs_are_those_of_the_definition(is_linearizable, is_unique):
    functions = ("write", "cas", *["read"] * 5)
    for rows in histories(100, 60, functions, keys=8, is_unique=is_unique, stale=[1]):
        history = History.of(rows)
        parts = group_by_kind(history, MODEL, None)
        found = lost_writes.find_lost_writes(history, parts, is_linearizable=is_linearizable)
        losses = (find_loss(of_key(rows, key), is_linearizable) for key in range(8))
        losses = sorted(filter(None, losses), key=lambda loss: begin(loss[0]))
        assert found.invoke_indexes() == [begin(update) for update, _ in losses]
        checker = "linearizable" if is_linearizable else "regular"
        assert [rows[at] for at in lost_writes.find_lost_write_rows(history, None, checker)] == [
            update for update, _ in losses
        ]
        for key, (update, late) in zip(found.keys, losses, strict=True):
            proof = found.build_proof(key)
            first = min(late, key=end)
            assert (proof.write, proof.read) == (update, first)
            assert (proof.count, proof.since) == (len(late), begin(late[0]))
            reads = [first, late[-1]]
            at_writer = [it for it in late if it.node in (None, update.node)]
            if not any(it in reads for it in at_writer):
                reads.append(at_writer[0])
            expected = [update, *reads]
            for value in map(seen, reads):
                own = of_key(rows, update.key)
                origins = [it for it in own if is_setter(it) and written(it) == value]
                expected += origins
                if origins and end(origins[0]) > begin(update):
                    observers = [it for it in own if observes(it) and seen(it) == value]
                    expected.append(min(observers, key=end))
            if is_unique:
                assert [*proof.operations] == [it for it in rows if it in expected]


def test_a_setter_is_removed_with_all_that_may_have_seen_it():
    rng = Random(0)
    for drawn in histories(300, 10, keys=1, is_unique=False):
        rows = [
            drop_end_if_unknown(it)
            for it in drawn
            if it.took_effect or is_setter(it) or is_refusal(it)
        ]

        def depends(it, removed, rows=rows):
            if it.f == "write":
                return False
            setters = [other for other in rows if is_setter(other) and begin(other) < end(it)]
            origins = [other for other in setters if written(other) == seen(it)]
            if it.applied and origins and all(other in removed for other in origins):
                return True
            return any(
                setter in removed
                and (setter in origins) == it.applied
                and not any(
                    other not in removed and end(setter) < begin(other) and end(other) < begin(it)
                    for other in setters
                )
                for setter in setters
            )

        dropped = rng.sample(range(len(rows)), min(len(rows), rng.randint(1, 2)))
        removed = [rows[at] for at in dropped]
        while more := [it for it in rows if it not in removed and depends(it, removed)]:
            removed += more
        dependencies = shrinking._Dependencies(MODEL, has_appends=False)
        assert dependencies.include_dependents(rows, dropped) == {*map(rows.index, removed)}


def test_a_prefix_has_the_updates_in_progress_with_an_unknown_outcome():
    for rows in histories(40):
        for time in [it.complete_index for it in rows]:
            expected = [
                it
                if it.complete_index <= time
                else replace(it, outcome=Outcome.INFO, complete_index=None, end_ns=None)
                for it in rows
                if it.complete_index <= time or (begin(it) < time and it.f != "read" and it.applied)
            ]
            assert anomaly._truncate(rows, time) == expected


def test_a_search_takes_what_it_visits_from_the_budget():
    for rows in histories(60, 8, keys=1, is_unique=False):
        budget = Budget(1000)
        answer = linearizable(rows, MODEL, None, budget)
        assert answer is is_legal(rows)
        needed = 1000 - budget.left + answer
        assert linearizable(rows, MODEL, None, Budget(needed)) is answer
        assert linearizable(rows, MODEL, None, Budget(needed - 1)) is None


def test_true_versions_confirm_a_key_and_none_confirm_an_illegal_one():
    for rows in histories(150, 10, keys=1, is_unique=False, stale=[0, 0.4], wild=[0]):
        if _is_linearization(History.of(rows), MODEL, None):
            assert is_legal(rows)
    for drawn in histories(100, 12, ("read", "write"), keys=1, stale=[0], wild=[0]):
        assert _is_linearization(History.of(drawn), MODEL, None)


@pytest.mark.parametrize("is_unique", [True, False])
def test_the_figures_account_for_every_key_and_operation(is_unique):
    for rows in histories(50, 20, is_unique=is_unique):
        verdict = Linearizable().check(from_history(History.of(rows)))
        stats = verdict.stats
        keys = {it.key for it in rows}
        illegal = {key for key in keys if not is_legal(of_key(rows, key))}
        assert (stats["keys"], stats["operations"]) == (len(keys), len(rows))
        assert (stats["keys_illegal"], stats["keys_unknown"]) == (len(illegal), 0)
        assert stats["anomalies_not_shown"] == 0
        assert sum(map(Counter, stats["routes"].values()), Counter()) == {
            "keys": len(keys),
            "operations": len(rows),
        }
        assert stats["judged"] + sum(stats["not_used"].values()) == len(rows)
        assert stats["not_used"].get("failed", 0) == sum(it.outcome is Outcome.FAIL for it in rows)
        for f in ("read", "write"):
            refused = sum(it.f == f and not it.applied for it in rows)
            assert stats["not_used"].get(f"refused {f}s", 0) == refused
        timeouts = sum(it.f == "read" and end(it) == inf for it in rows)
        assert stats["not_used"].get("reads of unknown outcome", 0) == timeouts
        if illegal:
            assert sorted(it.operations[0].key for it in verdict.anomalies) == sorted(illegal)
        is_other = [it.name != "lost-write" for it in verdict.anomalies]
        assert is_other == sorted(is_other)
