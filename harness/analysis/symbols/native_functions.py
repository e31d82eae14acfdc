"""Finds the places of a program in C, C++ or Rust: the addresses at which threads can be paused.

Only the project's own code (`OWN_PACKAGE`) and some of its dependencies get places. `packages_in`
learns from the machine code which dependencies sync files or take locks, and `choose` picks among
those, and adds the ones that the user has `named`. An `Image` is the executable file.

`symbols_of` lists the functions. If the program has DWARF debug information, `with_lines` makes the
first instruction of each source line a place. Otherwise `without_lines` has only function entries.

A *symbol* is a function in the machine code, and may contain several inlined source functions.
DWARF has a line table for each compilation *unit*, whose *rows* are (address, file, line).

An optimised build may have no instruction of the project between an unlock and the next lock, since
both are inlined from the standard library. So each inlined atomic operation is a place too, and is
attributed to the last line of chosen code before it.
"""

import bisect
import re
import struct
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any

import pycxxfilt
from elftools.elf.elffile import ELFFile

from splitbrain.analysis.symbols.dependencies import Package, choose, packages_in
from splitbrain.analysis.symbols.dwarf import NO_LINES, Dwarf, Row, Unit, inlined_functions
from splitbrain.analysis.symbols.image import Image, NoLinesError, Symbol
from splitbrain.analysis.symbols.rust_names import demangle_v0
from splitbrain.analysis.symbols.source_files import STANDARD_CRATES
from splitbrain.core.places import OWN_PACKAGE, Function, Program

# Functions of well-known C and C++ libraries, of the C runtime, and of memory allocators.
_FOREIGN_NAME = re.compile(
    r"(?:std|boost|absl|google|fmt)::|_|(?:de)?register_tm_clones|frame_dummy|(?:je|tc|mi)_"
)
# Functions of the standard library of Rust or C++, into which the project's code may be inlined.
_LIBRARY_NAME = re.compile(r"<?(?:std|core|alloc)::")
# Captures "foo" in "foo_server::main".
_RUST_MAIN = re.compile(r"([^\W_]+)\w*::main")
# Captures "foo" in "foo::run" and in "<&mut foo::Log as Write>::flush".
_CRATE = re.compile(r"(?:<|&|mut |dyn )*(\w+)::")
_ATOMIC_FILE = re.compile(r"/(?:atomic\.rs|atomic_base\.h)$")
_RUST_HASH = re.compile(r"::h[0-9a-f]{16}.*")
_RUST_ESCAPES = {"LT": "<", "GT": ">", "RF": "&", "BP": "*", "LP": "(", "RP": ")", "C": ","}
_RUST_SYMBOL = re.compile(r"_R|_ZN.*17h[0-9a-f]{16}E")
_TEMPLATE_ARGUMENTS = re.compile(r"<(?<=[\w:]<)[^<>]*>")
"""Matches the innermost template arguments, such as `<int>` in `a<b<int>>`. The lookbehind follows
the `<`, because a pattern that begins with a fixed character is searched much faster."""
_SYMBOL = struct.Struct("<IBxHQQ")
"""The layout of `Elf64_Sym`. Symbols are unpacked here because pyelftools would take most of a
minute to parse those of a large server."""
_TYPE_BITS = 0xF
_FUNCTION = 2


def symbols_of(elf: ELFFile) -> Sequence[Symbol]:
    """Return the functions by address. Of a stripped program, these are the exported ones."""
    tables: list[Any] = [*elf.iter_sections("SHT_SYMTAB")]
    tables = tables or [*elf.iter_sections("SHT_DYNSYM")]
    by_address = {}
    for table in tables:
        names = table.stringtable.data()
        for start, info, section, address, size in _SYMBOL.iter_unpack(table.data()):
            # Section 0 means that the symbol is only imported.
            if size and section and info & _TYPE_BITS == _FUNCTION:
                name = names[start : names.index(0, start)].decode(errors="replace")
                # A ".cold" symbol is a rarely used part of a function, not an entry.
                if ".cold" not in name:
                    by_address[address] = (size, name)
    return [
        Symbol(address, size, plain_name(name), is_rust=bool(_RUST_SYMBOL.match(name)))
        for address, (size, name) in sorted(by_address.items())
    ]


