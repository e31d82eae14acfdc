"""Reads a crash report in a log: its message, its innermost frames, and its signature.

A hunt sees one crash on several nodes and in many runs, and has to tell it from other crashes. The
signature does that. It is the message without numbers and ids, and the innermost functions of the
program itself. Of chained exceptions the root cause counts, since one wrapper such as "cannot
start" may stand for many defects.

Release 0.5 of splitbrain found fewer frames, so it gave some crashes other signatures, which users
may still have in their files. To keep those working, a report is read twice, the second time with
`as_in_0_5`, and the crash keeps that former signature too.

For example, "panic: index 7 out of range" with a stack becomes the signature "panic: index N out of
range, in main.apply < main.run".
"""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, replace
from itertools import takewhile

from splitbrain.checkers.every_run.log_messages import (
    normalise_message,
    parse_json_fields,
    strip_report_prefixes,
)
from splitbrain.checkers.every_run.stack_frames import (
    Frame,
    find_crash_site,
    is_part_of_stack,
    list_own_functions,
    parse_frame,
    parse_logged_stack,
)
from splitbrain.checkers.every_run.stack_traces import StackTrace

FRAMES_SHOWN = 3
"""How many of the innermost frames a signature names. One would not do, since it may be a helper
such as `must` through which many crashes pass. Frames further out vary with the caller."""
MESSAGE_LIMIT = 300
_LINES_BEFORE_STACK = 3
"""How many other lines may precede the frames: more message, or output of other threads."""
_LINES_BEFORE_LATE_STACK = 100
"""How many other lines may precede the frames of a report that is known to have some. A signal
handler prints registers and advice first, and the message of a Java exception may have any number
of lines."""
FATAL_SIGNAL = re.compile(
    r"(?i:segmentation fault|bus error|illegal instruction|floating.point exception"
    r"|(?:by|got|caught|received|fatal) signal:? (?:4|6|7|8|11)\b)|\bSIG(?:ABRT|BUS|FPE|ILL|SEGV)\b"
)
"""How a program's own handler announces a signal."""

_TRACEBACK = "Traceback (most recent call last)"
_RUST_PANIC = re.compile(r"panicked at (?:'(?P<message>.*)', )?(?P<file>[^\s:]+):\d+(?::\d+)?:?")
_C_ASSERTION = re.compile(r":\d+: (?P<function>.+): (?P<message>Assertion .* failed)")
_SANITIZER = re.compile(r"\b\w+Sanitizer: .+?(?= on | \(|:|$)")
_JAVA_EXCEPTION = re.compile(r"(?:Caused by: )?((?:[\w$]+\.)+[\w$]*(?:Exception|Error)\b.*)")
_NEXT_REPORT = re.compile(
    r"panic: |fatal error: |panicked at |Exception in thread |Traceback \(|splitbrain: "
    r"|(?:ERROR|WARNING): (?:\w+Sanitizer|DATA RACE)|panic serving |Assertion .* failed"
    r"|^SIG(?:SEGV|BUS|FPE|ILL): "
)
"""Matches a line that begins another report, or that splitbrain wrote."""
_SOURCE_LINE = re.compile(r"([\w-]{1,80}\.[a-z]{1,5})(?::|\", line )(\d+)")
_NOISE = re.compile(
    r"^Exception in thread \"[^\"]*\" |(?<=^panic: )runtime error: | \[recovered.*\]|^[#\s]+"
)
"""The parts of a first line that say nothing about the defect, such as the name of a thread."""


