"""Test the pictures of anomalies, on small traces and histories that checkers have judged."""

import os
import time
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import Mock

import numpy as np
import pytest
from simulator_truth import Truth, with_ranges

from splitbrain import catalog
from splitbrain.checkers.every_run.rare_errors import rare_errors
from splitbrain.checkers.every_run.refusals import choose_examples, describe_errors
from splitbrain.core.evidence import Evidence, Trace
from splitbrain.core.history import History
from splitbrain.core.journal import Observe
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.controller.clients.client_thread import ClientThread
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.proof_steps import proof_steps
from splitbrain.engine.report.explanation.record_words import record_phrase
from splitbrain.engine.report.explanation.sentence import sentence
from splitbrain.engine.report.glyphs import ASCII, UNICODE
from splitbrain.engine.report.pictures.choice import picture_of
from splitbrain.engine.report.scene import Scene
from splitbrain.engine.report.terminal.anomaly_card import card_drawings
from splitbrain.engine.report.terminal.picture import picture_lines
from splitbrain.engine.report.terminal.timeline import draw
from splitbrain.runs.simulate import simulate
from splitbrain.system_under_test.client.connected_client import ConnectedClient, Meaning

GOLDEN = Path(__file__).parent / "golden"
MS = 1_000_000


def traced(*steps):
    """Return evidence in which each (node, event, fields) comes a millisecond after the last."""
    records = {}
    for at, (node, event, fields) in enumerate(steps):
        own = records.setdefault(node, [])
        boot, seq = (str(at), 0) if event == "boot" else (own[-1]["boot"], own[-1]["seq"] + 1)
        own.append(
            {"node": node, "event": event, "boot": boot, "seq": seq, "wall_ns": at * MS} | fields
        )
    traces = {node: Trace(node=node, records=tuple(own)) for node, own in records.items()}
    return Evidence(traces=traces, epoch_ns=0)


def operation(at, node, f, key=None, session=0, **fields):
    return Operation(
        process=at,
        session=session,
        node=node,
        f=f,
        key=key,
        invoke_index=2 * at,
        complete_index=2 * at + 1,
        start_ns=at * MS,
        end_ns=at * MS + 1,
        **{"outcome": Outcome.OK, **fields},
    )


def judged(checker, name, evidence):
    verdict = catalog.checker(checker, {}).check(evidence)
    return next(anomaly for anomaly in verdict.anomalies if anomaly.name == name)


def drawn(evidence, anomaly, glyphs=UNICODE, width=78):
    picture = picture_of(Account.of(evidence), anomaly, glyphs)
    return picture and [line.plain for line in picture_lines(picture, glyphs, width)]


def words(evidence, anomaly):
    return [" ".join(line.split()) for line in drawn(evidence, anomaly)]


def boot(node, term=0, last_index=0):
    return node, "boot", {"term": term, "last_index": last_index}


def append(node, first, term, hashes):
    fields = {"term": term, "first": first, "terms": [term] * len(hashes), "hashes": [*hashes]}
    return node, "append", fields


COMMITTED = (
    boot("n1"),
    boot("n2"),
    append("n1", 1, 1, "abc"),
    append("n2", 1, 1, "a"),
    ("n1", "commit", {"term": 1, "index": 2, "entry_term": 1, "hash": "b"}),
)


def test_raft_logs_are_shown_as_they_were_at_the_anomaly():
    evidence = traced(
        *COMMITTED,
        ("n2", "lead", {"term": 2, "last_index": 1}),
        append("n2", 2, 2, "x"),
        boot("n1", 1, 3),
        append("n1", 1, 1, "abc"),
        ("n1", "truncate", {"term": 2, "from": 2}),
        append("n2", 3, 2, "y"),
    )
    assert drawn(evidence, judged("raft", "committed-entry-lost", evidence)) == [
        "index      1   2   3",
        "n1 before [1] [1]  1  term 1",
        "n1 after   1          term 2",
        "n2         1   2      leader of term 2",
        "Raft logs at 9 ms: each entry's term, [ ] committed",
    ]


def test_a_restart_shows_the_log_from_the_disk_and_no_later_entry():
    evidence = traced(
        *COMMITTED, boot("n1", 1, 1), append("n1", 1, 1, "a"), append("n1", 2, 1, "b")
    )
    assert "n1 after 1 term 1" in words(evidence, judged("raft", "committed-entry-lost", evidence))


