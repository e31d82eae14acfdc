"""A table that never changes, and whose next version shares nearly all its memory.

It is a tree of tuples, in which each digit of a key chooses a branch. A change copies only the
tuples on the way to its key.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

_WIDTH = 16
_EMPTY: tuple[Any, ...] = (None,) * _WIDTH


@dataclass(frozen=True, slots=True)
class FrozenTable[T]:
    """Values by integers that are not negative."""

    _root: tuple[Any, ...] | None = None
    _span: int = 1
    """How many keys each branch of the root covers."""

    def get(self, key: int) -> T | None:
        """Return the value of a key, or None if it has none."""
        node: Any = self._root if key < self._span * _WIDTH else None
        span = self._span
        while node is not None and span:
            node = node[key // span % _WIDTH]
            span //= _WIDTH
        return node  # type: ignore[no-any-return]

    def with_item(self, key: int, value: T | None) -> FrozenTable[T]:
        """Return a table in which the key has this value. None removes it."""
        root, span = self._root, self._span
        while key >= span * _WIDTH:
            root, span = (root, *_EMPTY[1:]), span * _WIDTH
        return FrozenTable(_put(root, span, key, value), span)

    def walk(self, start: int = 0) -> Iterator[tuple[int, T]]:
        """Yield the keys from `start` on, ascending, with their values."""
        return _walk(self._root, self._span, 0, start)


def _put(node: tuple[Any, ...] | None, span: int, key: int, value: object) -> Any:  # noqa: ANN401
    branches = list(node or _EMPTY)
    digit = key // span % _WIDTH
    branches[digit] = value if span == 1 else _put(branches[digit], span // _WIDTH, key, value)
    return tuple(branches) if any(branch is not None for branch in branches) else None


def _walk(node: tuple[Any, ...] | None, span: int, first: int, start: int) -> Iterator[Any]:
    for digit, branch in enumerate(node or ()):
        key = first + digit * span
        if branch is None or key + span <= start:
            continue
        if span == 1:
            yield key, branch
        else:
            yield from _walk(branch, span // _WIDTH, key, start)
