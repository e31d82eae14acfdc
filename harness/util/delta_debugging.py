"""Delta debugging: removes the items of a list that a failure does not need.

After Zeller & Hildebrandt 2002, testing complements only. The caller's predicate returns what is
left after a range of neighbours was removed, which may be less than the rest if some items depend
on others.
"""

from collections.abc import Callable, Sequence

type Without[T] = Callable[[tuple[T, ...], range], tuple[T, ...] | None]
"""Takes the current items and the range to remove; returns the items that are left if the failure
persists, else None."""


def reduced[T](
    items: Sequence[T], without: Without[T], may_go_on: Callable[[], bool]
) -> tuple[T, ...]:
    """Return a minimal list of items that still fails, in the original order.

    Ranges of neighbours are tried from the start, first all items, then halves, down to single
    items, until none of them can be removed. The result is 1-minimal unless `may_go_on` returned
    False on the way.
    """
    kept = tuple(items)
    size = len(kept)
    while size >= 1 and may_go_on():
        kept, shrunk = _pass(kept, size, without, may_go_on)
        # Halve the size, but repeat the pass over single items for as long as it removes any.
        size = min(size, len(kept)) if shrunk and size == 1 else size // 2
    return kept


def _pass[T](
    kept: tuple[T, ...], size: int, without: Without[T], may_go_on: Callable[[], bool]
) -> tuple[tuple[T, ...], bool]:
    """Try to remove each range of `size` neighbours; return the rest, and whether it shrank."""
    shrunk = False
    start = 0
    while start < len(kept) and may_go_on():
        rest = without(kept, range(start, min(start + size, len(kept))))
        if rest is None:
            start += size
        else:
            kept = rest
            shrunk = True
    return kept, shrunk
