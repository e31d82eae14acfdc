"""Test the account of a run, and the steps around an anomaly: each is in the evidence."""

from dataclasses import dataclass, replace
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from splitbrain import catalog
from splitbrain.core.evidence import Evidence, ExpectedEvidence, Log, Trace
from splitbrain.core.fault_history import FaultLife, sort_by_beginning
from splitbrain.core.history import History
from splitbrain.core.journal import FaultState, Phase
from splitbrain.core.leader_notes import leader_note
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.places import THREAD_PAUSES_FACT
from splitbrain.core.roles import ROLES
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.event import EventKind
from splitbrain.engine.report.explanation.fault_effect import effect_on, hit_text
from splitbrain.engine.report.explanation.fault_events import fault_events
from splitbrain.engine.report.explanation.log_excerpt import log_excerpt
from splitbrain.engine.report.explanation.sentence import sentence
from splitbrain.engine.report.explanation.what_happened import (
    STEPS_SHOWN,
    step_lines,
    what_happened,
)
from splitbrain.engine.report.page.drawing import Drawing
from splitbrain.formats.checking.check import show_path
from splitbrain.runs.simulate import simulate

MS = 1_000_000
RELEASES = Path(__file__).parents[2] / "releases"
NODES = ("n1", "n2", "n3")
EFFECTS = {"kill": "killed", "pause": "paused", "disk": "had a disk fault"}


@dataclass(frozen=True)
class Election:
    node: str
    at_ms: int
    last_index: int


def operation(number: int, node: str, begin_ms: int, end_ms: int, **fields: object) -> Operation:
    given: dict[str, object] = {"outcome": Outcome.OK, "f": "write", "argument": number}
    return Operation(
        process=number,
        session=number,
        node=node,
        invoke_index=10 * begin_ms + number,
        complete_index=10 * end_ms + number,
        start_ns=begin_ms * MS,
        end_ns=end_ms * MS,
        **(given | fields),  # type: ignore[arg-type]
    )


def fault(name: str, kind: str, nodes: tuple[str, ...], times: tuple[int, int, int]) -> FaultLife:
    begun_ms, active_ms, healed_ms = times
    return FaultLife(
        id=name,
        kind=kind,
        state=FaultState.HEALED,
        nodes=nodes,
        begun_ns=begun_ms * MS,
        active_ns=active_ms * MS,
        healing_ns=healed_ms * MS,
        healed_ns=healed_ms * MS,
        active=(10 * active_ms + 9, 10 * healed_ms + 9),
    )


def evidence_with(elections: list[Election]) -> Evidence:
    traces = {}
    for node in NODES:
        own = sorted((item for item in elections if item.node == node), key=lambda item: item.at_ms)
        first = {"event": "boot", "boot_ns": 0, "wall_ns": 0}
        leads = [
            {
                "event": "lead",
                "term": 1,
                "last_index": item.last_index,
                "boot_ns": item.at_ms * MS,
                "wall_ns": item.at_ms * MS,
            }
            for item in own
        ]
        traces[node] = Trace(node=node, records=(first, *leads))
    phases = ((0, Phase(name="main", time_ns=0)),)
    return Evidence(traces=traces, phases=phases, epoch_ns=0, knows_servers=True)


nodes = st.sampled_from(NODES)
times = st.lists(st.integers(1, 1500), min_size=3, max_size=3, unique=True).map(sorted)


@st.composite
def operations(draw: st.DrawFn) -> list[Operation]:
    found = []
    for number in range(1, draw(st.integers(2, 5))):
        begin_ms, end_ms, _ = draw(times)
        fields: dict[str, object] = {"version": draw(st.integers(1, 9))}
        if draw(st.booleans()):
            fields |= {"f": "read", "argument": None, "result": number}
        fields["outcome"] = draw(st.sampled_from([Outcome.OK] * 4 + [Outcome.FAIL, Outcome.INFO]))
        found.append(operation(number, draw(nodes), begin_ms, end_ms, **fields))
    return sorted(found, key=lambda item: item.invoke_index)


