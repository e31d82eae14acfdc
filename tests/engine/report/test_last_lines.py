"""What reports pick from the logs of a failed test, and when they say that a daemon was down."""

import pytest
from page_runs import kill

from splitbrain.analysis.log_levels import guess_level
from splitbrain.core import script
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.script import TRANSCRIPT, SourceLine, TakenStep, Transcript
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.downtimes import Downtime, list_downtimes
from splitbrain.engine.report.explanation.last_lines import choose_last_lines
from splitbrain.engine.report.explanation.script_steps import list_step_rows
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.terminal.screen import Screen
from splitbrain.engine.report.terminal.step_table import draw_last_lines, draw_last_steps

S = 10**9


def make_account(text="", steps=(), faults=(), parts=()):
    """Return the account of a run whose test began at 1 s."""
    phases = ((0, Phase(name="up", time_ns=0)), (1, Phase(name="main", time_ns=S)))
    facts = {TRANSCRIPT: Transcript(steps=[*steps], parts=[*parts]).to_value()}
    log = Log(node="n1", daemon="db", text=text)
    return Account.of(Evidence(logs=(log,), phases=phases, facts=facts, faults=faults))


def make_step(number, at_s, **fields):
    line = SourceLine("test_it.py", number, "")
    return TakenStep(line=line, begin_ns=at_s * S, end_ns=at_s * S, **fields)


@pytest.mark.parametrize(
    ("text", "level"),
    [
        ("INFO the request failed, and is repeated", ""),
        ("+failover-end master", ""),
        ("warn: slow request", "warning"),
        ("E | rafthttp: no peer", "error"),
        ("# Can't open the append-only file", "error"),
        ("KeyError: 'k'", "error"),
    ],
)
def test_the_level_of_a_line(text, level):
    assert guess_level(text) == level


def test_the_terminal_shows_errors_before_the_failure_rather_than_routine():
    text = "0.500000 WARNING at every start\nKeyError: 'k'\n"
    text += "".join(f"2.{n:06} ERROR disk {n} is full\n3.{n:06} tick {n}\n" for n in range(50))
    text += "4.000000 WARNING at every start\n9.000000 ERROR too late\n"
    account = make_account(text, [make_step(1, 5, has_failed=True)])

    lines = choose_last_lines(account, 5 * S, 3)
    assert [line.text for line in lines] == ["ERROR disk 49 is full", "tick 49", "KeyError: 'k'"]
    rows = [row.plain for row in draw_last_lines(account, Screen(80, UNICODE), 2)]
    assert rows[0].split() == [
        "1.000",
        "s",
        "n1",
        "(\N{MULTIPLICATION SIGN}50)",
        "ERROR",
        "disk",
        "49",
        "is",
        "full",
    ]
    assert len(rows) == 2


def test_a_daemon_is_down_after_a_kill_and_after_its_own_exit():
    text = "5.000000 the node ends by itself\n7.000000 started\n"
    account = make_account(text, faults=kill("n1", 2000, 3000))
    expected = [Downtime("down", 2 * S, 3 * S), Downtime("exited", 5 * S, 7 * S)]
    assert list_downtimes(account, "n1", "db") == expected


def test_a_loop_that_polls_is_folded_until_something_changes():
    polls = [make_step(number, 2, text="no") for _ in range(50) for number in (1, 2)]
    rows = list_step_rows(make_account(steps=[*polls, make_step(1, 3, text="yes")]))
    assert [(row.result, row.rounds) for row in rows] == [("no", 50), ("no", 50), ("yes", 1)]


def test_of_earlier_tests_on_a_shared_cluster_only_errors_are_shown():
    text = "2.000000 ERROR the worker died\n3.000000 WARN peer lost\n6.000000 WARN queue is long\n"
    steps = [make_step(3, 2, text="earlier"), make_step(7, 7, text="own", has_failed=True)]
    parts = [
        script.TestPart(test="a", line=steps[0].line, begin_ns=S, end_ns=4 * S),
        script.TestPart(test="b", line=steps[1].line, begin_ns=5 * S, first_step=1),
    ]
    account = make_account(text, steps, parts=parts)
    lines = choose_last_lines(account, 7 * S, 4)
    assert [line.text for line in lines] == ["ERROR the worker died", "WARN queue is long"]
    (row,) = draw_last_steps(account, Screen(80, UNICODE), 7)
    assert row.plain.endswith("own")


def test_the_steps_of_a_fault_at_a_message_name_the_message():
    params = {"at": "clients/n1/RPUSH"}
    resolved = {"nodes": ["n1"], "fault": {"params": params}, "detail": {"shape": "reply-lost"}}
    proof = {"struck_on": "n1", "message": {"client": "n2", "is_reply": True, "request": "RPUSH"}}
    fields = {"fault": "m", "kind": "message", "time_ns": 2 * S, "resolved": resolved}
    states = (FaultState.INJECTING, FaultState.ACTIVE, FaultState.HEALED)
    faults = [(2, FaultEvent(state=state, proof=proof, **fields)) for state in states]
    texts = ["m was armed on n1", "m had struck", "m was healed"]
    steps = [make_step(number, 2, text=text) for number, text in enumerate(texts)]
    armed, struck, healed = (row.result for row in list_step_rows(make_account("", steps, faults)))
    assert armed == "reply-lost was armed for the message clients/n1/RPUSH"
    assert struck.endswith("the reply to RPUSH from n2")
    assert not healed
