"""Picks from a daemon's output the lines that say why it did not start."""

from __future__ import annotations

import re

READ_BYTES = 1 << 18
"""How much of the output's end to read. Go prints all goroutines' stacks after the cause."""
_LAST_LINES = 5
_LINE_LIMIT = 300

_NOISE = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]|splitbrain: (?:the test |.* ended by itself).*")
"""Colour codes, and our own marks."""
# A line of a stack trace, as Go, Java, Python, Rust and C print them.
_FRAME = re.compile(
    r"\t|    |\s+(?:at |File \"|\d+: )|goroutine \d+ |created by "
    r"|[\w./*()\[\]@-]+\([^ ]*(?:, .*)?\)$"
    r"|\s*#\d+ |\S+\(\S*\) ?\[0x[0-9a-f]+\]$|\w{2,7} +0x[0-9a-f]+$"  # C, and registers
    r"|(?i:(?:stack )?backtrace:$)|note: .*RUST_BACKTRACE|PC=0x|\[signal SIG"
)
_INNERMOST_FRAME = re.compile(r"\s*#0 ")
_MESSAGE_ON_NEXT_LINE = re.compile(r"(panicked at \S+:|^terminate called .*)\r?\n", re.MULTILINE)
_FATAL = re.compile(
    r"(?i:\b(?:fatal|panic|panicked|segmentation fault)\b)|\[FTL\]|^F\d{4} |^Exception in thread \""
    r"|^SIG[A-Z]+: |Assertion .* failed|^terminate called |SUMMARY: \w+Sanitizer"
)
_ERROR = re.compile(r"(?i:\berror\b)|\[ERR\]|^E\d{4} |\w(?:Error|Exception): ")
_EXIT_CODE = re.compile(r"(?i)\bexiting (?:\w+ )?with (?:exit )?(?:code|status):? \d+\W*$")
"""Such a line gives no cause, even if it is logged as an error."""


def fatal_lines(output: bytes, last: int = _LAST_LINES) -> str:
    """Summarise the output in one line: its `last` lines, without stack frames.

    The cause is the last line that looks fatal or, failing that, like an error. If it is not among
    those lines, the summary is the cause and the last two. If frame #0 of a stack directly follows
    the cause, that frame is shown too, since it says where the crash was.
    """
    text = _NOISE.sub("", output.decode(errors="replace"))
    text = _MESSAGE_ON_NEXT_LINE.sub(r"\1 ", text)
    all_lines = [line.rstrip() for line in text.splitlines() if line.strip()]
    lines = [line for line in all_lines if not _FRAME.match(line)] or all_lines
    shown = lines[-last:]

    candidates = [line for line in lines if not _EXIT_CODE.search(line)]
    cause = _find_last_match(_FATAL, lines) or _find_last_match(_ERROR, candidates)
    if cause is not None:
        if cause not in shown:
            shown = [cause, "...", *shown[-2:]]
        if frame := _find_innermost_frame(cause, all_lines):
            shown.insert(shown.index(cause) + 1, frame)

    return " | ".join(_shorten(line.strip()) for line in shown) or "no output"


def _shorten(line: str) -> str:
    """Mark a cut with an ellipsis, by which the controller finds a secret that it runs through."""
    return line if len(line) <= _LINE_LIMIT else line[: _LINE_LIMIT - 3] + "..."


def _find_last_match(pattern: re.Pattern[str], lines: list[str]) -> str | None:
    return next(filter(pattern.search, reversed(lines)), None)


def _find_innermost_frame(cause: str, lines: list[str]) -> str | None:
    """Return frame #0 of a stack, if it directly follows the last occurrence of `cause`."""
    next_index = max(index for index, line in enumerate(lines) if line == cause) + 1
    if next_index < len(lines) and _INNERMOST_FRAME.match(lines[next_index]):
        return lines[next_index]
    return None
