"""An ELF file by the addresses that its content has in memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator

from elftools.elf.constants import P_FLAGS
from elftools.elf.elffile import ELFFile

from splitbrain.core.places import Function


class NoLinesError(Exception):
    """A program has no source lines that can be used. The message follows its name."""


class Image:
    """The loadable segments of a file."""

    def __init__(self, elf: ELFFile, content: bytes) -> None:
        self.elf, self.content = elf, content
        self._segments = [
            (it["p_vaddr"], it["p_filesz"], it["p_offset"], bool(it["p_flags"] & P_FLAGS.PF_X))
            for it in elf.iter_segments("PT_LOAD")
        ]

    def offset_of(self, address: int, *, is_code: bool = False) -> int | None:
        """Return where the file has an address; None if it is not in the file, or is no code."""
        for first, size, offset, is_executable in self._segments:
            if first <= address < first + size and (is_executable or not is_code):
                return offset + address - first
        return None

    def address_of(self, offset: int) -> int | None:
        for address, size, first, _ in self._segments:
            if first <= offset < first + size:
                return int(address + offset - first)
        return None

    def functions(
        self, name: str, size: int, places: Iterable[tuple[int, str, int]]
    ) -> Iterator[Function]:
        """Yield a function, once for each file. places: address, file and line, its own first."""
        by_file: defaultdict[str, dict[int, int]] = defaultdict(dict)
        for address, file, line in places:
            if (offset := self.offset_of(address, is_code=True)) is not None:
                by_file[file][offset] = line
        for index, (file, lines) in enumerate(by_file.items()):
            yield Function(name, file, 0 if index else size, (*lines.values(),), (*lines,))
