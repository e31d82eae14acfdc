"""Tells a run, while its nodes are still up, which keys its checkers would call lost.

A node that has just restarted may not show all its data yet, so the run reads these keys again.
This look must be quick, since valid runs take it too: it never searches for an order.
"""

from __future__ import annotations

from collections.abc import Sequence

from splitbrain.checkers.registers.linearizability.lost_writes import OF_CHECKERS, lost_rows
from splitbrain.checkers.shared.compose import judging
from splitbrain.core.evidence import Evidence
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Severity, found_anomalies, severity_of
from splitbrain.verdicts.client_fit import is_standard

_BY_FINAL_READS = frozenset({"set", "queue", "log", "cart", "accounts", "deletions"})
"""The other checkers that call data lost because the last reads miss it."""


def keys_to_read_again(
    checkers: Sequence[Checker], evidence: Evidence, keys: Sequence[Value]
) -> Sequence[Value]:
    """Return those of the keys that may lack data."""
    history = evidence.history
    if not history:
        return ()
    checkers = [checker for checker in checkers if is_standard(checker)]
    quick = [checker for checker in checkers if checker.name in _BY_FINAL_READS]
    verdicts = {name: decide() for name, decide in judging(quick, evidence)}
    if any(severity_of(item.name)[0] is Severity.LOST for _, item in found_anomalies(verdicts)):
        return keys  # a verdict names only the first few
    for checker in checkers:
        if checker.name in OF_CHECKERS:
            rows = lost_rows(history, evidence.facts.get("initial"), checker.name)
            return [history.key.value(row) for row in rows.tolist()]
    return ()
