"""Checks a run whose test has emptied the store and begun a new history, one history at a time.

A *reset* is the time of `cluster.reset_history()`. A checker of the data gets the operations
between two resets as if they were a run of their own, and its verdicts are merged. The checkers
that every run has judge how the system served, not its data, and so see the whole run.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from itertools import pairwise

import numpy as np

from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.history import INFO_CODE, OK_CODE, OPEN
from splitbrain.core.meanings import Meanings
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Checker, Status, Verdict, find_worst_status
from splitbrain.user_code.calls import is_users

_JUDGES_OF_SERVICE = ("stats", "recovery", "availability")
_COULD_NOT_CHECK = (str(Rule.NOT_CHECKED), str(Rule.FAILED_PLUGIN), str(Rule.MISSING_EVIDENCE))
_PHASES_UP_TO_LOAD = ("up", "install", "setup", "main")


def judges_data(checker: Checker) -> bool:
    """Return whether a checker relates operations to each other by what they have stored."""
    if {Need.HISTORY, Need.OBSERVATIONS}.isdisjoint(checker.needs):
        return False
    return is_users(checker) or checker.name not in _JUDGES_OF_SERVICE


def could_not_check(verdict: Verdict) -> bool:
    """Return whether a checker gave up or failed, and so did not just find too little to check."""
    return any(record.rule in _COULD_NOT_CHECK for record in verdict.rules)


def check_each_history(
    check: Callable[[Evidence], Verdict],
    evidence: Evidence,
    resets_ns: Sequence[int],
    *,
    needs_dumps: bool,
) -> Verdict:
    """Return the worst verdict on the histories of a run. The dumps show only the last one."""
    *earlier, last = _split(evidence, resets_ns)
    histories = [] if needs_dumps else [it for it in earlier if it.history or it.observations]
    histories.append(last)
    verdicts = [check(history) for history in histories]

    # A history without reads or without writes would have gone unnoticed within a longer one. So
    # it does not make the run unknown, if another has been judged.
    telling = [
        verdict
        for verdict, history in zip(verdicts, histories, strict=True)
        if verdict.status is not Status.UNKNOWN
        or could_not_check(verdict)
        or _has_reads_and_writes(history)
    ]
    return _merge(telling or verdicts)


def _split(evidence: Evidence, resets_ns: Sequence[int]) -> Iterator[Evidence]:
    """Yield the evidence before the first reset, between each two, and after the last."""
    history = evidence.history
    is_write = Meanings.of(evidence.facts).rows(history, lambda function: function.writes)
    may_come_late = is_write & (history.outcome == INFO_CODE)
    load_phases = tuple(it for it in evidence.phases or () if it[1].name in _PHASES_UP_TO_LOAD)

    late_rows = np.zeros(0, np.int64)
    for begin_ns, end_ns in pairwise([-1, *resets_ns, OPEN]):
        rows = np.flatnonzero((history.start_ns > begin_ns) & (history.start_ns <= end_ns))
        part = evidence.with_history(history.take(np.concatenate([late_rows, rows])))
        if evidence.observations:
            seen = [it for it in evidence.observations if begin_ns < it[1].time_ns <= end_ns]
            part = replace(part, observations=tuple(seen))
        yield part if end_ns == OPEN else replace(part, phases=load_phases)
        # A write with an unknown outcome may take effect after the store was emptied.
        newly_late = rows[may_come_late[rows]]
        late_rows = np.concatenate([late_rows, newly_late])


def _has_reads_and_writes(evidence: Evidence) -> bool:
    history = evidence.history
    meanings = Meanings.of(evidence.facts)
    is_ok = history.outcome == OK_CODE
    reads = meanings.rows(history, lambda function: function.reads or not function.is_declared)
    writes = meanings.rows(history, lambda function: function.writes)
    return bool((reads & is_ok).any() and (writes & is_ok).any())


def _merge(verdicts: Sequence[Verdict]) -> Verdict:
    """Return the verdicts of the worst status as one, with the warnings of all."""
    judges = any(verdict.judges for verdict in verdicts)
    status = find_worst_status(verdicts) if judges else Status.VALID
    worst = [verdict for verdict in verdicts if verdict.status is status]
    return Verdict(
        status=status,
        anomalies=tuple(anomaly for verdict in worst for anomaly in verdict.anomalies),
        reasons=tuple(dict.fromkeys(text for verdict in worst for text in verdict.reasons)),
        rules=tuple(dict.fromkeys(rule for verdict in worst for rule in verdict.rules)),
        warnings=tuple(dict.fromkeys(text for verdict in verdicts for text in verdict.warnings)),
        stats={**worst[-1].stats, "histories": len(verdicts)},
        judges=judges,
    )
