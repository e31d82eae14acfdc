"""G2: of two inserts that exclude each other, only one may succeed.

Each transaction looks for rows of its key, and inserts one only if there are none. Two that succeed
did not see each other: Adya's G2, a cycle of predicate anti-dependencies, which no read of single
rows shows (Adya 1999, section 3.2; Jepsen's test "adya").

The argument of an insert is [key, [id, null]] or [key, [null, id]]: the place of the id says into
which of two tables the row goes. The check only looks for a key with two successful inserts.
"""

from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
)
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.checkers.shared.shapes import Form, Shape
from splitbrain.core.columns import Column, Integers
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.value import Value, canonical, from_canonical, quoted_value
from splitbrain.core.verdict import Verdict

_EXCLUSIVE = Form("[key, [id, null]]", lambda text: is_exclusive_insert(from_canonical(text)))


@dataclass(frozen=True)
class G2(HistoryChecker):
    """Checker for `insert` of [key, [id, null]] or [key, [null, id]]: one may succeed per key."""

    name = "g2"
    functions = frozenset({"insert"})
    shapes: ClassVar = {"insert": Shape(argument=_EXCLUSIVE)}
    unchecked = "anything but two inserts that exclude each other"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        rows = np.flatnonzero(history.took_effect)
        if not len(rows):
            return build_vacuous_verdict(evidence, "no insert succeeded")
        key, malformed = _number_keys(history.argument.take(rows), history.key.take(rows))
        well_formed = np.flatnonzero(key >= 0)
        rows = rows[well_formed]
        key = key[well_formed]

        def describe(pair: tuple[int, int]) -> Description:
            earlier, later = (history[row] for row in pair)
            text = (
                f"{Phrases().describe(earlier)} and {Phrases().describe(later)}, although each "
                "was to succeed only if the other's row did not exist"
            )
            return text, [earlier, later]

        reasons = [] if malformed is None else [f"{malformed} is not a [key, [id, null]]"]
        stats = {"inserts": len(history)}
        return build_verdict([Violations("G2", _find_pairs(rows, key), describe)], stats, reasons)


def _find_pairs(rows: Integers, key: Integers) -> list[tuple[int, int]]:
    """Return the history rows of the first two inserts of each key that has several."""
    sorted_rows = rows[np.argsort(key, kind="stable")]
    _, counts = np.unique(key, return_counts=True)
    starts = (np.cumsum(counts) - counts)[counts > 1]
    return [*zip(sorted_rows[starts].tolist(), sorted_rows[starts + 1].tolist(), strict=True)]


def is_exclusive_insert(value: Value) -> bool:
    """Return whether a value is that of an exclusive insert: exactly one of two ids is set."""
    match value:
        # The argument is [key, ids], or only the two ids if the history was split by key.
        case [_, [one, other]] | [one, other]:
            return (one is None) != (other is None)
    return False


def _number_keys(arguments: Column, keys: Column) -> tuple[Integers, str | None]:
    """Return a number for the key of each insert, and the first malformed argument as text.

    An insert with a malformed argument gets the number -1. The text is None if there is no such
    insert.

    The key is in the argument, or in the operation's key if the history was split by key.
    """
    coded = arguments.codes()
    number_by_key: dict[str, int] = {}
    numbers = []
    # Parse each distinct argument once. The code -1, for no argument, selects the added null.
    for text in [*coded.dictionary, "null"]:
        value = from_canonical(text)
        if is_exclusive_insert(value):
            assert isinstance(value, list)
            inner_key = canonical(value[0]) if isinstance(value[1], list) else ""
            numbers.append(number_by_key.setdefault(inner_key, len(number_by_key)))
        else:
            numbers.append(-1)
    argument_key = np.array(numbers)[coded.items]
    is_malformed = argument_key < 0
    malformed = (
        quoted_value(arguments.value(int(np.argmax(is_malformed)))) if is_malformed.any() else None
    )

    # Combine the key in the argument with the operation's key, whose code is -1 if it has none.
    combined = argument_key + len(number_by_key) * (keys.codes().items.astype(np.int64) + 1)
    return np.where(is_malformed, -1, combined), malformed
