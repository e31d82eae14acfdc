"""Lists the errors that few operations had: a bug's error hides among thousands of timeouts."""

import re
from collections import Counter

import numpy as np

from splitbrain.analysis.failures import without_redirects
from splitbrain.checkers.every_run.log_messages import normalise_message
from splitbrain.checkers.every_run.stack_traces import NETWORK_ERRORS
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.value import Value, from_canonical

RARE_SHARE = 0.01
RARE_COUNT = 3
"""An error is rare if at most this many operations had it, or at most `RARE_SHARE` of all."""
LISTED = 10
TEXT_LIMIT = 200

_EXPECTED = re.compile(
    rf"{NETWORK_ERRORS}|timeout|no reply|no connection|closed the connection|leader"
)
"""The errors that any fault causes."""
_NUMBER = re.compile(r"\d+")


def rare_errors(history: History, evidence: Evidence) -> dict[str, Value]:
    """Return how often each rare error occurred, the rarest first.

    Errors that differ only in numbers count as the same.
    """
    rows = without_redirects(history, np.flatnonzero(history.outcome != OK_CODE), evidence)
    counts = _count_similar_errors(history, rows)

    rare_limit = max(RARE_COUNT, RARE_SHARE * len(history))
    rare = sorted(
        (count, text)
        for text, count in counts.items()
        if count <= rare_limit and not _EXPECTED.search(text)
    )
    return {text: count for count, text in rare[:LISTED]}


def _count_similar_errors(history: History, rows: Integers) -> Counter[str]:
    """Count the errors of some operations, each under the first text with the same normal form.

    For example, "bad offset 7" and "bad offset 9" both have the form "bad offset N", and give
    {"bad offset 7": 2}.
    """
    # The history has each distinct error once in `dictionary`, as JSON. A code is an index into it.
    counts_by_code = np.bincount(history.error.items[rows])

    # Each error may have a text of its own, and normalising is slow, so its results are cached.
    form_cache: dict[str, str] = {}
    example_by_form: dict[str, str] = {}
    counts = Counter[str]()
    for code in np.flatnonzero(counts_by_code):
        text = str(from_canonical(history.error.dictionary[code]))[:TEXT_LIMIT]
        without_numbers = _NUMBER.sub("0", text)
        if without_numbers not in form_cache:
            form_cache[without_numbers] = normalise_message(text)
        example = example_by_form.setdefault(form_cache[without_numbers], text)
        counts[example] += int(counts_by_code[code])
    return counts
