"""Finds when an outage began, and the failures that are typical of it.

A redirect is an error that only sends the client to another node, such as "not the leader". Healthy
systems return many, so redirects rarely say what is wrong.
"""

import numpy as np

from splitbrain.analysis.error_counts import find_top_error
from splitbrain.core.columns import Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.redirects import error_form, redirect_forms
from splitbrain.core.value import from_canonical

OTHER_ERRORS_SHARE = 0.1
"""Redirects are ignored if at least this share of the failures are other errors. Otherwise, being
sent from node to node is itself the outage."""
STANDSTILL_FAILURES = 10
"""How many failures in a row make a standstill. Shorter series are usual around any fault."""


def find_standstill_ns(history: History, until_ns: float) -> int | None:
    """Return when the unbroken series of failures that lasts until `until_ns` began.

    Return None if there were too few failures after the last success, or if there was no success.
    """
    has_ended = history.end_ns.present & (history.end_ns.items <= until_ns)
    succeeded = has_ended & (history.outcome == OK_CODE)
    if not succeeded.any():
        return None

    is_later = history.start_ns > history.end_ns.items[succeeded].max()
    failures_ns = history.start_ns[has_ended & is_later]
    return int(failures_ns.min()) if len(failures_ns) >= STANDSTILL_FAILURES else None


def without_redirects(history: History, rows: Integers, evidence: Evidence) -> Integers:
    """Return the operations that ended with an error, other than a declared redirect."""
    rows = rows[history.error.items[rows] >= 0]
    if not (forms := redirect_forms(evidence.notes)):
        return rows
    codes = history.error.items[rows]
    texts = history.error.dictionary
    redirect_codes = [
        code for code in np.unique(codes) if error_form(str(from_canonical(texts[code]))) in forms
    ]
    others: Integers = rows[~np.isin(codes, redirect_codes)]
    return others


def typical_failures(history: History, rows: Integers, evidence: Evidence) -> Integers:
    """Return the operations with the most frequent error; redirects only if nearly all are."""
    rows = rows[history.error.items[rows] >= 0]
    others = without_redirects(history, rows, evidence)
    if len(others) >= OTHER_ERRORS_SHARE * len(rows):
        rows = others
    error = find_top_error(history, rows)
    if error is None:
        return rows
    typical: Integers = rows[np.isin(history.error.items[rows], error.codes)]
    return typical
