import json
from pathlib import Path

import pytest

from splitbrain.checkers.protocols.raft import Raft
from splitbrain.checkers.protocols.raft_traces.trace import complaint_about
from splitbrain.core.evidence import Evidence, Need, Trace
from splitbrain.core.verdict import Status

EXAMPLES = Path(__file__).parent.parent / "testdata" / "raft"

ALSO = {
    # other anomalies that the same records prove
    "two-leaders": set(),
    "double-vote": set(),
    "committed-entry-lost-at-restart": {"forgotten-entries"},
    "divergent-commit": set(),
    "divergent-apply": {"applied-uncommitted"},
}


def load(name):
    records = [json.loads(line) for line in (EXAMPLES / f"{name}.jsonl").read_text().splitlines()]
    nodes = sorted({record["node"] for record in records})
    return {
        node: Trace(node=node, records=tuple(r for r in records if r["node"] == node))
        for node in nodes
    }


def check(traces):
    return Raft().check(Evidence(traces=traces))


def bad_examples():
    names = sorted(path.stem for path in EXAMPLES.glob("*.jsonl"))
    return [name for name in names if name not in ("clean", "clean-members", "gap", "no-leader")]


@pytest.mark.parametrize("example", bad_examples())
def test_example_has_its_anomaly(example):
    traces = load(example)
    verdict = check(traces)
    name = example.removesuffix("-at-restart")
    assert verdict.status is Status.INVALID
    assert {anomaly.name for anomaly in verdict.anomalies} == {name} | ALSO.get(example, set())
    anomaly = next(a for a in verdict.anomalies if a.name == name)
    assert 20 < len(anomaly.explanation) < 300
    assert 1 <= len(anomaly.evidence) <= 4
    written = {(r["node"], r["boot"], r["seq"]) for t in traces.values() for r in t.records}
    assert {(r["node"], r["boot"], r["seq"]) for r in anomaly.evidence} <= written


def test_every_anomaly_is_documented_and_has_an_example():
    import re

    folder = Path(__file__).parents[2]
    protocols = folder / "checkers" / "protocols"
    parts = [protocols / "raft.py", *(protocols / "raft_traces").glob("*.py")]
    sources = "".join(path.read_text() for path in parts)
    names = set(re.findall(r'"([a-z]+(?:-[a-z]+)+)"', sources)) - {"step-down"}
    assert len(names) >= 18
    assert names <= set(bad_examples())
    explained = (folder / "system_under_test/reference/raft/README.md").read_text()
    assert [name for name in sorted(names) if f"`{name}`" not in explained] == []


def test_correct_snapshots_and_membership_changes_are_valid():
    verdict = check(load("clean-members"))
    assert verdict.status is Status.VALID, verdict
    assert verdict.stats["highest_apply"] == 3


def test_valid_trace_has_stats():
    verdict = check(load("clean"))
    assert verdict.status is Status.VALID
    assert not verdict.reasons
    stats = verdict.stats
    assert stats["leaders"] == [{"term": 1, "node": "n1"}, {"term": 2, "node": "n2"}]
    assert (stats["highest_commit"], stats["highest_apply"], stats["boots"]) == (4, 4, 4)
    assert stats["found"] == {}


def test_gap_makes_verdict_unknown():
    verdict = check(load("gap"))
    assert verdict.status is Status.UNKNOWN
    assert "the trace of n2: boot" in verdict.reasons[0]
    assert "leader completeness" in verdict.reasons[0]


def test_gaps_reported_by_reader_do_not_hide_anomalies():
    traces = load("clean")
    gapped = traces | {"n3": Trace(node="n3", records=(), gaps=("not collected: no such file",))}
    verdict = check(gapped)
    assert verdict.status is Status.UNKNOWN
    assert "n3: not collected" in verdict.reasons[0]
    bad = load("double-vote")
    verdict = check(bad | {"n1": Trace(node="n1", records=(), gaps=("not collected",))})
    assert verdict.status is Status.INVALID
    assert any("not collected" in reason for reason in verdict.reasons)