def _guess_project_symbols(symbols: Sequence[Symbol]) -> Sequence[Symbol]:
    """Guess from their names which functions are the project's own.

    In a Rust program with `foo_server::main`, they are those of the crates `foo` and `foo_*`. In
    other languages, they are all functions that belong to no well-known library.
    """
    in_rust = (symbol.name for symbol in symbols if symbol.is_rust)  # a class may have a `main` too
    crates = [match[1] for name in in_rust if (match := _RUST_MAIN.fullmatch(name))]
    if crates:
        project_prefix = re.compile(rf"<*(?:{'|'.join(crates)})(?:_\w+)?::")
        return [symbol for symbol in symbols if project_prefix.match(symbol.name)]
    return [symbol for symbol in symbols if not _FOREIGN_NAME.match(symbol.name)]


def plain_name(symbol: str) -> str:
    """Return the name of a function as its source has it, without types and compiler's suffixes."""
    # A name in C is not mangled, but may have a suffix such as ".isra.0".
    if not symbol.startswith("_Z"):
        return demangle_v0(symbol) or symbol.partition(".")[0]
    try:
        name = pycxxfilt.demangle(symbol) or symbol
    except ValueError:
        return symbol

    # Rust's legacy mangling appends a hash, and escapes punctuation as in "$LT$".
    if _RUST_HASH.search(name):
        name = _RUST_HASH.sub("", name).replace("..", "::").replace("_$", "$")
        return re.sub(r"\$(?:u([0-9a-f]{2})|([A-Z]{1,2}))\$", _unescape, name)

    # Remove template arguments, parameters and the return type. The latter ends at the last space,
    # except in names such as "operator new".
    name = name.replace("(anonymous namespace)::", "")
    while (shorter := _TEMPLATE_ARGUMENTS.sub("", name)) != name:
        name = shorter
    name = name.partition("(")[0]
    return name if "operator" in name else name.rpartition(" ")[2]


def _unescape(match: re.Match[str]) -> str:
    return chr(int(match[1], 16)) if match[1] else _RUST_ESCAPES.get(match[2], match[0])


def _crate(function: str) -> str | None:
    """Return the crate of a function in Rust; None for those of the standard library."""
    match = _CRATE.match(function)
    return match[1] if match and not STANDARD_CRATES.fullmatch(match[1]) else None


def _is_rust(symbols: Sequence[Symbol]) -> bool:
    return any(symbol.name.startswith("core::panicking::") for symbol in symbols)


def without_lines(
    name: str, image: Image, symbols: Sequence[Symbol], named: Sequence[str], lack: str
) -> Program:
    """Return a program in which the entry of a function is its only place.

    named: dependencies that get places in any case. lack: why there are no lines, for the user.
    """
    # Only the names of Rust functions tell to which dependency they belong.
    crates = {symbol.name: _crate(symbol.name) for symbol in symbols} if _is_rust(symbols) else {}
    package_of = crates | {symbol.name: OWN_PACKAGE for symbol in _guess_project_symbols(symbols)}
    packages = packages_in(image, symbols, package_of.get) if crates else {}
    chosen = {OWN_PACKAGE, *choose(packages, named)}
    functions = tuple(
        # The file is "" and the line 0, since both are unknown.
        Function(symbol.name, "", symbol.size, (0,), (offset,), package)
        for symbol in symbols
        if (package := package_of.get(symbol.name)) is not None and package in chosen
        if (offset := image.offset_of(symbol.address, is_code=True)) is not None
    )
    return Program(
        name,
        functions,
        lack,
        tuple(dependency for dependency in packages if dependency not in chosen),
    )


def with_lines(
    name: str, image: Image, symbols: Sequence[Symbol], named: Sequence[str], dwarf: Dwarf
) -> Program:
    """Return a program in which source lines are the places. Raises: NoLinesError."""
    packages: dict[str, Package] = {}
    if _is_rust(symbols):
        # Any crate that is neither a dependency nor in the standard library is the project's own.
        dependencies = dwarf.dependencies()
        crates = ((symbol.name, _crate(symbol.name)) for symbol in symbols)
        crate_of = {
            function: crate if crate in dependencies else OWN_PACKAGE
            for function, crate in crates
            if crate
        }
        packages |= packages_in(image, symbols, crate_of.get)

    # The calls of other dependencies are not analysed, so they get places only if they are named.
    for package in dwarf.compiled_dependencies():
        packages.setdefault(package, Package())

    units = dwarf.units_of(choose(packages, named))
    functions = _build_functions(image, symbols, units, dwarf.package_of)
    return Program(
        name,
        functions,
        left_out=tuple(dependency for dependency in packages if dependency not in units),
    )


