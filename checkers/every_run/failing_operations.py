"""Finds the kinds of operation that succeeded so rarely that the run says little about them.

Checkers pass over failed operations, so a run in which nearly all writes fail would look valid. If
a function never succeeds, or rarely does even at times that no fault disturbs, the rule is
`FAILING_OPERATION`. If faults may explain the failures, it is the milder `HINDERED_OPERATION`.
"""

from collections.abc import Iterator

import numpy as np

from splitbrain.analysis.recovery.operation_errors import select_undisturbed
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import FAIL_CODE, OK_CODE, History
from splitbrain.core.meanings import Meanings
from splitbrain.core.rules import Rule
from splitbrain.core.script import read_transcript

CHANGED_NOTHING = "no operation of the test changed any data"


def find_failing_operations(
    history: History, evidence: Evidence, load: Booleans
) -> Iterator[tuple[Rule, str, Booleans]]:
    """Yield each rule that applies, with a message and a mask of the operations concerned.

    load: a mask of the operations of the main phase.
    """
    ok = history.outcome == OK_CODE

    def rarely_succeeds(selected: Booleans) -> bool:
        tried = int(selected.sum())
        succeeded = int((selected & ok).sum())
        # There must be enough attempts, and few successes both in number and as a share.
        rule = Rule.FAILING_OPERATION
        return tried >= rule["tried"] and succeeded < min(rule["enough"], rule["share"] * tried)

    meanings = Meanings.of(evidence.facts)
    added_functions = Facts(evidence.facts).added_operations
    is_sent_by_test = _find_operations_of_test(history, evidence)
    change_masks = [history.is_f(f) for f in history.functions if not meanings[f].only_reads]
    if is_sent_by_test.any() and not any((ok & is_change).any() for is_change in change_masks):
        yield Rule.TOO_LITTLE_LOAD, CHANGED_NOTHING, is_sent_by_test

    # A test may send an operation in order to see it fail, so these failures do not count.
    is_deliberate = is_sent_by_test & ~ok
    for f in sorted(history.functions):
        # Operations that were added to a workload get the milder rule: they are few, and the
        # workload is a complete test without them.
        is_added = f in added_functions
        failing_rule = Rule.HINDERED_OPERATION if is_added else Rule.FAILING_OPERATION
        attempts = history.is_f(f) & ~is_deliberate
        if not attempts.any():
            continue

        selected = attempts & load
        # Ignore refusals if a healthy system may refuse this function, as it may a compare-and-set.
        # `is_declared` means that the function states that it reads or writes.
        if meanings[f].is_declared and meanings[f].may_be_refused:
            selected &= history.outcome != FAIL_CODE

        if not (ok & attempts).any():
            yield failing_rule, f"no {f} ever succeeded", attempts
        elif rarely_succeeds(selected):
            text = f"{int((selected & ok).sum())} {f} operations succeeded during the load"
            if rarely_succeeds(selected & select_undisturbed(history, evidence)):
                yield failing_rule, f"{text}, which no fault explains", selected
            else:
                yield Rule.HINDERED_OPERATION, f"{text}, perhaps because of faults", selected


def _find_operations_of_test(history: History, evidence: Evidence) -> Booleans:
    """Return the operations that a test has sent itself. It may well mean them to fail."""
    transcript = read_transcript(evidence.facts)
    steps = () if transcript is None else transcript.steps
    indexes = [step.invoke_index for step in steps if step.invoke_index is not None]
    return np.isin(history.invoke_index, indexes)
