"""The errors of operations: which is the most frequent, and where no fault can explain one."""

import numpy as np

from splitbrain.analysis.error_counts import ERROR_SHOWN, find_top_error
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.history import History
from splitbrain.core.system import recovery_bound_s


def describe_top_error(history: History, rows: Booleans | Integers, separator: str = "; ") -> str:
    """Return a clause with the most frequent error of these operations, if they have any."""
    error = find_top_error(history, rows)
    if error is None:
        return ""
    return f"{separator}{error.operation_count:,} ended with: {error.text[:ERROR_SHOWN]}"


def select_undisturbed(history: History, evidence: Evidence) -> Booleans:
    """Return the operations that met no fault, nor the time that the system may take to recover."""
    is_undisturbed = history.end_ns.present.copy()
    bound_ns = recovery_bound_s(evidence.facts) * 1e9
    for life in fault_lives(evidence.faults):
        if life.begun_ns is not None:
            recovered_ns = (life.healed_ns or np.inf) + bound_ns
            is_undisturbed &= (history.end_ns.items < life.begun_ns) | (
                history.start_ns > recovered_ns
            )
    return is_undisturbed
