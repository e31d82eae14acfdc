"""What a run showed, of evidence of a few records."""

from splitbrain.analysis.coverage import behaviour
from splitbrain.analysis.coverage.behaviour import behaviours_of
from splitbrain.core.evidence import Evidence, Log, Message, Trace
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.operation import Operation, Outcome

S = 10**9
EPOCH_NS = 1_767_225_600 * S  # the beginning of 2026


def fault(kind, nodes, begin_s, end_s):
    resolved = {"nodes": nodes}
    steps = [(FaultState.ACTIVE, begin_s, resolved), (FaultState.HEALED, end_s, None)]
    return [
        FaultEvent(fault=kind, kind=kind, state=state, time_ns=at_s * S, resolved=told)
        for state, at_s, told in steps
    ]


FAULTS = tuple(enumerate([*fault("kill", ["n1"], 10, 20), *fault("clock", ["n2"], 15, 25)]))


def record(at_s, event, *, skew_s=0, **fields):
    times = {"boot_ns": 7 * S + at_s * S, "wall_ns": EPOCH_NS + (at_s + skew_s) * S}
    return {"node": "n1", "boot": "8e9e05c5", "seq": 0, **times, "event": event, **fields}


def of(**kinds):
    return set(behaviours_of(Evidence(faults=FAULTS, epoch_ns=EPOCH_NS, **kinds)))


def test_events_of_traces_stand_beside_the_faults_of_their_moment():
    records = [record(at_s, "vote", term=at_s) for at_s in (1, 2, 10, 16, 22, 30)]
    assert of(traces={"n1": Trace(node="n1", records=tuple(records))}) == {
        ("trace vote", "no fault"),
        ("trace vote", "kill here"),
        ("trace vote", "kill here, clock elsewhere"),
        ("trace vote", "clock elsewhere"),
    }


def test_a_fault_is_seen_from_where_one_stands():
    records = (record(16, "vote"),)
    traces = {node: Trace(node=node, records=records) for node in ("n1", "n2", "n3")}
    assert {faults for _, faults in of(traces=traces)} == {
        "kill here, clock elsewhere",
        "clock here, kill elsewhere",
        "clock+kill elsewhere",
    }


def test_fields_that_are_words_tell_and_numbers_ids_and_nodes_do_not():
    fields = {"reason": "quorum-lost", "kept": False, "sure": True, "to": "alpha", "hash": "00ab"}
    records = (record(1, "step-down", term=3, votes=["n1"], none=None, **fields),)
    traces = {"n1": Trace(node="n1", records=records), "alpha": Trace(node="alpha", records=())}
    assert of(traces=traces) == {("trace step-down reason quorum-lost not kept sure", "no fault")}


def test_a_clock_that_jumps_moves_no_event():
    events = [(1, 0), (12, 0), (13, 3600), (21, 3600), (22, 0), (30, -50)]
    records = tuple(record(at_s, f"at-{at_s}", skew_s=skew_s) for at_s, skew_s in events)
    records = tuple({**item, "event": "x", "word": "abcdef"[i]} for i, item in enumerate(records))
    found = dict(of(traces={"n1": Trace(node="n1", records=records)}))
    assert [found[f"trace x word {word}"] for word in "abcdef"] == [
        "no fault",
        "kill here",
        "kill here",
        "clock elsewhere",
        "clock elsewhere",
        "no fault",
    ]


def test_records_without_times_are_of_an_unknown_one():
    traces = {"n1": Trace(node="n1", records=({"event": "vote"}, {"event": "lead"}))}
    assert {faults for _, faults in of(traces=traces)} == {"at an unknown time"}


def test_lines_of_logs_are_masked_and_dated():
    lines = ["2026-01-01 00:00:02 peer 7 lost", "2026-01-01 00:00:03 peer 12 lost"]
    log = Log(node="n1", daemon="db", text="\n".join([*lines, "2026-01-01 00:00:12 ready", "", ""]))
    phases = ((0, Phase(name="up", time_ns=0)),)
    assert of(logs=(log,), phases=phases) == {
        ("log db peer # lost", "no fault"),
        ("log db ready", "kill here"),
    }


def test_answers_to_clients_and_messages_count():
    common = {"process": 0, "session": 0, "node": "n1"}
    operations = [
        {"f": "read", "outcome": Outcome.OK, "complete_index": 1, "start_ns": 0, "end_ns": 1},
        {"f": "cas", "outcome": Outcome.OK, "complete_index": 3, "end_ns": 1, "applied": False},
        {"f": "read", "outcome": Outcome.FAIL, "complete_index": 5, "end_ns": 12 * S}
        | {"error": "cannot connect to 10.0.0.1:80"},
        {"f": "write", "outcome": Outcome.INFO, "start_ns": 22 * S},
    ]
    history = History.of(
        Operation(invoke_index=2 * place, **{"start_ns": 0, **common, **operation})
        for place, operation in enumerate(operations)
    )
    sent = {"sender": "n2", "receiver": "n1", "sent_ns": 12 * S, "arrived_ns": None}
    messages = (Message(number=0, kind="append", fate="cut", **sent),)
    assert of(history=history, messages=messages) == {
        ("client read ok", "no fault"),
        ("client cas ok refused", "no fault"),
        ("client read fail cannot connect to #", "kill here"),
        ("client write info", "clock elsewhere"),
        ("message append cut", "kill elsewhere"),
    }


def test_a_run_has_no_more_than_the_limit_and_always_the_same(monkeypatch):
    monkeypatch.setattr(behaviour, "RUN_LIMIT", 10)
    words = [f"{a}{b}" for a in "abcdefgh" for b in "abcdefgh"]
    log = Log(node="n1", daemon="db", text="\n".join(words))
    again = Log(node="n1", daemon="db", text="\n".join(reversed(words)))
    assert len(of(logs=(log,))) == 10
    assert of(logs=(log,)) == of(logs=(again,))