def test_empty_evidence_is_unknown():
    assert Raft().needs == {Need.TRACES}
    assert check({}).status is Status.UNKNOWN
    verdict = check(load("no-leader"))
    assert verdict.status is Status.UNKNOWN
    assert "no node ever led" in verdict.reasons[0]
    verdict = check({"n1": Trace(node="n1", records=())})
    assert "its trace is empty" in verdict.reasons[0]


@pytest.mark.parametrize(
    "change",
    [
        {"event": "append", "first": "1"},
        {"event": "append", "hashes": [1]},
        {"event": "append", "terms": []},
        {"event": "commit", "index": None},
        {"event": "commit", "hash": 7},
        {"event": "apply", "last": 0},
        {"event": "vote", "for": None},
        {"event": "lead", "term": -1},
        {"event": "lead", "votes": "n1"},
        {"event": "lead", "hash": 7},
        {"event": "boot", "vote": ["n1"]},
        {"event": "boot", "hash": None},
    ],
)
def test_contradictory_records_are_gaps(change):
    traces = load("clean")
    records = [dict(record) for record in traces["n1"].records]
    hit = next(record for record in records if record["event"] == change["event"])
    hit.update(change)
    traces["n1"] = Trace(node="n1", records=tuple(records))
    verdict = check(traces)
    assert verdict.status is Status.UNKNOWN
    assert any(f"its {change['event']} record" in reason for reason in verdict.reasons)


@pytest.mark.parametrize(
    ("change", "reported"),
    [
        ({"event": None}, "a record has the event None"),
        ({"event": ["lead"]}, "a record has the event ['lead']"),
        ({"boot": None}, "a record has the boot None"),
        ({"boot": ["x"]}, "a record has the boot ['x']"),
        ({"seq": "3"}, "a record has the seq '3'"),
        ({"seq": True}, "a record has the seq True"),
        ({"node": "n2"}, "a record of node 'n2'"),
    ],
)
def test_records_without_position_are_gaps(change, reported):
    for name, status in (("clean", Status.UNKNOWN), ("double-vote", Status.INVALID)):
        traces = load(name)
        records = list(traces["n1"].records)
        records[2] = {key: v for key, v in (records[2] | change).items() if v is not None}
        traces["n1"] = Trace(node="n1", records=tuple(records))
        verdict = check(traces)
        assert verdict.status is status
        assert any(reported in reason for reason in verdict.reasons)


def repeated(record, **change):
    return json.loads(json.dumps(record)) | change


def test_duplicate_record_is_not_second_leader():
    traces = load("clean")
    records = list(traces["n1"].records)
    at = next(n for n, record in enumerate(records) if record["event"] == "lead")
    records.insert(at + 1, repeated(records[at]))
    verdict = check(traces | {"n1": Trace(node="n1", records=tuple(records))})
    assert verdict.status is Status.UNKNOWN
    assert "was due" in verdict.reasons[0]

    noted = Trace(node="n1", records=tuple(records), gaps=("a record is repeated",))
    reasons = check(traces | {"n1": noted}).reasons
    assert "a record is repeated" in reasons[0]
    assert not any("was due" in reason for reason in reasons)


def test_trace_collected_twice_creates_no_anomalies():
    traces = load("clean")
    records = traces["n1"].records
    twice = records + tuple(repeated(record) for record in records)
    verdict = check(traces | {"n1": Trace(node="n1", records=twice)})
    assert verdict.status is Status.UNKNOWN
    copy = tuple(repeated(record) for record in records)
    verdict = check(traces | {"n2": Trace(node="n2", records=copy)})
    assert verdict.status is Status.UNKNOWN
    assert "a record of node 'n1'" in verdict.reasons[0]


def test_node_restarted_in_gap_may_commit_less():
    node = {"node": "n2", "term": 1}
    entry = {"entry_term": 1}
    append = {"event": "append", "first": 1, "terms": [1, 1], "hashes": ["a", "b"]}
    records = [
        node | {"boot": "a", "seq": 0, "event": "boot", "last_index": 0},
        node | {"boot": "a", "seq": 1} | append,
        node | {"boot": "a", "seq": 2, "event": "commit", "index": 2, "hash": "b"} | entry,
        # the boot record of the second start is missing
        node | {"boot": "b", "seq": 1} | append,
        node | {"boot": "b", "seq": 2, "event": "commit", "index": 1, "hash": "a"} | entry,
    ]
    verdict = check({"n2": Trace(node="n2", records=tuple(records))})
    assert not verdict.anomalies
    assert verdict.status is Status.UNKNOWN


