"""The clues about an anomaly: unusual log lines, and what faults did to files."""

import json
from dataclasses import replace

from splitbrain.analysis.coverage.unusual_lines import CALM_SHOWN, SHOWN, log_forms
from splitbrain.core.clues import LogForms, OtherRuns
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.clues import clue_sections, clues_of
from splitbrain.engine.store.other_runs_file import OTHER_RUNS, add_other_runs

S = 10**9
BANNER = ("server 7.1 is starting", "WARNING: cannot raise the limit of open files", "ready")
FIRST_START = (*BANNER, "no state found, my id is 3fa9", "joined the cluster")
OUTAGE = Anomaly(name="no-recovery", explanation="nothing is served")


def at(second: int, *lines: str) -> str:
    """Return lines with a timestamp. The load begins at second 5."""
    return "".join(f"1970-01-01 00:00:{second:02}.500 {line}\n" for line in lines)


def run(text: str, proof: object = None, other: str = "") -> Evidence:
    """Return a run in which n1 logs a text, and loses its power at second 20."""
    about = {"fault": "power-1", "kind": "power", "resolved": {"nodes": ["n1"]}}
    events = (
        FaultEvent(state=FaultState.INJECTING, time_ns=20 * S, **about),
        FaultEvent(state=FaultState.ACTIVE, time_ns=20 * S, proof=proof, **about),
        FaultEvent(state=FaultState.HEALED, time_ns=22 * S, **about),
    )
    return Evidence(
        logs=(Log(node="n1", daemon="db", text=text), Log(node="n2", daemon="db", text=other)),
        faults=tuple(enumerate(events)),
        phases=((0, Phase(name="up", time_ns=0)), (1, Phase(name="main", time_ns=5 * S))),
        epoch_ns=0,
    )


def texts(evidence: Evidence, folder=None) -> list[str]:
    return [clue.text for clue in clues_of(evidence, OUTAGE, folder).logs]


def test_a_single_run_shows_what_is_new_since_the_fault_but_no_banner():
    log = at(1, *FIRST_START) + at(9, "flush 1 failed") + at(21, *BANNER, "flush 22 failed")
    log += at(22, "no state found, my id is 77b0", "the log has a bad checksum")
    found = clues_of(run(log), OUTAGE)
    assert [(clue.text, clue.remark) for clue in found.logs] == [
        ("no state found, my id is 77b0", "otherwise only at the first start"),
        ("the log has a bad checksum", ""),
    ]
    (heading, rows), *_ = clue_sections(found)
    assert heading == "log lines that this run had not logged earlier"
    assert str(rows[1]) == "17.500 s n1: the log has a bad checksum"


def test_the_signal_of_the_teardown_is_no_clue_even_without_a_timestamp():
    def clues(*parts):
        evidence = run("".join([at(1, "ready"), at(21, "bad checksum"), *parts]))
        collect = (2, Phase(name="collect", time_ns=30 * S))
        return texts(replace(evidence, phases=(*evidence.phases, collect)))

    signal = "7:signal-handler (30) Received SIGTERM scheduling shutdown...\n"
    assert clues(signal, "error: interrupted\n", at(30, "cannot save")) == ["bad checksum"]
    assert clues("panic: no space\n", signal) == ["bad checksum", "panic: no space"]
    assert signal.strip() in clues(signal, at(25, "ready"))
    assert signal.strip() in clues(signal, "splitbrain: it ended by itself with status 0\n")


def test_restarts_of_passing_runs_tell_a_banner_from_a_fresh_start(tmp_path):
    passing = run(at(1, *FIRST_START) + at(21, *BANNER, "replay failed, trying again"))
    add_other_runs(tmp_path, OtherRuns(passing=LogForms.union([log_forms(passing)] * 3)))
    log = at(1, *FIRST_START) + at(21, *BANNER, "replay failed, trying again", "joined the cluster")
    assert texts(run(log), tmp_path) == ["joined the cluster"]
    assert texts(run(log)) == ["replay failed, trying again"]
    (heading, _), *_ = clue_sections(clues_of(run(log), OUTAGE, tmp_path))
    assert heading == "log lines that none of 3 passing runs has"


