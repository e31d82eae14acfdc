"""Tells an outage in which the system refuses requests from one in which it may only be slow.

A starved machine makes answers late. It does not make a system answer hundreds of requests at once
with an error, until the end of the run. So the checker `recovery` counts such refusals, and
`checking/overload.py` does not withdraw an outage that has them.
"""

from __future__ import annotations

import re
from dataclasses import replace

import numpy as np

from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives, nodes_hit
from splitbrain.core.history import History
from splitbrain.core.verdict import Verdict

PROMPT_REFUSALS = "prompt_refusals"
"""In the stats of a verdict, their number, if they show that its outage is more than lateness."""
PROMPT_NS = 500_000_000
LEAST_REFUSALS = 50
LEAST_SHARE = 0.8

_TIMEOUT = re.compile(r"timed?[ _-]?out|deadline|no reply", re.IGNORECASE)
"""A short timeout is prompt too, but it is no answer."""
_NOT_LISTENING = re.compile(r"connection ?refused|no connection|cannot open", re.IGNORECASE)
"""The kernel answers so for a daemon that is still starting, however long that takes."""


def with_refusals(
    verdict: Verdict, history: History, evidence: Evidence, rows: Integers
) -> Verdict:
    """Return the verdict with `PROMPT_REFUSALS`, if nearly all of these operations were such.

    rows: the failures of an outage that the system did not overcome by itself.
    """
    errors = history.error.items[rows]
    is_prompt = history.end_ns.items[rows] - history.start_ns[rows] <= PROMPT_NS
    is_prompt &= ~errors_matching(history, _TIMEOUT)[errors]
    if nodes_hit(fault_lives(evidence.faults), Effect.ENDS_PROCESS):
        is_prompt &= ~errors_matching(history, _NOT_LISTENING)[errors]
    count = int(is_prompt.sum())
    if count < max(LEAST_REFUSALS, LEAST_SHARE * len(rows)):
        return verdict
    return replace(verdict, stats={**verdict.stats, PROMPT_REFUSALS: count})


def errors_matching(history: History, pattern: re.Pattern[str]) -> Booleans:
    """Return for each code of `history.error` whether its text matches; no error does not."""
    found = [pattern.search(text) is not None for text in history.error.dictionary]
    return np.array([*found, False])
