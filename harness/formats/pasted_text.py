"""Explains errors in a history that was pasted from a document, or edited by hand.

A parser only says "invalid character" about a Markdown fence, a comment or an old Mac line ending.
The file is searched for those after it has been refused, so reading a good file costs nothing more.
"""

import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path

from splitbrain.core.errors import MalformedHistoryError, UsageError
from splitbrain.formats.lines import lines

_LINES_SEARCHED = 1000
"""The error in a JSON array may name the line on which the array begins."""
_FENCE = re.compile(r"\s*(?:```|~~~)")
_STRING = re.compile(r'"(?:[^"\\]|\\.)*+"?')
_COMMENT = re.compile(r"(?:^|[\s,{}\[\]])(?://|/\*|#(?:\s|$))")
_BARE_CR = re.compile(r"\}\r+\{")


@contextmanager
def explaining_pasted_text(path: Path) -> Iterator[None]:
    """Replace an error about a file by one that says what to remove from it, if that is known."""
    try:
        yield
    except UsageError as error:
        clearer = None
        with suppress(UsageError):  # it is not text
            clearer = _clearer(error, path)
        if clearer is None:
            raise
        raise clearer from error


def _clearer(error: UsageError, path: Path) -> MalformedHistoryError | None:
    """Return a clearer error for a fence, comment or bare CR from the error's line on, if any."""
    first = (error.line if isinstance(error, MalformedHistoryError) else None) or 1

    # The path is removed first, since it may contain "JSON" itself.
    is_about_json = "JSON" in str(error).replace(str(path), "")
    count = _LINES_SEARCHED if is_about_json else 1
    for number, text in islice(lines(path), first - 1, first - 1 + count):
        # Empty the strings, so that the "//" of a URL is not taken for a comment.
        code = _STRING.sub('""', text) if is_about_json else ""
        if _FENCE.match(text):
            message = "this is a Markdown code fence: keep only the lines between the fences"
        elif _COMMENT.search(code):
            message = "JSON does not allow comments: remove this one"
        elif _BARE_CR.search(code):
            message = "the lines end with a carriage return (CR) alone: save the file with LF"
        else:
            continue
        return MalformedHistoryError(message, path=path, line=number)
    return None