@st.composite
def faults(draw: st.DrawFn) -> list[FaultLife]:
    return [
        fault(
            f"f{number}",
            draw(st.sampled_from(sorted(EFFECTS))),
            tuple(sorted(draw(st.sets(nodes, min_size=1)))),
            tuple(draw(times)),
        )
        for number in range(draw(st.integers(0, 7)))
    ]


elections = st.lists(
    st.builds(Election, nodes, st.integers(1, 1500), st.integers(0, 9)),
    max_size=6,
    unique_by=lambda item: item.at_ms,
)


def told(
    evidence: Evidence, lives: list[FaultLife], *proof: Operation, name: str = "x"
) -> list[str]:
    account = Account(evidence, sort_by_beginning(lives))
    steps = what_happened(account, Anomaly(name=name, explanation="x", operations=proof))
    return [line.strip() for line in step_lines(account, steps)]


@pytest.mark.slow("other cases in CI take all its branches")
@settings(max_examples=300, deadline=None)
@given(operations(), faults(), elections)
def test_each_step_is_in_the_evidence(proof, lives, elected):
    anomaly = Anomaly(name="x", explanation="x", operations=tuple(proof))
    account = Account(evidence_with(elected), sort_by_beginning(lives))
    lines = what_happened(account, anomaly)
    steps = [step for step in lines if step.kind is not EventKind.REMARK]
    last_ns = max((one.time_ns for one in steps if one.kind is EventKind.PROOF), default=0)
    untold = {life for life in lives if life.begun_ns <= last_ns} - {step.fault for step in steps}
    untold -= {*account.suspects(anomaly)}
    assert not untold or lines[-1].text.startswith(f"not shown: {len(untold)} fault")
    assert len(steps) <= STEPS_SHOWN
    assert [step.time_ns for step in steps] == sorted(step.time_ns for step in steps)
    assert {*account.suspects(anomaly)[:2]} <= {step.fault for step in steps}
    for step in steps:
        if step.kind is EventKind.PROOF:
            assert step.operation in proof
            assert step.time_ns == step.operation.end_ns
            assert step.text.startswith(step.operation.node) == step.operation.took_effect
            if "(leader)" in step.text:
                before = [item for item in elected if item.at_ms * MS < step.time_ns]
                just_now = [item.node for item in elected if item.at_ms * MS == step.time_ns]
                last = sorted(before, key=lambda item: item.at_ms)[-1:]
                assert step.node in [*just_now, *(item.node for item in last)]
        elif step.kind is EventKind.LEADER:
            assert (step.node, step.time_ns) in {(item.node, item.at_ms * MS) for item in elected}
        elif step.kind is EventKind.FAULT:
            assert (step.earliest_ns, step.latest_ns) == (step.fault.begun_ns, step.fault.active_ns)
            assert EFFECTS[step.fault.kind] in step.text
            assert all(node in step.text for node in step.fault.nodes)
            is_healed = any(
                one.kind is EventKind.HEALING and one.fault == step.fault for one in steps
            )
            end_ns = step.fault.healed_ns
            kills = [
                it for it in lives if it.kind == "kill" and it.begun_ns <= end_ns < it.healed_ns
            ]
            held = {node for kill in kills for node in kill.nodes}
            stays_down = step.fault.kind == "kill" and held >= {*step.fault.nodes}
            assert is_healed == (end_ns <= last_ns and not stays_down)
        else:
            assert step.time_ns == step.fault.healed_ns


WRITTEN = operation(1, "n1", 400, 410, version=8, key=3)
READ = operation(2, "n2", 990, 999, f="read", argument=None, result=7, key=3)


