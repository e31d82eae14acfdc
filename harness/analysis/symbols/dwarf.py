"""Reads source lines from DWARF, and only for the chosen packages: all would take minutes.

DWARF is the debug information of programs in C, C++ and Rust. For each compilation unit it has a
line table, which maps addresses to source lines, and a tree of entries (DIEs), which describe
functions and types. A package is a crate, a bundled library, or `OWN_PACKAGE`: the project's own
code.
"""

import posixpath
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from elftools.elf.elffile import ELFFile

from splitbrain.analysis.symbols.image import NoLinesError
from splitbrain.analysis.symbols.line_program import sequences
from splitbrain.analysis.symbols.source_files import SourceFiles
from splitbrain.core.places import OWN_PACKAGE

LINES_LIMIT_BYTES = 4 * 1024 * 1024
"""The limit on the total size of the line tables that are read."""
NAMES_LIMIT_BYTES = 4 * 1024 * 1024
"""The limit on the total size of the DIEs that are read for the names of inlined functions. In
packages beyond it, inlined code is named after its caller."""
NO_LINES = "has no source lines: build it with -g, or in Rust with debug = 1"

_FOLDER = re.compile(rb"/[ -~]{8,}(?=\0)")
"""Matches an absolute path that ends with a null byte, in the raw bytes of a section."""
_SCOPES = ("DW_TAG_namespace", "DW_TAG_class_type", "DW_TAG_structure_type")

Row = tuple[int, str, int]
"""An address, and its file and line."""


class Unit:
    """A compilation unit, with the paths of its source files by number.

    described: the `CompileUnit` of pyelftools. table: its line table. folder: the directory in
    which it was compiled.
    """

    def __init__(self, described: Any, table: Any, folder: str) -> None:  # noqa: ANN401
        self.described = described
        self.table = table

        # DWARF 5 numbers files and folders from 0, and earlier versions from 1.
        first = 0 if table["version"] >= 5 else 1
        folders = [""] * first + [_text(name) for name in table["include_directory"]]
        self.files = {
            number: _join_path(folder, folders[entry.dir_index], _text(entry.name))
            for number, entry in enumerate(table["file_entry"], first)
        }

    def rows(self, wholly: re.Pattern[str]) -> Iterator[Row]:
        """Yield the rows at which a statement begins, and all rows of files that match `wholly`."""
        unfiltered_files = {file for file in self.files.values() if wholly.search(file)}
        for rows in sequences(self.table):
            # Code that the linker has dropped begins at address 0, and its later addresses may
            # overlap those of real code.
            if rows[0][0] == 0:
                continue
            for address, number, line, is_statement in rows:
                file = self.files.get(number)
                if file and line and (is_statement or file in unfiltered_files):
                    yield address, file, line


class Dwarf:
    """The compilation units of a program, by package. Raises: NoLinesError if it has none."""

    def __init__(self, elf: ELFFile) -> None:
        if not elf.has_dwarf_info(strict=True):
            raise NoLinesError(NO_LINES)
        self._dwarf: Any = elf.get_dwarf_info(relocate_dwarf_sections=False, follow_links=False)
        units = [(unit, _read_main_file(unit)) for unit in self._dwarf.iter_CUs()]
        self.package_of = SourceFiles(path for _, path in units).package_of
        self._units: defaultdict[str | None, list[Any]] = defaultdict(list)
        for unit, path in units:
            self._units[self.package_of(path)].append(unit)

    def compiled_dependencies(self) -> Sequence[str]:
        """Return the dependencies that have compilation units, without `OWN_PACKAGE` ("")."""
        return [package for package in self._units if package]

    def dependencies(self) -> set[str]:
        """Return all dependencies of the program.

        A dependency with only generic code has no compilation unit, but other units name its
        folder.
        """
        sections = filter(None, (self._dwarf.debug_line_sec, self._dwarf.debug_line_str_sec))
        folders = {
            name for section in sections for name in _FOLDER.findall(section.stream.getvalue())
        }
        packages = (self.package_of(f"{_text(folder)}/") for folder in folders)
        return {*self.compiled_dependencies(), *filter(None, packages)}

    def units_of(self, packages: Sequence[str]) -> Mapping[str, Sequence[Unit]]:
        """Return the compilation units of the project's own code and of these packages.

        A package is skipped if its line tables would take the total beyond `LINES_LIMIT_BYTES`.
        Raises: NoLinesError if the project's own code alone exceeds that limit.
        """
        units_by_package = {}
        remaining_bytes = LINES_LIMIT_BYTES
        for package in (OWN_PACKAGE, *packages):
            units = [
                Unit(unit, table, _read_unit_attribute(unit, "DW_AT_comp_dir"))
                for unit in self._units.get(package, ())
                if (table := self._dwarf.line_program_for_CU(unit))
            ]
            if (size := sum(unit.table["unit_length"] for unit in units)) <= remaining_bytes:
                units_by_package[package] = units
                remaining_bytes -= size
            elif package == OWN_PACKAGE:
                raise NoLinesError(f"has more than {LINES_LIMIT_BYTES >> 20} MiB of line tables")
        return units_by_package


def inlined_functions(packages: Iterable[Sequence[Unit]]) -> Iterator[tuple[str, int, str]]:
    """Yield file, first line and name of the functions that were inlined in the packages' units."""
    remaining_bytes = NAMES_LIMIT_BYTES
    for units in packages:
        if (size := sum(unit.described["unit_length"] for unit in units)) <= remaining_bytes:
            remaining_bytes -= size
            yield from _inlined_in(units)


def _inlined_in(units: Sequence[Unit]) -> Iterator[tuple[str, int, str]]:
    for unit in units:
        entries = [*unit.described.get_top_DIE().iter_children()]
        while entries:
            entry = entries.pop()
            if entry.tag in _SCOPES:
                entries += entry.iter_children()
            elif entry.tag == "DW_TAG_subprogram" and "DW_AT_inline" in entry.attributes:
                name = _read_attribute(entry, "DW_AT_name")
                line = _read_attribute(entry, "DW_AT_decl_line")
                file = unit.files.get(_read_attribute(entry, "DW_AT_decl_file"))
                # Skip Rust's closures and C++'s lambdas, and cut generic arguments off the name.
                if name and line and file and not name.startswith((b"{", b"operator()")):
                    yield file, line, _text(name).partition("<")[0]


def _read_main_file(unit: Any) -> str:  # noqa: ANN401
    """Return the path of the source file from which a unit was compiled."""
    folder = _read_unit_attribute(unit, "DW_AT_comp_dir")
    return _join_path(folder, _read_unit_attribute(unit, "DW_AT_name"))


def _read_unit_attribute(unit: Any, attribute: str) -> str:  # noqa: ANN401
    return _text(_read_attribute(unit.get_top_DIE(), attribute) or b"")


def _read_attribute(entry: Any, attribute: str) -> Any:  # noqa: ANN401
    """Return an attribute of an entry, or of the declaration that it defines; None without one."""
    if attribute in entry.attributes:
        return entry.attributes[attribute].value
    if "DW_AT_specification" in entry.attributes:
        return _read_attribute(entry.get_DIE_from_attribute("DW_AT_specification"), attribute)
    return None


def _join_path(*parts: str) -> str:
    return posixpath.normpath(posixpath.join(*parts))


def _text(name: bytes) -> str:
    return name.decode(errors="replace")
