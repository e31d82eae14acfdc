"""A stack trace for an error that a fault caused is no crash, nor is a start that failed."""

import pytest

from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import Evidence, ExpectedEvidence, Log
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState, Note, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status
from splitbrain.engine.verdicts.warnings import list_warnings

PYTHON = 'Traceback (most recent call last):\n  File "kv.py", line 3, in f\n    f(timed_out)\n{}\n'
TRACES = {
    "python": PYTHON,
    "thread": f"Exception in thread Thread-1 (sync):\n{PYTHON}",
    "cause": f"{PYTHON}\nThe above exception was the direct cause of the following exception:\n\n"
    + PYTHON.format("StorageError: cannot append"),
    "context": f"{PYTHON}\nDuring handling of the above exception, another exception occurred:\n\n"
    + PYTHON.format("StorageError: cannot append"),
    "group": "  + Exception Group Traceback (most recent call last):\n"
    '  |   File "kv.py", line 3, in f\n  | ExceptionGroup: tasks (1 sub-exception)\n'
    "  +-+---------------- 1 ----------------\n    | {}\n    +------------------\n",
    "java": 'Exception in thread "sync" java.io.UncheckedIOException: append\n'
    "\tat kv.Log.append(Log.java:3)\nCaused by: {}\n\tat kv.TimeoutException.f(T.java:1)\n",
    "rust": "thread 'sync' panicked at src/log.rs:4:5:\ncalled `unwrap()` on an `Err`: {}\n",
    "go": "2026/01/02 10:11:12 http: panic serving 127.0.0.1:5123: {}\ngoroutine 7 [running]:\n",
    "erlang": "=CRASH REPORT==== 2-Jan-2026::10:11:12 ===\n  crasher:\n    exception error: {}\n",
}
ERRORS = {
    "disk": "OSError: [Errno 28] No space left on device",
    "partition": "ConnectionResetError: [Errno 104] Connection reset by peer",
    "corruption": "ValueError: the checksum of entry 7 is wrong",
}
DIED = Note(level="warning", text="the daemon kv had died by itself", node="n1", time_ns=9)


def status(text, kind=None, *, struck="n1", **more):
    resolved = {"nodes": [struck]}
    step = FaultEvent(fault="f", kind=kind, state=FaultState.ACTIVE, time_ns=1, resolved=resolved)
    logs = (Log(node="n1", daemon="kv", text=f"up\n{text}"),)
    return Logs().check(Evidence(logs=logs, faults=((0, step),) if kind else (), **more)).status


@pytest.mark.thorough(after=12)
@pytest.mark.parametrize("kind", ERRORS)
@pytest.mark.parametrize("trace", TRACES.values(), ids=TRACES)
def test_only_the_injected_error_is_ignored(trace, kind):
    text = trace.format(ERRORS[kind])
    assert status(text, kind) is Status.VALID
    assert status(text) is Status.INVALID
    assert status(trace.format("KeyError: 7"), kind) is Status.INVALID
    assert status(text + trace.format("KeyError: 7"), kind) is Status.INVALID


def test_a_disk_fails_on_one_node_and_a_connection_on_both():
    assert status(PYTHON.format(ERRORS["disk"]), "disk", struck="n2") is Status.INVALID
    assert status(PYTHON.format(ERRORS["disk"]), "kill") is Status.INVALID
    assert status(PYTHON.format(ERRORS["partition"]), "kill", struck="n2") is Status.VALID


def test_a_daemon_has_to_survive_a_lost_connection():
    text = PYTHON.format(ERRORS["partition"])
    assert status(text, "partition", notes=((1, DIED),)) is Status.INVALID
    assert status(text + "serving\n" * 9, "partition", notes=((1, DIED),)) is Status.VALID
    restarted = "splitbrain: it ended by itself, and was started again\n"
    assert status(text + restarted, "partition") is Status.INVALID
    assert status("panic: dial tcp: connection refused\n", "partition") is Status.INVALID


def test_a_handler_that_meets_the_disk_error_again_is_not_broken():
    retrying = TRACES["context"].format(ERRORS["disk"]).rstrip().rpartition("\n")[0]
    text = f"{retrying}\nOSError: {ERRORS['disk']}\n"
    assert status(text, "disk", notes=((1, DIED),)) is Status.VALID


def test_a_daemon_may_end_for_its_disk_but_not_for_a_broken_handler():
    for name, expected in (("cause", Status.VALID), ("context", Status.INVALID)):
        assert status(TRACES[name].format(ERRORS["disk"]), "disk", notes=((1, DIED),)) is expected


@pytest.mark.parametrize(
    ("phases", "outcome", "expected"),
    [
        (("install",), None, Status.UNKNOWN),
        (("install", "setup", "main"), Outcome.FAIL, Status.UNKNOWN),
        (("install", "setup", "main"), Outcome.INFO, Status.INVALID),
    ],
)
def test_a_daemon_that_never_served_did_not_crash(phases, outcome, expected):
    times = {"invoke_index": 0, "complete_index": 1}
    rows = [Operation(process=0, session=0, f="write", outcome=outcome, **times)] if outcome else []
    reached = tuple(enumerate(Phase(name=name, time_ns=0) for name in phases))
    text = PYTHON.format("ModuleNotFoundError: No module named 'raft'")
    assert status(text, phases=reached, history=History.of(rows)) is expected


READ = Operation(
    process=0, session=0, f="read", outcome=Outcome.OK, invoke_index=0, complete_index=1
)
SERVED = {"history": History.of([READ]), "expected": ExpectedEvidence(marks_exits=True)}
INTERLEAVED = "".join(line * 2 for line in PYTHON.splitlines(keepends=True)).replace("{}", "{0}")


@pytest.mark.parametrize("trace", [*TRACES.values(), INTERLEAVED], ids=[*TRACES, "interleaved"])
def test_a_trace_is_a_warning_unless_the_daemon_ends_or_an_assertion_failed(trace):
    text = trace.format("KeyError: 7")
    evidence = Evidence(logs=(Log(node="n1", daemon="kv", text=text),), **SERVED)
    verdict = Logs().check(evidence)
    assert verdict.valid
    assert "kv on n1 wrote in line 1" in list_warnings(evidence, [verdict])[0]
    exited = "splitbrain: it ended by itself with status 1\n" + "serving\n" * 9
    assert status(text + exited, **SERVED) is Status.INVALID
    assert status(text, notes=((1, DIED),), **SERVED) is Status.INVALID
    assert status(trace.format("AssertionError: 7"), **SERVED) is Status.INVALID


def test_the_main_thread_counts_as_ended_where_others_restart_daemons():
    text = PYTHON.format("KeyError: 7").replace("in f", "in <module>")
    assert status(text, **SERVED) is Status.VALID
    assert status(text, history=SERVED["history"]) is Status.INVALID