def test_unequal_entries_of_one_term_are_told_apart():
    evidence = traced(*COMMITTED, append("n2", 2, 1, "x"))
    assert "n2 1 1' term 1" in words(evidence, judged("raft", "log-mismatch", evidence))


def test_a_double_vote_is_shown_in_its_term():
    evidence = traced(boot("n1"), *(("n1", "vote", {"term": 1, "for": it}) for it in ("n2", "n3")))
    lines = words(evidence, judged("raft", "double-vote", evidence))
    assert lines == ["term 1", "n1 voted for n2 and n3", "became leader nobody"]


def test_a_trace_of_another_format_is_told_in_words_and_listed_only_if_verbose():
    evidence = traced(boot("n1"), ("n1", "append", {"first": "job", "hash": "9f3a"}))
    anomaly = Anomaly(name="own", explanation="", evidence=evidence.traces["n1"].records[1:])
    scene = Scene(Account.of(evidence), UNICODE, 80)
    assert proof_steps(scene.account, anomaly)[0].text == 'n1 reported "append": first job'
    assert not card_drawings(anomaly, scene)
    assert card_drawings(anomaly, replace(scene, verbose=True))


def test_quorums_show_who_took_part_and_what_each_held():
    stored = {"key": "x", "versions": [["n1", 1, 1]]}
    acked = {"key": "x", "dot": ["n1", 1], "value": 5, "asked": ["n1"], "acks": ["n1"]}
    evidence = traced(
        boot("n1"),
        boot("n2"),
        ("n1", "stored", stored),
        ("n1", "acked", acked),
        ("n2", "answered", {"key": "x", "nodes": ["n2"]}),
        ("n2", "stored", stored),
        boot("n1"),
    )
    evidence = replace(evidence, facts={"r": 1})
    proof = operation(3, "n1", "write", "x", argument=5), operation(4, "n2", "read", "x")
    assert words(evidence, Anomaly(name="stale-read", explanation="", operations=proof))[1:3] == [
        "n1 acknowledged held 5, not counted",
        "n2 not sent held nothing, counted",
    ]
    lost = Anomaly(name="lost-write", explanation="", evidence=evidence.traces["n1"].records[2:3])
    assert words(evidence, lost)[1:3] == ["n1 acknowledged 5 nothing", "n2 not sent nothing 5"]


def test_snapshots_come_with_what_each_node_had_applied():
    evidence = traced(
        *COMMITTED,
        ("n1", "apply", {"first": 1, "last": 2}),
        ("n2", "install", {"index": 1}),
        *((node, "snapshot", {"index": 2}) for node in ("n1", "n2")),
    )
    proof = tuple(trace.records[-1] for trace in evidence.traces.values())
    assert words(evidence, Anomaly(name="divergent-state", explanation="", evidence=proof))[
        -2:
    ] == [
        "n1: commit index 2, applied up to 2",
        "n2: commit index 1, applied up to 1 after loading snapshot 1",
    ]


def test_a_stale_read_shows_the_log_of_its_node_unless_that_was_deposed():
    proof = operation(5, "n1", "write", argument=7, version=2), operation(7, "n2", "read")
    anomaly = Anomaly(name="stale-read", explanation="", operations=proof)
    elected = traced(*COMMITTED, append("n2", 2, 1, "b"), ("n2", "lead", {"term": 2}))
    lines = words(replace(elected, knows_servers=True), anomaly)
    assert {"n2, during read 1 1 leader of term 2", "n2, during read: commit index 0"} < {*lines}
    deposed = traced(*COMMITTED, ("n1", "lead", {"term": 2}))
    assert not drawn(replace(deposed, knows_servers=True), anomaly)
    assert not drawn(replace(elected, knows_servers=False), anomaly)


