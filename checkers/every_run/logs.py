"""Logs: panics, crashes and sanitizer reports in the logs of daemons.

Finding nothing proves nothing, since a daemon may crash silently. So the checker affects the result
only if it matches something, or if there were no logs.

Patterns use RE2, whose time depends only on the length of the text. A stored run brings its own
patterns, and with a backtracking engine one of them could run forever.
"""

from __future__ import annotations

import re
from collections import Counter, deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import re2

from splitbrain.checkers.every_run.stack_traces import (
    DAMAGE_ERRORS,
    DISK_ERRORS,
    NETWORK_ERRORS,
    StackTrace,
)
from splitbrain.core.effects import Effect
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence, Log, Need
from splitbrain.core.fault_history import fault_lives, nodes_hit
from splitbrain.core.gaps import GapKind, recorded_gaps
from splitbrain.core.history import FAIL_CODE, OK_CODE
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Status, Verdict, unknown

LINE_LIMIT = 2_000
"""Number of characters of a line that are searched."""
MESSAGE_LINES = 5
"""Number of lines after an alarming one that may show that it is ordinary."""
ANOMALY_LIMIT = 20
WARNING_LIMIT = 3
TRACEBACK = r"^(?:\s*\+ Exception Group )?Traceback \(most recent call last\)"
TRACEBACK_LINES = 200
"""Maximum number of lines in a Python traceback."""
TEXT_LIMIT = 300

PATTERNS: Mapping[str, str] = {
    r"(?:^|[\s\])])panic: ": "panic: ",
    r"\bpanicked at ": "panicked at",
    r"\bpanic serving ": "panic serving",
    TRACEBACK: "traceback",
    r"^Fatal Python error: ": "fatal python",
    r"(?i)\bassertion (?:failed|failure)\b": "assertion fail",
    r"""(?i)\bassertion [`'"(].{1,200}[`'")] failed\b""": "assertion ",
    r"\bAssertionError(?:: | \[|\s*$)": "assertionerror",
    r"(?i)(?:^|[^\w\s,]\s*|aborting for )out of memory(?:\s*$|[:;.!\"]| [(\[]| allocating )": (
        "out of memory"
    ),
    r"(?i)(?:^|[:='\"(]\s?)cannot allocate memory\b": "cannot allocate",
    r"^(?:Caused by: )?(?:java\.lang\.)?OutOfMemoryError(?:: |\s*$)": "outofmemoryerror",
    r"\bjava\.lang\.OutOfMemoryError: [A-Z]": "outofmemoryerror",
    r"\bWARNING: DATA RACE\b": "data race",
    r"(?i)(?:^|[:(\]\d]\s*)segmentation fault(?:$|[\s:)])": "segmentation",
    r"\bsegfault at [0-9a-f]": "segfault at",
    r"\bSIG(?:ABRT|BUS|FPE|ILL|SEGV)(?:: | \(0x)": "sig",
    r"(?i)\b(?:received|caught|got|by) (?:signal )?SIGSEGV\b": "sigsegv",
    r"(?i)\(core dumped\)": "core dumped",
    r"\b(?:ERROR|WARNING|SUMMARY): (?:Address|Thread|Memory|UndefinedBehavior)Sanitizer: ": (
        "sanitizer"
    ),
    r"^fatal error: ": "fatal error",
    r"\bfatal error has been detected by the Java Runtime Environment": "fatal error has",
    r"\binsufficient memory for the Java Runtime Environment": "insufficient memory",
    r"^terminate called ": "terminate called",
    r"^pure virtual method called": "pure virtual",
    r"\bdouble free or corruption \(": "double free",
    r"^(?:free|malloc|realloc|munmap_chunk)\(\): (?:in|co|un)": "(): ",
    r"\*\*\* (?:stack smashing|buffer overflow) detected \*\*\*": "detected ***",
    r"^Exception in thread ": "exception in thread",
    r"\bCRASH REPORT\b": "crash report",
}
"""Patterns for crashes and sanitizer reports.

They cover programs in Go, Rust, Python, C, C++, on the JVM and in Erlang. Each matches the line
that the language's runtime writes, but not the same words in advice or in the name of an option.

The value is a lower-case text that is in every line that the pattern matches. Most patterns match
nothing, and searching for a text is a hundred times as fast.
"""