@pytest.mark.parametrize("index", [10**8, 10**30])
def test_huge_index_needs_no_memory(index):
    traces = load("clean")
    records = list(traces["n1"].records)
    last = next(record for record in reversed(records) if record["event"] == "commit")
    seq, boot = records[-1]["seq"], records[-1]["boot"]
    records.append(repeated(last, boot=boot, seq=seq + 1, index=index))
    apply = {"event": "apply", "first": 1, "last": index, "entry_term": 1, "hash": "f" * 16}
    records.append(repeated(last, boot=boot, seq=seq + 2) | apply)
    verdict = check(traces | {"n1": Trace(node="n1", records=tuple(records))})
    assert "commit-beyond-log" in {anomaly.name for anomaly in verdict.anomalies}


def test_voter_without_trace_is_reported():
    traces = load("clean")
    del traces["n2"]
    verdict = check(traces)
    assert verdict.status is Status.UNKNOWN
    assert "n2 voted or was voted for, but left no trace" in verdict.reasons


def test_commit_at_index_zero_is_ignored():
    boot = {"node": "n1", "boot": "a", "seq": 0, "event": "boot", "term": 0, "last_index": 0}
    vote = repeated(boot, seq=1, event="vote", term=1, **{"for": "n1"})
    lead = repeated(boot, seq=2, event="lead", term=1, votes=["n1"])
    commit = repeated(boot, seq=3, event="commit", term=1, index=0, entry_term=0, hash="0" * 16)
    verdict = check({"n1": Trace(node="n1", records=(boot, vote, lead, commit))})
    assert verdict.status is Status.UNKNOWN
    assert "nothing was ever committed" in verdict.reasons[0]


def test_proof_has_only_the_entry_concerned():
    traces = load("clean")
    records = [dict(record) for record in traces["n1"].records]
    batch = next(r for r in records if r["event"] == "append" and len(r["terms"]) > 1)
    batch["hashes"] = [batch["hashes"][0], "f" * 16]
    traces["n1"] = Trace(node="n1", records=tuple(records))
    proof = next(a for a in check(traces).anomalies if a.name == "log-mismatch").evidence
    shown = next(r for r in proof if r["node"] == "n1")
    assert shown["hashes"] == ["f" * 16]
    assert shown["shortened"] == "one of 2 entries"


@pytest.mark.slow("CI has shorter traces that are valid")
def test_large_trace():
    traces = long_run(40_000)
    assert sum(len(trace.records) for trace in traces.values()) > 200_000
    verdict = check(traces)
    assert verdict.status is Status.VALID
    assert verdict.stats["highest_commit"] == 40_000


def long_run(entries):
    """Return the traces of three nodes with one leader, one entry a record and a final restart."""
    hashes = [f"{index:016x}" for index in range(entries + 1)]
    traces = {}
    for node in ("n1", "n2", "n3"):
        records = [{"event": "boot", "term": 0, "vote": None, "last_index": 0, "hash": hashes[0]}]
        if node != "n3":
            records.append({"event": "vote", "term": 1, "for": "n1"})
        if node == "n1":
            records.append({"event": "lead", "term": 1, "last_index": 0, "votes": ["n1", "n2"]})
        for index in range(1, entries + 1):
            entry = {"first": index, "terms": [1], "hashes": [hashes[index]]}
            records.append({"event": "append", "term": 1, **entry})
            if index % 2 == 0:
                done = {"entry_term": 1, "hash": hashes[index]}
                records.append({"event": "commit", "index": index, "term": 1, **done})
                records.append({"event": "apply", "first": index - 1, "last": index, **done})
        written = [
            {"node": node, "boot": "a", "seq": seq} | record for seq, record in enumerate(records)
        ]
        repeated = [
            {"event": "boot", "term": 1, "last_index": entries, "hash": hashes[-1]},
            {
                "event": "append",
                "term": 1,
                "first": 1,
                "terms": [1] * entries,
                "hashes": hashes[1:],
            },
        ]
        written += [
            {"node": node, "boot": "b", "seq": seq} | record for seq, record in enumerate(repeated)
        ]
        traces[node] = Trace(node=node, records=tuple(written))
    return traces


