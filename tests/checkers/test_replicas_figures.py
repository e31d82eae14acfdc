"""The figures, texts and evidence of the checkers for replicas, and their small rules."""

from dataclasses import replace
from itertools import combinations, product

import pytest
from timed_operations import evidence_of
from toy_store import NODES, Store, correct_evidence, store_with_deletions

from splitbrain.checkers.replicas import buckets, trace
from splitbrain.checkers.replicas.convergence import Convergence
from splitbrain.checkers.replicas.dump import Seen
from splitbrain.checkers.replicas.durability import Durability
from splitbrain.checkers.replicas.quorum import Quorum
from splitbrain.checkers.replicas.replica_evidence import quorums_overlap
from splitbrain.checkers.replicas.ring import Ring, compute_points, hash_to_point, shares
from splitbrain.checkers.replicas.siblings import Siblings
from splitbrain.checkers.replicas.trace import Traces
from splitbrain.checkers.replicas.vector_clocks import VectorClocks
from splitbrain.core.evidence import Trace
from splitbrain.core.verdict import Status


def explain(checker, evidence):
    return [it.explanation for it in checker.check(evidence).anomalies]


def find_acked(store):
    return [it for records in store.records.values() for it in records if it["event"] == "acked"]


def test_sets_of_writes_are_equal_if_their_clocks_and_their_further_dots_are():
    clocks = [{}, {"x": 0}, {"x": 1}, {"x": 2}, {"y": 1}]
    dots = [
        frozenset(it) for n in range(2) for it in combinations([("x", 1), ("x", 3), ("y", 1)], n)
    ]

    def describe(seen):
        clock = {(actor, n) for actor in "xy" for n in range(1, seen.clock.get(actor, 0) + 1)}
        assert {it for it in product("xy", range(1, 5)) if seen.covers(it)} == clock | seen.dots
        return clock, seen.dots - clock

    for one, other in product([Seen(*it) for it in product(clocks, dots)], repeat=2):
        assert one.has_same_writes(other) is (describe(one) == describe(other))


def test_quorums_overlap_if_all_three_are_declared_and_together_exceed_the_replicas():
    for n, r, w in product([None, 1, 2, 3, 5], repeat=3):
        overlap = None not in (n, r, w) and r + w > n
        assert quorums_overlap({"n": n, "r": r, "w": w}) is overlap
        assert not quorums_overlap({"n": n, "r": r, "w": w, "sloppy": True})


def test_the_figures_count_keys_versions_and_acknowledged_writes():
    store = correct_evidence(3)
    evidence, sizes = store.evidence(), [len(it) for it in store.versions.values()]
    ring = {node: round(part, 4) for node, part in shares(store.points, 32).items()}
    for checker, stats in (
        (Convergence(), {"keys": 2, "nodes": 4}),
        (Durability(), {"acknowledged": 12, "keys": 2}),
        (Siblings(), {"keys": 2, "most": max(sizes)}),
        (VectorClocks(), {"versions": 3 * sum(sizes), "acknowledged": 12}),
        (Ring(), {"nodes": 4, "points": 128, "keys": 2, "shares": ring}),
    ):
        assert checker.check(evidence).stats == {**stats, "found": {}}
    assert Siblings().check(Store(1).evidence()).stats["most"] == 0
    assert VectorClocks().check(Store(1).evidence()).status is Status.UNKNOWN
    assert Ring().check(Store(1).evidence()).valid


@pytest.mark.parametrize("seed", range(3))
def test_buckets_change_no_verdict(seed, monkeypatch):
    def judge_all():
        store = store_with_deletions(seed)
        find_acked(store)[0]["acks"] = []
        evidence = store.evidence()
        for dump in evidence.dumps.values():
            del dump["cells"][-1:]
        verdicts = [
            it.check(evidence) for it in (Durability(), Quorum(), Siblings(), VectorClocks())
        ]
        return [(it.status, it.stats, sorted(it.reasons)) for it in verdicts]

    whole = judge_all()
    monkeypatch.setattr(trace, "RECORDS_IN_BUCKET", 15)
    assert judge_all() == whole