SURVIVABLE = frozenset(
    {"traceback", "panicked at", "panic serving", "exception in thread", "crash report"}
)
"""The texts of the patterns for reports after which a daemon may go on."""

ABORT = r"(?i)\b(?:signal 6|SIGABRT|aborted|core dumped)\b"
"""How the end of a process that aborted is reported, often by another process."""
ABORT_LINES = 100
"""An abort or a fatal line is explained by a disk error, or by another such line, that was logged
fewer than this many lines before."""
DEFECT = r"(?i)\b(?:signal:? (?:4|7|8|11)|SIG(?:BUS|FPE|ILL|SEGV)|segmentation fault)\b"
"""Signals by which no program ends on purpose."""

_TRACEBACK = re.compile(TRACEBACK)
_GO_PANIC = re.compile(r"\s*panic: (.+?)(?: \[recovered.*\])?\s*")
_OF_A_REQUEST = "Exception occurred during processing of request from "
"""Written by Python's `socketserver` before a request's traceback. It goes on serving others."""
_EXIT = re.compile(r"splitbrain: (?:it|the container) ended by itself(?! with status 1(?:37|43))")
_SIMULATED_EXIT = "the node ends by itself:"
_OF_MAIN = re.compile(r"""thread ["']main["']|, in <module>$""")
_CLIENT_LEFT = re.compile(r": (?:BrokenPipe|ConnectionReset|ConnectionAborted)Error\b")


@dataclass(frozen=True, slots=True)
class _Match:
    log: Log
    line: int
    text: str
    pattern: str
    is_survived: bool


