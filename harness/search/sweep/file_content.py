"""The bytes of a file in a crash image. Its versions share the pages that they have in common."""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass, field, replace

from splitbrain.search.sweep.frozen_table import FrozenTable

PAGE = 4096
_HASH_BYTES = 16
_CHUNK_BYTES = 256 * PAGE


def hash_parts(*parts: bytes) -> int:
    """Return a hash that can be added to others."""
    return int.from_bytes(hashlib.sha256(b"".join(parts)).digest()[:_HASH_BYTES])


def format_digest(hash_sum: int) -> str:
    """Return a sum of hashes as text."""
    return (hash_sum % (1 << 8 * _HASH_BYTES)).to_bytes(_HASH_BYTES).hex()


@dataclass(frozen=True, slots=True)
class Content:
    """One version of a file's bytes. Each method returns the next one."""

    size: int = 0
    layout_changes: int = 0
    """Rises when the size is set, or pages come or go. An overwrite in place leaves it."""
    _pages: FrozenTable[bytes] = field(default_factory=FrozenTable)
    """Those that were written, by their number, each without the zeros at its end."""
    _hash_sum: int = 0

    @property
    def digest(self) -> str:
        """Equal for equal bytes, however they came about."""
        return format_digest(self._hash_sum + self.size)

    def read_chunks(self) -> Iterator[tuple[int, bytes]]:
        """Yield ascending offsets with their data. All the rest is zeros."""
        start, chunk = 0, bytearray()
        for number, page in self._pages.walk():
            offset = number * PAGE
            if chunk and (offset != start + len(chunk) or len(chunk) >= _CHUNK_BYTES):
                yield start, bytes(chunk)
                chunk.clear()
            if not chunk:
                start = offset
            chunk += page.ljust(min(PAGE, self.size - offset), b"\0")
        if chunk:
            yield start, bytes(chunk)

    def write(self, offset: int, data: bytes) -> Content:
        """Put data at an offset, and grow if need be."""
        end = offset + len(data)
        content = self.resize(end) if data and end > self.size else self
        done = 0
        while done < len(data):
            number, start = divmod(offset + done, PAGE)
            part = data[done : done + PAGE - start]
            old = self._pages.get(number) or b""
            page = old[:start].ljust(start, b"\0") + part + old[start + len(part) :]
            content = content.with_page(number, page)
            done += len(part)
        return content

    def resize(self, size: int) -> Content:
        """Cut the end off, or add zeros."""
        content = self.clear(size, self.size + PAGE - size) if size < self.size else self
        return replace(content, size=size, layout_changes=self.layout_changes + 1)

    def clear(self, offset: int, length: int) -> Content:
        """Turn a range into zeros, and keep the size."""
        content = self
        for number, old in self._pages.walk(offset // PAGE):
            start, end = max(0, offset - number * PAGE), min(PAGE, offset + length - number * PAGE)
            if end <= 0:
                break
            is_whole = end - start == PAGE
            page = None if is_whole else old[:start].ljust(end, b"\0") + old[end:]
            content = content.with_page(number, page)
        return replace(content, layout_changes=self.layout_changes + 1)

    def get_page(self, number: int) -> bytes | None:
        """Return a page without the zeros at its end; None for a hole."""
        return self._pages.get(number)

    def with_page(self, number: int, page: bytes | None) -> Content:
        """Replace one page, or with None make it a hole."""
        old = self._pages.get(number)
        new = None if page is None else page.rstrip(b"\0")
        return Content(
            self.size,
            self.layout_changes + (old is None),
            self._pages.with_item(number, new),
            self._hash_sum - _hash_page(number, old) + _hash_page(number, new),
        )


def _hash_page(number: int, page: bytes | None) -> int:
    """A page of zeros counts like a hole."""
    return hash_parts(number.to_bytes(8), page) if page else 0