def test_the_steps_of_a_lost_write():
    killed = fault("f", "kill", ("n1",), (430, 430, 950))
    evidence = evidence_with([Election("n1", 20, 0), Election("n3", 900, 7)])
    assert told(evidence, [killed], WRITTEN, READ, name="lost-write") == [
        "0.410 s  n1 (leader) acknowledged the write of 1 to key 3",
        "0.430 s  n1 (leader) was killed",
        "0.900 s  n3 became leader, with a log that ended before that write",
        "0.950 s  n1 was allowed to start again",
        "0.999 s  n2 answered the read of key 3 with 7, not 1",
    ]


def test_a_leader_that_took_no_part_is_named():
    assert told(evidence_with([Election("n3", 20, 0)]), [], WRITTEN, READ)[0] == (
        "0.020 s  n3 became leader"
    )


def test_nothing_is_said_without_context():
    later = fault("f", "kill", ("n3",), (1200, 1200, 1300))
    assert told(evidence_with([]), [later], WRITTEN, READ) == []
    assert told(Evidence(), [], WRITTEN, READ) == []


def test_a_fault_comes_before_the_election_that_was_over_before_its_proof():
    slow = fault("f", "pause", ("n1",), (500, 700, 2000))
    lines = told(evidence_with([Election("n3", 690, 9)]), [slow], WRITTEN, READ)
    assert lines[1:3] == ["0.500 to 0.700 s  n1 was paused", "0.690 s  n3 became leader"]
    assert lines[-1] == "where times overlap, the order is not known"


def test_a_node_is_up_only_if_it_was_seen_and_its_exit_is_told():
    texts = {
        "n1": "0.650000 ready",
        "n2": "splitbrain: it ended by itself with status 1 at Unix time 0.700",
    }
    logs = tuple(Log(node=node, daemon="db", text=text) for node, text in texts.items())
    kills = [fault("f", "kill", NODES, (500, 500, 600)), fault("g", "kill", ("n3",), (9, 9, 5000))]
    assert told(replace(evidence_with([]), logs=logs), kills, WRITTEN, READ)[3:6] == [
        "0.600 s  n2 was allowed to start again",
        "0.650 s  n1 was seen running again",
        "0.700 s  db on n2 exited",
    ]


def test_nobody_answered_unless_the_client_said_who():
    assert told(Evidence(faults=()), [], WRITTEN, READ, name="stale-read") == [
        "0.410 s  the write of 1 to key 3 by a client of n1 was acknowledged",
        "0.999 s  the read of key 3 by a client of n2 returned 7, not 1",
    ]


def test_a_story_does_not_repeat_the_explanation():
    (line,) = told(Evidence(faults=()), [], replace(READ, f="owners", result=[4, 9]))
    assert line.endswith("owners() on key 3 by a client of n2 returned [4, 9]")


def test_a_doubled_element_has_its_add():
    add = operation(5, "n1", 100, 900, f="add", outcome=Outcome.INFO, error="timed out")
    history = History.of([add, replace(READ, key=None, result=[5, 5])])
    (anomaly,) = catalog.checker("set", {}).check(Evidence(history=history)).anomalies
    assert told(Evidence(faults=()), [], *anomaly.operations, name=anomaly.name) == [
        "0.900 s  the add of 5 by a client of n1 had an unknown outcome: timed out",
        "0.999 s  the read by a client of n2 returned [5, 5], which has 5 twice",
    ]


def test_a_pause_after_the_answer_is_not_told():
    pauses = [["n2", "a.c:23", 800 * MS, MS, "f"], ["n2", "a.c:37", 1000 * MS, 50 * MS, "f"]]
    paused = fault("f", "thread-pause", ("n2",), (1, 1, 5000))
    text = " ".join(told(Evidence(facts={THREAD_PAUSES_FACT: pauses}), [paused], WRITTEN, READ))
    assert "a.c:23" in text
    assert "a.c:37" not in text


def test_a_term_ends_when_its_leader_steps_down():
    evidence = evidence_with([Election("n1", 20, 0)])
    records = (*evidence.traces["n1"].records, {"event": "step-down", "wall_ns": 300 * MS})
    (term,) = Account.of(replace(evidence, traces={"n1": Trace(node="n1", records=records)})).terms
    assert (term.from_ns, term.until_ns) == (20 * MS, 300 * MS)