def _build_functions(
    image: Image,
    symbols: Sequence[Symbol],
    units_by_package: Mapping[str, Sequence[Unit]],
    package_of: Callable[[str], str | None],
) -> tuple[Function, ...]:
    """Return the functions that have lines in these packages. Raises: NoLinesError if none has.

    Such lines may also be inlined into a library's generic function, as a thread's closure is.
    """
    units = [unit for package_units in units_by_package.values() for unit in package_units]
    rows_by_symbol = _group_rows_by_symbol(units, symbols)
    source = _SourceFunctions(units_by_package.values(), rows_by_symbol)

    functions: list[Function] = []
    for symbol, rows in rows_by_symbol.items():
        places_by_name: defaultdict[str, list[Row]] = defaultdict(list)
        symbol_places = _select_places(rows, lambda path: package_of(path) in units_by_package)
        for address, file, line in symbol_places:
            name = source.name_at(file, line, within=symbol.name)
            places_by_name[name].append((address, file, line))

        for name, places in places_by_name.items():
            # An inlined function has no symbol with a size, so count one byte for each place.
            is_inlined = name != symbol.name
            size = len(places) if is_inlined else symbol.size
            functions += image.functions(name, size, places, package_of)

    if not functions:
        raise NoLinesError(NO_LINES)
    return tuple(functions)


def _group_rows_by_symbol(
    units: Sequence[Unit], symbols: Sequence[Symbol]
) -> Mapping[Symbol, Sequence[Row]]:
    """Return the rows that lie in each symbol's code. The symbols are sorted by address.

    Several units may describe one inline function, with different instructions. The linker keeps
    the first copy, and points the rows of the others to it as well. So only the first unit counts.
    """
    start_addresses = [symbol.address for symbol in symbols]
    rows_by_symbol: defaultdict[Symbol, list[Row]] = defaultdict(list)
    first_unit: dict[Symbol, Unit] = {}
    for unit in sorted(units, key=lambda unit: unit.described.cu_offset):
        for row in unit.rows(_ATOMIC_FILE):
            address, _file, _line = row
            symbol = symbols[bisect.bisect(start_addresses, address) - 1]
            is_inside = symbol.address <= address < symbol.address + symbol.size
            if is_inside and first_unit.setdefault(symbol, unit) is unit:
                rows_by_symbol[symbol].append(row)
    return rows_by_symbol


class _SourceFunctions:
    """Finds the source function to which a line belongs.

    Symbols are not enough for that, since compilers inline most functions that have one caller.
    """

    def __init__(
        self, units: Iterable[Sequence[Unit]], rows: Mapping[Symbol, Sequence[Row]]
    ) -> None:
        # By file and first line, the name of a function and whether it was inlined.
        starts: defaultdict[str, dict[int, tuple[str, bool]]] = defaultdict(dict)
        for symbol, symbol_rows in rows.items():
            _address, file, line = symbol_rows[0]
            is_closure = "closure" in symbol.name or "operator()" in symbol.name
            if not (is_closure or _LIBRARY_NAME.match(symbol.name)):
                starts[file][line] = (symbol.name, False)
        for file, line, name in inlined_functions(units):
            starts[file][line] = (name, True)
        self._starts = {file: sorted(by_line.items()) for file, by_line in starts.items()}

    def name_at(self, file: str, line: int, *, within: str) -> str:
        """Return the name of a line's function. within: the symbol whose code contains the line.

        The line belongs to the last function of its file that starts at or before it. That name is
        used if the function was inlined into another one, or if the symbol is a library's.
        """
        starts = self._starts.get(file, [])
        index = bisect.bisect(starts, line, key=lambda start: start[0])
        if index == 0:
            return within

        _first_line, (name, is_inlined) = starts[index - 1]
        if _LIBRARY_NAME.match(within):  # a closure, such as that of a thread
            return name
        is_same_function = name == within.rpartition("::")[2]
        return name if is_inlined and not is_same_function else within


def _select_places(rows: Sequence[Row], is_chosen: Callable[[str], bool]) -> Iterator[Row]:
    """Yield the rows of one symbol that become places.

    These are the first row of each line in a chosen file, and the first of each series of rows of
    atomic operations. The latter gets the file and line of the chosen row before it.
    """
    seen: set[tuple[str, int]] = set()
    last_chosen_line: tuple[str, int] | None = None
    was_atomic = False
    for address, file, line in rows:
        is_atomic = bool(_ATOMIC_FILE.search(file))
        if is_chosen(file):
            last_chosen_line = (file, line)
            if last_chosen_line not in seen:
                seen.add(last_chosen_line)
                yield address, *last_chosen_line
        elif is_atomic and not was_atomic and last_chosen_line is not None:
            yield address, *last_chosen_line
        was_atomic = is_atomic
