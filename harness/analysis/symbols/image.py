"""Reads an ELF program, and translates between its addresses in memory and offsets in its file.

Symbols and line tables use addresses. Places, the instructions at which a thread can be paused, are
stored as offsets, which do not depend on where the program is loaded.
"""

import io
import re
import struct
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cached_property
from typing import Any, NamedTuple

from elftools.elf.constants import P_FLAGS
from elftools.elf.elffile import ELFFile
from elftools.elf.sections import Section

from splitbrain.core.places import OWN_PACKAGE, Function

_CALL = re.compile(rb"[\xe8\xe9]|\xff[\x15\x25]|\x8b[\x05\x0d\x15\x1d\x2d\x35\x3d]")
"""Matches the x86-64 opcodes of `call`, `jmp`, and a `mov` that loads a pointer for them. Each is
followed by the 32-bit distance to its target. The same bytes may occur inside other instructions,
but the supposed target is then unlikely to be the start of a function."""
_DISTANCE = struct.Struct("<i")
_RELOCATION = struct.Struct("<QQQ")
"""`Elf64_Rela`: the address of a pointer, the kind of relocation, and the pointer's value."""
_RELATIVE = 8
"""`R_X86_64_RELATIVE`, the kind of relocation for a pointer within the program."""
_COMPRESSION = struct.Struct("<I20x")
"""`Elf64_Chdr`, of which only the algorithm is read."""
_ZSTD = 2


class NoLinesError(Exception):
    """A program has no usable source line information.

    The message is written to follow the program's name, as in "has no table of lines".
    """


class Symbol(NamedTuple):
    """A function in the machine code."""

    address: int
    size: int
    name: str
    is_rust: bool = False


class Elf(ELFFile):
    """An ELF file. This subclass accepts two things that pyelftools refuses.

    Sections may be compressed with zstd. And the unused first entry of the section header table may
    have been overwritten, as in some of conda-forge's Go programs.
    """

    def __init__(self, content: bytes) -> None:
        super().__init__(io.BytesIO(content))

        # Restore the first section header to zeros, in our copy of the file.
        first = self["e_shoff"]
        size = self["e_shentsize"]
        if self["e_shnum"] and any(content[first : first + size]):
            self.stream.seek(first)
            self.stream.write(bytes(size))

    def get_section_by_name(self, name: str) -> Any:  # noqa: ANN401
        section = super().get_section_by_name(name)
        if section is None or not section.compressed:
            return section
        return _CompressedSection(section.header, name, self)


class _CompressedSection(Section):
    def data(self) -> bytes:
        self.stream.seek(self["sh_offset"])
        if _COMPRESSION.unpack(self.stream.read(_COMPRESSION.size)) != (_ZSTD,):
            return super().data()
        import pyarrow as pa  # noqa: PLC0415 - slow

        packed = self.stream.read(self["sh_size"] - _COMPRESSION.size)
        return bytes(pa.decompress(packed, self.data_size, codec="zstd"))


class Image:
    """The loadable segments of a file."""

    def __init__(self, elf: ELFFile, content: bytes) -> None:
        self.elf = elf
        self.content = content
        self._segments = [
            (
                segment["p_vaddr"],
                segment["p_filesz"],
                segment["p_offset"],
                bool(segment["p_flags"] & P_FLAGS.PF_X),
            )
            for segment in elf.iter_segments("PT_LOAD")
        ]

    def offset_of(self, address: int, *, is_code: bool = False) -> int | None:
        """Return the file offset of a memory address; None if no segment contains it.

        is_code: consider only executable segments.
        """
        for start, size, segment_offset, is_executable in self._segments:
            if start <= address < start + size and (is_executable or not is_code):
                return segment_offset + address - start
        return None

    def address_of(self, offset: int) -> int | None:
        for segment_address, size, segment_offset, _ in self._segments:
            if segment_offset <= offset < segment_offset + size:
                return int(segment_address + offset - segment_offset)
        return None

    @cached_property
    def relocated(self) -> Mapping[int, int]:
        """The value of each pointer that the loader fills in, by the pointer's address.

        The file of a position-independent program may contain 0 for these pointers.
        """
        return {
            at: value
            for section in self.elf.iter_sections("SHT_RELA")
            for at, kind, value in _RELOCATION.iter_unpack(section.data())
            if kind == _RELATIVE
        }

    def calls(self, address: int, size: int) -> Iterator[int]:
        """Yield the addresses that a function seems to call, directly or through `relocated`."""
        if (offset := self.offset_of(address, is_code=True)) is not None:
            for match in _CALL.finditer(self.content, offset, offset + size - _DISTANCE.size):
                (distance,) = _DISTANCE.unpack_from(self.content, match.end())
                # The distance counts from the end of the instruction.
                target = address + match.end() - offset + _DISTANCE.size + distance
                yield self.relocated.get(target, target)

    def functions(
        self,
        name: str,
        size: int,
        places: Iterable[tuple[int, str, int]],
        package_of: Callable[[str], str | None],
    ) -> Iterator[Function]:
        """Yield a `Function` for each source file that has contributed code to one function.

        places: address, file and line. The function's own file comes first, and the others are
        those of inlined code. Only the first gets the size, so that it is counted once.
        """
        by_file: defaultdict[str, dict[int, int]] = defaultdict(dict)
        for address, file, line in places:
            if (offset := self.offset_of(address, is_code=True)) is not None:
                by_file[file][offset] = line
        for index, (file, line_by_offset) in enumerate(by_file.items()):
            package = package_of(file) or OWN_PACKAGE
            yield Function(
                name,
                file,
                0 if index else size,
                (*line_by_offset.values(),),
                (*line_by_offset,),
                package,
            )
