"""All that a daemon logs about one exit is one crash, which a fault excuses whole or not at all."""

from dataclasses import replace

import failing_runs
import pytest
from msgspec import structs
from timed_runs import fault, op, timed_run

from splitbrain.checkers.every_run.exit_reports import ABORT_LINES
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.checkers.every_run.recovery import Recovery
from splitbrain.core.evidence import ExpectedEvidence, Log
from splitbrain.core.findings import Trigger, list_signatures
from splitbrain.core.rules import Rule
from splitbrain.engine.findings.accepted import AcceptedFinding
from splitbrain.engine.findings.crash_signatures import with_logged_signatures
from splitbrain.engine.findings.incidents import split_into_incidents

LOGS = Logs(alarming=["BOOT FAILED", "Kernel pid terminated", r"got signal \d+"])
EXIT = "splitbrain: it ended by itself with status 1"
DETAILS = ["some details"] * 20
NO_SPACE = "[ERROR] Error number 28 means 'No space left on device'"
ASSERTION = "[ERROR] [InnoDB] Assertion failure: row0undo.cc:362:ib::fatal triggered"
ABORT = "mysqld got signal 6 ;"
DISK_FULL = [fault("disk", 1, 2, effects={"denies-writes": ["n1"]})]


def fail_to_boot(reason):
    heading = ["BOOT FAILED", "===========", f"Error during startup: {reason}"]
    logged = [f"2026-01-02 10:11:12.1+00:00 [error] <0.5.0> {line}" for line in heading]
    return [*logged, *heading, *DETAILS, f"Kernel pid terminated ({reason})", EXIT]


def build_run(lines, faults=(), notes=()):
    log = Log(node="n1", daemon="db", text="\n".join(lines))
    expected = ExpectedEvidence(marks_exits=True)
    return timed_run([op(0)], faults, notes=notes, logs=(log,), expected=expected)


def find_signatures(lines, faults=()):
    return [anomaly.signature for anomaly in LOGS.check(build_run(lines, faults)).anomalies]


def test_each_exit_is_one_crash_that_is_named_by_its_reason():
    signatures = find_signatures([*fail_to_boot("no_tables"), *fail_to_boot("badarg")])
    assert signatures == ["Kernel pid terminated (no_tables)", "Kernel pid terminated (badarg)"]


@pytest.mark.parametrize("rest", [[EXIT], [], ["starting again"] * 200])
def test_a_real_log_of_a_failed_boot_is_one_crash_even_if_its_exit_was_not_seen(repository, rest):
    log = repository / "docs/claims/rabbitmq-empty-feature-flags/broker.log"
    [signature] = find_signatures([*log.read_text().splitlines(), *rest])
    assert "case_clause" in signature


def test_an_assertion_says_more_than_its_signal():
    [signature] = find_signatures([ASSERTION, *DETAILS, ABORT, EXIT])
    assert "Assertion failure" in signature


@pytest.mark.parametrize(
    "earlier", [["WARNING: DATA RACE", *DETAILS], [ASSERTION, *["serving"] * ABORT_LINES]]
)
def test_a_race_or_a_much_earlier_report_is_no_part_of_an_exit(earlier):
    assert len(find_signatures([*earlier, "panic: no term", EXIT])) == 2


@pytest.mark.parametrize(
    ("lines", "is_excused"),
    [
        ([NO_SPACE, ASSERTION, *DETAILS, ABORT, *DETAILS, EXIT], True),
        ([NO_SPACE, ASSERTION, ABORT], True),
        ([NO_SPACE, ABORT, ASSERTION, EXIT], True),
        (fail_to_boot("enospc"), True),
        (["InnoDB: fdatasync() returned 5", ABORT, EXIT], True),
        (["Operating system error number 28 in a file operation", ABORT, EXIT], True),
        (['{"msg": "cannot write", "errno": 30}', ABORT, EXIT], True),
        (["cannot write, errno=55", ABORT, EXIT], False),
        (["fsync() returned 9", ABORT, EXIT], False),
        (["write() returned 5", ABORT, EXIT], False),
        (["BOOT FAILED", *DETAILS, NO_SPACE, ABORT, EXIT], False),
        ([ASSERTION, NO_SPACE, ABORT, EXIT], False),
        ([NO_SPACE, ABORT, ASSERTION], False),
        ([NO_SPACE, ABORT, EXIT, ASSERTION, EXIT], False),
        ([NO_SPACE, ASSERTION, "mysqld got signal 11 ;", EXIT], False),
        ([NO_SPACE, ABORT, "mysqld got signal 11 ;", EXIT], False),
        ([NO_SPACE, "double free or corruption (out)", ABORT, EXIT], False),
    ],
)
def test_an_excused_exit_excuses_the_lines_that_announce_it(lines, is_excused):
    assert (not find_signatures(lines, DISK_FULL)) == is_excused
    assert find_signatures(lines)


