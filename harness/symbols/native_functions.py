"""Finds the system's own functions in a program in C, C++ or Rust, by its symbols and DWARF.

Symbols give the entry of each function, and DWARF the first instruction of each source line. An
optimised build may have no instruction of its own between an unlock and the next lock, since both
are inlined from the standard library. So each inlined atomic operation is a place too, and counts
for the own line before it.
"""

from __future__ import annotations

import bisect
import re
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import pycxxfilt

from splitbrain.core.places import Function
from splitbrain.symbols.dwarf import Row, Unit, inlined_functions, is_own_file, own_units
from splitbrain.symbols.image import Image, NoLinesError

_FOREIGN_NAME = re.compile(
    r"(?:std|boost|absl|google|fmt)::|_|(?:de)?register_tm_clones|frame_dummy|(?:je|tc|mi)_"
)
_LIBRARY_NAME = re.compile(r"<?(?:std|core|alloc)::")
_RUST_MAIN = re.compile(r"([^\W_]+)\w*::main")
_ATOMIC_FILE = re.compile(r"/(?:atomic\.rs|atomic_base\.h)$")
_RUST_HASH = re.compile(r"::h[0-9a-f]{16}.*")
_RUST_ESCAPES = {"LT": "<", "GT": ">", "RF": "&", "BP": "*", "LP": "(", "RP": ")", "C": ","}


class Symbol(NamedTuple):
    """A function of the symbol table."""

    address: int
    size: int
    name: str


def symbols_of(image: Image) -> Sequence[Symbol]:
    """Return the functions by address. Of a stripped program, these are the exported ones."""
    tables: list[Any] = [*image.elf.iter_sections("SHT_SYMTAB")]
    tables = tables or [*image.elf.iter_sections("SHT_DYNSYM")]
    by_address = {}
    for table in tables:
        for symbol in table.iter_symbols():
            is_defined = symbol["st_size"] and symbol["st_shndx"] != "SHN_UNDEF"
            if (
                is_defined
                and symbol["st_info"]["type"] == "STT_FUNC"
                and ".cold" not in symbol.name
            ):
                address = symbol["st_value"]
                by_address[address] = Symbol(address, symbol["st_size"], plain_name(symbol.name))
    return sorted(by_address.values())


def _own_by_name(symbols: Sequence[Symbol]) -> Sequence[Symbol]:
    """Guess the own functions without their files.

    In Rust they are in the crates whose names begin like that of `main`, and elsewhere in no
    well-known library.
    """
    crates = [match[1] for symbol in symbols if (match := _RUST_MAIN.fullmatch(symbol.name))]
    if crates:
        own = re.compile(rf"<*(?:{'|'.join(crates)})(?:_\w+)?::")
        return [symbol for symbol in symbols if own.match(symbol.name)]
    return [symbol for symbol in symbols if not _FOREIGN_NAME.match(symbol.name)]


def plain_name(symbol: str) -> str:
    """Return the name of a function as its source has it, without types and compiler's suffixes."""
    if not symbol.startswith(("_Z", "_R")):
        return symbol.partition(".")[0]
    try:
        name = pycxxfilt.demangle(symbol) or symbol
    except ValueError:
        return symbol
    if _RUST_HASH.search(name):
        name = _RUST_HASH.sub("", name).replace("..", "::").replace("_$", "$")
        return re.sub(r"\$(?:u([0-9a-f]{2})|([A-Z]{1,2}))\$", _unescaped, name)
    name = name.replace("(anonymous namespace)::", "")
    while (shorter := re.sub(r"(?<=[\w:])<[^<>]*>", "", name)) != name:
        name = shorter
    name = name.partition("(")[0]
    return name if "operator" in name or name.startswith("<") else name.rpartition(" ")[2]


def _unescaped(match: re.Match[str]) -> str:
    return chr(int(match[1], 16)) if match[1] else _RUST_ESCAPES.get(match[2], match[0])


def without_lines(image: Image, symbols: Sequence[Symbol]) -> tuple[Function, ...]:
    """Return the own functions, each with its entry as the only place."""
    return tuple(
        function
        for symbol in _own_by_name(symbols)
        for function in image.functions(symbol.name, symbol.size, [(symbol.address, "", 0)])
    )


def functions_with_lines(image: Image, symbols: Sequence[Symbol]) -> tuple[Function, ...]:
    """Return the functions that have lines in own files. Raises: NoLinesError if none has.

    Own lines may also be inlined into a library's generic function, as a thread's closure is.
    """
    addresses, units = [symbol.address for symbol in symbols], own_units(image)
    rows_by_symbol: defaultdict[Symbol, list[Row]] = defaultdict(list)
    # Several units may describe an inline function, with different instructions. The linker keeps
    # the first copy, and points the lines of the others to it as well.
    first_unit: dict[Symbol, Unit] = {}
    for unit in units:
        for row in unit.rows(_ATOMIC_FILE):
            symbol = symbols[bisect.bisect(addresses, row[0]) - 1]
            is_inside = 0 <= row[0] - symbol.address < symbol.size
            if is_inside and first_unit.setdefault(symbol, unit) is unit:
                rows_by_symbol[symbol].append(row)
    source = _SourceFunctions(units, rows_by_symbol)
    functions: list[Function] = []
    for symbol, rows in rows_by_symbol.items():
        places_by_name: defaultdict[str, list[Row]] = defaultdict(list)
        for place in _places(rows):
            places_by_name[source.name_at(*place[1:], within=symbol.name)].append(place)
        for name, places in places_by_name.items():
            size = symbol.size if name == symbol.name else len(places)  # at least a byte for each
            functions += image.functions(name, size, places)
    if not functions:
        raise NoLinesError("has no source lines: build it with -g, or in Rust with debug = 1")
    return (*functions,)


class _SourceFunctions:
    """Tells to which function a line belongs. Compilers inline most that have only one caller."""

    def __init__(self, units: Sequence[Unit], rows: Mapping[Symbol, Sequence[Row]]) -> None:
        # By file and first line, the name of a function and whether it was inlined.
        starts: defaultdict[str, dict[int, tuple[str, bool]]] = defaultdict(dict)
        for symbol, ((_, file, line), *_) in rows.items():
            is_closure = "closure" in symbol.name or "operator()" in symbol.name
            if not (is_closure or _LIBRARY_NAME.match(symbol.name)):
                starts[file][line] = (symbol.name, False)
        for file, line, name in inlined_functions(units):
            starts[file][line] = (name, True)
        self._starts = {file: sorted(its.items()) for file, its in starts.items()}

    def name_at(self, file: str, line: int, *, within: str) -> str:
        starts = self._starts.get(file, [])
        index = bisect.bisect(starts, line, key=lambda start: start[0])
        name, is_inlined = starts[index - 1][1] if index else (within, False)
        if _LIBRARY_NAME.match(within):  # a closure, such as that of a thread
            return name
        return name if is_inlined and name != within.rpartition("::")[2] else within


def _places(rows: Sequence[Row]) -> Iterator[Row]:
    seen: set[tuple[str, int]] = set()
    last: tuple[str, int] | None = None
    was_atomic = False
    for address, file, line in rows:
        is_atomic = bool(_ATOMIC_FILE.search(file))
        if is_own_file(file):
            last = (file, line)
            if last not in seen:
                seen.add(last)
                yield address, *last
        elif is_atomic and not was_atomic and last is not None:
            yield address, *last
        was_atomic = is_atomic