def test_competing_writes_show_where_they_differ_and_their_clocks():
    old, new = ([*range(20), last] for last in (77, 88))
    first = {"key": "x", "dot": ["n1", 1], "stamp": 9, "value": old, "deleted": False}
    second = first | {"dot": ["n2", 1], "stamp": 5, "value": new}
    evidence = traced(
        *(boot("n1"), boot("n2"), ("n1", "stored", {"key": "x", "versions": [["n1", 1, 9]]})),
        ("n1", "acked", first | {"context": {"clock": {}}}),
        ("n2", "acked", second | {"context": {"clock": {"n1": 1}}}),
        ("n1", "answered", {"key": "x", "nodes": ["n1"]}),
    )
    lost = Anomaly(name="lost-write", explanation="", evidence=evidence.traces["n2"].records[1:])
    writes = [
        operation(3 + at, "n1", "write", "x", argument=it) for at, it in enumerate([old, new])
    ]
    read = operation(5, "n1", "read", "x", result=old)
    for anomaly in (lost, replace(lost, evidence=(), operations=(*writes, read))):
        text = " ".join(words(replace(evidence, facts={"r": 1}), anomaly))
        assert "77] is write n1:1, coordinated by n1, timestamp 9" in text
        assert (
            "88] is write n2:1, coordinated by n2, timestamp 5; its writer had seen {n1:1}" in text
        )
    dump = {"node": "n1", "key": "x", "versions": [first, second]}
    assert words(evidence, replace(lost, evidence=(dump,)))[2].endswith("88] n2:1 {n1:1}")


def test_a_lost_message_shows_where_its_subscriber_was():
    seen = (1, "away", "n1"), (3, "listening", ["s"]), (4, "deliver", 8)
    evidence = replace(
        traced(boot("n3"), ("n3", "route", {"subscription": "s", "home": "n3"})),
        knows_servers=True,
        observations=tuple(
            (at, Observe(session=session, f=f, time_ns=at * MS, key="t", value=value))
            for at, f, value in seen
            for session in (0, 1)
        ),
    )
    proof = operation(0, "n1", "subscribe", "t"), operation(2, "n2", "publish", "t", 1, argument=7)
    assert words(evidence, Anomaly(name="lost-message", explanation="", operations=proof))[1:] == [
        "0.001 s lost its connection to n1",
        "0.002 s 7 was published, and n2 acknowledged it: never received",
        "0.003 s began to listen at n3",
        "0.004 s received 8, its next message on t",
        "other messages on t that it received after that publish: 1",
    ]


@pytest.mark.parametrize(
    ("name", "f", "result", "start", "end"),
    [
        ("lost-write", "write", None, "null for key x", "writing 5; 5 never came back"),
        ("lost-element", "add", [], "key x without 5", "adding 5"),
    ],
)
def test_a_loss_is_told_in_a_short_sentence(name, f, result, start, end):
    proof = operation(0, "n1", f, "x", argument=5), operation(20, "n2", "read", "x", result=result)
    anomaly = Anomaly(name=name, explanation="a proof; a hint", operations=proof)
    assert sentence(Account.of(Evidence(knows_servers=True)), anomaly) == (
        f"n2 returned {start}, 20 ms after n1 had acknowledged {end}; a hint"
    )


def test_records_of_the_store_are_told_in_words():
    stored = {"event": "stored", "key": "x", "versions": [["n1", 2, 99]], "for": None}
    for record, phrase in (
        (stored, "stored version n1:2 of key x"),
        (stored | {"versions": [], "for": "n3"}, "stored no version of key x as a hint for n3"),
        ({"event": "applied", "key": "x", "dot": ["n1", 2]}, "applied write n1:2 to key x"),
        ({"event": "peer", "peer": "n2", "status": "offline"}, "considered n2 offline"),
    ):
        assert record_phrase(record) == phrase


def assert_golden(name, lines):
    """Compare a picture with its file; SPLITBRAIN_WRITE_GOLDEN=1 writes the file anew."""
    text, file = "\n".join([*lines, ""]), GOLDEN / f"picture-{name}.txt"
    if os.environ.get("SPLITBRAIN_WRITE_GOLDEN"):
        file.write_text(text, encoding="utf-8")
    assert text == file.read_text(encoding="utf-8")


@pytest.fixture
def half_written():
    """Return traces in which the value 2 reaches n1 at 5 ms, and n2 at 8 ms."""

    def stored(node, value):
        return node, "stored", {"key": "x", "versions": [["n1", value, 10 + value]]}

    def acked(value):
        return "n1", "acked", {"key": "x", "dot": ["n1", value], "value": value}

    def answered(node, value, replica):
        return node, "answered", {"key": "x", "dots": [["n1", value]], "nodes": [replica]}

    evidence = traced(
        *(boot("n1"), boot("n2"), stored("n1", 1), stored("n2", 1), acked(1), stored("n1", 2)),
        *(answered("n1", 2, "n1"), answered("n1", 1, "n2"), stored("n2", 2)),
        *(answered("n2", 2, "n2"), acked(2)),
    )
    return replace(evidence, facts={"r": 1})