def trace_of(node, *events, gaps=()):
    """Return a trace of (boot, event, fields). The event None stands for a lost record."""
    records, numbers = [], {}
    for boot, event, fields in events:
        seq = numbers[boot] = numbers.get(boot, -1) + 1
        if event is not None:
            records.append({"node": node, "boot": boot, "seq": seq, "event": event} | fields)
    return Trace(node=node, records=tuple(records), gaps=gaps)


def started(boot, term=0, last=0):
    return (boot, "boot", {"term": term, "vote": None, "last_index": last})


ENTRIES = {"first": 1, "terms": [1, 1], "hashes": ["a", "b"]}
LEAD = {"term": 1, "last_index": 0, "votes": ["n1", "n2"]}


def names_of(*traces):
    return {anomaly.name for anomaly in check({t.node: t for t in traces}).anomalies}


def test_vote_may_be_in_gap():
    leader = trace_of(
        "n1", started("a"), ("a", "vote", {"term": 1, "for": "n1"}), ("a", "lead", LEAD)
    )
    voter = (started("a"), ("a", "vote", {"term": 2, "for": "n3"}))
    other = trace_of("n3", started("a"))
    assert names_of(leader, trace_of("n2", *voter), other) == {"elected-without-majority"}
    assert names_of(leader, trace_of("n2", *voter, gaps=("cut",)), other) == set()


def test_leader_in_gap_may_explain_missing_entries():
    node = trace_of(
        "n1", started("a"), ("a", "append", ENTRIES | {"term": 1}), started("b", term=1)
    )
    other = (started("a"),)
    assert names_of(node, trace_of("n2", *other)) == {"forgotten-entries"}
    assert names_of(node, trace_of("n2", *other, gaps=("cut",))) == set()


def test_leader_before_gap_may_follow_after_it():
    events = [started("a"), ("a", "vote", {"term": 1, "for": "n1"}), ("a", "lead", LEAD)]
    events += [("a", "append", ENTRIES | {"term": 1})]
    cut = ("a", "truncate", {"term": 1, "from": 2})
    other = trace_of("n2", started("a"), ("a", "vote", {"term": 1, "for": "n1"}))
    assert names_of(trace_of("n1", *events, cut), other) == {"leader-rewrote-log"}
    assert names_of(trace_of("n1", *events, ("a", None, {}), cut), other) == set()


def test_step_down_has_previous_term():
    votes = [("a", "vote", {"term": term, "for": "n1"}) for term in (3, 4)]
    node = trace_of("n1", started("a"), votes[0], ("a", "step-down", {"term": 2}), votes[1])
    assert names_of(node) == set()


def test_log_before_interrupted_restart_is_remembered():
    append = ("a", "append", ENTRIES | {"term": 1})
    node = trace_of("n1", started("a"), append, started("b", 1, last=2), started("c", 1, last=0))
    assert names_of(node) == {"forgotten-entries"}


LATE_LEAD = {"term": 2, "last_index": 0, "votes": ["n2", "n3"]}


def test_untraced_leader_may_explain_missing_entries():
    node = trace_of(
        "n1", started("a"), ("a", "append", ENTRIES | {"term": 1}), started("b", term=2)
    )
    voter = trace_of("n2", started("a"), ("a", "vote", {"term": 2, "for": "n3"}))
    leader = (started("a"), ("a", "vote", {"term": 2, "for": "n3"}), ("a", "lead", LATE_LEAD))
    assert names_of(node, voter, trace_of("n3", *leader)) == set()
    assert names_of(node, voter, Trace(node="n3", records=(), gaps=("not collected",))) == set()
    assert names_of(node, voter) == set()