@dataclass(frozen=True, slots=True)
class Crash:
    """What a program wrote when it crashed."""

    message: str
    frames: tuple[str, ...] = ()
    """The program's own functions, the innermost first; a file if only that is known."""
    length: int = 1
    """The number of lines of the report."""
    source_line: str = ""
    """File and line of the innermost frame, such as disk.go:7. Any edit may change them, so they
    are no part of the signature."""
    former_signature: str | None = None
    """The signature that release 0.5 gave it, if that differs."""

    @property
    def description(self) -> str:
        """The message as it was written, and the innermost frames."""
        text = self._append_frames(self.message)
        return f"{text} ({self.source_line})" if self.source_line else text

    @property
    def signature(self) -> str:
        """A line that is the same whenever this crash recurs."""
        return self._append_frames(normalise_message(self.message))

    def with_fallback_frames(self, frames: tuple[str, ...]) -> Crash:
        """Return the crash with frames that were found elsewhere, if its report has none."""
        if self.frames or not frames:
            return self
        return replace(
            self, frames=frames, former_signature=self.former_signature or self.signature
        )

    def _append_frames(self, message: str) -> str:
        text = " ".join(message.split())[:MESSAGE_LIMIT]
        if self.frames:
            text += f", in {' < '.join(self.frames[:FRAMES_SHOWN])[:MESSAGE_LIMIT]}"
        return "".join(letter if letter.isprintable() else "?" for letter in text)


def read_crash(logged: Sequence[str]) -> Crash:
    """Return the crash whose report begins with the first of these lines of a log."""
    if structured := _parse_json_report(logged[0]):
        return structured

    lines = strip_report_prefixes(logged)
    parse = _parse_python_report if _is_python_report(lines) else _parse_stack_report

    crash = parse(lines, as_in_0_5=False)
    former = parse(lines, as_in_0_5=True).signature
    if former != crash.signature:
        crash = replace(crash, former_signature=former)

    # When a daemon crashes, splitbrain may write its stack to the log, on one line. Look at the
    # first line by splitbrain in or just after the report. If that line only records the exit,
    # `parse_logged_stack` returns no frames.
    following = logged[1 : crash.length + _LINES_BEFORE_STACK]
    harness_line = next((line for line in following if "splitbrain: " in line), "")
    return crash.with_fallback_frames(parse_logged_stack(harness_line))


def _is_python_report(lines: Sequence[str]) -> bool:
    # For a thread, Python writes the name first and begins the traceback in the second line.
    names_thread = lines[0].startswith("Exception in thread") and lines[0].endswith(":")
    return any(_TRACEBACK in line for line in lines[: 2 if names_thread else 1])


def _parse_stack_report(lines: Sequence[str], *, as_in_0_5: bool) -> Crash:
    """Return the crash in a report that has a headline, and then a stack."""
    headline = _parse_headline(lines)
    is_signal = FATAL_SIGNAL.search(headline.message)
    has_late_stack = is_signal or _JAVA_EXCEPTION.search(headline.message)
    max_gap = _LINES_BEFORE_LATE_STACK if has_late_stack and not as_in_0_5 else _LINES_BEFORE_STACK
    following = takewhile(_may_continue_report, lines[headline.length :])
    if _SANITIZER.search(lines[0]):
        length = _measure_sanitizer_report(following, headline.length)
    else:
        length = _measure_report(following, headline.length, max_gap)

    body = lines[headline.length : length]
    message, frames = _find_root_cause(headline.message, body, as_in_0_5=as_in_0_5)

    if place := headline.frames:
        # Release 0.5 did not set RUST_BACKTRACE, so it never saw the stack of a Rust panic.
        lacks_stack = not frames or (as_in_0_5 and "panicked at " in lines[0])
        if lacks_stack:
            frames = place
        elif _C_ASSERTION.search(lines[0]):
            # A failed assertion names its function exactly, so that comes first.
            frames = (*place, *(name for name in frames if name not in place))
    return Crash(message, frames, length, _find_source_line(lines[:length], frames))


def _find_root_cause(
    message: str, body: Sequence[str], *, as_in_0_5: bool
) -> tuple[str, tuple[str, ...]]:
    """Return the last "Caused by" of Java in the lines after a headline, or else its own error.

    A cause omits the frames that it shares with the exception before it. If none of the program's
    functions is left, those of that exception are kept.
    """
    # Both return the program's own functions. `find_crash_site` also drops signal handlers that it
    # recognizes by name, and falls back on addresses if the functions have no names.
    select_functions = list_own_functions if as_in_0_5 else find_crash_site
    current_stack: list[Frame] = []
    earlier_functions: tuple[str, ...] = ()
    for line in body:
        if cause := _JAVA_EXCEPTION.match(line):
            earlier_functions = select_functions(current_stack) or earlier_functions
            message = cause[1]
            current_stack = []
        elif frame := parse_frame(line):
            current_stack.append(frame)
        elif not line.strip() and select_functions(current_stack):
            break  # the stacks of other threads follow after a blank line
    return message, select_functions(current_stack) or earlier_functions