def test_a_point_that_two_nodes_share_belongs_to_the_lesser_name():
    for members in (["b", "a"], ["a", "b"]):
        assert compute_points(members, 20, 1) == ((0, "a"), (1, "a"))
    assert hash_to_point("n1#0", 5) == hash_to_point("n1#0", 64) >> 59


@pytest.mark.parametrize(
    ("seqs", "gaps"),
    [
        ([0, 1, 2, 3], []),
        ([1, 2], ["record 1 where 0 was due"]),
        ([0, 1, 5, 6], ["record 5 where 2 was due"]),
        ([0, 1, 2, 1, 2], ["record 1 where 3 was due"]),
        ([0, 1, 2, None, 4], ["record None where 3 was due"]),
    ],
)
def test_each_jump_in_the_numbers_of_a_trace_is_one_gap(seqs, gaps):
    records = [{"boot": "b" * 50, "seq": it, "event": "other"} for it in seqs]
    records += [{"boot": "c", "seq": it, "event": "other"} for it in range(2)]
    found = Traces.read([Trace(node="n1", records=tuple(records))]).gaps
    assert found == [f"the trace of n1: boot {'b' * 40}: {it}" for it in gaps]


@pytest.mark.parametrize("count", [1, 2, 4])
def test_unreadable_records_of_one_kind_are_one_gap_that_names_the_first(count):
    records = tuple({"boot": "b", "seq": n, "event": "boot"} for n in range(count))
    (gap,) = Traces.read([Trace(node="n1", records=records)]).gaps
    assert "boot b, record 0 (boot) cannot be read" in gap
    assert gap.partition(", and ")[2] == f"{count - 1} more like it" * (count > 1)


@pytest.mark.parametrize("number", [6, 7, 8])
def test_a_node_must_restart_at_or_above_the_highest_dot_that_it_had_created(number):
    store = Store(1)
    store.write("a")
    (acked,) = find_acked(store)
    fields = {key: value for key, value in acked.items() if key not in ("boot", "seq", "event")}
    for dot in (["n2", 5], ["n2", 7], ["n2", 6], ["n1", 99], ["n3", 99]):
        store.record("n2", "acked", **fields | {"dot": dot})
    store.numbers["n2"] = number
    store.boot("n2")
    text = "n2 started again and gives numbers above 6, although it had acknowledged n2:7"
    assert explain(VectorClocks(), store.evidence()) == [text] * (number < 7)


@pytest.mark.parametrize(
    "change", [{"key": "0"}, {"key": "z"}, {"value": 0}, {"deleted": True}, {}]
)
def test_a_dot_may_recur_only_with_the_same_key_and_value(change):
    store = Store(1)
    node, _ = store.write("a")
    store.records[node].append({**find_acked(store)[0], **change})
    found = explain(VectorClocks(), store.evidence())
    assert bool(found) is bool(change)
    assert all(
        it.endswith(f'key "a" and another to key "{change.get("key", "a")}"') for it in found
    )


@pytest.mark.parametrize(("level", "is_sloppy"), [*product(["eventual", "strong"], [True, False])])
def test_one_stand_in_counts_for_each_absent_replica_of_a_sloppy_quorum(level, is_sloppy):
    store = Store(1)
    store.write("a")
    (acked,) = find_acked(store)
    first, second, third = acked["asked"]
    for hints, members in (
        ({"x": second}, [first, "x"]),
        ({"x": first}, [first]),
        ({"x": second, "y": second}, [first, "x"]),
        ({"x": second, "y": third, first: third}, [first, "x", "y"]),
    ):
        acked |= {"acks": [first], "hints": hints, "needed": 4, "level": level}
        evidence = store.evidence()
        (text,) = explain(Quorum(), replace(evidence, facts={"sloppy": is_sloppy}))
        counted = members if is_sloppy and level == "eventual" else [first]
        assert text.endswith(f"by {', '.join(counted)}: 4 distinct replicas are needed")


