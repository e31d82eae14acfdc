"""Reads source lines from DWARF, and only for the system's own files: all would take minutes."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence
from functools import cache
from typing import Any

from splitbrain.symbols.image import Image, NoLinesError

LINES_LIMIT_BYTES = 4 * 1024 * 1024
"""Of the line tables of own code. Reading takes a few seconds for each MiB."""
NAMES_LIMIT_BYTES = 4 * 1024 * 1024
"""With larger descriptions of functions and types, inlined code is named after its caller."""

_FOREIGN_FILE = re.compile(
    r"^/(?:usr/(?:include|lib|local/include)|rustc|rust/deps)/|/\.?cargo/(?:registry|git)/"
    r"|/(?:rustlib|sysroot|include/c\+\+|_?deps|vendor|third[_-]?party|external)/|\.pb\.(?:cc|h)$"
    r"|\.(?:[sS]|asm)$"  # a line of assembly may begin after a prefix, inside an instruction
)
_SCOPES = ("DW_TAG_namespace", "DW_TAG_class_type", "DW_TAG_structure_type")

Row = tuple[int, str, int]
"""An address, and its file and line."""


@cache
def is_own_file(path: str) -> bool:
    """Return whether a source file is not of a compiler, a package manager or a bundled library."""
    return not _FOREIGN_FILE.search(path)


class Unit:
    """A compilation unit. described: as pyelftools has it. folder: where it was compiled."""

    def __init__(self, described: Any, table: Any, folder: str) -> None:  # noqa: ANN401
        self.described, self.table = described, table
        first = 0 if table["version"] >= 5 else 1  # from which files and folders are counted
        folders = [""] * first + [_text(name) for name in table["include_directory"]]
        self.files = {
            number: _joined(folder, folders[entry.dir_index], _text(entry.name))
            for number, entry in enumerate(table["file_entry"], first)
        }

    def rows(self, wholly: re.Pattern[str]) -> Iterator[Row]:
        """Yield where statements begin, and all rows of the files that match a pattern."""
        start: int | None = None
        for state in filter(None, (entry.state for entry in self.table.get_entries())):
            start = state.address if start is None else start
            file = self.files.get(state.file)
            if state.end_sequence:
                start = None
            # A function that the linker has dropped begins at 0, and may reach into real code.
            elif start and file and state.line and (state.is_stmt or wholly.search(file)):
                yield state.address, file, state.line


def own_units(image: Image) -> Sequence[Unit]:
    """Return the compilation units of own files. Raises: NoLinesError if they are too large."""
    if not image.elf.has_dwarf_info(strict=True):
        return ()
    dwarf: Any = image.elf.get_dwarf_info(relocate_dwarf_sections=False, follow_links=False)
    units = []
    for unit in dwarf.iter_CUs():
        top = unit.get_top_DIE()
        folder, name = (_text(_value(top, key) or b"") for key in ("DW_AT_comp_dir", "DW_AT_name"))
        if is_own_file(_joined(folder, name)) and (table := dwarf.line_program_for_CU(unit)):
            units.append(Unit(unit, table, folder))
    if sum(unit.table["unit_length"] for unit in units) > LINES_LIMIT_BYTES:
        raise NoLinesError(f"has more than {LINES_LIMIT_BYTES >> 20} MiB of line tables")
    return units


def inlined_functions(units: Sequence[Unit]) -> Iterator[tuple[str, int, str]]:
    """Yield file, first line and name of the functions that were inlined somewhere."""
    if sum(unit.described["unit_length"] for unit in units) > NAMES_LIMIT_BYTES:
        return
    for unit in units:
        entries = [*unit.described.get_top_DIE().iter_children()]
        while entries:
            entry = entries.pop()
            if entry.tag in _SCOPES:
                entries += entry.iter_children()
            elif entry.tag == "DW_TAG_subprogram" and "DW_AT_inline" in entry.attributes:
                name, line = _value(entry, "DW_AT_name"), _value(entry, "DW_AT_decl_line")
                file = unit.files.get(_value(entry, "DW_AT_decl_file"))
                if name and line and file and not name.startswith((b"{", b"operator()")):
                    yield file, line, _text(name).partition("<")[0]


def _value(entry: Any, attribute: str) -> Any:  # noqa: ANN401
    """Return an attribute of an entry, or of the declaration that it defines; None without one."""
    if attribute in entry.attributes:
        return entry.attributes[attribute].value
    if "DW_AT_specification" in entry.attributes:
        return _value(entry.get_DIE_from_attribute("DW_AT_specification"), attribute)
    return None


def _joined(*parts: str) -> str:
    return posixpath.normpath(posixpath.join(*parts))


def _text(name: bytes) -> str:
    return name.decode(errors="replace")
