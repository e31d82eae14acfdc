"""One crash has one signature. testdata/crashes has the output of small programs that crash."""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain.checkers.every_run.down_daemons import judge_daemons
from splitbrain.checkers.every_run.log_messages import normalise_message
from splitbrain.checkers.every_run.log_tally import ANOMALY_LIMIT
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.checkers.every_run.stack_frames import parse_logged_stack
from splitbrain.core.evidence import Evidence, ExpectedEvidence, Log
from splitbrain.core.findings import former_signature
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState, Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.rules import Rule
from splitbrain.engine.findings.crash_signatures import with_logged_signatures

GO = "main.(*disk).load < main.start"
RUST = "kv::Disk::load < kv::start < kv::main"
UNWRAP = (
    "panic: called `Result::unwrap()` on an `Err` value: "
    'Os { code: N, kind: NotFound, message: "No such file or directory" }'
)
SIGNATURES = {
    "go-index": f"panic: index out of range [N] with length N, in {GO} < main.main",
    "go-nil": f"panic: invalid memory address or nil pointer dereference, in {GO} < main.main",
    "go-fatal": f"fatal error: sync: unlock of unlocked mutex, in {GO} < main.main",
    "go-logpanic": f"panic: tocommit(N) is out of range, in {GO} < main.main",
    "go-cgo": f"SIGSEGV: segmentation violation, in main._Cfunc_commit < {GO}",
    "rust-plain": f"{UNWRAP}, in kv.rs",
    "rust-backtrace": f"{UNWRAP}, in {RUST}",
    "rust-full": f"{UNWRAP}, in {RUST}",
    "rust-eq": f"panic: assertion `left == right` failed, in {RUST}",
    "c-assert": "Assertion `m!='a'' failed, in kv::commit",
    "c-backtrace": "Segmentation fault, in kv::commit < start < main",
    "c-throw": "terminate called after throwing an instance of 'std::runtime_error': bad term N",
    "c-asan": "AddressSanitizer: heap-use-after-free, in kv::commit < start < main",
    "java": "java.lang.IndexOutOfBoundsException: Index N out of bounds for length N, in Kv.load",
    "python": "json.decoder.JSONDecodeError: Expecting value: line N column N (char N), "
    "in kv.load < kv.start",
}
PREFIXES = ("", "2026-01-02T10:11:12.5Z stderr F ", "kv-1  | ", "Jan  2 10:11:12 n1 kv[71]: ")
READ = Operation(
    process=0, session=0, f="read", outcome=Outcome.OK, invoke_index=0, complete_index=1
)


def trace(name):
    return (Path(__file__).parents[1] / f"testdata/crashes/{name}.txt").read_text()


def exited(status=2):
    return f"splitbrain: it ended by itself with status {status} at Unix time 104.500\n"


def run_with(text):
    down = Rule.DOWN_DAEMON.record("the daemon kv on n1 stays down: ?", node="n1", daemon="kv")
    return Evidence(
        logs=(Log(node="n1", daemon="kv", text=f"serving\n{text}"),),
        history=History.of([READ]),
        expected=ExpectedEvidence(marks_exits=True),
        notes=((0, down.to_note(0)),),
    )


def recovery(evidence):
    return judge_daemons(evidence.history, evidence)


def signatures(verdict):
    return [anomaly.signature for anomaly in verdict.anomalies]


@pytest.mark.thorough(after=5)
@pytest.mark.parametrize("prefix", PREFIXES)
@pytest.mark.parametrize("name", SIGNATURES)
def test_both_checkers_name_message_and_innermost_frames(name, prefix):
    evidence = run_with(
        "".join(f"{prefix}{line}\n" for line in trace(name).splitlines()) + exited()
    )
    logged = Logs().check(evidence)
    assert signatures(logged) == signatures(recovery(evidence)) == [SIGNATURES[name]]
    assert not logged.warnings


