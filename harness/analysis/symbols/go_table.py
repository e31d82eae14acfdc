"""Reads the table of functions and lines of a Go program, from Go 1.18 on.

The runtime needs this table for stack traces, so stripped programs have it too. No library for
Python reads its lines. The layout is that of `pcHeader`, `_func` and `moduledata` in Go's runtime.

Its addresses count from the start of Go's code. A breakpoint at a wrong address would corrupt the
program, so that start is read from `moduledata`, as the runtime does, and is checked twice.

The checks are that `moduledata` agrees with the table about the first function's address, and that
the linker's padding precedes at least half of the functions.

An address is a position in memory. Names that end in `_at` are byte offsets, in the file or in a
part of the table. A *value table* maps offsets in one function's code to line or file numbers.
"""

import re
import struct
from collections.abc import Iterator
from functools import cache
from itertools import pairwise
from typing import NamedTuple

from splitbrain.analysis.symbols.image import Image, NoLinesError

_MAGIC = re.compile(rb"[\xf0\xf1]\xff\xff\xff\x00\x00\x01\x08")
"""The first bytes of `pcHeader` on x86-64. Other data may contain them by chance."""
_HEADER = struct.Struct("<8x8Q")
"""`pcHeader`: the numbers of functions and files, a field for the start of the code, and the
offsets of the function names, compilation units, file names, value tables and functions."""
_ENTRY = struct.Struct("<II")
"""An entry of the function index: the offsets of a function's code and of its `_func`."""
_FUNCTION = struct.Struct("<4xi12xII4xI")
"""Four fields of `_func`: the offset of the function's name, followed by `files_at`, `lines_at` and
`unit` of `GoFunction`."""
_WORD = struct.Struct("<Q")
# Offsets in `moduledata`.
_MODULE_NAMES_AT = 8
_MODULE_FIRST_ADDRESS_AT = 160
_MODULE_CODE_ADDRESS_AT = 176

_PADDING = 0xCC
_NO_FILE = 0xFFFFFFFF


class GoFunction(NamedTuple):
    """One function of the table."""

    name: str
    address: int
    size: int
    files_at: int
    """The offset of the value table that maps its code to file numbers."""
    lines_at: int
    """The offset of the value table that maps its code to line numbers."""
    unit: int
    """The index of the first file of its compilation unit; file numbers count from there."""


