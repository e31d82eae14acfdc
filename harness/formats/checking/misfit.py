"""Compares the operations of a file with the shapes that a checker declares.

If the user names no checker for a history file, the harness guesses one. A wrong guess would report
the operations of another data type as anomalies. So each checker declares the operation names that
it knows, and for each a "shape": the types ("forms") of its argument and its result. A "misfit" is
a group of operations that break these declarations.
"""

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from difflib import get_close_matches

import numpy as np

from splitbrain.checkers.shared.phrases import listed, shown
from splitbrain.checkers.shared.positions import KeyWindows, compute_positions, running_maximum
from splitbrain.checkers.shared.shapes import ANY_VALUE, SCALAR, Form, Shapes
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import INFO_CODE, OK_CODE, History
from splitbrain.core.value import Value, canonical, quoted
from splitbrain.core.verdict import Verdict
from splitbrain.engine.verdicts.selection import select_named

_VISIBILITY = re.compile(
    "begin|start|prepare|commit|abort|roll|discard|multi|exec|tx|trans|snap|sync|flush|refresh|"
    "barrier|fence|wait|merge|pull|push|repl|select|use|open|close|connect|config|mode|only",
    re.IGNORECASE,
)
"""Matches the names of operations that may decide when other writes are seen, and by whom."""
_NONE_YET = 0
"""The time of an event that has not happened. The times from `compute_positions` begin at 1."""
_FLAT = Form("a flat list", lambda text: "[" not in text[1:] and "{" not in text[1:])
"""The argument of a compare-and-set of single values: its JSON has no inner brackets."""


@dataclass(frozen=True, slots=True)
class Misfit:
    """Operations that a checker does not understand."""

    rows: Integers
    why: str
    """What is wrong with the first of them."""


def find_misfit(checker: object, history: History, initial: Value) -> Misfit | None:
    """Return the operations whose name, argument or result does not fit a guessed checker."""
    shapes = _get_shapes(checker)
    misfits = [*_find_unknown_names(checker, history), *_find_wrong_results(shapes, history)]
    for name, shape in shapes.items():
        rows = select_named(history, name) & history.may_take_effect
        misfits += _find_wrong_forms(history, rows, shape.argument, "was invoked with")
        # If only single values were written, a read of a list suggests another data type.
        if shape.of_scalars is not None and _writes_scalars(shapes, history, initial):
            form = replace(shape.of_scalars, name=f"{shape.of_scalars.name} like those written")
            misfits += _find_wrong_forms(history, rows & history.took_effect, form, "returned")
    return _merge_misfits(misfits)


def find_misfit_results(checker: object, history: History) -> Misfit | None:
    """Return the operations whose results a checker would take for anomalies by their type alone.

    Names and arguments are not examined here, because a checker itself refuses to judge those that
    it does not understand.
    """
    return _merge_misfits([*_find_wrong_results(_get_shapes(checker), history)])


def extract_unaffected_part(checker: object, history: History, initial: Value) -> History | None:
    """Return the part of a history that can be judged, whatever its unfamiliar operations did.

    An operation is unfamiliar if the checker does not know its name. It may have changed every key.
    So another operation's result is kept only if it came before the unfamiliar one, or if its key
    was overwritten in between. Otherwise its outcome becomes unknown. In "write x, frobnicate, read
    x, write x, read x", only the second read is judged.

    Return None if no operation is unfamiliar or all are, if the familiar ones have arguments or
    results that do not fit, or if an unfamiliar one may control when writes become visible, as
    `commit` does.
    """
    unfamiliar = {*history.functions} - getattr(checker, "functions", set())
    is_unfamiliar = select_named(history, *unfamiliar)
    familiar = history.take(~is_unfamiliar)
    may_control_visibility = any(map(_VISIBILITY.search, unfamiliar))
    if not unfamiliar or not len(familiar) or may_control_visibility:
        return None
    if find_misfit(checker, familiar, initial):
        return None

    is_overwrite = select_named(history, "write", "delete") & ~is_unfamiliar
    disturbed_until = _find_last_disturbances(history, is_unfamiliar & history.may_take_effect)
    overwritten_at = _find_last_overwrites(history, is_overwrite & history.took_effect)
    is_affected = (overwritten_at < disturbed_until) & ~is_overwrite & (history.outcome == OK_CODE)
    return with_unknown_outcomes(history, np.flatnonzero(is_affected)).take(~is_unfamiliar)


def _find_last_disturbances(history: History, is_unfamiliar: Booleans) -> Integers:
    """Return for each operation the latest end of an unfamiliar one that began before it ended."""
    begun, ended = compute_positions(history)
    earlier_count = begun[is_unfamiliar].searchsorted(ended)
    # Element n is the latest end among the first n unfamiliar operations.
    latest_end_by_count: Integers = np.maximum.accumulate(
        np.append(_NONE_YET, ended[is_unfamiliar])
    )
    return latest_end_by_count[earlier_count]


