"""Finds the operations that mostly raise an exception, although no fault explains it."""

from collections.abc import Collection, Iterator

from splitbrain.analysis.error_counts import ERROR_SHOWN, find_top_error
from splitbrain.analysis.recovery.model import Service, select_client_bugs, select_errors
from splitbrain.analysis.recovery.operation_errors import select_undisturbed
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.user_code.client_exceptions import BACKGROUND, FILE, recorded_kinds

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
    for f in sorted({exception.f for exception in unexpected}):
        exceptions = [exception for exception in unexpected if exception.f == f]
        tried = is_undisturbed & history.is_f(f)
        raised = tried & _select_raised(history, {exception.name for exception in exceptions})

        count = int(raised.sum())
        total = int(tried.sum())
        error = find_top_error(history, raised)
        if error is None or count < LEAST_OPERATIONS or 2 * count <= total:
            continue

        example = error.text[:ERROR_SHOWN]
        # Add the place in the source, if there is only one and the error does not name it yet.
        locations = [
            exception.location
            for exception in exceptions
            if exception.name == _parse_exception_name(error.text)
        ]
        if len(locations) == 1 and locations[0] and locations[0] not in error.text:
            example += f" ({locations[0]})"
        share = f"{count:,} of {total:,} {f} operations"
        yield f"{share} raised an exception without any fault: {example}; see {FILE}", raised


def select_unexpected_exceptions(service: Service) -> Booleans:
    """Return the operations that ended with an exception whose meaning the client does not know.

    Only the types that the run has recorded count, so an error that the client returns never does.
    """
    kinds = recorded_kinds(service.evidence.facts)
    return _select_raised(service.history, {kind.name for kind in kinds if not kind.is_expected})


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

    type_names = {kind.name for kind in kinds}
    has_raised = select_errors(history, lambda error: any(name in error for name in type_names))
    return not (has_raised & select_undisturbed(history, evidence)).any()


def _select_raised(history: History, type_names: Collection[str]) -> Booleans:
    return select_errors(history, lambda error: _parse_exception_name(error) in type_names)


def _parse_exception_name(error: str) -> str:
    """Return the type with which the error of an operation begins."""
    error = error.removeprefix("no connection: ").removeprefix("cannot open: ")
    return error.partition(" ")[0].removesuffix(":")
