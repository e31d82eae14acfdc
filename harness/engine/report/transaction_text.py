"""Formats a transaction on one line, and keeps the elements of its lists that matter.

Lists grow at their end, so all reads of a key begin alike. A list that does not fit keeps the
elements that the anomaly names, and then as many of its last elements as there is room for. If the
anomaly names 3, a list of 1 to 9 may become […, 3, …, 8, 9].

Widths are in *cells* of the terminal. `Glyphs` has the arrows, and escapes and cuts texts.
"""

import re
from collections.abc import Collection, Mapping

from rich.cells import cell_len

from splitbrain.core.meanings import READING_STEPS
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.glyphs import Glyphs

KEY_LIMIT = 16
"""The most cells for a key."""
LEAST_VALUE = 6
"""A value may take this many cells, however many steps share the line."""
NAMED_SHOWN = 3
"""How many of the elements that an anomaly names are kept in each list."""
_ELEMENT_CELLS = len("1, ")


def transaction_names(anomaly: Anomaly) -> Mapping[int, str]:
    """Return "T1", "T2" and so on by `invoke_index`, if an anomaly calls its operations that."""
    if not anomaly.cycle and re.search(r"\bT1\b", anomaly.explanation) is None:
        return {}
    return {item.invoke_index: f"T{at}" for at, item in enumerate(anomaly.operations, start=1)}


def named_elements(anomaly: Anomaly) -> frozenset[str]:
    """Return the numbers and strings that an anomaly's explanation has, other than its keys.

    For `T1 read 5 from key 2`, that is only "5". Strings keep their quotes.
    """
    text = " ".join([anomaly.explanation, *(reason for _, reason in anomaly.cycle)])
    matches = re.findall(r'(key )?("[^"]*"|-?\b\d+\b)', text)
    return frozenset(word for key_prefix, word in matches if not key_prefix)


def transaction_text(
    operation: Operation, glyphs: Glyphs, cells: int, named: Collection[str] = ()
) -> str:
    """Format a transaction as `x ← 5 · y → […, 1, 2]`: its writes and reads, in order.

    named: the elements to keep, as `named_elements` returns them.
    """
    # Show one last element of each list, and then more for as long as the line fits.
    text = _format_line(operation, glyphs, cells, named, 1)
    for tail_length in range(2, cells // _ELEMENT_CELLS):
        longer = _format_line(operation, glyphs, cells, named, tail_length)
        if cell_len(longer) > cells:
            break
        text = longer
    return glyphs.text(text, cells)


def _format_line(
    operation: Operation, glyphs: Glyphs, cells: int, named: Collection[str], tail_length: int
) -> str:
    """Return a transaction in which each list has only its last and its named elements."""
    # A result repeats the steps with the values that were read. No more steps than cells can fit.
    shown = operation.argument if operation.result is None else operation.result
    steps = shown[:cells] if isinstance(shown, list) else []

    # Each step gets an equal part of the line, less an estimate for its key and arrow.
    value_cells = max(LEAST_VALUE, cells // max(1, len(steps)) - KEY_LIMIT // 2)
    words = []
    for step in steps:
        match step:
            case [f, key, value]:
                arrow = glyphs.right if f in READING_STEPS else glyphs.left
                shown_value = "?" if f == "r" and operation.result is None else value
                text = _format_value(shown_value, glyphs, value_cells, named, tail_length)
                words.append(f"{glyphs.key(key, KEY_LIMIT)} {arrow} {text}")
    if operation.outcome is not Outcome.OK:
        words.append("failed" if operation.outcome is Outcome.FAIL else "unknown")
    return f" {glyphs.dot} ".join(words)


def _format_value(
    value: Value, glyphs: Glyphs, cells: int, named: Collection[str], tail_length: int
) -> str:
    """Format a value. In a list, an ellipsis replaces each run of elements that are left out."""
    if not isinstance(value, list):
        return glyphs.value(value, cells)

    kept_indexes = set(range(len(value))[-tail_length:])
    if named:
        words = (f'"{element}"' if isinstance(element, str) else str(element) for element in value)
        named_indexes = [index for index, word in enumerate(words) if word in named]
        kept_indexes.update(named_indexes[-NAMED_SHOWN:])

    parts = []
    for index in sorted(kept_indexes):
        if index > 0 and index - 1 not in kept_indexes:
            parts.append(glyphs.ellipsis)
        parts.append(glyphs.value(value[index], cells))
    return f"[{', '.join(parts)}]"