def _find_last_overwrites(history: History, is_overwrite: Booleans) -> Integers:
    """Return for each operation the latest start of a completed overwrite of its key.

    The overwrite must have ended before the operation began.
    """
    begun, _ = compute_positions(history)
    # `KeyWindows` shifts the times of each key past those of the previous key. So this sorts the
    # overwrites by key and then by their ends, and one search serves all keys.
    shifted = KeyWindows.of(history)
    overwrite_rows = np.flatnonzero(is_overwrite)
    overwrite_rows = overwrite_rows[np.argsort(shifted.ended[overwrite_rows])]
    if not len(overwrite_rows):
        return np.full(len(history), _NONE_YET)

    overwrite_keys = shifted.key[overwrite_rows]
    latest_start_in_key = running_maximum(begun[overwrite_rows], overwrite_keys)

    # The overwrite that precedes an operation in this order may be missing, or be of another key.
    previous = shifted.ended[overwrite_rows].searchsorted(shifted.begun) - 1
    is_overwritten = (previous >= 0) & (overwrite_keys[previous] == shifted.key)
    return np.where(is_overwritten, latest_start_in_key[previous], _NONE_YET)


def qualify_thin_air_reads(verdict: Verdict, checker: object, history: History) -> Verdict:
    """Qualify "nobody wrote this value" in a verdict on the unaffected part of a history.

    An unfamiliar operation may have written the value, so the explanation must allow for that. The
    read is an anomaly even then: it was judged only because it came before that operation, or after
    the key had been overwritten again.
    """
    unfamiliar = sorted({*history.functions} - getattr(checker, "functions", set()))
    names = " or ".join(map(quoted, unfamiliar))
    unless = f", unless {names} wrote it; then the read saw it at the wrong time"
    anomalies = (
        replace(anomaly, explanation=anomaly.explanation + unless)
        if anomaly.name == "thin-air-read"
        else anomaly
        for anomaly in verdict.anomalies
    )
    return replace(verdict, anomalies=tuple(anomalies))


def with_unknown_outcomes(history: History, rows: Integers) -> History:
    """Return the history in which these operations may or may not have happened."""
    outcome = history.outcome.copy()
    outcome[rows] = INFO_CODE
    return replace(history, outcome=outcome)


def _get_shapes(checker: object) -> Shapes:
    return getattr(checker, "shapes", {})


def _find_unknown_names(checker: object, history: History) -> Iterator[Misfit]:
    supported: frozenset[str] = getattr(checker, "functions", frozenset())
    if not supported:
        return

    for name in history.functions:
        if name not in supported:
            rows = np.flatnonzero(history.is_f(name))
            first = _describe_first(history, rows)
            why = f"{first}: it knows {listed(sorted(supported))}, not {quoted(name)}"
            for meant in get_close_matches(name, supported, n=1, cutoff=0.75):
                why += f" (did you mean {meant}?)"
            yield Misfit(rows, why)


def _find_wrong_results(shapes: Shapes, history: History) -> Iterator[Misfit]:
    for name, shape in shapes.items():
        rows = select_named(history, name) & history.took_effect
        yield from _find_wrong_forms(history, rows, shape.result, "returned")


def _find_wrong_forms(history: History, which: Booleans, form: Form, verb: str) -> Iterator[Misfit]:
    """Yield a misfit if some of the selected operations have a value of another form.

    verb: the words for the message. "returned" examines the results, and any other the arguments.
    """
    if form is ANY_VALUE or not which.any():
        return
    column = history.result if verb == "returned" else history.argument
    rows = np.flatnonzero(which & form.misfits(column))
    if len(rows):
        value = shown(column.value(int(rows[0])))
        yield Misfit(rows, f"{_describe_first(history, rows)} {verb} {value}, not {form.name}")


def _writes_scalars(shapes: Shapes, history: History, initial: Value) -> bool:
    """Return whether something was written, and nothing that could make a result a collection."""
    is_write = np.any(
        [history.is_f(name) for name, shape in shapes.items() if shape.writes], axis=0
    )
    if not is_write.any() or "append" in history.functions or not SCALAR.fits(canonical(initial)):
        return False
    if (is_write & SCALAR.misfits(history.argument)).any():
        return False
    cas_arguments = history.argument.take(np.flatnonzero(history.is_f("cas")))
    return not _FLAT.misfits(cas_arguments).any()


def _describe_first(history: History, rows: Integers) -> str:
    first = history[int(rows[0])]
    return f"process {first.process}'s {quoted(first.f)} (event {first.invoke_index})"


def _merge_misfits(misfits: list[Misfit]) -> Misfit | None:
    if not misfits:
        return None
    rows = np.unique(np.concatenate([misfit.rows for misfit in misfits]))
    why = min(misfits, key=lambda misfit: int(misfit.rows[0])).why
    return Misfit(rows, why if len(rows) == 1 else f"{why}; {len(rows)} operations in all")