@pytest.mark.parametrize(
    ("event", "fields"),
    [
        ("boot", {"members": ["n1", "n2", "n3", "n4"]}),
        ("lead", {"members": ["n1", "n2", "n3", "n4"]}),
        ("lead", {"votes": ["n1", "n2", "n3", "n4"]}),
        ("commit", {"by": ["n1", "n4"]}),
        ("config", {"term": 1, "index": 1, "members": ["n1", "n2", "n3", "n4"]}),
        ("snapshot", {"members": ["n1", "n4"]}),
        ("install", {"members": ["n1", "n4"]}),
    ],
)
def test_member_without_trace_is_reported(event, fields):
    traces = load("clean-members" if event in ("snapshot", "install") else "clean")
    node, position = next(
        ((node, n) for node, trace in traces.items() for n, r in enumerate(trace.records)
         if r["event"] == ("append" if event == "config" else event))
    )  # fmt: skip
    records = list(traces[node].records)
    if event == "config":
        # after the append of the entry; later records are renumbered
        late = [r | {"seq": r["seq"] + 1} for r in records[position + 1 :]]
        config = (
            records[position] | fields | {"seq": records[position]["seq"] + 1, "event": "config"}
        )
        records = [*records[: position + 1], config, *late]
    else:
        records[position] = records[position] | fields
    traces[node] = Trace(node=node, records=tuple(records))
    verdict = check(traces)
    assert any(reason.startswith("n4 ") and "left no trace" in reason for reason in verdict.reasons)
    assert verdict.status is not Status.VALID
    assert "n4" not in " ".join(check(load("clean")).reasons)


def test_votes_may_be_of_untraced_member():
    """A leader whose record has neither votes nor members: only traces show who voted."""
    leader = trace_of(
        "n1",
        started("a"),
        ("a", "vote", {"term": 1, "for": "n1"}),
        ("a", "lead", {"term": 1, "last_index": 0}),
        ("a", "vote", {"term": 2, "for": "n3"}),
    )
    others = [
        trace_of(n, started("a"), ("a", "vote", {"term": 2, "for": "n3"})) for n in ("n2", "n3")
    ]
    assert names_of(leader, *others) == {"elected-without-majority"}
    members = {"members": ["n1", "n2", "n3", "n4", "n5"]}
    boot = ("a", "boot", {"term": 0, "vote": None, "last_index": 0} | members)
    others[0] = trace_of("n2", boot, ("a", "vote", {"term": 2, "for": "n3"}))
    assert names_of(leader, *others) == set()


def members(*names):
    return {"members": list(names)}


def change(index, *names, term=1):
    """Return the records of a configuration entry."""
    entry = {"term": term, "first": index, "terms": [term], "hashes": [f"{index}-{term}"]}
    return [
        ("a", "append", entry),
        ("a", "config", {"term": term, "index": index} | members(*names)),
    ]


@pytest.mark.parametrize("gap", [False, True])
def test_truncated_configuration_is_not_used_after_gap(gap):
    """Entry 1 and the members are from before the gap, and the log returns to them."""
    boot = ("a", "boot", {"term": 0, "vote": None, "last_index": 0} | members("n1", "n2"))
    first = ("a", "append", {"term": 1, "first": 1, "terms": [1], "hashes": ["a"]})
    node = trace_of(
        "n2",
        boot,
        first,
        ("a", None if gap else "clock", {}),
        *change(2, "n1", "n2", "n3"),
        ("a", "truncate", {"term": 2, "from": 2}),
        ("a", "append", {"term": 2, "first": 2, "terms": [2], "hashes": ["c"]}),
        *change(3, "n1", "n2", "n4", term=2),
    )
    assert names_of(node) == set()
    step = [*change(3, "n1", "n2", "n4"), *change(4, "n1", "n5")]
    jump = trace_of(
        "n2", boot, first, ("a", None if gap else "clock", {}), *change(2, "n1", "n2"), *step
    )
    assert names_of(jump) == {"disjoint-majorities"}