def test_lines_that_all_failing_runs_have_come_before_chance_ones(tmp_path):
    chance = [f"{word} {word}x failed" for word in ("gossip", "audit", "sweep", "index", "probe")]
    failing = run(at(1, *BANNER) + at(21, *chance, "skipping the tail of the log"))
    again = run(at(1, *BANNER) + at(21, "skipping the tail of the log"))
    assert len(chance) == SHOWN
    assert "skipping the tail of the log" not in texts(failing)
    forms = LogForms.union(map(log_forms, (failing, again, again)))
    add_other_runs(tmp_path, OtherRuns(passing=log_forms(run(at(1, *BANNER))), failing=forms))
    remarks = {clue.text: clue.remark for clue in clues_of(failing, OUTAGE, tmp_path).logs}
    assert remarks["skipping the tail of the log"] == "in 3 of 3 failing runs"


def test_an_undated_exception_is_one_line_with_its_frame():
    traceback = (
        "Traceback (most recent call last):\n"
        '  File "/srv/db/main.py", line 3, in <module>\n    main()\n'
        '  File "/srv/db/journal.py", line 41, in load\n    return pickle.load(file)\n'
        "EOFError: Ran out of input \udce9\n"
    )
    (clue,) = clues_of(run(at(1, *BANNER) + traceback * 2, other=traceback), OUTAGE).logs
    assert clue.text == "EOFError: Ran out of input \\udce9, in load (journal.py:41)"
    assert (clue.time_ns, sorted(clue.nodes), clue.remark) == (None, ["n1", "n2"], "3 times")


def test_a_log_without_any_time_shows_only_its_errors():
    assert texts(run("listening on port 1\ncannot read the index\n")) == ["cannot read the index"]


def test_routine_lines_and_our_own_marks_do_not_fill_the_list():
    routine = [f"{word} {word}ing begins" for word in ("vote", "sync", "lead", "ping", "scan")]
    log = at(1, "up") + at(21, "DEBUG: a vote is dropped", "error: connection refused", *routine)
    log += "runtime stack:\nsplitbrain: it ended by itself, and failed\n"
    assert texts(run(log)) == routine[:CALM_SHOWN]


def test_long_before_the_fault_only_errors_count(tmp_path):
    add_other_runs(tmp_path, OtherRuns(passing=log_forms(run(at(1, "up")))))
    log = at(1, "up") + at(8, "a peer was lost", "cannot write the log")
    assert texts(run(log), tmp_path) == ["cannot write the log"]


def test_a_damaged_file_of_other_runs_is_ignored(tmp_path):
    (tmp_path / OTHER_RUNS).write_text('{"passing": 3}')
    assert texts(run(at(1, "up") + at(21, "cannot go on")), tmp_path) == ["cannot go on"]


def test_files_that_a_power_cut_emptied_come_first():
    sizes = {"/db/log": [9000, 4096], "/db/new": [5, None], "/db/nodes.conf": [1147, 0]}
    power = {"n1": {"shortened": sizes}, "n2": {"shortened": {"/db/nodes.conf": [1150, 0]}}}
    proof = {"held": {"n1": {"call": "fsync", "file": "log"}}, "power": power}
    (_, rows), *_ = clue_sections(clues_of(run("", proof), OUTAGE))
    assert [*map(str, rows)] == [
        "15.000 s n1: the power cut came at the system call fsync on log",
        (
            "15.000 s n1 n2: /db/nodes.conf had 1,147 bytes before the power cut, and has 0 "
            "after it (the sizes are those of n1)"
        ),
        "15.000 s n1: /db/new had 5 bytes before the power cut, and is gone after it",
        "15.000 s n1: /db/log had 9,000 bytes before the power cut, and has 4,096 after it",
    ]


def test_files_of_the_database_behind_an_application_are_left_out():
    evidence = run("", {"n9": {"shortened": {"/db/cache": [9, 0]}}})
    assert clues_of(evidence, OUTAGE).files
    roles = {"db": {"system": "postgres", "nodes": ["n9"]}}
    assert not clues_of(replace(evidence, facts={"node_roles": roles}), OUTAGE).files


def test_a_line_in_json_has_its_message_and_error_and_counts_other_fields():
    line = json.dumps({"level": "warn", "id": "x" * 99, "msg": "orphaned file", "error": "gone"})
    assert texts(run(at(1, "up") + at(21, line))) == ["warn: orphaned file  error=gone  (+1 field)"]


def test_proofs_of_other_faults_say_nothing_about_files():
    for proof in (None, [1], {"held": 3, "n1": {"shortened": {"f": "x"}, "file": "f"}}):
        assert not clues_of(run("", proof), OUTAGE).files
