"""The replicated log in memory, with a rolling hash that identifies every prefix."""

from __future__ import annotations

import hashlib
from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from dataclasses import dataclass
from typing import NamedTuple

from ..canonical import Json

NO_OP = "null"
"""The command of a leader's first entry in its term."""

_INITIAL_HASH = bytes(8)


class Entry(NamedTuple):
    """One entry."""

    term: int
    text: str
    """The command as canonical JSON."""

    @classmethod
    def from_json(cls, item: Json) -> Entry:
        """Decode an entry. Raises: ValueError when it is invalid."""
        if type(item) is list and len(item) == 2:
            term, text = item
            if type(term) is int and term > 0 and type(text) is str and text.isascii():
                return cls(term, text)
        raise ValueError(f"invalid entry: {str(item)[:100]}")


def next_hash(previous: bytes, entry: Entry) -> bytes:
    """Return the rolling hash after one more entry, 8 bytes."""
    content = previous + entry.term.to_bytes(8, "big") + entry.text.encode("ascii")
    return hashlib.blake2b(content, digest_size=8).digest()


@dataclass(frozen=True, slots=True)
class Base:
    """The position before the first entry of a log: an entry that a snapshot covers."""

    index: int = 0
    term: int = 0
    hash: bytes = _INITIAL_HASH
    """The rolling hash up to that entry. The default is the hash of an empty log."""


class Log:
    """Entries by index, after a base; an uncompacted log has its base at index 0, with term 0.

    Terms, commands and hashes are kept in three parallel lists. The garbage collector would have
    to track each `Entry` of a long log, whereas it does not track strings and integers. Item 0 of
    each list belongs to the base.

    base_index: the index of the base; entries up to it are not in memory any more.
    last_index: the index of the last entry, or of the base when there is none.
    """

    def __init__(self, entries: Iterable[Entry] = (), base: Base = Base()) -> None:
        self.restart(base)
        for entry in entries:
            self.append(entry)

    @property
    def last_term(self) -> int:
        """The term of the last entry, or of the base when there is none."""
        return self._terms[-1]

    def term_at(self, index: int) -> int:
        """Return the term of an entry or of the base. Raises: IndexError outside the log."""
        return self._terms[self._position(index)]

    def text_at(self, index: int) -> str:
        """Return the command of an entry. Raises: IndexError outside the log."""
        return self._texts[self._position(index)]

    def hash_at(self, index: int) -> str:
        """Return the hash of the log up to an entry, as 16 hex digits. Raises: IndexError."""
        return self._hashes[self._position(index)].hex()

    def base_at(self, index: int) -> Base:
        """Return the base for a log that starts after this entry. Raises: IndexError."""
        position = self._position(index)
        return Base(index, self._terms[position], self._hashes[position])

    def append(self, entry: Entry) -> None:
        self._hashes.append(next_hash(self._hashes[-1], entry))
        self._terms.append(entry.term)
        self._texts.append(entry.text)
        self.last_index += 1

    def truncate(self, index: int) -> None:
        """Delete the entries from an index on. Raises: IndexError at or below the base."""
        # Looking up the previous index rejects the base, and allows the index after the last entry.
        position = self._position(index - 1) + 1
        del self._terms[position:], self._texts[position:], self._hashes[position:]
        self.last_index = index - 1

    def compact(self, index: int) -> None:
        """Delete the entries up to an index, which becomes the base. Raises: IndexError."""
        position = self._position(index)
        del self._terms[:position], self._texts[:position], self._hashes[:position]
        self.base_index = index

    def restart(self, base: Base) -> None:
        """Delete all entries, and continue after another base."""
        self.base_index = self.last_index = base.index
        self._terms: list[int] = [base.term]
        self._texts: list[str] = [NO_OP]
        self._hashes: list[bytes] = [base.hash]

    def entries_from(self, first: int) -> list[Entry]:
        """Return the entries from index `first` on, which may be the index after the last entry."""
        position = self._position(first - 1) + 1
        return [
            Entry(*item)
            for item in zip(self._terms[position:], self._texts[position:], strict=True)
        ]

    def batch(self, first: int, max_count: int, max_bytes: int) -> tuple[Entry, ...]:
        """Return entries from an index on, within both limits, but at least one."""
        entries: list[Entry] = []
        size = 0
        start = self._position(first - 1) + 1
        for position in range(start, min(start + max_count, len(self._terms))):
            size += len(self._texts[position])
            if entries and size > max_bytes:
                break
            entries.append(Entry(self._terms[position], self._texts[position]))
        return tuple(entries)

    def first_of_term(self, term: int) -> int:
        """Return the first index whose term is at least this one; terms never decrease in a log."""
        return self.base_index + bisect_left(self._terms, term, lo=1)

    def last_of_term(self, term: int, below: int) -> int | None:
        """Return the last index below `below` with exactly this term, None when there is none."""
        end = max(1, min(below - self.base_index, len(self._terms)))
        position = bisect_right(self._terms, term, lo=1, hi=end) - 1
        if position > 0 and self._terms[position] == term:
            return self.base_index + position
        return None

    def is_no_newer_than(self, last_index: int, last_term: int) -> bool:
        """Return whether another log, given by its last entry, is at least as up to date as this.

        See section 5.4.1 of the Raft paper.
        """
        return (last_term, last_index) >= (self.last_term, self.last_index)

    def _position(self, index: int) -> int:
        """Convert a log index to a position in the lists. Raises: IndexError outside the log."""
        position = index - self.base_index
        if position < 0 or position >= len(self._terms):
            raise IndexError(f"the log holds {self.base_index} to {self.last_index}, not {index}")
        return position
