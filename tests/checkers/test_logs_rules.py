"""Which lines of a log are one crash, which report led to an exit, and what a fault excuses."""

import pytest
from timed_runs import fault, ns, op, timed_run

from splitbrain.checkers.every_run.daemon_exits import LAST_MESSAGES
from splitbrain.checkers.every_run.exit_reports import ABORT_LINES
from splitbrain.checkers.every_run.log_patterns import MESSAGE_LINES
from splitbrain.checkers.every_run.log_search import TRACEBACK_LINES
from splitbrain.checkers.every_run.log_tally import ANOMALY_LIMIT, WARNING_LIMIT
from splitbrain.checkers.every_run.logs import Logs
from splitbrain.core.evidence import ExpectedEvidence, Log
from splitbrain.core.rules import Rule

PANIC = "thread 'worker' panicked at 'no term', a.rs:1:2"
MAIN_PANIC = PANIC.replace("worker", "main")
JAVA = ['Exception in thread "worker" a.BError: x', "\tat kv.Disk.load(Disk.java:7)"]
GO_STACK = ["", "goroutine 1 [running]:", "main.load()", "\t/src/disk.go:7 +0x1d"]
NO_SPACE = "write: no space left on device"
DISK_FULL = [fault("disk", 1, 2, effects={"denies-writes": ["n1"]})]


def mark(status):
    return f"splitbrain: it ended by itself with status {status}"


def chatter(count):
    return ["serving"] * count


def log_of(lines, node="n1", daemon="db"):
    return Log(node=node, daemon=daemon, text="\n".join(lines))


def of_logs(logs, faults=(), *, is_down=False, **patterns):
    notes = [Rule.DOWN_DAEMON.record("down", node="n1", daemon="db").to_note(0)] * is_down
    expected = ExpectedEvidence(marks_exits=True)
    run = timed_run([op(0)], faults, notes=notes, logs=tuple(logs), expected=expected)
    return Logs(**patterns).check(run)


def judged(*lines, **options):
    return of_logs([log_of(lines)], **options)


def crash_lines(verdict):
    return sorted(anomaly.evidence[0]["line"] for anomaly in verdict.anomalies)


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize("piece_lines", [1, 7, TRACEBACK_LINES, TRACEBACK_LINES + 3, 1000])
def test_a_long_log_is_judged_alike_in_pieces_of_any_size(piece_lines):
    lines = chatter(3 * TRACEBACK_LINES)
    places = [*range(8), *range(TRACEBACK_LINES - 4, TRACEBACK_LINES + 4), len(lines) - 1]
    for at in places:
        lines[at] = f"panic: {'x' * (at + 1)}"[:250] + "y" * (at == places[-1])
    text, size = "\n".join(lines), piece_lines * len("serving\n") + 1
    pieces = [text[at : at + size] for at in range(0, len(text), size)]
    verdict = of_logs([Log(node="n1", daemon="db", text="", whole=pieces)])
    assert crash_lines(verdict) == [at + 1 for at in places]
    assert verdict.stats == {"logs": 1, "characters": len(text), "matches": len(places)}


@pytest.mark.parametrize(
    ("report", "after", "status", "is_crash"),
    [
        (JAVA, chatter(LAST_MESSAGES - 1), 1, True),
        (JAVA, chatter(LAST_MESSAGES), 1, False),
        ([PANIC], chatter(LAST_MESSAGES - 1), 1, True),
        ([PANIC], chatter(LAST_MESSAGES), 1, False),
        *(([PANIC], chatter(20), status, True) for status in (101, -6, 134)),
        (JAVA, chatter(20), 101, False),
        ([MAIN_PANIC], chatter(20), 1, True),
        ([MAIN_PANIC], chatter(ABORT_LINES + LAST_MESSAGES - 1), 1, True),
        ([MAIN_PANIC], chatter(ABORT_LINES + LAST_MESSAGES), 1, False),
    ],
)
def test_a_report_led_to_an_exit_if_it_was_among_the_last_messages_or_fits_the_status(
    report, after, status, is_crash
):
    verdict = judged(*chatter(30), *report, *after, mark(status))
    assert crash_lines(verdict) == [31] * is_crash
    distance = f"{len(after) + 1} lines before an exit"
    assert [distance in warning for warning in verdict.warnings] == [True] * (not is_crash)


