import traceback

import pytest

from splitbrain.checkers.every_run.log_messages import LINE_LIMIT
from splitbrain.checkers.every_run.log_tally import ANOMALY_LIMIT
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.verdict import Status
from splitbrain.system_under_test.databases.postgres.system import CRASHES as POSTGRES_CRASHES

CRASHES = (
    # Go
    "panic: runtime error: index out of range [3] with length 3",
    "fatal error: concurrent map writes",
    "fatal error: all goroutines are asleep - deadlock!",
    "fatal error: runtime: out of memory",
    "runtime: out of memory: cannot allocate 4096-byte block (123 in use)",
    "[signal SIGSEGV: segmentation violation code=0x1 addr=0x0 pc=0x49a2b1]",
    "SIGSEGV: segmentation violation",
    "SIGABRT: abort",
    "WARNING: DATA RACE",
    "2026/01/02 10:11:12 http: panic serving 10.77.0.1:5123: boom",
    "[7] 2026/01/02 [ERR] recovered: panic: boom",
    # Rust
    "thread 'main' panicked at src/main.rs:4:5:",
    "assertion `left == right` failed",
    # Python
    "Traceback (most recent call last):",
    "Fatal Python error: Segmentation fault",
    "AssertionError",
    "AssertionError: 7 is not committed",
    # C and C++
    "raft.c:12: apply: Assertion `index > 0' failed.",
    "Assertion failed: (index > 0), function apply, file raft.c, line 12.",
    "2026-01-02 10:11:12 0 [ERROR] InnoDB: Assertion failure in file fil0fil.cc line 3",
    "Segmentation fault (core dumped)",
    "start.sh: line 4:    17 Segmentation fault      (core dumped) ./raft",
    "server process (PID 17) was terminated by signal 11: Segmentation fault",
    "raft[17]: segfault at 0 ip 00005581 sp 00007ffe error 4 in raft[5581+1000]",
    "Aborted (core dumped)",
    "free(): double free or corruption (out)",
    "free(): invalid pointer",
    "malloc(): corrupted top size",
    "*** stack smashing detected ***: terminated",
    "terminate called after throwing an instance of 'std::bad_alloc'",
    "==7==ERROR: AddressSanitizer: heap-use-after-free on address 0x6020",
    "WARNING: ThreadSanitizer: data race (pid=7)",
    "ENOMEM: Cannot allocate memory",
    "Out of memory: Killed process 17 (raft) total-vm:123kB",
    "ERROR:  out of memory",
    # The JVM
    'Exception in thread "main" java.lang.NullPointerException',
    "java.lang.OutOfMemoryError: Java heap space",
    "Caused by: java.lang.OutOfMemoryError: Metaspace",
    "Terminating due to java.lang.OutOfMemoryError: Java heap space",
    "# A fatal error has been detected by the Java Runtime Environment:",
    "#  SIGSEGV (0xb) at pc=0x00007f12, pid=17, tid=18",
    "#  SIGBUS (0x7) at pc=0x00007f12, pid=17, tid=18",
    "java.lang.AssertionError: index 7",
    # Erlang
    "2026-01-02 [error] <0.7.1> CRASH REPORT Process <0.7.1> with 0 neighbours exited",
)
HARMLESS = (
    "no panic, all is well",
    "retrying after error: connection refused",
    "killed by signal 9",
    "failed to reach n2; assertion of leadership postponed",
    "memory: 12 MB out of 100 MB",
    # Advice and options
    "The JVM is not configured to stop on OutOfMemoryError which can cause data corruption.",
    "Configure the behavior on OutOfMemoryError: -XX:+ExitOnOutOfMemoryError",
    "-XX:OnOutOfMemoryError=kill -9 %p",
    "JVM Arguments: [-Xmx128m, -XX:+HeapDumpOnOutOfMemoryError]",
    "vm.overcommit_memory is 0: processes may be killed when the host runs out of memory",
    "set vm.overcommit_memory=1 if a fork says that it cannot allocate memory",
    "kernel.panic = 10",
    "on-panic: restart",
    "installed a handler for SIGSEGV",
    "signals: SIGABRT and SIGINT end the program",
    "run it under gdb after a segmentation fault",
    "core dumped files are kept in /var/crash",
    "data race detection is enabled",
    "built with AddressSanitizer",
    "assertions are enabled; a failed one ends the process",
    "SAML assertion of the user has failed to validate",
)


def check(*texts, checker=None, truncated=False):
    logs = tuple(
        Log(node=f"n{number}", daemon="raft", text=text, truncated=truncated)
        for number, text in enumerate(texts, 1)
    )
    return (checker or Logs()).check(Evidence(logs=logs))


