"""The patterns for which the checker `logs` searches.

Patterns use RE2, whose time depends only on the length of the text. A stored run brings its own
patterns, and with a backtracking engine one of them could run forever.

A system can add two kinds of pattern to the built-in `PATTERNS`. Its *alarming* patterns match its
own fatal messages. Its *ordinary* patterns match harmless messages, which are ignored even if
another pattern matches them.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import re2

from splitbrain.checkers.every_run.exit_reports import DEFECT
from splitbrain.checkers.every_run.log_messages import LINE_LIMIT
from splitbrain.core.errors import UsageError

MESSAGE_LINES = 5
"""How many lines after a matching line are searched by an ordinary pattern of several lines."""
TRACEBACK = r"^(?:\s*\+ Exception Group )?Traceback \(most recent call last\)"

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
    r"^fatal runtime error: ": "fatal runtime error",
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

Each maps to its *keyword*, a lower-case text that is in every line that it matches. Most patterns
match nothing, and searching for a keyword is a hundred times as fast.
"""

SURVIVABLE = frozenset(
    {"traceback", "panicked at", "panic serving", "exception in thread", "crash report"}
)
"""The keywords of the patterns for reports after which a daemon may go on."""

_GO_PANIC = re.compile(r"\s*panic: (.+?)(?: \[recovered.*\])?\s*")
DEFECT_EXIT_MARKS = {status: f"ended by itself with status {status}" for status in (-11, -8)}
"""What splitbrain logs when a daemon dies of SIGSEGV or SIGFPE, by exit status. Other signals prove
no defect: a disk fault can cause SIGBUS, and some programs abort with SIGILL."""


type Regex = Any
"""A compiled pattern of RE2, whose library has no types."""


def compile_pattern(text: str) -> Regex:
    """Compile a pattern with RE2. Raises: UsageError if it is invalid."""
    options = re2.Options()
    options.log_errors = False
    try:
        return re2.compile(text, options)
    except (re2.error, TypeError, UnicodeEncodeError) as error:
        raise UsageError(f"{text!r} is not a regular expression of RE2: {error}") from error


DEFECT_REGEX = compile_pattern(DEFECT)
"""Matches a mention of SIGBUS, SIGFPE, SIGILL or SIGSEGV in any line, by name or by number.
`DEFECT_EXIT_MARKS`, in contrast, are exact texts that splitbrain itself writes."""


@dataclass(frozen=True, slots=True, kw_only=True)
class LogPatterns:
    """The patterns with which a `Logs` checker was configured."""

    searched: Sequence[Regex]
    """All patterns that match the first line of a crash report, including the alarming ones."""
    alarming: frozenset[str]
    """The source texts of the system's alarming patterns."""
    ordinary: Sequence[Regex]

    def is_ordinary(self, lines: Sequence[str]) -> bool:
        """Return whether the first line, or the message that it begins, is declared as ordinary."""
        first, *more = (line[:LINE_LIMIT].encode(errors="surrogateescape") for line in lines)
        # Only a pattern that mentions a line break is matched against the whole message.
        message = b"\n".join([first, *more])
        return any(
            regex.search(message if r"\n" in regex.pattern else first) for regex in self.ordinary
        )


def is_built_in(pattern: str) -> bool:
    """Return whether a pattern is one of `PATTERNS`, and not a system's own."""
    return pattern in PATTERNS


def matches_any(regex: Regex, lines: Iterable[str]) -> bool:
    """Return whether a pattern matches any of these lines."""
    return any(regex.search(line[:LINE_LIMIT].encode(errors="surrogateescape")) for line in lines)


def is_panic_with_earlier_message(text: str, earlier: Iterable[str]) -> bool:
    """Return whether a line is a panic of Go with a message that was logged just before."""
    panic = _GO_PANIC.fullmatch(text)
    return panic is not None and any(panic[1] in line for line in earlier)