@pytest.mark.parametrize("between", [0, 10])
def test_only_the_last_panic_of_a_process_led_to_its_exit(between):
    last = PANIC.replace("no term", "no vote")
    process = [PANIC, *chatter(between), last, *chatter(10), mark(101)]
    assert crash_lines(judged(*chatter(30), *process, PANIC)) == [32 + between]


def test_an_earlier_exit_does_not_make_a_report_fatal():
    assert judged(mark(1), *JAVA).valid


@pytest.mark.parametrize(
    ("between", "second", "crashes"),
    [
        (0, "Aborted (core dumped)", 1),
        (MESSAGE_LINES - 1, "Aborted (core dumped)", 1),
        (MESSAGE_LINES, "Aborted (core dumped)", 2),
        (MESSAGE_LINES + 1, "Aborted (core dumped)", 2),
        (0, "panic: other", 2),
    ],
)
def test_a_line_that_reports_the_end_of_a_crash_once_more_is_no_new_crash(between, second, crashes):
    verdict = judged(*chatter(30), "panic: x", *GO_STACK, *chatter(between), second)
    assert (len(verdict.anomalies), crash_lines(verdict)[0]) == (crashes, 31)


@pytest.mark.parametrize("report", [[PANIC], JAVA], ids=["rust", "java"])
def test_an_abort_makes_the_trace_before_it_a_crash_without_an_exit_mark(report):
    assert judged(*report).valid
    verdict = judged(*report, "Aborted (core dumped)")
    assert (crash_lines(verdict), verdict.warnings) == ([1], ())


def test_a_go_panic_that_repeats_a_fatal_message_is_the_same_crash_without_an_exit():
    verdict = judged("FATAL no term", "panic: no term", *GO_STACK, alarming=["^FATAL"])
    assert crash_lines(verdict) == [2]


def test_reports_of_two_processes_are_two_crashes():
    assert crash_lines(judged("panic: x", mark(2), "Aborted (core dumped)")) == [1, 3]


def test_the_report_of_the_runtime_replaces_the_line_that_announces_it():
    options = {"alarming": ["^FATAL"], "is_down": True}
    (anomaly,) = judged("FATAL no term", "panic: no term", *GO_STACK, **options).anomalies
    assert anomaly.signature == "panic: no term, in main.load"
    assert anomaly.evidence[0]["stays_down"] is True
    (anomaly,) = judged("FATAL no term", "Aborted (core dumped)", **options).anomalies
    assert anomaly.signature == "no term"
    assert crash_lines(judged("FATAL no term", "panic: other", **options | {"is_down": False})) == [
        1,
        2,
    ]


@pytest.mark.parametrize(
    ("node", "daemon", "is_down", "stays_down"),
    [
        ("n1", "db", True, [None, True]),
        ("n1", "db.2", True, [None, True]),
        ("n1", "db", False, [None, None]),
        ("n1", "agent", True, [None, None]),
        ("n0", "db", True, [None, None]),
        ("n2", "db", True, [None, None]),
    ],
)
@pytest.mark.parametrize("last", [["panic: y", mark(2)], ["serving", mark(-11)]])
def test_only_the_last_crash_of_a_daemon_that_is_down_stays_down(
    node, daemon, is_down, stays_down, last
):
    verdict = of_logs([log_of(["serving", mark(-8), *last], node, daemon)], is_down=is_down)
    found = sorted((it.evidence[0] for it in verdict.anomalies), key=lambda it: it["line"])
    assert [one.get("stays_down") for one in found] == stays_down


def test_a_silent_crash_can_be_declared_ordinary_and_is_not_searched_with_own_patterns():
    assert judged(mark(-11)).status == "invalid"
    assert judged(mark(-11), ordinary=["status -11"]).valid
    assert judged(mark(-11), patterns=["boom"]).valid


def test_reports_are_limited_but_never_the_first_of_a_crash_or_one_that_stays_down():
    many = [log_of(["panic: x"], f"m{number}") for number in range(ANOMALY_LIMIT + 2)]
    last = [log_of(["panic: y"], "n2"), log_of(["panic: x"], "n1")]
    verdict = of_logs([*many, *last], is_down=True)
    nodes = [anomaly.evidence[0]["node"] for anomaly in verdict.anomalies]
    assert nodes[ANOMALY_LIMIT:] == ["n2", "n1"]
    survived = of_logs(log_of(JAVA, f"m{number}") for number in range(WARNING_LIMIT + 2))
    assert (survived.status, len(survived.warnings)) == ("valid", WARNING_LIMIT)


