"""Finds the errors of a client that made a run unknown, so that a report says each of them once.

Several checkers notice an operation that never works, and each counts it in its own way. Others
notice only the consequences, such as writes that were never read. The short report replaces all of
these with the error itself. The verdicts and the full report keep them.

For example, if every read raises a KeyError, it says "40 of 40 read operations raised an exception:
KeyError ...", and omits that the writes were never read. A reason is recognised as a repetition by
its text, which contains that of the error.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import numpy as np

from splitbrain.analysis.error_counts import ERROR_SHOWN, find_top_error
from splitbrain.analysis.recovery.model import select_client_bugs
from splitbrain.analysis.recovery.raising_clients import find_mostly_raising
from splitbrain.core.columns import Booleans
from splitbrain.core.history import History
from splitbrain.core.rules import Rule
from splitbrain.core.run import RunResult
from splitbrain.user_code.client_exceptions import FILE as TRACEBACKS_FILE
from splitbrain.user_code.tracebacks import BAD_REPLY

_CAUSES = (str(Rule.FAILING_OPERATION), str(Rule.UNFIT_CLIENT))
"""The rules whose texts quote an error of the client."""
_CONSEQUENCES = (
    str(Rule.TOO_LITTLE_LOAD),
    str(Rule.UNPROVED_OUTAGE),
    str(Rule.UNREAD_WRITES),
    str(Rule.UNCONFIRMED_WRITES),
)
"""The rules that may apply merely because operations kept failing."""


@dataclass(frozen=True, slots=True)
class ClientMistake:
    """An error that ended most operations of some kind."""

    text: str
    """What the report says. It needs escaping."""
    errors: frozenset[str]
    """The errors of those operations, cut to the length at which checkers quote them."""

    def is_quoted_in(self, text: str) -> bool:
        return any(error in text for error in self.errors)


def client_mistakes(result: RunResult) -> Sequence[ClientMistake]:
    """Return the errors of the client that checkers give as the reason for an unknown verdict."""
    history = result.evidence.history
    causes = "\n".join(record.text for record in result.rules if record.rule in _CAUSES)
    if not history or not causes:
        return ()

    # The candidates are bugs in the client's code, and other exceptions that end most operations of
    # a kind even without faults. Each has a text, and a mask of its operations.
    candidates = (
        *_find_programming_errors(history),
        *find_mostly_raising(history, result.evidence),
    )
    mistakes = []
    for text, rows in candidates:
        errors = _collect_errors(history, rows)
        mistakes.append(ClientMistake(text.removesuffix(f"; see {TRACEBACKS_FILE}"), errors))
    return [mistake for mistake in mistakes if mistake.is_quoted_in(causes)]


def _collect_errors(history: History, rows: Booleans) -> frozenset[str]:
    """Return the distinct errors of some operations, cut as checkers cut them."""
    error_codes = history.error.items[rows]  # equal errors have equal codes
    _, first_of_each_code = np.unique(error_codes, return_index=True)
    examples = np.flatnonzero(rows)[first_of_each_code].tolist()
    return frozenset(str(history.error.value(row))[:ERROR_SHOWN] for row in examples)


def apart_from(mistakes: Sequence[ClientMistake], result: RunResult) -> RunResult:
    """Return a result without the reasons and warnings that repeat mistakes or follow from them.

    The copy is only for display: it omits every verdict that has no reason left.
    """
    if not mistakes:
        return result
    consequences = {record.text for record in result.rules if record.rule in _CONSEQUENCES}

    def is_unrelated(text: str) -> bool:
        return text not in consequences and not any(
            mistake.is_quoted_in(text) for mistake in mistakes
        )

    return replace(
        result,
        verdicts={
            name: replace(verdict, reasons=reasons)
            for name, verdict in result.verdicts.items()
            if (reasons := tuple(filter(is_unrelated, verdict.reasons)))
        },
        warnings=tuple(filter(is_unrelated, result.warnings)),
        rules=tuple(record for record in result.rules if is_unrelated(record.text)),
    )


def _find_programming_errors(history: History) -> Iterator[tuple[str, Booleans]]:
    """Yield a text and the rows for the most frequent programming error of each operation."""
    failed = select_client_bugs(history)
    functions_by_error: dict[str, list[str]] = {}
    for f in sorted(history.functions):
        if (top_error := find_top_error(history, failed & history.is_f(f))) is not None:
            functions_by_error.setdefault(top_error.text, []).append(f)

    for error, names in functions_by_error.items():
        tried = np.logical_or.reduce([history.is_f(f) for f in names])
        rows = tried & failed
        share = f"{int(rows.sum()):,} of {int(tried.sum()):,} {', '.join(names)} operations"
        what = "returned an invalid reply" if error.startswith(BAD_REPLY) else "raised an exception"
        yield f"{share} {what}: {error.removeprefix(BAD_REPLY)}", rows