@pytest.mark.parametrize(
    ("signatures", "reason"),
    [
        (("BOOT FAILED", "Kernel pid terminated (no_tables)"), "ticket 7"),
        (("Kernel pid terminated (no_tables)",), "ticket 7"),
        (("BOOT FAILED", "Kernel pid terminated (badarg)"), None),
    ],
)
def test_entries_for_each_line_of_an_exit_accept_it_but_no_other_exit(signatures, reason):
    down = Rule.DOWN_DAEMON.record("down", node="n1", daemon="db").to_note(0)
    evidence = build_run(fail_to_boot("no_tables"), notes=[down])
    verdicts = {"logs": LOGS.check(evidence), "recovery": Recovery().check(evidence)}
    run = replace(failing_runs.run([]), verdicts=with_logged_signatures(verdicts))
    accepted = AcceptedFinding(
        name="boot",
        reason="ticket 7",
        system="mydb.py",
        anomalies=("logs: crash-in-log", "recovery: daemon-down"),
        triggers=(Trigger.ANY,),
        signatures=signatures[:1],
    )
    of_log = structs.replace(accepted, anomalies=("logs: crash-in-log",), signatures=signatures[1:])

    [incident] = split_into_incidents(run, [accepted.as_known_finding(), of_log.as_known_finding()])
    assert (len(incident.symptoms), incident.accepted) == (2, reason)


PANIC = "panic: no term"
SERVING = ["serving"] * 2 * ABORT_LINES


def build_run_with_two_logs(output, own_log, *, is_down=False, node="n1", name="db.1"):
    down = Rule.DOWN_DAEMON.record("down", node="n1", daemon="db").to_note(0)
    evidence = build_run(output, notes=[down] if is_down else [])
    second = Log(node=node, daemon=name, text="\n".join(own_log))
    return replace(evidence, logs=(*evidence.logs, second))


@pytest.mark.thorough(after=5)
@pytest.mark.parametrize(
    ("output", "own_log", "is_down", "count"),
    [
        ([PANIC, EXIT], [ASSERTION], True, 1),
        ([PANIC, EXIT], [ASSERTION, *DETAILS], True, 1),
        ([PANIC, EXIT, PANIC, EXIT], [ASSERTION], True, 1),
        ([PANIC, EXIT, *SERVING], [ASSERTION, *DETAILS, ABORT, *SERVING], False, 1),
        (["splitbrain: it ended by itself with status -11"], [ASSERTION], True, 1),
        (["panic: earlier", EXIT, PANIC, EXIT], [ASSERTION], True, 2),
        ([PANIC, EXIT, "bye", EXIT], [ASSERTION], True, 2),
        ([PANIC, EXIT], [ASSERTION, *SERVING], True, 2),
        ([PANIC, EXIT], ["WARNING: DATA RACE"], True, 2),
        ([PANIC], [ASSERTION], False, 2),
        ([EXIT, PANIC, EXIT], [ASSERTION], False, 2),
        ([PANIC, EXIT], [ASSERTION, *SERVING, "BOOT FAILED"], False, 3),
        ([PANIC, EXIT], [ASSERTION, EXIT], True, 2),
    ],
)
def test_two_logs_give_one_crash_for_the_last_or_only_exit(output, own_log, is_down, count):
    evidence = build_run_with_two_logs(output, own_log, is_down=is_down)
    verdict = LOGS.check(evidence)
    assert len(verdict.anomalies) == count

    kept = {text for anomaly in verdict.anomalies for text in list_signatures(anomaly)}
    assert kept >= {*find_signatures(output), *find_signatures(own_log)}


@pytest.mark.parametrize("owner", [{"node": "n2"}, {"name": "db.proxy"}, {"name": "proxy.1"}])
def test_the_logs_of_two_daemons_are_not_joined(owner):
    evidence = build_run_with_two_logs([PANIC, EXIT], [ASSERTION], **owner)
    assert len(LOGS.check(evidence).anomalies) == 2


@pytest.mark.parametrize(
    ("exits_s", "logged_s", "count"),
    [([40], 39, 1), ([40], 10, 2), ([40], 50, 2), ([38, 40], 39, 1), ([38, 40], 37, 2)],
)
def test_a_timestamp_can_show_that_a_report_is_not_about_the_exit(exits_s, logged_s, count):
    new_year_s = 1_767_225_600
    output = [f"{PANIC}\n{EXIT} at Unix time {new_year_s + exit_s}.0" for exit_s in exits_s]
    own_log = [f"2026-01-01T00:00:{logged_s}.900Z {ASSERTION}"]
    evidence = build_run_with_two_logs(output, own_log, is_down=True)
    evidence = replace(evidence, epoch_ns=new_year_s * 10**9)
    assert len(LOGS.check(evidence).anomalies) == count


def test_a_daemon_that_stays_down_with_two_logs_is_one_finding():
    evidence = build_run_with_two_logs([ABORT, EXIT], [ASSERTION], is_down=True)
    verdicts = {"logs": LOGS.check(evidence), "recovery": Recovery().check(evidence)}
    run = replace(failing_runs.run([]), verdicts=with_logged_signatures(verdicts))
    assert len(split_into_incidents(run, [])) == 1
    assert "Assertion failure" in run.verdicts["recovery"].anomalies[0].signature