@pytest.mark.parametrize("gap", [False, True])
def test_leader_after_gap_ignores_truncated_configuration(gap):
    """Its commits are not counted by that configuration, and no change of it is pending."""
    boot = ("a", "boot", {"term": 0, "vote": None, "last_index": 0} | members("n1", "n2", "n3"))
    lead = {"term": 3, "last_index": 2, "votes": ["n1", "n2"]} | members("n1", "n2", "n3")
    node = trace_of(
        "n1",
        boot,
        ("a", "append", {"term": 1, "first": 1, "terms": [1], "hashes": ["a"]}),
        ("a", None if gap else "clock", {}),
        *change(2, "n1", "n2", "n3", "n4"),
        ("a", "truncate", {"term": 2, "from": 2}),
        ("a", "append", {"term": 2, "first": 2, "terms": [2], "hashes": ["c"]}),
        ("a", "vote", {"term": 3, "for": "n1"}),
        ("a", "lead", lead),
        ("a", "append", {"term": 3, "first": 3, "terms": [3], "hashes": ["d"]}),
        ("a", "commit", {"index": 3, "term": 3, "entry_term": 3, "hash": "d", "by": ["n1", "n2"]}),
        *change(4, "n1", "n2", term=3),
    )
    assert names_of(node) == set()


def voted(boot, term, vote, **more):
    return (boot, "boot", {"term": term, "vote": vote, "last_index": 0} | more)


NOT_GIVEN = "elected-without-majority"


@pytest.mark.parametrize(
    ("records", "expected"),
    [
        # complete except for the vote, which was lost in a power cut but is in the next boot record
        ([voted("b", 1, "n1"), ("b", "vote", {"term": 2, "for": "n3"})], set()),
        # it shows no vote, but the vote may have been lost with the records
        ([voted("b", 1, None), ("b", "vote", {"term": 2, "for": "n3"})], set()),
        # the term continued in the lost records, which may include the vote
        ([voted("b", 2, "n3"), ("b", "vote", {"term": 3, "for": "n3"})], set()),
        # it continued before a known boot, and terms never decrease
        ([("a", "vote", {"term": 2, "for": "n3"}), voted("b", 2, "n3")], {NOT_GIVEN}),
        ([voted("b", 0, None), ("b", "vote", {"term": 2, "for": "n3"})], {NOT_GIVEN}),
    ],
)
def test_vote_may_be_lost_at_end_of_trace(records, expected):
    leader = trace_of(
        "n1", started("a"), ("a", "vote", {"term": 1, "for": "n1"}), ("a", "lead", LEAD)
    )
    assert (
        names_of(leader, trace_of("n2", started("a"), *records), trace_of("n3", started("a")))
        == expected
    )


def test_vote_shown_only_by_boot_record_counts():
    other = ("b", "vote", {"term": 1, "for": "n3"})
    assert names_of(trace_of("n2", started("a"), voted("b", 1, "n1"), other)) == {"double-vote"}
    assert names_of(trace_of("n2", started("a"), voted("b", 1, "n3"), other)) == set()
    given = ("a", "vote", {"term": 1, "for": "n1"})
    assert names_of(trace_of("n2", started("a"), given, voted("b", 1, None))) == {"forgotten-vote"}
    twice = trace_of("n2", started("a"), given, voted("b", 1, "n1"), other)
    assert names_of(twice) == {"double-vote"}
    lost = trace_of("n2", started("a"), given, voted("b", 1, None), other)
    assert names_of(lost) == {"forgotten-vote", "double-vote"}
    reported = trace_of("n2", started("a"), voted("b", 1, "n1"), voted("c", 1, "n3"))
    assert names_of(reported) == {"forgotten-vote"}


