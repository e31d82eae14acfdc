"""Where a report of a crash ends, what it names, and what a process wrote before it exited."""

import json

import pytest

from splitbrain.checkers.every_run.crash_reports import MESSAGE_LIMIT, Crash, read_crash
from splitbrain.checkers.every_run.daemon_exits import LAST_MESSAGES, find_exits, log_lines
from splitbrain.checkers.every_run.log_messages import (
    normalise_message,
    strip_prefix,
    strip_report_prefixes,
)
from splitbrain.checkers.every_run.stack_frames import (
    Frame,
    find_crash_site,
    parse_frame,
    parse_logged_stack,
)
from splitbrain.checkers.every_run.stack_traces import StackTrace
from splitbrain.core.evidence import Log

TRACEBACK = "Traceback (most recent call last):"
CAUSE = "The above exception was the direct cause of the following exception:"
CONTEXT = "During handling of the above exception, another exception occurred:"
GO_STACK = ["main.load()", "\t/src/disk.go:7 +0x1d", "main.main()", "\t/src/main.go:3 +0x2"]
JAVA_STACK = ["\tat kv.Disk.load(Disk.java:7)", "\tat kv.Main.main(Main.java:3)"]
LOGGED = "splitbrain: stack at the crash: "


def traceback(function, error):
    return [TRACEBACK, f'  File "/kv/db.py", line 7, in {function}', "    code()", error]


def chained(*parts):
    """Join tracebacks and the sentences between them as Python does."""
    return [line for it in parts for line in (["", it, ""] if isinstance(it, str) else it)]


FIRST, SECOND, THIRD = (traceback(name, f"{name.title()}Error: x") for name in ("a", "b", "c"))
GROUP = [
    f"  + Exception Group {TRACEBACK}",
    '  |   File "/kv/db.py", line 7, in a',
    "  | ExceptionGroup: tasks (1 sub-exception)",
    "  +-+---------------- 1 ----------------",
    "    | OSError: x",
    "    +------------------------------------",
]


@pytest.mark.parametrize("after", [[], ["serving"], ["", "serving", "", *SECOND]])
@pytest.mark.parametrize(
    ("lines", "errors", "has_failed_handler"),
    [
        (FIRST, ["AError: x"], False),
        (["Exception in thread Thread-1:", *FIRST], ["AError: x"], False),
        (chained(FIRST, CAUSE, SECOND), ["AError: x", "BError: x"], False),
        (chained(FIRST, CONTEXT, SECOND), ["AError: x", "BError: x"], True),
        (chained(FIRST, CONTEXT, SECOND, CAUSE, THIRD), [f"{c}Error: x" for c in "ABC"], True),
        (chained(FIRST, CONTEXT, SECOND, CONTEXT, THIRD), [f"{c}Error: x" for c in "ABC"], True),
        (GROUP, [GROUP[2], GROUP[4], GROUP[5]], False),
        (["E: x", *JAVA_STACK, "Caused by: F", *JAVA_STACK], ["E: x", "Caused by: F"], False),
        (["panicked at a.rs:1:2:", "no space"], ["panicked at a.rs:1:2:", "no space"], False),
        (["panicked at 'x', a.rs:1:2"], ["panicked at 'x', a.rs:1:2"], False),
        (["failed:"], ["failed:"], False),
    ],
)
def test_a_stack_trace_has_its_errors_and_ends_before_the_next_line(
    lines, errors, has_failed_handler, after
):
    assert StackTrace.parse([*lines, *after]) == StackTrace(
        len(lines), tuple(errors), has_failed_handler
    )


def test_a_traceback_belongs_only_to_a_line_that_announces_it():
    assert StackTrace.parse(["panic: x", *FIRST]).length == 1
    assert read_crash(["panic: x", *FIRST]) == Crash("panic: x")