@pytest.mark.thorough
def test_each_crash_of_a_log_is_reported_once():
    text = "".join(trace(name) + exited() for name in SIGNATURES)
    evidence = run_with(text + re.sub(r"0x[0-9a-f]+", "0xabc", text))
    assert signatures(Logs().check(evidence)) == [*dict.fromkeys(SIGNATURES.values())]
    assert signatures(recovery(evidence)) == [SIGNATURES["python"]]


def test_no_limit_hides_a_crash():
    text = "".join(f"panic: {'x' * length}y\n" for length in range(2 * ANOMALY_LIMIT))
    assert len(Logs().check(run_with(text)).anomalies) == 2 * ANOMALY_LIMIT


@pytest.mark.parametrize(
    "text",
    [
        "thread 'w' panicked at 'torn 7', src/log.rs:4:5\n",
        "thread 'w' panicked at 'torn 7\n  left: `1`', src/log.rs:4:5\n",
        "thread 'w' panicked at src/log.rs:4:5:\ntorn 7\n" + "closing a connection\n" * 30,
        "10:11:12 ERROR kv: panicked at src/log.rs:4:5:\ntorn 7\nBACKTRACE:\n"
        + "0: std::f\n" * 900,
    ],
    ids=["old format", "old format with two lines", "long shutdown", "long backtrace"],
)
def test_a_fatal_panic_is_a_crash(text):
    verdict = Logs().check(run_with(text + exited(101)))
    assert signatures(verdict) == ["panic: torn N, in src/log.rs"]
    assert not verdict.warnings


@pytest.mark.parametrize(
    ("text", "status", "signature"),
    [
        (trace("go-logfatal"), 1, "open N.tmp: bad header"),
        (
            "ERROR n2 is away\nF0102 10:11:12.1 7 a.go:7] bad term 7\nshutting down\n",
            1,
            "bad term N",
        ),
        ('{"level":"fatal","ts":1.5,"msg":"no WAL","error":"EOF"}\n', 1, "no WAL: EOF"),
        ("elected n2\n", -11, "killed by SIGSEGV"),
        ("elected n2\n", 134, "killed by SIGABRT"),
        (f"panic: earlier\n{exited()}bad header", 1, "bad header"),
    ],
    ids=range(6),
)
def test_an_exit_without_a_stack_trace(text, status, signature):
    assert signatures(recovery(run_with(text + exited(status)))) == [signature]


@pytest.mark.parametrize(
    ("template", "first", "second"),
    [
        ("member {} is unknown", "8e9e05c52164694d", "deadbeefcafe"),
        ("dial {}: refused", "127.0.0.1:80", "n2:2380"),
        ("open {}: torn", "/data/n1/snap.XkQzPa", "/data/n2/snap.a8Bc0d"),
        ("open {}: torn", "/tmp/tmpab_cdefg", "/tmp/tmp91kx0aaz"),
        ("open path={} torn", "/data/abc/wal", "/data/xyz/wal"),
        ("no quorum of {}", "[1 2 3] in 1m2.5s", "[-1] in 20ms"),
        ("lost {}", "0a1b2c3d-aaef-4bcd-abcd-0123456789ab", "ffffffff-1111-4111-8111-aaaaaaaaaaaa"),
    ],
)
def test_what_varies_between_runs_is_left_out(template, first, second):
    assert normalise_message(template.format(first)) == normalise_message(template.format(second))


def test_a_logged_error_is_not_taken_for_one_of_the_runtime():
    assert Logs().check(run_with("10:11:12 WARN fatal error: peer left\n  retrying\n")).valid


def test_a_declared_line_gives_its_signature_to_the_daemon_that_stays_down():
    evidence = run_with(f"BOOT FAILED in step 3\nwriting a dump\n{exited()}")
    logged = Logs(alarming=["BOOT FAILED"]).check(evidence)
    verdicts = with_logged_signatures({"logs": logged, "recovery": recovery(evidence)})
    assert signatures(verdicts["recovery"]) == signatures(logged) == ["BOOT FAILED in step N"]