def test_lost_lead_record_may_explain_missing_entries():
    append = ("a", "append", ENTRIES | {"term": 1})
    voter = trace_of("n2", started("a"), ("a", "vote", {"term": 2, "for": "n3"}))
    node = trace_of("n1", started("a"), append, started("b", 2))
    for behind, expected in (
        ([voted("b", 2, "n3")], set()),  # it led term 2, and restarted there
        ([voted("b", 3, None)], set()),  # it led term 2, and continued
        ([voted("b", 2, "n2")], {"forgotten-entries"}),  # it cannot have led without its own vote
        ([voted("b", 1, "n1")], {"forgotten-entries"}),
        ([], {"forgotten-entries"}),
    ):
        assert names_of(node, voter, trace_of("n3", started("a"), *behind)) == expected
    # A node that restarts in the term of the entries has not received from a later leader.
    early = trace_of("n1", started("a"), append, started("b", 1))
    for behind in ([voted("b", 2, "n3")], [voted("b", 3, None)]):
        other = trace_of("n3", started("a"), *behind)
        assert names_of(early, voter, other) == {"forgotten-entries"}
    led = [("a", "vote", {"term": 2, "for": "n3"}), ("a", "lead", LATE_LEAD | {"last_index": 2})]
    known = [
        ("a", "append", ENTRIES | {"term": 1}),
        *led,
        ("b", "boot", {"term": 2, "vote": "n3", "last_index": 2}),
    ]
    leader = trace_of("n3", started("a"), *known, ("b", "append", ENTRIES | {"term": 2}))
    assert names_of(node, voter, leader) == {"forgotten-entries"}


def test_invalid_fields_are_reported_once_with_count():
    traces = load("clean")
    records = [
        record | {"index": "x"} if record["event"] == "commit" else record
        for record in traces["n2"].records
    ]
    bad = [record for record in records if record["event"] == "commit"]
    assert len(bad) > 1
    traces["n2"] = Trace(node="n2", records=tuple(records))
    verdict = check(traces)
    assert verdict.status is Status.UNKNOWN
    reported = [reason for reason in verdict.reasons if "commit record" in reason]
    more = f" ({len(bad)} such records, this is the first)"
    position = f"boot {bad[0]['boot']}: record {bad[0]['seq']}"
    assert [reason.partition("; log matching")[0] for reason in reported] == [
        f"the trace of n2: {position}: its commit record has the index 'x'{more}"
    ]


def test_invalid_records_are_reported_with_position():
    early = trace_of("n1", started("a", last=1), ("a", "vote", {"term": 1, "for": "n1"}))
    (reason, _) = check({"n1": early}).reasons
    assert reason.startswith(
        "the trace of n1: boot a: record 1: contradicts itself: it acts before"
    )


NUMBER, TEXT, NUMBERS, TEXTS = (1, 0), ("a", ""), ([1], []), (["a"], [])
KINDS = (NUMBER, TEXT, NUMBERS, TEXTS, (None,), (-1,), (True,), (1.0,), ([True],), ([None],), ({},))


@pytest.mark.parametrize(
    ("event", "fields"),
    [
        ("append", {"first": NUMBER, "terms": NUMBERS, "hashes": TEXTS}),
        ("commit", {"index": NUMBER, "entry_term": NUMBER, "hash": TEXT, "by": TEXTS}),
        ("apply", {"first": NUMBER, "last": NUMBER, "hash": TEXT}),
        ("boot", {"term": NUMBER, "last_index": NUMBER, "members": TEXTS}),
    ],
)
def test_field_of_wrong_type_is_reported(event, fields):
    fine = {"event": event} | {name: values[0] for name, values in fields.items()}
    assert complaint_about(fine) is None
    for name, right in fields.items():
        for values in KINDS:
            reported = complaint_about(fine | {name: values[0]})
            fits = values == right
            assert (reported is None) == fits, (name, values, reported)
            assert fits or reported.startswith(f"its {event} record has the {name} ")
        without = complaint_about({key: v for key, v in fine.items() if key != name})
        assert (without is None) == (name in ("by", "members"))


def test_a_mismatch_that_a_restarted_node_restates_counts_once():
    traces = load("log-mismatch")
    appends = [record for record in traces["n2"].records if record["event"] == "append"]
    hashes = [digest for record in appends for digest in record["hashes"]]
    log = {"last_index": 4, "last_term": 1, "hash": hashes[-1]}
    boot = repeated(traces["n2"].records[0], boot="again", term=1, vote="n1", **log)
    restated = repeated(appends[0], boot="again", seq=1, terms=[1] * 4, hashes=hashes)
    restarted = Trace(node="n2", records=(*traces["n2"].records, boot, restated))
    assert check(traces | {"n2": restarted}).anomalies == check(traces).anomalies
