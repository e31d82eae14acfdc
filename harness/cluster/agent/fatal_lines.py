"""Picks from a daemon's output the lines that say why it did not start."""

from __future__ import annotations

import re

READ_BYTES = 1 << 18
"""So much of the end of the output is needed: Go prints the stacks of all goroutines last."""
_LAST_LINES = 5
_LINE_LIMIT = 300

_NOISE = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]|splitbrain: .* ended by itself.*")
"""Colour codes, and our own marks."""
_FRAME = re.compile(
    r"\t|    |\s+(?:at |File \"|\d+: )|goroutine \d+ |created by "
    r"|[\w./*()\[\]@-]+\([^ ]*(?:, .*)?\)$"
)
_FATAL = re.compile(r"(?i:\b(?:fatal|panic|panicked)\b)|\[FTL\]|^F\d{4} |^Exception in thread \"")
_ERROR = re.compile(r"(?i:\berror\b)|\[ERR\]|^E\d{4} |\w(?:Error|Exception): ")


def fatal_lines(output: bytes, last: int = _LAST_LINES) -> str:
    """Return the last lines that are no frames of a stack, after the fatal one if it is earlier."""
    text = _NOISE.sub("", output.decode(errors="replace"))
    every = [line.rstrip() for line in text.splitlines() if line.strip()]
    lines = [line for line in every if not _FRAME.match(line)] or every
    shown = lines[-last:]
    for kind in (_FATAL, _ERROR):
        fatal = next(filter(kind.search, reversed(lines)), None)
        if fatal is not None:
            shown = shown if fatal in shown else [fatal, "...", *shown[-2:]]
            break
    return " | ".join(line.strip()[:_LINE_LIMIT] for line in shown) or "no output"