def test_a_daemon_that_stays_down_is_explained_by_the_declared_line_and_not_the_last():
    evidence = run_with(f"BOOT FAILED: no snapshot\naudit: disabled\n{exited()}")
    logged = Logs(alarming=["BOOT FAILED"]).check(evidence)
    [before] = recovery(evidence).anomalies
    verdicts = with_logged_signatures({"logs": logged, "recovery": recovery(evidence)})
    [after] = verdicts["recovery"].anomalies
    what = before.explanation.removesuffix("audit: disabled")
    assert after.explanation == f"{what}BOOT FAILED: no snapshot"


def test_a_report_has_the_time_and_the_active_fault():
    disk = FaultEvent(
        fault="f",
        kind="disk",
        state=FaultState.ACTIVE,
        time_ns=2 * 10**9,
        resolved={"nodes": ["n1"]},
    )
    evidence = replace(
        run_with(trace("go-cgo") + exited()),
        epoch_ns=100 * 10**9,
        phases=((0, Phase(name="main", time_ns=10**9)),),
        faults=((1, disk),),
    )
    for verdict in (Logs().check(evidence), recovery(evidence)):
        expected = f"(at 3.50 s, during disk on n1): {SIGNATURES['go-cgo']} (_cgo_gotypes.go:48)"
        assert verdict.anomalies[0].explanation.endswith(expected)


@pytest.mark.parametrize(
    ("status", "signatures"), [(-11, ["killed by SIGSEGV"]), (-7, []), (1, [])]
)
def test_a_silent_segmentation_fault_counts_although_the_daemon_was_restarted(status, signatures):
    text = f"serving\nsplitbrain: it ended by itself with status {status}\nserving\n"
    verdict = Logs().check(Evidence(logs=(Log(node="n1", daemon="db", text=text),)))
    assert [anomaly.signature for anomaly in verdict.anomalies] == signatures


def test_the_usage_after_an_error_is_not_the_cause():
    usage = "Usage:\n  kv [flags]\n\nFlags:\n  -d, --dir string   the data\n\n"
    evidence = run_with(f"Error: cannot load segment 7\n{usage}{exited(1)}")
    [signature] = signatures(recovery(evidence))
    assert signature.endswith("cannot load segment N")


REGISTERS = "".join(f"  r{number:<8}0x7ffd{number:04x}  140{number}\n" for number in range(27))
OWN_HANDLER = f"""Segmentation fault
  code: SEGV_MAPERR
{REGISTERS}Current time: 1798626000
Please file a bug at https://example.org/issues
Attempting backtrace... Note: since the server has already crashed,
this may fail as well
#1  0x64b8d1 in crash_collect+256
#2  0x64c2a0 in crash_signal_cb+100
#3  0x7f51 in __sigaction+80
#4  0x4f00a1 in SITE+33
#5  0x4f1000 in apply_row+412
"""
DIAGNOSTICS = (
    """7:M 02 Jan 2026 10:11:12.345 # kv 8.1 crashed by signal: 11, si_code: 1
7:M 02 Jan 2026 10:11:12.345 # Accessing address: (nil)
7:M 02 Jan 2026 10:11:12.345 # Crashed running the instruction at: 0x55d0

------ STACK TRACE ------
EIP:
kv-server *:6379(SITE+0x21)[0x55d0]

"""
    + "used_memory:1024\n" * 400
)
STRIPPED = """Segmentation fault
./kv(+0x1241)[0x558a3e23a241]
/lib/x86_64-linux-gnu/libc.so.6(+0x3c050)[0x7f455da5a050]
./kv(+0xSITE)[0x558a3e23a322]
"""
LONG_MESSAGE = (
    'Exception in thread "main" java.lang.IllegalStateException: bad state\n'
    + "one more line about it\n" * 6
    + "\tat org.kv.Log.SITE(Log.java:7)\n"
)
LONG_CAUSE = (
    'Exception in thread "main" java.lang.RuntimeException: no start\n'
    "\tat org.kv.Main.main(Main.java:3)\nCaused by: java.io.IOException: bad state\n"
    + "one more line about it\n" * 6
    + "\tat org.kv.Log.SITE(Log.java:7)\n"
)
RAISED_AGAIN = (
    trace("python")
    .replace("in load", "in SITE")
    .replace(
        "The above exception was the direct cause of the following exception",
        "During handling of the above exception, another exception occurred",
    )
)
LOGGED = "splitbrain: stack at the crash: libc.so.6(+0x1a2b) < kv(SITE+0x1139) < kv(+0x11a0)\n"
THROWN = "terminate called after throwing an instance of 'std::runtime_error': bad term N"


