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


def fatal_lines(output: bytes, last: int = _LAST_LINES) -> str:
    """Return the last lines that are no frames of a stack, after the fatal one if it is earlier."""
    text = _NOISE.sub("", output.decode(errors="replace"))
    text = _MESSAGE_ON_NEXT_LINE.sub(r"\1 ", text)
    every = [line.rstrip() for line in text.splitlines() if line.strip()]
    lines = [line for line in every if not _FRAME.match(line)] or every
    shown = lines[-last:]
    for kind in (_FATAL, _ERROR):
        fatal = next(filter(kind.search, reversed(lines)), None)
        if fatal is not None:
            shown = shown if fatal in shown else [fatal, "...", *shown[-2:]]
            following = every[len(every) - every[::-1].index(fatal) :]
            if following and _INNERMOST_FRAME.match(following[0]):
                shown.insert(shown.index(fatal) + 1, following[0])
            break
    return " | ".join(line.strip()[:_LINE_LIMIT] for line in shown) or "no output"