@pytest.mark.parametrize(
    ("lines", "description"),
    [
        (FIRST, "AError: x, in db.a (db.py:7)"),
        (["Exception in thread Thread-1:", *FIRST], "AError: x, in db.a (db.py:7)"),
        (chained(FIRST, CAUSE, SECOND), "AError: x, in db.a (db.py:7)"),
        (
            chained(FIRST, CONTEXT, SECOND, CONTEXT, THIRD),
            "CError: x (db.c) while handling AError: x, in db.a (db.py:7)",
        ),
        (["panic: x", *GO_STACK], "panic: x, in main.load < main.main (disk.go:7)"),
        (["a.BError: x", *JAVA_STACK], "a.BError: x, in Disk.load < Main.main (Disk.java:7)"),
        (
            ["a.BError: x", *JAVA_STACK, "Caused by: a.CError: y", "\t... 2 more"],
            "a.CError: y, in Disk.load < Main.main (Disk.java:7)",
        ),
        (
            ["thread 'a' panicked at /b/kv/src/log.rs:7:2:", "no term"],
            "panic: no term, in kv/src/log.rs (log.rs:7)",
        ),
        (["thread 'a' panicked at 'no term', log.rs:7:2"], "panic: no term, in log.rs (log.rs:7)"),
        (["thread 'a' panicked at log.rs:7:2: no term"], "panic: no term, in log.rs (log.rs:7)"),
        (["thread 'a' panicked at 'differ", " l: 1", " r: 2', a.rs:7:2"], "panic: differ, in a.rs"),
        (["thread 'a' panicked at 'x", "1", "2", "3', a.rs:7:2"], "panic: x, in a.rs"),
        (["kv: a.c:7: int *f(int): Assertion `n' failed."], "Assertion `n' failed, in f (a.c:7)"),
        (["terminate called", "  what():  no term"], "terminate called: no term"),
    ],
)
def test_a_crash_has_its_root_cause_its_own_functions_and_their_place(lines, description):
    for after in ([], ["serving"]):
        crash = read_crash([*lines, *after])
        assert (crash.description, crash.length) == (description, len(lines))


@pytest.mark.parametrize("after", [[], ["panic: next"], ["panic: next", "more"]])
def test_a_panic_without_a_message_does_not_take_the_next_report(after):
    crash = read_crash(["thread 'a' panicked at a.rs:7:2:", *after])
    assert (crash.message, crash.length) == ("panic: ", 1)


@pytest.mark.parametrize(
    ("first", "between", "has_frames"),
    [
        ("panic: x", 3, True),
        ("panic: x", 4, False),
        ("panic: x", 5, False),
        ("Segmentation fault", 100, True),
        ("Segmentation fault", 101, False),
        ("a.BError: x", 50, True),
    ],
)
def test_frames_follow_closely_unless_the_report_is_known_to_have_some(first, between, has_frames):
    crash = read_crash([first, *["other output"] * between, *GO_STACK])
    assert bool(crash.frames) == has_frames
    assert crash.length == 1 + has_frames * (between + len(GO_STACK))


@pytest.mark.parametrize(("between", "length"), [(3, 8), (4, 3)])
def test_a_stack_ends_after_a_few_other_lines(between, length):
    lines = ["a.BError: x", *JAVA_STACK, *["other output"] * between, *JAVA_STACK]
    assert read_crash(lines).length == length


def test_the_next_exception_or_thread_adds_no_frames():
    assert read_crash(["a.BError: x", JAVA_STACK[0], "a.CError: y", JAVA_STACK[1]]).length == 2
    assert read_crash(["a.BError: x", *["text"] * 5, "a.CError: y", *JAVA_STACK]).frames == ()
    assert read_crash(["a.BError: x", "from a.CError: y", *JAVA_STACK]).frames != ()
    assert read_crash(["panic: x", "", *GO_STACK[:2], "", *GO_STACK[2:]]).frames == ("main.load",)


def test_the_report_of_a_sanitizer_has_prose_and_ends_with_its_summary():
    lines = ["==1==ERROR: AddressSanitizer: bad-free on 0x1", *["prose"] * 9, "  #0 0x1 in f a.c:7"]
    crash = read_crash([*lines, "prose", "SUMMARY: x", "serving"])
    assert (crash.frames, crash.length) == (("f",), len(lines) + 2)


def test_a_function_at_two_places_has_no_source_line():
    assert not read_crash(["panic: x", *GO_STACK[:2], "main.load()", "\t/disk.go:9"]).source_line


def test_a_structured_log_has_the_whole_report_in_one_line():
    fields = {"ts": 1, "msg": "lost", "error": "term 7", "stacktrace": "main.load\n\t/disk.go:7"}
    assert read_crash([json.dumps(fields), *GO_STACK]) == Crash("lost: term 7", ("main.load",))
    assert read_crash(['{"msg": 7}']).message == '{"msg": 7}'
    assert read_crash(['{"msg": "cut']).message == '{"msg": "cut'