@pytest.mark.parametrize("before", [0, 300])
@pytest.mark.parametrize("fatal", ["Aborted (core dumped)", "FATAL giving up"])
@pytest.mark.parametrize(
    ("distance", "status"),
    [(1, "valid"), (ABORT_LINES - 1, "valid"), (ABORT_LINES, "invalid"), (150, "invalid")],
)
def test_a_disk_error_excuses_a_deliberate_end_soon_after_it(before, fatal, distance, status):
    lines = [*chatter(before), NO_SPACE, *chatter(distance - 1), fatal]
    assert judged(*lines, faults=DISK_FULL, alarming=["^FATAL"]).status == status


def test_an_abort_is_not_excused_without_a_disk_error_or_with_a_signal_of_a_defect():
    assert not judged("Aborted (core dumped)", faults=DISK_FULL).valid
    assert not judged(NO_SPACE, "Segmentation fault (core dumped)", faults=DISK_FULL).valid


def test_an_excused_stack_trace_hides_its_own_lines_but_not_the_next():
    trace = [f"panic: {NO_SPACE}", "\tpanic: again", "\tpanic: once more"]
    assert judged(*chatter(9), *trace, faults=DISK_FULL).valid
    assert crash_lines(judged(*chatter(9), *trace, "panic: x", faults=DISK_FULL)) == [13]


@pytest.mark.parametrize(
    ("between", "status"), [(MESSAGE_LINES - 1, "valid"), (MESSAGE_LINES, "invalid")]
)
def test_an_ordinary_pattern_with_a_line_break_sees_the_next_lines(between, status):
    lines = ["panic: x", *chatter(between), "expected"]
    assert judged(*lines, ordinary=[r"\nexpected"]).status == status
    assert not judged(*lines, ordinary=["expected"]).valid


@pytest.mark.parametrize(
    ("lines", "status"),
    [
        (["fatal error: x", *GO_STACK], "invalid"),
        (["fatal error: x", "\tmore"], "valid"),
        (["terminate called after x", "  what(): y"], "invalid"),
        (["terminate called after x", "serving"], "valid"),
    ],
)
def test_behind_a_prefix_more_of_a_report_must_follow(lines, status):
    assert judged(*chatter(9), *(f"[db] {line}" for line in lines)).status == status


def test_a_crash_that_recurs_is_counted_and_a_traceback_quoted_with_its_end():
    assert "like it" not in judged("panic: x").anomalies[0].explanation
    assert "(2 lines like it)" in judged("panic: x", "panic: x").anomalies[0].explanation
    frames = ['  File "a.py", line 1, in a', '  File "b.py", line 2, in b', "    code()"]
    verdict = judged("Traceback (most recent call last):", *frames, "KeyError: 1", mark(1))
    assert verdict.anomalies[0].evidence[0]["text"].endswith(" line 2, in b: KeyError: 1")


def test_a_crash_has_the_time_of_the_exit_that_it_led_to():
    def time_ns(*lines):
        run = timed_run([op(0)], logs=(log_of(lines),), epoch_ns=0)
        return Logs().check(run).anomalies[0].evidence[0].get("time_ns")

    ending = f"{mark(2)} at Unix time 2.5"
    assert time_ns("panic: x", ending) == ns(2.5)
    assert time_ns("panic: x", *chatter(20), ending) is None


@pytest.mark.parametrize(("before", "after"), [(0, 0), (3, 0), (30, 0), (30, 30)])
def test_a_long_report_is_fatal_unless_a_panic_follows_in_the_same_process(before, after):
    report = [MAIN_PANIC, "stack backtrace:", "   0: kv::load", "   1: kv::main"]
    next_process = [*chatter(after), PANIC]
    verdict = judged(*chatter(before), *report, *chatter(10), mark(1), *next_process)
    assert crash_lines(verdict) == [before + 1]
    for rest in ([PANIC, *chatter(10)], [*chatter(10), PANIC]):
        assert before + 1 not in crash_lines(judged(*chatter(before), *report, *rest, mark(1)))
