"""Test the sentence on the events around an anomaly: each of its parts is in the evidence."""

from __future__ import annotations

import re
from dataclasses import dataclass
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from splitbrain import catalog
from splitbrain.checking.check import show_path
from splitbrain.core.evidence import Evidence, Log, Trace
from splitbrain.core.fault_history import FaultLife, by_beginning, fault_lives
from splitbrain.core.journal import FaultState, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Anomaly
from splitbrain.report.as_json import result_as_json
from splitbrain.report.durations import moment_text
from splitbrain.report.fault_effect import effect_on
from splitbrain.report.reason import Reasons
from splitbrain.runs.simulate import simulate

MS = 1_000_000
RELEASES = Path(__file__).parents[1] / "releases"
NODES = ("n1", "n2", "n3")
EFFECTS = {"kill": "was killed", "pause": "was paused", "disk": "had a disk fault"}
CLAUSE = re.compile(
    r"(?:(?P<node>n\d) )?(?:"
    r"acknowledged the write of (?P<written>\d+) at (?P<acknowledged>[\d.]+ m?s)"
    r"|answered the read with (?P<read>\d+) at (?P<answered>[\d.]+ m?s)"
    r"|was asked for the (?P<f>\w+)[^,]*, which (?P<end>failed|had an unknown outcome)"
    r" at (?P<gone>[\d.]+ m?s)"
    r"|(?P<effect>was killed|was paused|had a disk fault)"
    r"(?: at (?P<hit>[\d.]+ m?s)| between (?P<began>[\d.]+ m?s) and (?P<done>[\d.]+ m?s))?"
    r"(?: \((?:beginning at (?P<begun>[\d.]+ m?s), complete at (?P<active>[\d.]+ m?s))?"
    r"(?:, )?(?:healed by (?P<healed>[\d.]+ m?s))?\))?"
    r"|led from (?P<led>[\d.]+ m?s)(?P<behind> with a log that ended before that change)?"
    r")(?:, and |, |$)"
)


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
    return Evidence(traces=traces, phases=phases, epoch_ns=0)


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
        for number in range(draw(st.integers(0, 3)))
    ]


elections = st.lists(
    st.builds(Election, nodes, st.integers(1, 1500), st.integers(0, 9)),
    max_size=3,
    unique_by=lambda item: item.at_ms,
)


@pytest.mark.thorough
@settings(max_examples=400, deadline=None)
@given(operations(), faults(), elections)
def test_each_part_of_the_sentence_is_in_the_evidence(proof, lives, elected):
    anomaly = Anomaly(name="x", explanation="x", operations=tuple(proof))
    text = Reasons(evidence_with(elected), by_beginning(lives)).sentence(anomaly)
    if text is None:
        return
    position, node, has_context = 0, None, False
    changes = []
    while position < len(text):
        clause = CLAUSE.match(text, position)
        assert clause is not None, text[position:]
        position, node = clause.end(), clause["node"] or node
        if at := clause["acknowledged"]:
            done = next(item for item in proof if item.argument == int(clause["written"]))
            assert (done.node, done.outcome) == (node, Outcome.OK)
            assert moment_text(done.end_ns) == at
            changes.append(done)
        elif at := clause["answered"]:
            done = next(item for item in proof if item.result == int(clause["read"]))
            assert (done.node, done.outcome) == (node, Outcome.OK)
            assert moment_text(done.end_ns) == at
        elif at := clause["gone"]:
            outcome = Outcome.FAIL if clause["end"] == "failed" else Outcome.INFO
            assert any(
                (item.node, item.f, item.outcome) == (node, clause["f"], outcome)
                and moment_text(item.end_ns) == at
                for item in proof
            )
        elif at := clause["led"]:
            led = next(item for item in elected if moment_text(item.at_ms * MS) == at)
            assert led.node == node
            if clause["behind"]:
                assert led.last_index < changes[-1].version
            has_context = True
        else:
            assert any(_is_hit(life, node, clause, proof) for life in lives), text
            has_context = True
    assert has_context