@pytest.mark.parametrize("needed", [1, 2, 3])
@pytest.mark.parametrize(("silent", "with_gaps"), [(0, 0), (1, 0), (1, 1), (2, 1), (2, 2), (3, 1)])
def test_a_quorum_is_refuted_only_by_complete_traces(needed, silent, with_gaps):
    store = Store(1)
    store.write("a")
    (acked,) = find_acked(store)
    acked |= {"acks": acked["asked"], "needed": needed}
    for node in acked["asked"][:silent]:
        next(it for it in store.records[node] if it["event"] == "stored")["event"] = "other"
    for node in acked["asked"][:with_gaps]:
        store.records[node][-1]["seq"] += 1
    verdict = Quorum().check(replace(store.evidence(), facts={}))
    is_refuted = 3 - (silent - with_gaps) < needed
    assert [it.name for it in verdict.anomalies] == ["acknowledged-before-durable"] * is_refuted
    doubt = f"whether the traces of {', '.join(acked['asked'][:with_gaps])} would show"
    assert any(it.startswith(doubt) for it in verdict.reasons) is (
        3 - silent < needed and not is_refuted
    )


@pytest.mark.parametrize("count", [1, 2])
def test_replicas_that_lack_a_key_are_named_with_those_that_still_hold_it(count):
    store = Store(1)
    store.write("a")
    store.write("b")
    replicas = store.replicas("a")
    find_acked(store)[0]["acks"] = find_acked(store)[1]["acks"] = []
    evidence = store.evidence()
    for node in replicas[:count]:
        del evidence.dumps[node]["cells"][0]
    lacking, holders = ", ".join(replicas[:count]), ", ".join(replicas[count:])
    does, do = ("does", "do") if count == 1 else ("do", "does")
    (text,) = explain(Convergence(), evidence)
    assert text.startswith(
        f'{lacking} must hold key "a" (eventual) but {does} not, although {replicas[count]} does'
    )
    (text,) = explain(Durability(), evidence)
    assert f"and {replicas[0]}, a replica of the key," in text
    assert text.endswith(f"; {holders} still {do}")


@pytest.mark.parametrize("odd", range(3))
@pytest.mark.parametrize("keys", ["a", "ab"])
def test_any_replica_that_differs_is_found_or_else_counted_if_nothing_repairs_it(odd, keys):
    store = Store(1)
    for key in "abc":
        store.write(key)
    evidence = store.evidence()
    for key in keys:
        cells = evidence.dumps[store.replicas(key)[odd]]["cells"]
        next(it for it in cells if it["key"] == key)["versions"][0]["stamp"] += 1
    pairs = [f"{store.replicas(it)[0]} and {store.replicas(it)[odd or 1]}" for it in keys]
    assert sorted(it[:9] for it in explain(Convergence(), evidence)) == sorted(pairs)
    verdict = Convergence().check(replace(evidence, facts={"mends": False}))
    assert verdict.valid
    assert verdict.reasons[0].startswith(
        f"the replicas of {len(keys)} key{'s' * (keys != 'a')} differ"
    )


@pytest.mark.parametrize(
    ("key", "level", "is_traced"),
    [
        ("a", "eventual", True),
        ("a", "sequential", False),
        ("sequential", "strong", True),
        ("sequential/a", "eventual", False),
        ("eventual/a", "sequential", True),
        ("strong/a", "sequential", True),
        ("other/a", "sequential", False),
    ],
)
def test_a_write_must_be_in_a_trace_unless_its_level_is_sequential(key, level, is_traced):
    store = Store(1)
    store.write("z")
    store.operations.append(replace(store.operations[0], key=key, invoke_index=4, complete_index=5))
    facts = {"level": level, "levels": ["eventual", "sequential", "strong"]}
    reasons = Durability().check(replace(store.evidence(), facts=facts)).reasons
    assert reasons == ("1 acknowledged writes are in no trace",) * is_traced


