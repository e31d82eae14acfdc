"""Finds the lines of a log that match a pattern, without holding the whole log in memory."""

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from splitbrain.checkers.every_run.crash_reports import read_crash
from splitbrain.checkers.every_run.log_messages import LINE_LIMIT, strip_report_prefixes
from splitbrain.checkers.every_run.log_patterns import DEFECT_REGEX, PATTERNS, Regex, matches_any
from splitbrain.core.evidence import Log

TRACEBACK_LINES = 200
"""Maximum number of lines in a Python traceback."""


class Hit(NamedTuple):
    """A line that matches a pattern, with the lines around it."""

    line_number: int
    pattern: str
    previous_line: str
    raw_lines: Sequence[str]
    """The matching line and those after it, exactly as they were logged."""

    @property
    def text(self) -> str:
        """The matching line."""
        return self.raw_lines[0][:LINE_LIMIT]

    @property
    def names_defect(self) -> bool:
        """Whether the line mentions SIGBUS, SIGFPE, SIGILL or SIGSEGV, by name or by number."""
        return matches_any(DEFECT_REGEX, [self.text])


def search_log(log: Log, searched: Sequence[Regex]) -> Iterator[Hit]:
    """Yield each line that matches, with the first pattern that it matches."""
    for first_number, lines, indexes in _split_into_windows(log.pieces()):
        lower = "\n".join(lines).lower()
        # `PATTERNS` maps each built-in pattern to a lower-case keyword that its matches contain.
        # Skip a pattern if the window lacks its keyword. Any other pattern gets the empty keyword,
        # and so is never skipped.
        patterns = [regex for regex in searched if PATTERNS.get(regex.pattern, "") in lower]
        if not patterns:
            continue

        for index in indexes:
            data = lines[index][:LINE_LIMIT].encode(errors="surrogateescape")
            for pattern in patterns:
                if pattern.search(data) or _matches_behind_prefix(pattern, lines, index):
                    following = lines[index : index + 1 + TRACEBACK_LINES]
                    yield Hit(first_number + index, pattern.pattern, lines[index - 1], following)
                    break


def _matches_behind_prefix(pattern: Regex, lines: Sequence[str], index: int) -> bool:
    """Return whether a built-in pattern for the start of a line matches after a logger's prefix.

    A program may log such words without crashing, so the line counts only if a crash report of
    several lines begins with it. For "fatal error", that report must mention a goroutine.
    """
    keyword = PATTERNS.get(pattern.pattern)
    if keyword is None or keyword not in lines[index][:LINE_LIMIT].lower():
        return False
    if not matches_any(pattern, strip_report_prefixes([lines[index]])):
        return False
    crash = read_crash(lines[index : index + 1 + TRACEBACK_LINES])
    if keyword == "fatal error":
        return any("goroutine " in line for line in lines[index : index + crash.length])
    return crash.length > 1


def _split_into_windows(pieces: Iterable[str]) -> Iterator[tuple[int, Sequence[str], range]]:
    """Split a long text into overlapping windows, so that it need not fit into memory.

    Yields the number of the first line, the lines, and the indexes of those to search. Each line to
    search has its previous line in the window (an empty one at the start of the text), and as many
    following lines as a traceback may have.
    """
    first_number = 0
    lines = ["", ""]  # line 0, which is empty, and line 1, which the first piece continues
    for piece in pieces:
        end = len(lines) - 1 - TRACEBACK_LINES  # the last line may be incomplete
        if end > 1:
            yield first_number, lines, range(1, end)
            first_number = first_number + end - 1
            lines = lines[end - 1 :]
        # A piece may begin in the middle of a line, so join it to the unfinished last line.
        lines[-1:] = (lines[-1][:LINE_LIMIT] + piece).split("\n")
    yield first_number, lines, range(1, len(lines))
