"""Counts the errors of operations as a reader would.

HTTP libraries put the URL of each request into their errors, so thirty equal refusals may have
thirty texts. Errors therefore count as the same if they differ only in a URL, or only in the part
that a report cuts off. Other numbers do tell them apart, since they may be status codes.
"""

import re
from typing import NamedTuple

import numpy as np

from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import History
from splitbrain.core.value import from_canonical

ERROR_SHOWN = 200
"""Number of characters of an error that are shown."""

_REST_OF_URL = re.compile(r"""(?<=://)[^\s'"<>)]+""")


class TopError(NamedTuple):
    """The most frequent error of some operations."""

    text: str
    operation_count: int
    codes: list[int]
    """The positions of all its variants in the history's dictionary of errors."""


def find_top_error(
    history: History, rows: Booleans | Integers, length: int = ERROR_SHOWN
) -> TopError | None:
    """Return the most frequent error, if any. length: how many characters of it will be shown."""
    # A code is a position in the history's dictionary of errors; a negative one means no error.
    codes = history.error.items[rows]
    counts = np.bincount(codes[codes >= 0]).tolist()

    # Group the texts, with their codes, by what a reader would see of them.
    groups: dict[str, dict[int, str]] = {}
    for code in np.flatnonzero(counts).tolist():
        text = str(from_canonical(history.error.dictionary[code]))
        groups.setdefault(mask_urls(text)[:length], {})[code] = text
    if not groups:
        return None

    def count_operations(group: dict[int, str]) -> int:
        return sum(counts[code] for code in group)

    variants = max(groups.values(), key=count_operations)
    example = variants[max(variants, key=counts.__getitem__)]
    if len(variants) > 1:
        example = mask_urls(example)
    return TopError(example, count_operations(variants), list(variants))


def mask_urls(error: str) -> str:
    """Return an error with only the scheme of each URL, as in "http://..."."""
    return _REST_OF_URL.sub("...", error)
