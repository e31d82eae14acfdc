"""Records sorted into buckets on disk, so that a long run is judged one bucket at a time."""

import zlib
from collections.abc import Callable, Iterator
from pathlib import Path

from splitbrain.util.spill_file import Shelf

WAITING = 50_000
"""How many records, over all buckets, are buffered before they are written to disk."""


def choose_bucket(name: str, count: int) -> int:
    """Return the bucket of a name, which is the same in every process."""
    return zlib.crc32(name.encode(errors="surrogatepass")) % count if count > 1 else 0


class Buckets[T]:
    """Records by the bucket of their name, in the order of `add`. A single bucket stays in memory.

    folder: for the temporary file.
    """

    def __init__(self, count: int, folder: Path | None = None) -> None:
        self._shelf = Shelf(folder) if count > 1 else None
        self._written: list[list[Callable[[], list[T]]]] = [[] for _ in range(count)]
        """For each bucket, functions that each load one batch of its records from disk."""
        self._waiting: list[list[T]] = [[] for _ in range(count)]
        self._added = 0

    def add(self, name: str, record: T) -> None:
        self._waiting[choose_bucket(name, len(self._waiting))].append(record)
        self._added += 1
        if self._shelf is not None and self._added % WAITING == 0:
            for written, waiting in zip(self._written, self._waiting, strict=True):
                if waiting:
                    written.append(self._shelf.put(waiting))
            self._waiting = [[] for _ in self._waiting]

    def records(self, bucket: int) -> Iterator[T]:
        """Yield the records of one bucket."""
        for load_batch in self._written[bucket]:
            yield from load_batch()
        yield from self._waiting[bucket]