def _is_hit(life: FaultLife, node: str, clause: re.Match[str], proof: list[Operation]) -> bool:
    """Return whether a clause describes this fault of this node."""
    begun, active = moment_text(life.begun_ns), moment_text(life.active_ns)
    if node not in life.nodes or EFFECTS[life.kind] != clause["effect"]:
        return False
    if clause["healed"] and clause["healed"] != moment_text(life.healed_ns):
        return False
    if clause["hit"]:  # the order of the sentence is that of the events
        return clause["hit"] == active
    is_beside = any(life.begun_ns < item.end_ns < life.active_ns for item in proof)
    named = clause["begun"] or clause["began"], clause["active"] or clause["done"]
    return is_beside and named == (begun, active)


def test_the_sequence_of_a_lost_write():
    written = operation(1, "n1", 400, 410, version=8)
    read = operation(2, "n2", 990, 999, f="read", argument=None, result=7)
    anomaly = Anomaly(name="lost-write", explanation="x", operations=(written, read))
    killed = fault("f", "kill", ("n1",), (430, 430, 950))
    told = Reasons(evidence_with([Election("n3", 900, 7)]), [killed]).sentence(anomaly)
    assert told == (
        "n1 acknowledged the write of 1 at 410 ms, was killed at 430 ms, n3 led from 900 ms with a "
        "log that ended before that change, and n2 answered the read with 7 at 999 ms"
    )


def test_nothing_is_said_without_context():
    written, read = operation(1, "n1", 1, 2), operation(2, "n2", 3, 4, f="read", argument=None)
    anomaly = Anomaly(name="x", explanation="x", operations=(written, read))
    elsewhere = fault("f", "kill", ("n3",), (1, 1, 9))
    assert Reasons(evidence_with([]), [elsewhere]).sentence(anomaly) is None
    assert Reasons(Evidence(), []).sentence(anomaly) is None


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
    written, read = (
        operation(1, "n1", 1, 2),
        operation(2, "n1", 1900, 1999, f="read", argument=None),
    )
    anomaly = Anomaly(name="x", explanation="x", operations=(written, read))
    told = Reasons(evidence, []).sentence(anomaly)
    assert (told is not None and "n2 led from 1.5 s" in told) is is_election


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("bug", "expected"),
    [
        ("rolled-back", r"n3 acknowledged the add of \d+ at .*, was killed at .*, n5 led from "),
        (
            "stale-read",
            r"n3 was cut off from n1, n2, n4 and n5 at .*, n5 led from .*, acknowledged",
        ),
        ("early-acknowledgement", r'n1 recorded "commit" at .*, was killed at .*, and recorded "'),
    ],
)
def test_planted_bugs_have_their_sequence(bug, expected):
    result = simulate(catalog.plan_of_bug(catalog.bug(bug), seed=1))
    reasons = Reasons(result.evidence, by_beginning(fault_lives(result.evidence.faults)))
    first = next(iter(result.verdicts.values())).anomalies[0]
    assert re.match(expected, reasons.sentence(first) or "")
    checkers = result_as_json(result)["checkers"]
    assert next(iter(checkers.values()))["anomalies"][0]["context"] == reasons.sentence(first)


@pytest.mark.parametrize(
    ("release", "led"), [("e26d206", "n5 led from 3.849 s, acknowledged"), ("e8085e7", "n5 ack")]
)
def test_stored_runs_of_earlier_releases_have_their_sequence(release, led):
    """The older one did not record the epoch of the run's clock, which dates traces."""
    result = show_path(RELEASES / release / "runs" / "stale-read")
    reasons = Reasons(result.evidence, by_beginning(fault_lives(result.evidence.faults)))
    told = reasons.sentence(result.verdicts["linearizable"].anomalies[0])
    assert told.startswith(f"n1 was cut off from n2, n3, n4 and n5 at 3.342 s, {led}")
    assert told.endswith("the write of 75 at 4.49 s, and n1 answered the read with 48 at 4.541 s")