def _parse_headline(lines: Sequence[str]) -> Crash:
    """Return the part of a report before its stack. Its frame is the function or file it names."""
    first_line = lines[0]
    second_line = lines[1].strip() if len(lines) > 1 else ""
    if "panicked at " in first_line:
        return _parse_rust_headline(lines)
    if assertion := _C_ASSERTION.search(first_line):
        # Take the name out of a declaration such as "char *find(int)".
        function = assertion["function"].partition("(")[0].rpartition(" ")[2].lstrip("*&")
        return Crash(assertion["message"], (function,) if function else ())
    if sanitizer := _SANITIZER.search(first_line):
        return Crash(sanitizer[0])
    if second_line.startswith("what():"):  # the message of an uncaught exception of C++
        return Crash(f"{first_line}: {second_line.removeprefix('what():')}", length=2)
    return Crash(_NOISE.sub("", first_line) or first_line)


def _parse_rust_headline(lines: Sequence[str]) -> Crash:
    """Read "panicked at src/log.rs:7:5:", which the message follows in this line or the next.

    Before Rust 1.73 the form was "panicked at 'message', src/log.rs:7:5".
    """
    if panic := _RUST_PANIC.search(lines[0]):
        file = _cut_to_crate(panic["file"])
        message = panic["message"] or lines[0][panic.end() :].strip()
        if message or len(lines) == 1 or _NEXT_REPORT.match(lines[1]):
            return Crash(f"panic: {message}", (file,))
        return Crash(f"panic: {lines[1]}", (file,), length=2)

    # A quoted message of the old form may span several lines. The file follows its last one.
    message = "panic: " + lines[0].partition("panicked at ")[2].removeprefix("'")
    for count, line in enumerate(lines[: 1 + _LINES_BEFORE_STACK], 1):
        if place := re.search(r"', ([^\s:]+):\d+:\d+$", line):
            return Crash(message, (_cut_to_crate(place[1]),), length=count)
    return Crash(message)


def _cut_to_crate(path: str) -> str:
    """Return the end of a path, such as raft/src/log.rs, without the folder of the build."""
    return "/".join(path.split("/")[-3:])


def _find_source_line(report: Sequence[str], frames: Sequence[str]) -> str:
    """Return file and line of the innermost frame, if the report names them."""
    if not frames:
        return ""
    texts = _list_frame_texts(report, function=frames[0])

    # If the stack has no frame of that function, search the headline instead. If the function
    # appears with several different source lines, return none of them.
    places = {place.groups() for place in map(_SOURCE_LINE.search, texts or report[:1]) if place}
    return ":".join(places.pop()) if len(places) == 1 else ""


def _list_frame_texts(report: Sequence[str], function: str) -> list[str]:
    """Return the text of each frame of a function. Go and Rust put its file in a second line."""
    texts = []
    for index, line in enumerate(report):
        frame = parse_frame(line)
        if frame is not None and frame.name == function:
            has_second_line = index + 1 < len(report) and parse_frame(report[index + 1]) is None
            texts.append(f"{line} {report[index + 1]}" if has_second_line else line)
    return texts


def _may_continue_report(line: str) -> bool:
    return not _NEXT_REPORT.search(line) or line.startswith((" ", "\t", "Caused by"))


def _measure_sanitizer_report(following: Iterable[str], headline_length: int) -> int:
    """Return the number of lines of a sanitizer's report, which has prose between its stacks."""
    length = headline_length
    for line_number, line in enumerate(following, headline_length + 1):
        if parse_frame(line) or line.startswith(("SUMMARY: ", "Shadow byte")):
            length = line_number
    return length