def test_a_change_of_leader_lies_between_two_probes_and_needs_several_nodes():
    notes = ((0, leader_note(["n1"], MS)), (1, leader_note(["n2"], 900 * MS, 500 * MS)))
    lines = told(Evidence(notes=notes), [], WRITTEN, READ)
    assert "0.900 s  the system began to report n2 as leader" in lines
    assert not Account.of(Evidence(notes=notes)).leaders_at(700 * MS)
    assert not Account.of(Evidence(notes=notes, expected=ExpectedEvidence(nodes=("n1",)))).terms


@pytest.mark.parametrize(("missed_ms", "was_leader"), [(590, False), (650, True), (750, True)])
def test_a_killed_node_was_leader_unless_a_probe_missed_it_before_the_kill(missed_ms, was_leader):
    notes = ((0, leader_note(["n1"], MS)), (1, leader_note([], missed_ms * MS, 500 * MS)))
    killed = fault("f", "kill", ("n1",), (600, 700, 5000))
    text = " ".join(told(Evidence(notes=notes), [killed], WRITTEN, READ))
    assert ("n1 (leader) was killed" if was_leader else "n1 was killed") in text


def test_a_line_in_whole_seconds_follows_the_fault_of_that_second():
    log = Log(node="n1", daemon="db", text="1970-01-01 00:00:00 no space left")
    full = fault("f", "disk", ("n1",), (500, 510, 5000))
    account = Account(replace(evidence_with([]), logs=(log,)), [full])
    rows = log_excerpt(account, Anomaly(name="x", explanation="x", operations=(READ,)))
    assert rows[0].text == "n1 had a disk fault"
    assert (rows[-1].time, rows[-1].text) == ("0.000 to 1.000 s", "no space left")


@pytest.mark.parametrize(
    ("line", "text"),
    [
        ("raft1970/01/01 00:00:01 INFO: voted", "raft INFO: voted"),
        ("1970-01-01 00:00:01.250 GMT [7] LOG:  ready", "[7] LOG:  ready"),
        ("1970-01-01 00:00:01.250 GET /key", "GET /key"),
        (
            '{"level":"warn","ts":"1970-01-01T00:00:01.250Z","caller":"a.go:1","msg":"odd","n":2}',
            "warn: odd  n=2  caller=a.go:1",
        ),
    ],
)
def test_log_lines_are_readable_without_their_stamps(line, text):
    evidence = Evidence(logs=(Log(node="n1", daemon="db", text=line),), epoch_ns=0)
    assert [event.text for _, event in Account.of(evidence).logs["n1"]] == [text]


def test_a_long_fault_is_drawn_longer_than_a_brief_operation():
    killed = fault("f", "kill", ("n1",), (3000, 3000, 4100))
    order, audit = operation(1, "n1", 100, 124), operation(2, "n1", 20_000, 20_010)
    drawing = Drawing([order, audit], 0, [killed])
    assert drawing.fault(killed)["width"] > drawing.operation(order)["width"]


def test_a_trap_does_nothing_until_it_fires():
    proof = {"held": {"n1": {"call": "rename", "file": "/data/meta"}}}
    trap = replace(fault("f", "file-power", ("n1",), (100, 9000, 9500)), proof=proof)
    assert told(evidence_with([]), [trap], WRITTEN, READ) == []
    late_read = replace(READ, start_ns=9900 * MS, end_ns=9910 * MS)
    assert told(evidence_with([]), [trap], WRITTEN, late_read)[1] == (
        "9.000 s  n1 lost power at a file operation: rename of /data/meta"
    )


def test_a_trap_for_the_start_names_the_kill_before_it():
    proof = {"held": {"n1": {"call": "write", "file": "wal"}}}
    trap = replace(fault("f", "file-power", ("n1",), (100, 200, 300)), proof=proof, shape="start")
    lines = told(evidence_with([]), [trap], WRITTEN, READ)
    assert any(line.endswith("write of wal (after a kill and restart)") for line in lines)