@pytest.mark.thorough(after=4)
@pytest.mark.parametrize(
    ("text", "status", "frames", "former"),
    [
        (OWN_HANDLER, -6, "SITE < apply_row", "Segmentation fault"),
        (DIAGNOSTICS, -11, "SITE", "killed by SIGSEGV"),
        (STRIPPED, -11, "kv+0xSITE", "Segmentation fault"),
        (LONG_MESSAGE, 1, "Log.SITE", "java.lang.IllegalStateException: bad state"),
        (LONG_CAUSE, 1, "Log.SITE", "java.io.IOException: bad state, in Main.main"),
        (
            RAISED_AGAIN,
            1,
            "kv.SITE < kv.start",
            "RuntimeError: cannot start, in kv.start < kv.module",
        ),
        (LOGGED, -11, "SITE < kv+0x11a0", "killed by SIGSEGV"),
        (f"{LOGGED}Segmentation fault\n", 139, "SITE < kv+0x11a0", "Segmentation fault"),
        (trace("c-throw") + LOGGED, -6, "SITE < kv+0x11a0", THROWN),
        (
            trace("rust-backtrace").replace("Disk::load", "SITE"),
            101,
            "kv::SITE < kv::start < kv::main",
            SIGNATURES["rust-plain"],
        ),
    ],
    ids=[
        "registers",
        "diagnostics",
        "stripped",
        "message",
        "cause",
        "raised again",
        "silent",
        "shell",
        "thrown",
        "rust",
    ],
)
def test_crashes_with_one_message_differ_by_their_frames(text, status, frames, former):
    for site in ("abc", "fed"):
        evidence = run_with(text.replace("SITE", site) + exited(status))
        verdicts = {"logs": Logs().check(evidence), "recovery": recovery(evidence)}
        for verdict in (*verdicts.values(), with_logged_signatures(verdicts)["recovery"]):
            [anomaly] = verdict.anomalies
            assert anomaly.signature.endswith(f", in {frames.replace('SITE', site)}")
            assert former_signature(anomaly) == former


def test_a_crash_does_not_take_the_frames_of_a_later_one():
    later = (
        "".join(["serving\n"] * 9) + "java.io.IOException: late\n\tat org.kv.Net.read(Net.java:1)\n"
    )
    [thrown] = Logs().check(run_with(trace("c-throw") + exited(-6) + LOGGED)).anomalies
    assert thrown.signature == THROWN
    [unrelated] = Logs().check(run_with(f"child: Segmentation fault\n{later}")).anomalies
    assert ", in " not in unrelated.signature


@pytest.mark.parametrize(
    ("symbol", "frames"),
    [
        ("_ZN2kv6commitEc.cold", ("kv::commit", "kv+0x11a0")),
        ("_RNvNtCsjrHSEGnQ3l9_2kv3log6commit", ("kv::log::commit", "kv+0x11a0")),
        (
            "_RNvMNtCs8kTM8mIcGIG_2kv5storeINtB2_3LoghE6commit",
            ("kv::store::Log::commit", "kv+0x11a0"),
        ),
        (
            "_RNvXCs8kTM8mIcGIG_2kvNtB2_3LogNtB2_3Run3run",
            ("<kv::Log as kv::Run>::run", "kv+0x11a0"),
        ),
        ("_RINvCs8kTM8mIcGIG_2kv5applyNtB2_9CutS", ("kv::apply", "kv+0x11a0")),
        ("_RNvNtCsjrHSEGnQ3l9_3std2rt10lang_start", ("kv+0x11a0",)),
    ],
)
def test_a_logged_stack_has_the_names_of_the_source(symbol, frames):
    assert parse_logged_stack(LOGGED.replace("SITE", symbol)) == frames
