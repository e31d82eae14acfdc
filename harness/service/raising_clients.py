"""Finds the operations that mostly raise an exception, although no fault explains it."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from splitbrain.analysis.error_counts import ERROR_SHOWN
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.value import from_canonical
from splitbrain.plugins.client_exceptions import BACKGROUND, FILE, recorded_kinds
from splitbrain.service.model import select_client_bugs
from splitbrain.service.operation_errors import most_frequent_error, select_undisturbed

LEAST_OPERATIONS = 3
"""One or two exceptions do not show what an operation mostly does."""


def find_mostly_raising(history: History, evidence: Evidence) -> Iterator[tuple[str, Booleans]]:
    """Yield a warning for each `f` whose operations mostly raise, even outside of faults.

    Each warning comes with a mask of the operations that raised. Programming errors in the client
    (`select_client_bugs`) are left out, because they have a warning of their own.
    """
    # The run has recorded the types of exceptions, each with the `f` that raised it. A type is
    # expected if it is a timeout, or if the client declares what it means.
    unexpected = [
        exception for exception in recorded_kinds(evidence.facts) if not exception.is_expected
    ]
    if not unexpected:
        return

    is_undisturbed = select_undisturbed(history, evidence) & ~select_client_bugs(history)
    # The history stores each distinct error text once. An error code is an index into that list.
    type_by_error_code = [
        _parse_exception_name(str(from_canonical(text))) for text in history.error.dictionary
    ]
    for f in sorted({exception.f for exception in unexpected}):
        exceptions = [exception for exception in unexpected if exception.f == f]
        raised_types = {exception.name for exception in exceptions}
        is_raised_by_code = [name in raised_types for name in type_by_error_code]
        tried = is_undisturbed & history.is_f(f)
        raised = tried & _select_by_error_code(history, is_raised_by_code)

        count = int(raised.sum())
        total = int(tried.sum())
        most_frequent = most_frequent_error(history, raised)
        if most_frequent is None or count < LEAST_OPERATIONS or 2 * count <= total:
            continue

        error, _ = most_frequent
        example = error[:ERROR_SHOWN]
        # Add the place in the source, if there is only one and the error does not name it yet.
        locations = [
            exception.location
            for exception in exceptions
            if exception.name == _parse_exception_name(error)
        ]
        if len(locations) == 1 and locations[0] and locations[0] not in error:
            example += f" ({locations[0]})"
        share = f"{count:,} of {total:,} {f} operations"
        yield f"{share} raised an exception without any fault: {example}; see {FILE}", raised


def faults_explain_exceptions(evidence: Evidence) -> bool:
    """Return whether all exceptions of the clients occurred during faults or the recovery.

    Faults never explain a programming error, a failed assertion, or an exception outside of any
    operation (`BACKGROUND`).
    """
    history = evidence.history
    kinds = recorded_kinds(evidence.facts)
    if not history or not evidence.faults or select_client_bugs(history).any():
        return False
    if any(kind.f == BACKGROUND or kind.name == "AssertionError" for kind in kinds):
        return False

    codes = np.unique(history.error.items[select_undisturbed(history, evidence)])
    undisturbed_errors = [history.error.dictionary[code] for code in codes.tolist() if code >= 0]
    type_names = {kind.name for kind in kinds}
    return not any(name in error for name in type_names for error in undisturbed_errors)


def _select_by_error_code(history: History, flags: list[bool]) -> Booleans:
    """Return the operations whose error is flagged. flags: one for each distinct error text."""
    # An operation without an error has the code -1, which selects the appended False.
    return np.array([*flags, False])[history.error.items]


def _parse_exception_name(error: str) -> str:
    """Return the type with which the error of an operation begins."""
    error = error.removeprefix("no connection: ")
    return error.partition(" ")[0].removesuffix(":")