@pytest.mark.parametrize("line", CRASHES)
def test_crashes_are_reported_with_log_and_line(line):
    verdict = check(f"all is well\n{line}\nbye")
    assert verdict.status is Status.INVALID
    (anomaly,) = verdict.anomalies
    assert anomaly.name == "crash-in-log"
    assert "raft on n1 wrote in line 2" in anomaly.explanation
    (found,) = anomaly.evidence
    assert (found["node"], found["daemon"], found["line"], found["text"]) == ("n1", "raft", 2, line)


@pytest.mark.parametrize(("struck", "status"), [("n1", Status.VALID), ("n2", Status.INVALID)])
def test_crash_after_a_disk_fault_on_the_same_node_is_ignored(struck, status):
    """The log of etcd after a restart with a read-only disk."""
    line = "panic: cannot open database at /data/member/snap/db (open: read-only file system)"
    step = FaultEvent(
        fault="disk-1",
        kind="disk",
        state=FaultState.INJECTING,
        time_ns=1,
        resolved={"nodes": [struck]},
    )
    logs = (Log(node="n1", daemon="etcd", text=line),)
    verdict = Logs().check(Evidence(logs=logs, faults=((0, step),)))
    assert verdict.status is status


HEADER = "Traceback (most recent call last):\n"
IN_APPLY = '  File "/opt/db", line 35, in apply\n'


@pytest.mark.parametrize("start", [HEADER * 2, HEADER * 3, HEADER + IN_APPLY + HEADER])
@pytest.mark.parametrize(
    ("error", "status"),
    [
        ("OSError: [Errno 28] No space left on device", Status.VALID),
        ("KeyError: 'term'", Status.INVALID),
    ],
)
def test_tracebacks_that_threads_write_at_once_are_judged_by_their_error(start, error, status):
    resolved = {"nodes": ["n1"]}
    step = FaultEvent(
        fault="disk-1", kind="disk", state=FaultState.INJECTING, time_ns=1, resolved=resolved
    )
    logs = (Log(node="n1", daemon="db", text=f"{start}{IN_APPLY}{error}\n"),)
    assert Logs().check(Evidence(logs=logs, faults=((0, step),))).status is status


DISK_ABORT = """PANIC:  could not fsync file "pg_wal/000000010000000000000003": Input/output error
LOG:  server process (PID 314) was terminated by signal 6: Aborted
"""


@pytest.mark.parametrize(
    ("text", "status"),
    [
        (DISK_ABORT, Status.VALID),
        ("\n".join(reversed(DISK_ABORT.splitlines())), Status.INVALID),
        (DISK_ABORT + "LOG:  ready\n" * 100 + DISK_ABORT.splitlines()[1], Status.INVALID),
        (DISK_ABORT + "LOG:  server process (PID 9) was terminated by signal 11", Status.INVALID),
    ],
)
def test_abort_after_a_disk_error_is_ignored(text, status):
    """PostgreSQL aborts if it cannot sync, and its parent process reports that."""
    step = FaultEvent(
        fault="disk-1",
        kind="disk",
        state=FaultState.INJECTING,
        time_ns=1,
        resolved={"nodes": ["n1"]},
    )
    logs = (Log(node="n1", daemon="postgres", text=text),)
    checker = Logs(alarming=POSTGRES_CRASHES)
    assert checker.check(Evidence(logs=logs, faults=((0, step),))).status is status
    assert checker.check(Evidence(logs=logs)).status is Status.INVALID


DISK_ERROR = '{"s":"E","msg":"WiredTiger error message","error_str":"Read-only file system"}\n'
FATAL = '{"s":"F","msg":"Fatal assertion"}\n'
FRAME = '{"s":"I","msg":"Frame"}\n'


@pytest.mark.parametrize(
    ("text", "status"),
    [
        (DISK_ERROR + FRAME + FATAL + FRAME * 60 + FATAL, Status.VALID),
        (FATAL + DISK_ERROR, Status.INVALID),
        (DISK_ERROR + FRAME * 100 + FATAL, Status.INVALID),
        (DISK_ERROR + '{"s":"F","msg":"Got signal: 11 (Segmentation fault)."}', Status.INVALID),
        (DISK_ERROR + "panic: runtime error: index out of range", Status.INVALID),
        (DISK_ERROR + "panic: WiredTiger error message [recovered]", Status.VALID),
        (DISK_ERROR + FATAL + "\tpanic: Fatal assertion", Status.VALID),
        (DISK_ERROR + FATAL + "panic: another assertion", Status.INVALID),
    ],
)
def test_fatal_lines_after_a_disk_error_are_ignored(text, status):
    """MongoDB logs the error of its disk, and then in other lines that it ends."""
    resolved = {"nodes": ["n1"]}
    step = FaultEvent(
        fault="disk-1", kind="disk", state=FaultState.INJECTING, time_ns=1, resolved=resolved
    )
    logs = (Log(node="n1", daemon="mongodb", text=text),)
    checker = Logs(alarming=['"s":"F"'])
    assert checker.check(Evidence(logs=logs, faults=((0, step),))).status is status
    assert checker.check(Evidence(logs=logs)).status is Status.INVALID