def _measure_report(following: Iterable[str], headline_length: int, max_gap: int) -> int:
    """Return the number of lines up to the end of the stacks that follow a headline.

    Other output may be mixed into a report. The *gap* is the number of such lines since the last
    frame, and the report ends when it grows too large. It may reach `max_gap` before the first
    frame of the report or of a cause, but only `_LINES_BEFORE_STACK` once a stack has begun.
    """
    length = headline_length
    gap = 0
    allowed_gap = max_gap
    has_frames = False

    for line_number, line in enumerate(following, headline_length + 1):
        if parse_frame(line):
            length = line_number
            gap = 0
            allowed_gap = _LINES_BEFORE_STACK
            has_frames = True
        elif is_part_of_stack(line):
            # A line such as "goroutine 1 [running]:" belongs to the report, unless unrelated output
            # has come between.
            if line.strip() and not gap:
                length = line_number
            if line.startswith("Caused by"):
                allowed_gap = max_gap
        else:
            gap += 1
            # Right after the headline, the name of an exception is still part of the message.
            is_past_message = has_frames or gap > _LINES_BEFORE_STACK
            begins_next_exception = is_past_message and _JAVA_EXCEPTION.search(line)
            if begins_next_exception or gap > allowed_gap:
                break
    return length


def _parse_python_report(lines: Sequence[str], *, as_in_0_5: bool) -> Crash:
    """Return the crash in a chain of Python tracebacks.

    Suppose that an `except` block handles error A, and raises B without `from`. B may merely wrap
    A, or it may be a defect of the block itself. So the message names both, as in "B while handling
    A". Release 0.5 named only B.
    """
    length = StackTrace.parse(lines).length
    error, handled = _follow_python_chain(lines[:length])
    message, frames = error.message, error.frames
    if handled is not None and not as_in_0_5:
        handler = f" ({frames[0]})" if frames else ""
        message = f"{message[: MESSAGE_LIMIT // 2]}{handler} while handling {handled.message}"
        frames = handled.frames or frames
    return Crash(message, frames, length, _find_source_line(lines[:length], frames))


def _follow_python_chain(report: Sequence[str]) -> tuple[Crash, Crash | None]:
    """Return the last error that is no wrapper, and the first error whose handler failed, if any.

    Python prints the oldest error first, each as frames and then an unindented message. A sentence
    between two errors says how they are linked:

    - "The above exception was the direct cause": the next is a *wrapper*, from `raise ... from`.
    - "During handling of the above exception": a handler failed with the next error.
    """
    error = Crash(report[0])
    first_handled: Crash | None = None
    stack: list[Frame] = []
    is_wrapper = False

    for line in report[1:]:
        text = re.sub(r"^ +\| ", "", line)  # removes the margin of an exception group
        is_unindented = bool(text[:1].strip())
        if frame := parse_frame(text):
            stack.insert(0, frame)  # Python prints the innermost frame last
        elif text.startswith("The above exception"):
            is_wrapper = True
        elif text.startswith("During handling"):
            is_wrapper = False
            first_handled = first_handled or error
        elif is_unindented and not _NEXT_REPORT.match(text):
            if is_wrapper:
                error = _fill_missing_frames(error, stack)
            else:
                error = Crash(text, list_own_functions(stack))
            stack = []

    # Frames are left over if the report ends before its last message.
    return _fill_missing_frames(error, stack), first_handled


def _fill_missing_frames(error: Crash, stack: Sequence[Frame]) -> Crash:
    return error if error.frames else Crash(error.message, list_own_functions(stack))


def _parse_json_report(line: str) -> Crash | None:
    """Return the crash in a line of a JSON log; None for plain text or a line without a message."""
    fields = parse_json_fields(line)
    texts = [fields.get(name) for name in ("msg", "message", "log", "error", "err")]
    message = ": ".join(text for text in texts if isinstance(text, str) and text)
    if not message:
        return None

    # Go's logger zap omits the arguments of frames. With "()" they read like those of a panic.
    stack = str(fields.get("stacktrace", "")).splitlines()
    crash = read_crash([*message.split("\n"), *(f"{function}()" for function in stack)])
    return replace(crash, length=1, source_line="")