def test_a_refusal_is_not_the_last_success_before_an_outage_of_refusals():
    refused = operation(3, "n1", 600, 602, applied=False)
    late = operation(5, "n1", 9000, 9001, applied=False)
    evidence = replace(evidence_with([]), history=History.of([WRITTEN, refused, late]))
    killed = fault("f", "kill", NODES, (500, 500, 550))
    lines = told(evidence, [killed], late, name="no-recovery")
    assert lines[0] == "0.410 s  n1 acknowledged the write of 1 to key 3, the last such success"


def test_an_outage_has_its_last_success_and_its_first_failure():
    failure = {"outcome": Outcome.FAIL, "error": "no leader"}
    refused = operation(3, "n1", 600, 602, **failure)
    elsewhere, late = operation(4, "n2", 450, 460), operation(5, "n1", 9000, 9001, **failure)
    history = History.of([WRITTEN, elsewhere, refused, late])
    evidence = replace(evidence_with([]), history=history)
    killed = fault("f", "kill", NODES, (500, 500, 550))
    assert told(evidence, [killed], late, name="no-recovery") == [
        "0.410 s  n1 acknowledged the write of 1 to key 3, the last such success",
        "0.500 s  n1, n2 and n3 were killed",
        "0.550 s  n1, n2 and n3 were allowed to start again",
        "0.602 s  the write of 3 by a client of n1 failed: no leader",
        "9.001 s  the write of 5 by a client of n1 failed: no leader",
    ]


def test_a_crash_has_the_exit_of_its_daemon():
    account = Account(evidence_with([]), [fault("f", "pause", ("n2",), (100, 100, 200))])
    exited = {"node": "n2", "daemon": "db", "time_ns": 250 * MS}
    steps = what_happened(account, Anomaly(name="daemon-down", explanation="", evidence=(exited,)))
    assert step_lines(account, steps) == [
        "0.100 s  n2 was paused",
        "0.200 s  the pause of n2 ended",
        "0.250 s  db on n2 exited",
    ]


def test_the_answers_of_any_system_show_who_led():
    answers = [(10, ["n1"]), (500, ["n1", "n2"]), (800, ["n2"]), (900, []), (950, ["n2"])]
    notes = tuple(enumerate(leader_note(nodes, at_ms * MS) for at_ms, nodes in answers))
    terms = Account.of(Evidence(notes=notes)).terms
    assert [(term.node, term.from_ns, term.until_ns) for term in terms] == [
        ("n1", 10 * MS, 800 * MS),
        ("n2", 500 * MS, 900 * MS),
        ("n2", 950 * MS, None),
    ]
    assert "0.500 s  the system reported n2 as leader" in told(
        Evidence(notes=notes), [], WRITTEN, READ
    )


def test_a_deposed_leader_that_claims_its_role_does_not_get_it_back():
    notes = ((0, leader_note(["n1"], 10 * MS)), (1, leader_note(["n1", "n2"], 500 * MS)))
    account = Account.of(replace(evidence_with([Election("n2", 400, 0)]), notes=notes))
    assert [account.leaders_at(at_ms * MS) for at_ms in (300, 450, 600)] == [{"n1"}, {"n2"}, {"n2"}]


def test_the_other_cuts_of_a_partition_are_counted():
    resolved = {"detail": {"grudge": {"n1": ["n2"], "n2": ["n1", "n3"]}}}
    cut = replace(fault("f", "partition", NODES, (1, 1, 9)), resolved=resolved)
    assert hit_text(cut, (), ["n1"]) == "n1 was cut off from n2; 1 other link was cut too"


def test_no_fault_after_the_records_of_a_proof_is_suspected():
    before, after = (fault(f"f{at}", "pause", ("n1",), (at, at, at + 9)) for at in (100, 900))
    record = {"node": "n1", "event": "vote", "wall_ns": 500 * MS}
    anomaly = Anomaly(name="x", explanation="x", evidence=(record,))
    assert Account(evidence_with([]), [before, after]).suspects(anomaly) == [before]