class Logs:
    r"""Checker for crashes in the daemons' logs. Errors that a fault explains are ignored.

    patterns: regular expressions that replace the built-in ones.
    alarming: additional regular expressions.
    ordinary: lines that match one of these are ignored. One that contains \n is searched in the
        next five lines too.

    Raises: UsageError for an invalid expression, or one that only backtracking could match.
    """

    name = "logs"
    needs = frozenset({Need.LOGS})

    def __init__(
        self,
        patterns: Sequence[str] | None = None,
        alarming: Sequence[str] = (),
        ordinary: Sequence[str] = (),
    ) -> None:
        self._parameters: dict[str, Value] = {
            "patterns": None if patterns is None else list(patterns)
        }
        self._parameters |= {"alarming": list(alarming)} if alarming else {}
        self._parameters |= {"ordinary": list(ordinary)} if ordinary else {}
        wanted = [*(PATTERNS if patterns is None else patterns), *alarming]
        self._patterns = [_compiled(text) for text in wanted]
        self._ordinary = [_compiled(text) for text in ordinary]
        self._disk_errors = _compiled(DISK_ERRORS)
        self._damage_errors = _compiled(DAMAGE_ERRORS)
        self._network_errors = _compiled(NETWORK_ERRORS)
        self._abort = _compiled(ABORT)
        self._defect = _compiled(DEFECT)
        self._fatal = frozenset(alarming)

    def parameters(self) -> Mapping[str, Value]:
        return self._parameters

    def check(self, evidence: Evidence) -> Verdict:
        logs = evidence.logs or ()
        if not logs:
            return unknown("no log of any daemon was collected")
        lives = fault_lives(evidence.faults)
        firsts: dict[tuple[str, str, str, bool], _Match] = {}
        counts = Counter[tuple[str, str, str, bool]]()
        for log in logs:
            injected = [self._network_errors] if any(life.nodes for life in lives) else []
            injected += [self._disk_errors] * (log.node in nodes_hit(lives, Effect.DENIES_WRITES))
            injected += [self._damage_errors] * (log.node in nodes_hit(lives, Effect.DAMAGES_FILES))
            for match in self._matches(log, injected, evidence):
                name = (log.node, log.daemon, match.pattern, match.is_survived)
                firsts.setdefault(name, match)
                counts[name] += 1
        found = [(match, _anomaly(match, counts[name])) for name, match in firsts.items()]
        anomalies = [anomaly for match, anomaly in found if not match.is_survived]
        survived = [anomaly.explanation for match, anomaly in found if match.is_survived]
        if anomalies and _never_started(evidence):
            return unknown(f"the system never started: {anomalies[0].explanation}")
        return Verdict(
            status=Status.INVALID if anomalies else Status.VALID,
            anomalies=tuple(anomalies[:ANOMALY_LIMIT]),
            reasons=tuple(
                f"the log of {log.daemon} on {log.node} was cut: its end was not read"
                for log in logs
                if log.is_cut
            ),
            stats={
                "logs": len(logs),
                "characters": sum(len(piece) for log in logs for piece in log.pieces()),
                "matches": counts.total(),
            },
            judges=bool(anomalies),
            warnings=tuple(f"a stack trace without a crash: {t}" for t in survived[:WARNING_LIMIT]),
        )

    def _matches(self, log: Log, injected: Sequence[Any], evidence: Evidence) -> Iterator[_Match]:
        """Yield lines that look like a crash.

        injected: patterns for the errors that faults may have caused on its node.
        """
        has_died, history = _has_died(log, evidence), evidence.history
        has_served = history is not None and bool((history.outcome == OK_CODE).any())
        marks_exits = evidence.expected is not None and evidence.expected.marks_exits
        graver = [one for one in self._patterns if PATTERNS.get(one.pattern) not in SURVIVABLE]
        is_failing = self._disk_errors in injected
        skipped = 0  # the first line after a stack trace that a fault explains
        disk_error = -ABORT_LINES  # the last line that a disk fault explains
        explained: deque[str] = deque(maxlen=MESSAGE_LINES)
        searched = [*self._patterns, *[self._disk_errors] * is_failing]
        for number, pattern, before, lines in _matching(log, searched):
            text = lines[0][:LINE_LIMIT]
            data = text.encode(errors="surrogateescape")
            if number < skipped and not self._defect.search(data):
                continue
            if length := self._explained_lines(pattern, lines, injected, has_died=has_died):
                skipped = number + length
            if is_failing and any(_found(self._disk_errors, lines[: length or 1])):
                disk_error = number
                explained.append(text)
                continue
            if length or self._is_ordinary(lines[: 1 + MESSAGE_LINES]):
                continue
            is_deliberate = pattern in self._fatal or self._abort.search(data)
            is_deliberate = is_deliberate or _repeats(text, explained)
            if (
                number - disk_error < ABORT_LINES
                and is_deliberate
                and not self._defect.search(data)
            ):
                disk_error = number
                explained.append(text)
                continue
            if _TRACEBACK.match(text):
                raised = _exception(lines[1:])
                if before.startswith(_OF_A_REQUEST) and _CLIENT_LEFT.search(raised):
                    continue
                text += raised
            is_crash = (
                not has_served
                or any(one.search(data) for one in graver)
                or before.endswith(_SIMULATED_EXIT)
                or _has_ended(lines[StackTrace.at(lines).length :], has_died=has_died)
                or (not marks_exits and any(map(_OF_MAIN.search, lines[:MESSAGE_LINES])))
            )
            yield _Match(log, number, _printable(text), pattern, not is_crash)

    def _explained_lines(
        self, pattern: str, lines: Sequence[str], injected: Sequence[Any], *, has_died: bool
    ) -> int:
        """Return the length of the stack trace that begins here if a fault explains it, else 0.

        A daemon has to survive the error, unless it cannot write to its disk.
        """
        if pattern not in PATTERNS:
            return 0
        trace = StackTrace.at(lines)
        causes = [errors for errors in injected if any(_found(errors, trace.errors))]
        if not causes or any(_found(self._defect, trace.errors)):
            return 0
        if self._disk_errors in causes and not trace.has_failed_handler:
            return trace.length
        has_ended = _has_ended(lines[trace.length :], has_died=has_died)
        return trace.length if PATTERNS[pattern] in SURVIVABLE and not has_ended else 0

    def _is_ordinary(self, lines: Sequence[str]) -> bool:
        """Return whether the first line, or the message that it begins, is not a crash."""
        first, *more = (line[:LINE_LIMIT].encode(errors="surrogateescape") for line in lines)
        message = b"\n".join([first, *more])
        return any(
            harmless.search(message if r"\n" in harmless.pattern else first)
            for harmless in self._ordinary
        )


def _found(pattern: Any, lines: Iterable[str]) -> Iterator[object]:  # noqa: ANN401 - of RE2
    return (pattern.search(line[:LINE_LIMIT].encode(errors="surrogateescape")) for line in lines)