def test_traceback_is_reported_with_exception_and_location():
    try:
        {}["nothing"]
    except KeyError:
        text = traceback.format_exc()
    (anomaly,) = check(f"up\n{text}bye\n").anomalies
    assert "line 2" in anomaly.explanation
    assert "test_logs.py" in anomaly.explanation
    assert "KeyError: 'nothing'" in anomaly.evidence[0]["text"]
    (cut,) = check("Traceback (most recent call last):\n  File").anomalies
    assert cut.evidence[0]["text"] == "Traceback (most recent call last):"


@pytest.mark.parametrize(
    ("raised", "status"),
    [
        ("BrokenPipeError: [Errno 32] Broken pipe", Status.VALID),
        ("ConnectionResetError: [Errno 104] Connection reset by peer", Status.VALID),
        ("KeyError: 'nothing'", Status.INVALID),
    ],
)
def test_socketserver_traceback_of_a_disconnected_client_is_ignored(raised, status):
    """`socketserver` logs failed requests and continues; a daemon that exits has crashed."""
    crash = f'Traceback (most recent call last):\n  File "kv.py", line 3, in answer\n{raised}\n'
    line = "Exception occurred during processing of request from ('10.77.0.1', 51234)\n"
    assert check(f"up\n{line}{crash}on\n").status is status
    assert check(f"up\n{crash}").status is Status.INVALID


@pytest.mark.parametrize("line", HARMLESS)
def test_ordinary_lines_are_not_crashes(line):
    verdict = check(line)
    assert (verdict.status, verdict.judges) == (Status.VALID, False)
    assert verdict.stats["matches"] == 0


def test_first_match_of_a_pattern_is_shown_and_the_others_counted():
    verdict = check("WARNING: DATA RACE\n" * 3, "", "WARNING: DATA RACE")
    assert [a.evidence[0]["node"] for a in verdict.anomalies] == ["n1", "n3"]
    assert "3 lines like it" in verdict.anomalies[0].explanation
    assert verdict.stats["matches"] == 4
    many = check(*["panic: x"] * 50)
    assert len(many.anomalies) == ANOMALY_LIMIT


def test_invalid_utf8_is_escaped():
    verdict = check(b"panic: \xff\xfe\x1b[31m\r\n".decode(errors="surrogateescape"))
    text = verdict.anomalies[0].evidence[0]["text"]
    assert text.encode() == b"panic: \\udcff\\udcfe\x1b[31m"
    assert "\x1b" not in verdict.anomalies[0].explanation


@pytest.mark.thorough
def test_only_the_start_of_long_lines_is_searched():
    assert check("x " * LINE_LIMIT + "panic: far out").status is Status.VALID
    assert check("panic: near" + "x" * 10_000_000).status is Status.INVALID


def test_custom_patterns_replace_the_defaults():
    checker = Logs([r"\bslow\b"])
    assert check("panic: x", checker=checker).status is Status.VALID
    assert check("too slow", checker=checker).status is Status.INVALID
    assert checker.parameters() == {"patterns": [r"\bslow\b"]}
    assert Logs(**Logs().parameters()).parameters() == {"patterns": None}
    with pytest.raises(UsageError, match="not a regular expression"):
        Logs(["("])


def test_system_can_add_alarming_and_ordinary_patterns():
    checker = Logs(alarming=["orphaned stream"], ordinary=["^Traceback"])
    assert check("Traceback (most recent call last):", checker=checker).status is Status.VALID
    assert check("[WRN] found an orphaned stream", checker=checker).status is Status.INVALID
    assert check("panic: x", checker=checker).status is Status.INVALID
    assert Logs(**checker.parameters()).parameters() == checker.parameters()


def test_missing_log_is_unknown_and_truncated_log_is_noted():
    assert check().status is Status.UNKNOWN
    assert "its end was not read" in check("fine", truncated=True).reasons[0]