def test_a_suspect_has_one_time():
    slow = fault("f", "pause", ("n1",), (500, 700, 2000))
    assert Account(Evidence(), [slow]).fault_text(slow) == "a pause of n1 at 0.500 s"


def test_nodes_are_named_with_their_roles():
    roles = {"worker": {"nodes": ["n1", "n2"]}, "broker": {"nodes": ["n3"]}}
    killed = fault("f", "kill", ("n3",), (500, 520, 2000))
    assert told(Evidence(facts={ROLES: roles}), [killed], WRITTEN, READ)[1:] == [
        "0.500 s  n3 (broker) was killed",
        "0.999 s  the read of key 3 by a client of n2 (worker) returned 7",
    ]


@pytest.mark.parametrize(
    ("name", "proof"),
    [
        ("diverged-replicas", {"values": {"n1": 1, "n2": 1, "n3": 2}}),
        ("diverged-replicas", {"values": {"n1": 1, "n2": 1}, "missing": ["n3"]}),
        ("stuck-replica", {"node": "n3"}),
    ],
)
def test_the_fault_on_the_wrong_node_is_told_among_many(name, proof):
    lives = [fault(f"f{at}", "power", NODES, (at, at, at + 9)) for at in range(100, 900, 100)]
    account = Account(Evidence(), [*lives, fault("own", "pause", ("n3",), (450, 450, 460))])
    steps = what_happened(account, Anomaly(name=name, explanation="", evidence=(proof,)), 4)
    assert "n3 was paused" in [step.text for step in steps]


def test_a_stale_read_has_a_short_sentence():
    stale = Anomaly(name="stale-read", explanation="x", operations=(WRITTEN, READ))
    assert sentence(Account.of(evidence_with([])), stale) == (
        "n2 returned 7 for key 3, 580 ms after n1 had acknowledged writing 1"
    )
    assert sentence(Account.of(Evidence()), stale).startswith("a read by a client of n2 returned")
    concurrent = replace(stale, operations=(operation(1, "n1", 400, 995, key=3), READ))
    assert sentence(Account.of(Evidence()), concurrent) == "x"


def test_paused_threads_name_a_place_even_if_no_pause_can_be_matched_to_the_anomaly():
    proof = {"paused": {"n1": {"at": "table.c:23 in put"}}}
    pauses = replace(fault("f", "thread-pause", ("n1",), (1, 1, 9)), proof=proof)
    assert hit_text(pauses, (), ()) == "n1 had threads paused, first at table.c:23, in put"


def test_a_fault_of_the_user_keeps_its_name():
    own = replace(fault("f", "drop-link", ("n1",), (1, 1, 9)), recorded={"cuts-messages": ["n1"]})
    assert Account(Evidence(), [own]).fault_text(own) == "the fault drop-link on n1 at 0.001 s"
    assert hit_text(own, (), ()) == "n1 was hit by drop-link"


@pytest.mark.parametrize(
    ("kind", "detail", "expected"),
    [
        ("partition", {"grudge": {"n1": ["n2"], "n2": ["n1"]}}, "was cut off from n2"),
        ("partition", {"grudge": {"n1": ["n2", "n3"]}}, "no longer heard n2 and n3"),
        ("partition", {"grudge": {"n2": ["n1"]}}, "was no longer heard by n2"),
        ("partition", None, "was hit by a partition"),
        ("kill", {"daemon": "sentinel"}, "had a kill of its sentinel"),
        ("own", {}, "was hit by own"),
    ],
)
def test_effects_of_faults(kind, detail, expected):
    life = FaultLife(
        id="f",
        kind=kind,
        state=FaultState.ACTIVE,
        shape="odd",
        nodes=("n1",),
        resolved={"detail": detail},
    )
    assert effect_on(life, "n1") == expected