def _has_died(log: Log, evidence: Evidence) -> bool:
    """Return whether the run noted that the daemon of a log no longer ran."""
    names = {log.daemon, log.daemon.rpartition(".")[0]}  # its further logs are numbered
    gaps = recorded_gaps(evidence.notes, GapKind.ENDED_DAEMON, GapKind.DOWN_DAEMON)
    return any(gap.node == log.node and gap.daemon in names for gap in gaps)


def _has_ended(after: Sequence[str], *, has_died: bool) -> bool:
    """Return whether a daemon ended soon after a stack trace. after: the lines that follow it."""
    said = [line for line in after if line[:1].strip()]  # a backtrace may follow, indented
    is_last = len(said) <= MESSAGE_LINES and len(after) < TRACEBACK_LINES // 2
    return any(map(_EXIT.search, said[:MESSAGE_LINES])) or (has_died and is_last)


def _never_started(evidence: Evidence) -> bool:
    """Return whether a run ended before it had clients, or none of them ever reached a daemon."""
    phases, history = {phase.name for _, phase in evidence.phases or ()}, evidence.history
    if "install" not in phases:
        return False
    is_refused = history is not None and len(history) > 0 and (history.outcome == FAIL_CODE).all()
    return "setup" not in phases or bool(is_refused)


def _repeats(text: str, earlier: Iterable[str]) -> bool:
    """Return whether a line is a panic of Go with a message that was logged just before."""
    panic = _GO_PANIC.fullmatch(text)
    return panic is not None and any(panic[1] in line for line in earlier)


def _matching(log: Log, searched: Sequence[Any]) -> Iterator[tuple[int, str, str, Sequence[str]]]:
    """Yield for each match the line number, the pattern, the line before, and those from it."""
    for first, lines, own in _windows(log.pieces()):
        lower = "\n".join(lines).lower()
        patterns = [one for one in searched if PATTERNS.get(one.pattern, "") in lower]
        for at in own if patterns else ():
            data = lines[at][:LINE_LIMIT].encode(errors="surrogateescape")
            for pattern in patterns:
                if pattern.search(data):
                    following = lines[at : at + 1 + TRACEBACK_LINES]
                    yield first + at, pattern.pattern, lines[at - 1], following
                    break


def _windows(pieces: Iterable[str]) -> Iterator[tuple[int, Sequence[str], range]]:
    """Yield overlapping lists of the lines of a text, each after the number of its first line.

    The range has the lines to be searched in it. They come with the line before them, which is
    empty at the beginning, and with all that a traceback may have after them.
    """
    first, lines = 0, ["", ""]
    for piece in pieces:
        end = len(lines) - 1 - TRACEBACK_LINES  # the last line may be incomplete
        if end > 1:
            yield first, lines, range(1, end)
            first, lines = first + end - 1, lines[end - 1 :]
        lines[-1:] = (lines[-1][:LINE_LIMIT] + piece).split("\n")
    yield first, lines, range(1, len(lines))


def _exception(lines: Sequence[str]) -> str:
    """Return the last location and the exception of a traceback, or "" if it has no end."""
    location = ""
    for numbered in lines:
        line = numbered.removeprefix("  | ")  # prefix of an exception group
        if line.startswith("  File "):
            location = line.strip()[:LINE_LIMIT]
        elif line and not line.startswith(" "):
            return f" {location}: {line[:LINE_LIMIT]}" if location else ""
    return ""


def _compiled(text: str) -> Any:  # noqa: ANN401 - the library has no types
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(text, options)
    except (re2.error, TypeError, UnicodeEncodeError) as error:
        raise UsageError(f"{text!r} is not a regular expression of RE2: {error}") from error


def _anomaly(match: _Match, count: int) -> Anomaly:
    log = match.log
    more = f" ({count} lines like it)" if count > 1 else ""
    line: dict[str, Value] = {"node": log.node, "daemon": log.daemon, "line": match.line}
    return Anomaly(
        name="crash-in-log",
        explanation=(
            f"{log.daemon} on {log.node} wrote in line {match.line} of its log: "
            f"{match.text[:TEXT_LIMIT]!r}{more}"
        ),
        evidence=(line | {"text": match.text, "pattern": match.pattern},),
    )


def _printable(text: str) -> str:
    """Escape bytes that are not UTF-8, which cannot be stored."""
    return text.rstrip("\r").encode("utf-8", "backslashreplace").decode()
