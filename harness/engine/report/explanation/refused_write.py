"""Looks for the origin of a thin-air read, whose value nobody seems to have written.

A write of that value may have taken effect although it was reported as refused.
"""

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value, canonical, same
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.page.excerpt import is_long

ATTEMPTS_READ = 100
"""How many of the latest refused attempts are examined, to limit the cost."""


def find_refused_write(history: History | None, anomaly: Anomaly) -> Operation | None:
    """Return the last refused attempt to write the value of a thin-air read to its key."""
    if anomaly.name != "thin-air-read" or not history or is_long(history):
        return None

    # A successful compare-and-set is a read too: it saw the value that it expected.
    match anomaly.operations:
        case [Operation(f="read", result=value) | Operation(f="cas", argument=[value, _]) as read]:
            is_earlier = history.invoke_index < (read.complete_index or 0)
            is_refused = select_attempts(history, value) & is_earlier & ~history.may_take_effect
            for row in np.flatnonzero(is_refused)[::-1][:ATTEMPTS_READ]:
                attempt = history[int(row)]
                if same(attempt.key, read.key):
                    return attempt
    return None


def select_attempts(history: History, value: Value) -> Booleans:
    """Return the mask of the writes and compare-and-sets to a value, whatever their outcome."""
    coded = history.argument.codes()
    wanted = canonical(value)
    written = [code for code, text in enumerate(coded.dictionary) if text == wanted]

    # Each distinct argument is stored once, as JSON. That of a compare-and-set is "[old,new]".
    swapped = [code for code, text in enumerate(coded.dictionary) if text.endswith(f",{wanted}]")]
    writes = history.is_f("write") & np.isin(coded.items, written)
    return writes | (history.is_f("cas") & np.isin(coded.items, swapped))