@pytest.mark.parametrize(
    ("line", "is_election"),
    [
        ("2026-01-01 00:00:01.500000 I | raft: 8e9e05c52164694d became leader at term 2", True),
        ("2026-01-01 00:00:01.500000 I | raft: 8e9e05c52164694d became follower at term 2", False),
        ("77:M 01 Jan 2026 00:00:01.500 * MASTER MODE enabled (user request from 'id=3')", True),
        ("2026-01-01 00:00:01.500 UTC [9] LOG:  selected new timeline ID: 2", True),
    ],
)
def test_log_lines_show_who_led(line, is_election):
    first = "2026-01-01 00:00:00.000 started\n"
    evidence = Evidence(
        logs=(Log(node="n2", daemon="d", text=first + line),),
        epoch_ns=1_767_225_600_000 * MS,
        phases=((0, Phase(name="main", time_ns=0)),),
    )
    lines = told(evidence, [], WRITTEN, replace(READ, start_ns=1900 * MS, end_ns=1999 * MS))
    assert ("1.500 s  n2 became leader" in lines) is is_election


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("bug", "expected"),
    [
        ("rolled-back", ["n3 (leader) acknowledged the add", "killed", "n5 became leader"]),
        (
            "stale-read",
            ["n3 (leader) was cut off", "n5 became leader", "n5 (leader) ack", "n3 ans"],
        ),
        ("early-acknowledgement", ["n1 committed", "killed", "n1 started"]),
    ],
)
def test_planted_bugs_have_their_steps(bug, expected):
    result = simulate(catalog.plan_of_bug(catalog.bug(bug), seed=1))
    first = next(iter(result.verdicts.values())).anomalies[0]
    steps = iter(what_happened(Account.of(result.evidence), first))
    assert all(any(words in step.text for step in steps) for words in expected)


@pytest.mark.parametrize(("release", "is_dated"), [("e26d206", True), ("e8085e7", False)])
def test_stored_runs_of_earlier_releases_have_their_steps(release, is_dated):
    """The older one did not record the epoch of the run's clock, which dates traces."""
    result = show_path(RELEASES / release / "runs" / "stale-read")
    account = Account.of(result.evidence)
    lines = step_lines(
        account, what_happened(account, result.verdicts["linearizable"].anomalies[0])
    )
    lines = [line.strip() for line in lines]
    assert lines[0] == f"3.342 s  n1{' (leader)' * is_dated} was cut off from n2, n3, n4 and n5"
    assert ("3.849 s  n5 became leader" in lines) is is_dated
    assert lines[-2] == "4.541 s  n1 answered the read of key 0 with 48, not 75"


@pytest.mark.parametrize(
    ("wish", "after", "told"),
    [
        ("remove", ["n1"], ["n2 was removed from the cluster", "the removal of n2 ended"]),
        ("remove", [], ["n2 was being removed from the cluster", "the removal of n2 ended"]),
        ("add", ["n1", "n2"], ["n2 was added to the cluster"]),
        ("add", ["n1"], ["n2 was being added to the cluster"]),
        ("transfer", [], ["n2 was asked to take over as leader"]),
    ],
)
def test_a_membership_change_says_which_it_is(wish, after, told):
    change = fault("m", "membership", ("n2",), (1, 2, 3))
    change = replace(change, resolved={"detail": {"wish": wish}}, proof={"after": after})
    assert [it.text for it in fault_events(Account(Evidence(), [change]), change)] == told


def test_the_faults_on_a_differing_replica_are_the_suspects():
    faults = [
        fault("everywhere", "thread-pause", NODES, (1, 2, 90)),
        fault("other", "membership", ("n2",), (3, 4, 5)),
        fault("thread", "thread-pause", ("n3",), (10, 11, 20)),
        fault("process", "pause", ("n3",), (12, 13, 20)),
    ]
    proof = {"key": "k", "values": {"n1": 1, "n2": 1, "n3": 2}}
    anomaly = Anomaly(name="diverged-replicas", explanation="", evidence=(proof,))
    account = Account(evidence_with([]), faults)
    assert [it.id for it in account.suspects(anomaly)] == ["thread", "process"]
    assert what_happened(account, anomaly, 2)[0].text == "n3 had threads paused"


