"""Stack traces in logs: where one ends, and whether it is about an error that a fault caused."""

import re
from collections.abc import Sequence
from dataclasses import dataclass

DISK_ERRORS = (
    r"(?i)\b(?:read-only file system|no space left on device|input/output error"
    r"|enospc|erofs|eio|disk i/o error|disk is full"
    # Some programs print only the number: 5 is EIO, 28 is ENOSPC, and 30 is EROFS.
    r"|(?:errno|(?:os|system) error(?: number)?|f(?:data)?sync(?:\(\))? returned)"
    r'[ :="]+-?(?:5|28|30))\b'
)
"""Errors that daemons report when a disk fault makes their disk read-only, full or failing.

Many daemons rightly exit then.
"""
DAMAGE_ERRORS = r"(?i)corrupt|checksum|\bcrc|truncated|unexpected (?:eof|end of)|EOFE(?:rror|xcep)"
"""Errors from reading a file that a fault has damaged."""
NETWORK_ERRORS = (
    r"(?i)connection ?(?:was )?(?:refused|reset|aborted|closed|lost|error)|broken ?pipe"
    r"|timed ?out|\w*timeout(?:error|exception)\b|i/o timeout|deadline exceeded"
    r"|no ?route ?to ?host|(?:host|network) (?:is )?unreachable|remote ?disconnected|incompleteread"
    r"|\be(?:conn(?:refused|reset|aborted)|pipe|(?:host|net)unreach)\b|closedchannel"
    r"|connectexception|gaierror|unknownhost|name resolution|no such host|nxdomain"
)
"""Errors from talking to a node that is cut off, down or slow, which any fault may cause."""

PYTHON_HEADER = re.compile(r"(?:\s*\+ Exception Group )?Traceback \(most recent call last\)")
_CAUSE = "The above exception was the direct cause"
_CONTEXT = "During handling of the above exception"
_GROUP_MEMBER = re.compile(r"\s+\| \S")
"""Matches a line such as "  | ValueError: bad" in an exception group."""
_FRAME = re.compile(r"[\s|]+(?:at |File \")")


@dataclass(frozen=True, slots=True)
class StackTrace:
    """A report of an error in a log."""

    length: int
    """The number of its lines."""
    errors: tuple[str, ...]
    """The lines that name the error and its causes, without frames and source code."""
    has_failed_handler: bool = False
    """Code that handled the first error raised another one, without naming that as its cause."""

    @classmethod
    def parse(cls, lines: Sequence[str]) -> StackTrace:
        """Return the stack trace that begins with the first of these lines."""
        if PYTHON_HEADER.match(_get_line(lines, 0)):
            return _parse_python_traceback(lines, header_index=0)
        # For a thread, Python writes "Exception in thread NAME:" before the header.
        if lines[0].endswith(":") and PYTHON_HEADER.match(_get_line(lines, 1)):
            return _parse_python_traceback(lines, header_index=1)

        # A Rust panic has its message in the second line. In Java and Erlang, each further line of
        # the trace is indented, except for those that begin with "Caused by".
        end = 2 if "panicked at" in lines[0] and lines[0].endswith(":") else 1
        while _get_line(lines, end).startswith((" ", "\t", "Caused by")):
            end += 1
        return cls(end, tuple(line for line in lines[:end] if not _FRAME.match(line)))


def _parse_python_traceback(lines: Sequence[str], header_index: int) -> StackTrace:
    """Return a traceback, with those that are chained to it.

    A chain looks like this:

        Traceback (most recent call last):             <- header_index
          File "kv.py", line 7, in commit
        OSError: disk is full                          <- error_index

        During handling of the above exception, ...    <- error_index + 2

        Traceback (most recent call last):             <- error_index + 4
    """
    errors: list[str] = []
    has_failed_handler = False
    while True:
        error_index = _find_error_line(lines, header_index)
        errors += filter(_GROUP_MEMBER.match, lines[header_index + 1 : error_index])
        errors.append(_get_line(lines, error_index))

        link = _get_line(lines, error_index + 2)
        header_index = error_index + 4
        has_next_header = PYTHON_HEADER.match(_get_line(lines, header_index))
        if not (link.startswith((_CAUSE, _CONTEXT)) and has_next_header):
            return StackTrace(error_index + 1, tuple(errors), has_failed_handler)
        has_failed_handler |= link.startswith(_CONTEXT)


def _find_error_line(lines: Sequence[str], header_index: int) -> int:
    """Return the index of the last line of a traceback, which follows its frames."""
    index = header_index + 1
    while _comes_before_error(_get_line(lines, index)):
        index += 1
    # An exception group ends with an indented border, "+----", and has no line after that.
    ends_with_border = lines[index - 1].lstrip().startswith("+-")
    return index - 1 if ends_with_border else index


def _comes_before_error(line: str) -> bool:
    """Return whether a line must be skipped to reach the line that names a traceback's error.

    Frames are skipped, and so is the header of another thread's traceback. Threads that fail at the
    same time mix their lines, and the process may end as soon as one has printed its error.
    """
    is_indented = line.startswith(" ")
    if PYTHON_HEADER.match(line):
        return not is_indented  # an indented header begins an exception group
    return is_indented


def _get_line(lines: Sequence[str], index: int) -> str:
    return lines[index] if index < len(lines) else ""