def test_a_value_that_comes_back_is_shown_with_its_versions(half_written):
    answers = (6, "n1", 2), (7, "n1", 1), (9, "n2", 2)
    reads = tuple(operation(at, node, "read", "x", result=value) for at, node, value in answers)
    anomaly = Anomaly(name="stale-read", explanation="", operations=reads)
    account = Account.of(half_written)
    story = [step.text for step in proof_steps(account, anomaly)]
    assert_golden("quorums", [sentence(account, anomaly), *story, *drawn(half_written, anomaly)])
    overlapping = replace(reads[0], complete_index=99), *reads[1:]
    assert not sentence(account, replace(anomaly, operations=overlapping))


@pytest.mark.parametrize(
    ("node", "result", "counted"),
    [("n1", 2, ["n1"]), ("n1", 1, ["n2"]), ("n2", 2, ["n2"]), ("n3", 2, [])],
)
def test_overlapping_reads_are_told_apart_by_node_and_value(half_written, node, result, counted):
    read = replace(operation(6, node, "read", "x", result=result), end_ns=10 * MS)
    lines = drawn(half_written, Anomaly(name="stale-read", explanation="", operations=(read,)))
    assert [line[:2] for line in lines or () if line.endswith(", counted")] == counted


@pytest.mark.thorough
def test_a_wrong_lookup_is_shown_on_the_ring():
    plan = catalog.plan_of_bug(catalog.bug("exact-hit"), seed=1, cluster="sim")
    evidence = simulate(replace(plan, time_limit_s=1.0)).evidence
    anomaly = judged("ring", "wrong-replicas", evidence)
    assert_golden("ring", [anomaly.explanation, *drawn(evidence, anomaly)])


def test_a_doubt_is_shown_among_the_heartbeats_of_its_peer():
    beats = [("n1", "heartbeat", {"peer": peer}) for peer in ["n2"] * 4 + ["n3"] * 9 + ["n2"]]
    doubt = {"peer": "n2", "phi": 9.5, "asked": ["n3"]}
    doubt |= {"silence_ns": MS, "mean_ns": 2.5 * MS, "deviation_ns": MS / 2}
    evidence = traced(boot("n1"), *beats, ("n1", "doubt", doubt))
    anomaly = Anomaly(name="wrong-phi", explanation="", evidence=evidence.traces["n1"].records[-1:])
    (step,) = proof_steps(Account.of(evidence), anomaly)
    assert_golden("heartbeats", [step.text, *drawn(evidence, anomaly)])


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("bug", ["silence-is-death", "unbounded-mailbox", "phi-on-heartbeat"])
def test_records_of_actors_and_members_are_told_in_true_words(monkeypatch, bug):
    plan, truth = catalog.plan_of_bug(catalog.bug(bug), seed=1, cluster="sim"), Truth(monkeypatch)
    evidence = simulate(replace(plan, time_limit_s=2.5, rate_hz=30.0)).evidence
    account = Account.of(evidence)
    records = {it["event"]: it for trace in evidence.traces.values() for it in trace.records}
    assert len(records) > 3
    for record in records.values():
        (step,) = proof_steps(account, Anomaly(name="own", explanation="", evidence=(record,)))
        assert "reported" not in step.text
        assert not truth.contradictions(with_ranges(account, [step]), evidence)


def test_transactions_are_named_and_keep_the_elements_that_matter():
    steps = [["append", 3, 50], ["append", 0, 99]], [["r", key, [*range(90)]] for key in (3, 0)]
    proof = tuple(operation(at, "n1", "txn", argument=it, result=it) for at, it in enumerate(steps))
    explanation = "T2 saw 50 of T1 in key 3, but not its 99 in key 0"
    anomaly = Anomaly(name="fractured-read", explanation=explanation, operations=proof)
    assert_golden("transactions", [line.plain for line in draw(proof, (), 78, anomaly=anomaly)])


def test_every_label_of_a_busy_process_is_beside_its_bar():
    proof = [
        replace(operation(at, "n1", "book", "seat", argument=at), process=0) for at in range(9)
    ]
    *rows, _axis = (line.plain for line in draw(proof, (), 78))
    assert all(row.count("book") == row.count("├") for row in rows)
    assert sum(row.count("book") for row in rows) == len(proof)