@pytest.mark.parametrize(("begin_ms", "is_later"), [(10, True), (150, False)])
def test_a_fault_after_the_proof_is_named_as_later(begin_ms, is_later):
    proof = (operation(1, "n1", begin_ms, begin_ms + 5),)
    evidence = Evidence(history=History.of(proof), faults=())
    account = Account(evidence, [fault("f", "pause", ("n2",), (100, 100, 200))])
    steps = what_happened(account, Anomaly(name="x", explanation="", operations=proof))
    assert steps[-1].text.startswith("the first fault came only later: a pause of n2") == is_later


def upgrade(node: str, old: str, new: str, begun_ms: int, **params: object) -> FaultLife:
    between_ns = [begun_ms * MS, (begun_ms + 10) * MS]
    return replace(
        fault(f"to-{new}", "upgrade", (node,), (begun_ms, begun_ms + 10, begun_ms + 20)),
        resolved={"fault": {"params": params}, "detail": {"rolling": True}},
        proof={"moves": [{"node": node, "from": old, "to": new, "between_ns": between_ns}]},
    )


def test_a_version_is_named_only_while_it_is_certain():
    failed = replace(upgrade("n1", "v1", "v3", 300), proof=None, active_ns=None)
    faults = [upgrade("n1", "v1", "v2", 100), upgrade("n1", "v2", "v1", 200), failed]
    versions = Account(Evidence(), faults).versions

    times_ms = (50, 99, 105, 150, 250, 350)
    names = [versions.find("n1", ms * MS, (ms + 2) * MS) for ms in times_ms]
    assert names == ["v1", None, None, "v2", "v1", None]
    assert versions.find("n2", 150 * MS, 350 * MS) == "v1"


def test_the_story_of_a_rollback_has_the_versions_and_the_servers_exception():
    faults = [upgrade("n1", "v1", "v2", 100), upgrade("n1", "v2", "v1", 200, rollback=True)]
    read = operation(1, "n1", 300, 310, f="read", argument=None, outcome=Outcome.FAIL, error="500")
    text = '  File "/app/server.py", line 7, in load\nTypeError: not a number\n'
    text += "OSError: connection refused\n" * 2
    logs = (Log(node="n1", daemon="api", text=text), Log(node="n2", daemon="api", text=""))
    account = Account(Evidence(faults=(), logs=logs), faults)
    outage = Anomaly(name="unavailable-key", explanation="", operations=(read,))

    assert [step.text for step in what_happened(account, outage)] == [
        "n1 was upgraded from v1 to v2",
        "n1 was rolled back from v2 to v1",
        "the read by a client of n1 (v1) failed: 500",
        "n1 logged: TypeError: not a number, in load (server.py:7)",
        "running then: v1 on n1 n2",
    ]


@pytest.mark.parametrize(("key", "is_told"), [("k", True), ("other", False)])
def test_a_thin_air_read_is_told_with_the_refused_write_of_its_value(key, is_told):
    refused = operation(1, "n1", 10, 20, f="cas", key=key, argument=[5, 122], applied=False)
    read = operation(2, "n2", 30, 40, f="read", key="k", argument=None, result=122)
    account = Account(Evidence(history=History.of([refused, read]), faults=()), [])
    anomaly = Anomaly(name="thin-air-read", explanation="nobody wrote 122", operations=(read,))

    assert ("from 5 to 122" in sentence(account, anomaly)) == is_told
    assert ("from 5 to 122" in what_happened(account, anomaly)[0].text) == is_told


def test_a_users_fault_is_told_with_its_parameters():
    life = fault("f", "deploy", ("n1",), (1, 2, 3))
    life = replace(life, resolved={"fault": {"params": {"build": 2}}})
    assert effect_on(life, "n1") == "was hit by deploy (build=2)"