def test_a_long_error_in_a_handler_leaves_room_for_the_one_that_it_handled():
    crash = read_crash(chained(FIRST, CONTEXT, traceback("b", "BError: " + "x" * 1000)))
    assert "x" * (MESSAGE_LIMIT // 3) in crash.signature
    assert "while handling AError" in crash.signature


@pytest.mark.parametrize(("between", "frames"), [(0, ("load",)), (2, ("load",)), (3, ())])
def test_a_crash_takes_the_stack_that_splitbrain_logged_right_after_it(between, frames):
    lines = ["out of memory", *["other output"] * between, f"{LOGGED}kv(load+0x1)"]
    assert read_crash(lines).frames == frames


@pytest.mark.parametrize(
    ("line", "name", "is_own"),
    [
        (
            '  File "/usr/lib/python3.11/json/decoder.py", line 1, in decode',
            "decoder.decode",
            False,
        ),
        ('  File "/usr/lib/python3.11/site-packages/kv/db.py", line 1, in a', "db.a", True),
        ("\tat java.util.List.get(List.java:1)", "List.get", False),
        ("\tat org.acme.kv.Disk.load(Disk.java:1)", "Disk.load", True),
        ("runtime.gopanic({0x1})", "runtime.gopanic", False),
        ("example.org/kv/disk.(*Log).load(0x1)", "disk.(*Log).load", True),
        ("   3: <kv::Disk>::load", "kv::Disk::load", True),
        ("   3: <[u8] as core::ops::Index>::index", "<[u8] as core::ops::Index>::index", False),
        ("   3: <fn() as core::ops::FnOnce>::call", "<fn() as core::ops::FnOnce>::call", False),
        ("   3: <[u8]>::copy_from_slice", "<[u8]>::copy_from_slice", False),
        ("   3: <[u8] as kv::Key>::hash", "<[u8] as kv::Key>::hash", True),
        ("   3: core::option::unwrap_failed", "core::option::unwrap_failed", False),
        ("kv(_ZN2kv4Disk4loadEc+0x1) [0x5]", "kv::Disk::load", True),
        ("kv(_Z4load4Disk+0x1) [0x5]", "load", True),
        ("kv(_ZSt9terminatev+0x1) [0x5]", "std::terminate", False),
        ("/lib/libc.so.6(qsort+0x1) [0x5]", "qsort", False),
    ],
)
def test_a_frame_has_its_short_name_and_says_whether_it_is_the_programs_own(line, name, is_own):
    frame = parse_frame(line)
    assert (frame.name, frame.is_own) == (name, is_own)


@pytest.mark.parametrize(("depth", "is_handler"), [(1, True), (4, True), (5, False)])
def test_a_few_frames_before_a_nameless_one_of_libc_are_a_signal_handler(depth, is_handler):
    inner = [Frame(f"f{number}", True) for number in range(depth)]
    site = find_crash_site([*inner, Frame("", False, "/lib/libc.so.6"), Frame("load", True)])
    assert site[0] == ("load" if is_handler else "f0")


def test_a_crash_is_outside_all_handlers_and_hooks():
    def site(*names):
        return find_crash_site([Frame(name, name != "abort") for name in names])

    assert site("dump", "signal_handler", "log", "crash_handler", "load", "run") == ("load", "run")
    assert site("hook", "abort", "load", "load", "run") == ("load", "run")
    assert site("load", "abort") == ("load",)


def test_a_stack_without_names_has_addresses_and_one_without_own_frames_its_innermost():
    assert find_crash_site([parse_frame("./kv(+0x1139) [0x55]")]) == ("kv+0x1139",)
    assert parse_logged_stack(f"{LOGGED}libc.so.6(free+0x1) < libc.so.6(exit+0x2)") == ("free",)
    assert parse_logged_stack(f"{LOGGED}kv(+0x9) < kv(load.cold+0x1)") == ("kv+0x9", "load")


def test_a_prefix_of_any_form_is_removed_from_the_lines_that_repeat_it():
    lines = ["<kv 1> panic: x", "<kv 22> \tframe", "[INFO] other", "plain"]
    assert strip_report_prefixes(lines) == ["panic: x", "\tframe", "other", "plain"]
    assert strip_report_prefixes(["panic: x", " frame"]) == ["panic: x", " frame"]
    assert strip_prefix("\x1b[31m[a] [b]\x1b[0m   text [c]\r") == "  text [c]"


@pytest.mark.parametrize(
    ("message", "expected"),
    [
        ("a defaced id deadbeef or deadbeefcafe", "a defaced id N or N"),
        ("errno 28 in crc32 of Utf8Error at n1", "errno 28 in crc32 of Utf8Error at N"),
        ("cannot open /var/kv/wal-aXbYcZ.Log.OLD", "cannot open wal-N.Log.OLD"),
        ("troubleshooting", "troubleshooting"),
    ],
)
def test_words_and_error_numbers_stay_in_a_message_but_ids_do_not(message, expected):
    assert normalise_message(message) == expected


def mark(status):
    return f"splitbrain: it ended by itself with status {status}"


RESTART = "splitbrain: it ended by itself, and was started again"


def exits(*lines, has_died=False):
    return find_exits(Log(node="n1", daemon="db", text="\n".join(lines)), has_died=has_died)


def test_lines_are_the_same_however_a_log_is_cut_into_pieces():
    text = "one\n\nthree\nfour"
    for at in range(len(text)):
        log = Log(
            node="n1", daemon="db", text="", whole=(text[:at], text[at : at + 1], text[at + 1 :])
        )
        assert [*log_lines(log)] == text.split("\n")


@pytest.mark.parametrize(
    ("lines", "has_died", "found"),
    [
        (["a", mark(1), "b", mark(2), ""], True, [(2, 1), (4, 2)]),
        (["a", mark(1), "b"], False, [(2, 1)]),
        (["a", mark(1), "b"], True, [(2, 1), (4, None)]),
        ([""], True, [(2, None)]),
        (["a", mark(1), RESTART, "b", RESTART], False, [(2, 1), (5, None)]),
        ([RESTART, RESTART], False, [(1, None), (2, None)]),
        (["a", mark(1), RESTART, "starting"], True, [(2, 1)]),
        ([RESTART, "panic: x", *GO_STACK], True, [(1, None), (7, None)]),
        (["a", mark(137), mark(143)], False, []),  # a fault has killed it
    ],
)
def test_each_end_of_a_process_is_one_exit(lines, has_died, found):
    assert [(it.line, it.status) for it in exits(*lines, has_died=has_died)] == found


@pytest.mark.parametrize("messages", range(1, LAST_MESSAGES + 3))
def test_the_last_messages_of_a_process_are_counted_without_its_stacks(messages):
    earlier = ["earlier process", mark(1)]
    output = [line for _ in range(messages) for line in ("message", *GO_STACK)]
    _, ending = exits(*earlier, *output, mark(2))
    skipped = max(0, messages - LAST_MESSAGES) * (1 + len(GO_STACK))
    assert ending.last_messages_line == len(earlier) + skipped + 1


@pytest.mark.parametrize(
    ("output", "status", "words"),
    [
        (["FATAL first", "FATAL bad term", "flushing", "bye"], 1, "bad term"),
        (["serving", "bad term", "shutting down"], 1, "bad term"),
        (["closing", "bye"], 1, "bye"),
        ([], 3, "exit with status 3"),
        ([], 11, "exit with status 11"),
        (["serving"], 0, "serving"),
        (["serving"], -11, "killed by SIGSEGV"),
        (["serving"], 139, "killed by SIGSEGV"),
        (["serving"], -4, "killed by SIGILL"),
        (["serving"], -7, "killed by SIGBUS"),
        (["serving"], 136, "killed by SIGFPE"),
        (["serving"], -13, "killed by SIGPIPE"),
        (["serving"], -6, "killed by SIGABRT"),
        (["cannot sync"], -6, "cannot sync"),
        (["cannot sync"], -11, "killed by SIGSEGV"),
        (["FATAL bad term"], -11, "bad term"),
        (["bad term", *GO_STACK], -11, "bad term, in main.load < main.main"),
        (["serving", f"{LOGGED}kv(load+0x1)"], -11, "killed by SIGSEGV, in load"),
        (["FATAL bad term", f"{LOGGED}kv(load+0x1)"], -11, "bad term, in load"),
        (
            ["got SIGSEGV", *GO_STACK, *["registers"] * 300],
            -11,
            "killed by SIGSEGV, in main.load < main.main",
        ),
        (["invalid port", "Usage: kv", "", "Flags:", "  --port"], 1, "invalid port"),
        (["a", "b", "invalid port", "Usage: kv"], 1, "invalid port"),
        (["invalid port", "serving", "usage is high"], 1, "usage is high"),
        (["invalid port", "Usage: kv", "bad term"], 1, "bad term"),
    ],
)
def test_the_last_words_are_the_most_telling_message_or_else_the_signal(output, status, words):
    (ending,) = exits(*output, mark(status))
    assert ending.last_words.signature == words