def test_a_causal_anomaly_shows_how_the_read_depends_on_the_write():
    proof = (
        operation(0, "n1", "write", "x", argument=1),
        operation(1, "n1", "write", "y", argument=2),
        operation(2, "n2", "read", "y", session=1, result=2),
        operation(3, "n2", "read", "x", session=1),
    )
    evidence = Evidence(history=History.of(proof))
    anomaly, account = judged("causal", "write-co-init-read", evidence), Account.of(evidence)
    assert words(evidence, anomaly)[2:] == [
        "#2 0 n1 write y ← 2 follows #1",
        "#3 1 n2 read y → 2 sees #2",
        "#4 1 n2 read x → null follows #3, misses #1",
    ]
    assert sentence(account, anomaly).endswith("seen a write that depends on the newer value 1")
    hinted = replace(anomaly, explanation="a proof; and its second half; a hint")
    assert sentence(account, hinted).endswith("the newer value 1; a hint")
    assert sentence(account, replace(anomaly, operations=proof[::3])) == anomaly.explanation


def test_long_values_are_shown_where_they_differ():
    values = {node: "a" * 500 + end + "z" * 500 for node, end in {"n1": "X", "n2": "Y"}.items()}
    proof = {"key": "k", "values": values, "missing": ["n3"]}
    anomaly = Anomaly(name="diverged-replicas", explanation="", evidence=(proof,))
    _, first, second, third, pointer = drawn(Evidence(), anomaly)
    assert first.index("X") == second.index("Y") == pointer.index("^")
    assert third.split() == ["n3", "missing"]


def test_a_stuck_replica_shows_its_lag_and_fits_any_terminal():
    proof = {"node": "n2", "positions": {"né\x1b[2J": 90, "n2": 9}}
    anomaly = Anomaly(name="stuck-replica", explanation="", evidence=(proof,))
    assert "n2 9 ━━━ stuck, 81 behind" in words(Evidence(), anomaly)
    for line in drawn(Evidence(), anomaly, ASCII, 30):
        assert (line.isascii(), line.isprintable(), len(line) <= 30) == (True, True, True)


@pytest.fixture
def redirected():
    """Return the error of a client that declares it as `MOVED`, and the notes of its thread."""

    class MovedError(Exception):
        pass

    class Client(ConnectedClient):
        errors = {MovedError: Meaning.MOVED}  # noqa: RUF012

        def connect(self, timeout_s):
            return object()

        def read(self, connection, key, argument):
            raise MovedError(f"to n{key}")

    events = Mock(on_completion=Mock(return_value=None))
    thread = ClientThread(0, "n1", Client, 60, events, texts=None)
    for key in (2, 3):
        thread.enqueue((key, "read", key, None, None, time.monotonic_ns() + 10**11, 0, 0))
    thread.enqueue(None)
    thread.start()
    thread.join()
    notes = tuple(enumerate(call.args[0] for call in events.on_push.call_args_list))
    return events.on_completion.call_args.args[0].error, notes


def failures(*errors):
    return History.of(
        [
            operation(at, "n1", "read", outcome=Outcome.FAIL, error=it)
            for at, it in enumerate(errors)
        ]
    )


def test_a_declared_redirect_is_no_rare_error(redirected):
    moved, notes = redirected
    history = failures(moved, "bad page")
    assert rare_errors(history, Evidence()) == {moved: 1, "bad page": 1}
    assert rare_errors(history, Evidence(notes=notes)) == {"bad page": 1}


@pytest.mark.parametrize("name", ["no-recovery", "no-failover"])
def test_an_outage_quotes_its_most_frequent_error_everywhere(redirected, name):
    moved, notes = redirected
    history, rows = failures(moved, "odd", *["in transfer"] * 3, *[moved] * 7), np.arange(12)
    evidence = Evidence(history=history, notes=notes)
    service = SimpleNamespace(history=history, evidence=evidence, is_ok=rows < 0)
    text = describe_errors(service, rows)
    anomaly = Anomaly(name=name, explanation=text, operations=choose_examples(service, rows))
    assert text == "; 3 ended with: in transfer"
    assert proof_steps(Account.of(evidence), anomaly)[-1].text.endswith("failed: in transfer")
    assert words(evidence, anomaly)[1] == f"n1 0 12 3{UNICODE.times} in transfer"
    assert describe_errors(service, rows[5:]) == f"; 7 ended with: {moved}"
