"""The labels and marks of a longest legal order, for the terminal and the page.

When a history is not linearizable, the checker reports the longest order of operations (steps) that
it could still explain. Each is drawn as a bar, with a mark where it may have taken effect.
"""

from collections.abc import Iterator, Sequence

from splitbrain.core.verdict import LegalOrder

NOT_POSSIBLE = "not possible"


def beginning_text(order: LegalOrder) -> str:
    """Return the label of the state before the first step that is shown."""
    if not order.earlier:
        return "at first"
    return f"after {order.earlier:,} more" if order.earlier > 1 else "after one more"


def marks_of(bars: Sequence[tuple[float, float]], gap: float) -> Iterator[float]:
    """Yield where each step takes effect. bars: their two ends. gap: between marks, if possible."""
    last = -gap
    for left, right in bars:
        # Aim for `gap` after both the previous mark and the bar's left end. Stop at the bar's right
        # end, but never go back before the previous mark.
        last = max(last, left, min(max(last, left) + gap, right))
        yield last