class GoTable:
    """The table of one program. Raises: NoLinesError if it has none that can be trusted."""

    def __init__(self, image: Image) -> None:
        self._image = image
        self._content = image.content
        # The pointers that the loader fills in, by their address. The file may have 0 for them.
        self._relocated = image.relocated
        self._file_name = cache(self._read_file_name)
        for match in _MAGIC.finditer(image.content):
            if (code_address := self._find_code_address(match.start())) is not None:
                self._read_header(match.start(), code_address)
                self._require_padding()
                return
        raise NoLinesError("has no table of lines that can be read: that takes Go 1.18 or later")

    def functions(self) -> Iterator[GoFunction]:
        """Yield all functions. Each ends at the next entry; the last entry is only a marker."""
        for (code_offset, func_at), (next_code_offset, _) in pairwise(self._entries):
            name_at, *tables = _FUNCTION.unpack_from(self._content, self._functions_at + func_at)
            yield GoFunction(
                self._string(self._names_at + name_at),
                self._code_address + code_offset,
                next_code_offset - code_offset,
                *tables,
            )

    def file_of(self, function: GoFunction) -> str:
        """Return the file in which a function is written."""
        first_entry = next(self._decode_value_table(function.files_at), None)
        if first_entry is None:
            return ""
        _offset, file_number = first_entry
        return self._file_name(function.unit + file_number)

    def lines_of(self, function: GoFunction) -> Iterator[tuple[int, str, int]]:
        """Yield the address, file and line wherever the line changes."""
        files = [*self._decode_value_table(function.files_at)]
        if not files:
            return

        index = 0
        for offset, line in self._decode_value_table(function.lines_at):
            # Advance to the file that applies at this offset: inlined code has other files.
            while index + 1 < len(files) and files[index + 1][0] <= offset:
                index += 1
            if offset < function.size and line > 0:
                file = self._file_name(function.unit + files[index][1])
                yield function.address + offset, file, line

    def _read_header(self, at: int, code_address: int) -> None:
        count, _, _, *offsets = _HEADER.unpack_from(self._content, at)
        self._names_at, self._units_at, self._files_at, self._values_at, self._functions_at = (
            at + offset for offset in offsets
        )
        table = self._content[self._functions_at : self._functions_at + _ENTRY.size * (count + 1)]
        self._entries: list[tuple[int, int]] = [*_ENTRY.iter_unpack(table)]
        self._code_address = code_address

    def _require_padding(self) -> None:
        """Check the code's address: the linker puts `int3` before most functions."""
        preceding_bytes_at = [
            self._image.offset_of(self._code_address + code_offset - 1)
            for code_offset, _ in self._entries[1:]
        ]
        padded = sum(
            offset is not None and self._content[offset] == _PADDING
            for offset in preceding_bytes_at
        )
        if 2 * padded < len(preceding_bytes_at):
            raise NoLinesError("has a table of lines that does not fit its code")

    def _find_code_address(self, header_at: int) -> int | None:
        """Return the address at which the code starts; None if there is no header here.

        The address is in the `moduledata` that refers to the header.
        """
        header_address = self._image.address_of(header_at)
        if header_address is None or header_at + _HEADER.size > len(self._content):
            return None
        _, _, _, names_at, _, _, _, functions_at = _HEADER.unpack_from(self._content, header_at)
        for moduledata in self._pointers_to(header_address):
            if self._read_word(moduledata + _MODULE_NAMES_AT) == header_address + names_at:
                code_address = self._read_word(moduledata + _MODULE_CODE_ADDRESS_AT)
                first_code_offset, _ = _ENTRY.unpack_from(self._content, header_at + functions_at)
                first_function_address = self._read_word(moduledata + _MODULE_FIRST_ADDRESS_AT)
                if first_function_address == code_address + first_code_offset:
                    return code_address
        return None

    def _pointers_to(self, address: int) -> Iterator[int]:
        """Yield the addresses of all words that point to an address."""
        yield from (
            pointer_address
            for pointer_address, value in self._relocated.items()
            if value == address
        )
        for match in re.finditer(re.escape(_WORD.pack(address)), self._content):
            if (pointer_address := self._image.address_of(match.start())) is not None:
                yield pointer_address

    def _read_word(self, address: int) -> int:
        if address in self._relocated:
            return self._relocated[address]
        offset = self._image.offset_of(address)
        return 0 if offset is None else _WORD.unpack_from(self._content, offset)[0]

    def _decode_value_table(self, at: int) -> Iterator[tuple[int, int]]:
        """Yield (offset in the function's code, value from there on) for the value table at `at`.

        A table alternates between changes of the value and lengths of code, both as varints. The
        value starts at -1. Changes are zigzag-encoded: their lowest bit is the sign. A change of 0
        ends the table, unless it is the first. If `at` is 0, the function has no such table.
        """
        if at == 0:
            return

        numbers = self._varints(self._values_at + at)
        offset = 0
        value = -1
        while True:
            change = next(numbers)
            if change == 0 and offset > 0:
                return
            value += ~(change >> 1) if change & 1 else change >> 1
            yield offset, value
            length = next(numbers)
            if not length:
                return
            offset += length

    def _varints(self, start: int) -> Iterator[int]:
        number = shift = 0
        for byte in memoryview(self._content)[start:]:
            number |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                yield number
                number = shift = 0

    def _read_file_name(self, index: int) -> str:
        (at,) = struct.unpack_from("<I", self._content, self._units_at + 4 * index)
        return "" if at == _NO_FILE else self._string(self._files_at + at)

    def _string(self, at: int) -> str:
        return self._content[at : self._content.index(b"\0", at)].decode(errors="replace")