@pytest.mark.parametrize(
    ("level", "facts", "is_lost"),
    [
        ("strong", {}, True),
        ("causal", {"timestamps": "wall"}, False),
        ("eventual", {"timestamps": "wall"}, True),
        ("eventual", {"timestamps": "quorum", "n": 3, "r": 2, "w": 2}, True),
        ("eventual", {"timestamps": "quorum", "n": 3, "r": 1, "w": 2}, False),
        *(
            ("eventual", {"timestamps": it, "n": 3, "r": 2, "w": 2}, False)
            for it in ("lamport", "x")
        ),
    ],
)
def test_an_earlier_write_may_win_unless_timestamps_follow_real_time(level, facts, is_lost):
    store = Store(1, "lww")
    store.level_and_key = lambda key: {"level": level, "key": key}
    store.write("a", [])
    store.write("a", [])
    one, other = store.operations
    store.operations = [
        replace(one, argument=other.argument),
        replace(other, argument=one.argument),
    ]
    found = explain(Durability(), replace(store.evidence(), facts=facts))
    assert [it.endswith("2 is greater than 1, and the later write is gone") for it in found] == [
        True
    ] * is_lost


def compare(*readings):
    dumps = {
        node: {"replicas": {"t": {"is_confirmed": True, **it}}}
        for node, it in zip(NODES, readings, strict=False)
    }
    return Convergence().check(replace(evidence_of([], final=0), dumps=dumps))


@pytest.mark.parametrize("count", [1, 2, 4, 21])
def test_three_differing_keys_are_named_and_twenty_are_kept_as_evidence(count):
    keys = [f"k{n}" for n in range(count)]
    contents = [{"same": 0} | dict.fromkeys(keys, 1)] * 2 + [{"same": 0}]
    verdict = compare(*({"content": it, "position": 7} for it in contents))
    (found,) = verdict.anomalies
    clauses = "; ".join(f"{key} is 1 on n1 and n2, but missing on n3" for key in keys[:3])
    many = "1 key" if count == 1 else f"{count} keys"
    assert found.explanation == f"the replicas of t differ in {many} at position 7: {clauses}"
    proof = [{"key": key, "values": {"n1": 1, "n2": 1}, "missing": ["n3"]} for key in keys[:20]]
    assert ([*found.evidence], verdict.stats["replicas"], verdict.judges) == (proof, 3, True)


def test_it_takes_two_readings_of_a_part_to_judge():
    for count in (1, 2, 3):
        verdict = compare(*[{"content": {}}] * count)
        assert (verdict.judges, verdict.stats["replicas"]) == (
            (True, count) if count > 1 else (False, 0)
        )


def test_a_stuck_replica_is_shown_with_the_positions_of_the_others():
    readings = [{"content": {}, "position": it} for it in (9, 4, 8)]
    readings[1]["stuck_s"] = 30.0
    (found,) = compare(*readings).anomalies
    assert found.explanation.endswith("position 4 for 30 s without any fault: n1 at 9, n3 at 8")


@pytest.mark.parametrize(
    ("places", "name"),
    [
        ((0, 1), "wrong-number-of-replicas"),
        ((0, 1, 2, 3), "wrong-number-of-replicas"),
        ((0, 1, 1), "replicas-not-distinct"),
        ((0, 1, 2, 2), "replicas-not-distinct"),
        ((0, 1, 3), "wrong-replicas"),
        ((2, 1, 0), "wrong-replicas"),
    ],
)
def test_a_wrong_list_of_replicas_is_named_by_what_is_wrong_with_it(places, name):
    store = Store(1)
    store.write("a")
    evidence, nodes = store.evidence(), [*dict.fromkeys([*store.replicas("a"), *NODES])]
    evidence.dumps[nodes[0]]["cells"][0]["replicas"] = [nodes[it] for it in places]
    assert [it.name for it in Ring().check(evidence).anomalies] == [name]


@pytest.mark.parametrize("count", [1, 2, 3])
def test_several_buckets_keep_fewer_records_in_memory_than_their_limit(
    count, monkeypatch, tmp_path
):
    monkeypatch.setattr(buckets, "WAITING", 3)
    records = buckets.Buckets(count, tmp_path)
    for added in range(1, 9):
        records.add(str(added), added)
        assert sum(map(len, records._waiting)) == (added % 3 if count > 1 else added)
