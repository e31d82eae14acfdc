"""The first hash that was seen at each index, and the records that prove anomalies.

The traces of a run of several hours have millions of Raft log entries. To save memory, each hash is
reduced to eight bytes, and trace records are not kept. If an anomaly is found, the traces are read
again to fetch the few records that prove it.
"""

from array import array
from collections.abc import Iterator
from dataclasses import dataclass, field

from splitbrain.checkers.protocols.raft_traces.trace import Record

_PAGE_SIZE = 64
"""The number of consecutive log indexes in one page. Pages are allocated on demand, because a
malformed trace can name an index that is too large for a single array."""

_EMPTY = 0
"""The content of a slot that has no hash yet."""

Key = tuple[str, int, int]
"""Identifies the records of a proof: the kind of event, and the term and index of the log entry.
The term 0 stands for any term."""


class FirstHashes:
    """The first digest that was seen at each log index, shortened to 64 bits by `hash()`."""

    def __init__(self) -> None:
        self._pages: dict[int, array[int]] = {}

    def store_or_compare(self, index: int, digest: str) -> bool | None:
        """Store a hash if it is the first at its index, or else compare it with the first.

        Return None if it was stored, True if it differs from the first, and False if it is equal.
        """
        page = self._pages.get(index // _PAGE_SIZE)
        if page is None:
            page = self._pages[index // _PAGE_SIZE] = array("q", bytes(8 * _PAGE_SIZE))
        slot = index % _PAGE_SIZE

        # A hash of 0 is changed, since it would look like an empty slot.
        short_hash = hash(digest) or 1
        if page[slot] == _EMPTY:
            page[slot] = short_hash
            return None
        return page[slot] != short_hash

    def mark(self, index: int) -> None:
        """Add an index whose hash does not matter, to use this as a compact set of indexes."""
        self.store_or_compare(index, "")

    def __contains__(self, index: int) -> bool:
        page = self._pages.get(index // _PAGE_SIZE)
        return page is not None and page[index % _PAGE_SIZE] != _EMPTY

    def differing(self, other: FirstHashes) -> Iterator[int]:
        """Yield the indexes at which both have a hash, and not the same one, in order."""
        for page_number in sorted(self._pages.keys() & other._pages.keys()):
            page = self._pages[page_number]
            other_page = other._pages[page_number]
            if page != other_page:
                for slot in range(_PAGE_SIZE):
                    both_have_hash = _EMPTY not in (page[slot], other_page[slot])
                    if both_have_hash and page[slot] != other_page[slot]:
                        yield page_number * _PAGE_SIZE + slot


@dataclass(slots=True)
class Proofs:
    """The records that prove anomalies, collected in two passes over the traces.

    When an anomaly is found, the earlier record that it contradicts is gone. So in the first pass
    `request` only notes the key as wanted. In the next pass `keep` stores the record, and
    `request` returns it.
    """

    wanted: set[Key] = field(default_factory=set)
    collected: dict[Key, tuple[Record | None, ...]] = field(default_factory=dict)
    """The records for each wanted key. A commit, for example, is kept together with the record that
    put the entry into the node's log. That second record is None if it is not known."""
    is_complete: bool = True
    """Whether no other records are needed: the traces need not be read again."""

    def keep(self, key: Key, *records: Record | None) -> None:
        """Keep the first records for a key if they are needed."""
        if key in self.wanted:
            self.collected.setdefault(key, records)

    def request(self, key: Key) -> tuple[Record | None, ...]:
        """Mark a key as wanted, and return the records that have been collected for it.

        The first request for a key returns an empty tuple, and makes another pass necessary.
        """
        if key not in self.wanted:
            self.wanted.add(key)
            self.is_complete = False
        return self.collected.get(key, ())
