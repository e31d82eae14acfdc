"""The places that are read from programs, compared with what other readers of DWARF say."""

import io
import os
import shutil
import subprocess
from pathlib import Path

import pytest
from compiled_programs import compiled, line_of, split_off_debug
from elftools.elf.elffile import ELFFile

from splitbrain.analysis.symbols.image import Image
from splitbrain.analysis.symbols.line_program import sequences
from splitbrain.analysis.symbols.native_functions import plain_name
from splitbrain.analysis.symbols.program import (
    LIMIT_BYTES,
    RemoteFile,
    cached_program,
    read_program,
)
from splitbrain.cluster.clock_libraries import C_STANDARD
from splitbrain.core.places import Function, Program, describe_place
from splitbrain.releases.go_toolchain import find_go

NEEDS_CXX = pytest.mark.skipif(shutil.which("c++") is None, reason="needs a C++ compiler")

pytestmark = pytest.mark.linux


def read(file: Path) -> Program:
    return read_program("own", file.read_bytes())


def lines_by_binutils(file: Path, program: Program) -> tuple[list[str], list[str]]:
    """Return file and line of each place: as it was read, and by the DWARF of a file."""
    content = file.read_bytes()
    image = Image(ELFFile(io.BytesIO(content)), content)
    addresses = [hex(image.address_of(offset)) for offset, _ in program.places()]
    told = subprocess.run(["addr2line", "-se", file, *addresses], capture_output=True, check=True)
    ours = [name.partition(" in ")[0] for _, name in program.places()]
    return ours, [line.split()[0] for line in told.stdout.decode().splitlines()]


@pytest.mark.thorough
@pytest.mark.parametrize("flags", [("-gdwarf-4", "-no-pie"), ("-gdwarf-5", "-pie")])
def test_the_lines_of_c_are_where_binutils_have_them(tmp_path, flags):
    file = compiled(tmp_path, "-O0", *flags)
    ours, theirs = lines_by_binutils(file, read(file))
    assert ours == theirs
    assert f"counter.c:{line_of('the race')}" in ours


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(
    "flags",
    [("-gdwarf-3", "-O0"), ("-gdwarf-5", "-ffunction-sections"), ("-g", "-gno-as-loc-support")],
)
def test_line_tables_have_the_rows_that_pyelftools_decodes(tmp_path, flags):
    dwarf = ELFFile(io.BytesIO(compiled(tmp_path, *flags).read_bytes())).get_dwarf_info()
    table = dwarf.line_program_for_CU(next(dwarf.iter_CUs()))
    expected = [[]]
    for state in filter(None, (entry.state for entry in table.get_entries())):
        if state.end_sequence:
            expected.append([])
        else:
            expected[-1].append((state.address, state.file, state.line, state.is_stmt))
    assert expected[0]
    assert [*sequences(table), []] == expected


@pytest.mark.thorough
@NEEDS_CXX
@pytest.mark.parametrize("linked", ["other", "_ZN4core9panicking5panic17h0123456789abcdefE"])
def test_a_class_with_a_method_main_is_no_crate_even_beside_code_in_rust(tmp_path, linked):
    (tmp_path / "own.cc").write_text(
        "struct Script { void main(); }; void Script::main() {}\n"
        "namespace store { void commit() {} }\n"
        f'extern "C" void {linked}() {{}}\n'
        "int main() {}\n"
    )
    subprocess.run(["c++", "-std=gnu++23", "own.cc"], cwd=tmp_path, check=True)
    assert "store::commit" in dict(read(tmp_path / "a.out").places()).values()


@pytest.mark.thorough
def test_inlined_lines_keep_their_function_and_libraries_have_no_places(tmp_path):
    program = read(compiled(tmp_path, "-g"))
    assert f"counter.c:{line_of('the race')} in add" in dict(program.places()).values()
    names = {function.name for function in program.functions}
    assert names == {"add", "work", "report", "never_called", "main"}
    assert program.lack is None


@pytest.mark.thorough
def test_a_function_that_the_linker_dropped_has_no_place_in_other_code(tmp_path):
    source = tmp_path / "dropped.c"
    body = "".join(f"    sink = {number};\n" for number in range(2000))
    source.write_text(f"volatile int sink;\nvoid dropped(void) {{\n{body}}}\nint main(void) {{}}\n")
    flags = ("-g", "-ffunction-sections", "-Wl,--gc-sections")
    lines = {
        line
        for it in read(compiled(tmp_path, *flags, source=source)).functions
        for line in it.lines
    }
    assert lines == {line_of("int main", source)}


@pytest.mark.thorough
@NEEDS_CXX
def test_of_two_copies_of_an_inline_function_only_the_linked_one_has_places(tmp_path):
    """The linker points the lines of both to it, though their instructions may differ."""
    bodies = {"kept": ["movl $1, %eax"], "dropped": ["nop"] * 5}  # five bytes each
    for name, instructions in bodies.items():
        lines = "".join(f'    asm volatile("{it}");\n' for it in instructions)
        caller = "main" if name == "kept" else "other"
        text = f"inline void both() {{\n{lines}}}\nint {caller}() {{ both(); return 0; }}\n"
        (tmp_path / f"{name}.cc").write_text(text)
    subprocess.run(["c++", "-std=gnu++23", "-g", "kept.cc", "dropped.cc"], cwd=tmp_path, check=True)
    functions = [it for it in read(tmp_path / "a.out").functions if it.name == "both"]
    assert [Path(function.file).name for function in functions] == ["kept.cc"]


@pytest.mark.slow("other cases in CI take nearly all its branches")
@NEEDS_CXX
def test_a_closure_in_a_function_of_the_library_is_named_after_its_author(tmp_path):
    lines = ["#include <thread>", "volatile int sink;", "int main() {", "std::thread([] {"]
    (tmp_path / "own.cc").write_text("\n".join([*lines, "sink = 1;", "}).join();", "}"]))
    subprocess.run(
        ["c++", "-std=gnu++23", "-O2", "-g", "-pthread", "own.cc"], cwd=tmp_path, check=True
    )
    assert "own.cc:5 in main" in dict(read(tmp_path / "a.out").places()).values()


def test_assembly_has_no_places_since_a_line_may_begin_inside_an_instruction(tmp_path):
    source = tmp_path / "prefixed.s"
    body = "main:\n.byte 0xf0\nincl (%rsi)\nret\n"
    source.write_text(f".globl main\n.type main, @function\n{body}.size main, .-main\n")
    program = read(compiled(tmp_path, "-g", "-Wl,-znoexecstack", source=source))
    assert [name for _, name in program.places()] == ["main"]


@pytest.mark.thorough
def test_without_lines_functions_are_the_places_and_the_program_says_what_it_lacks(tmp_path):
    program = read(compiled(tmp_path))
    assert {name for _, name in program.places()} >= {"main", "work", "never_called"}
    assert "_start" not in dict(program.places()).values()
    assert "build it with -g" in program.lack
    stripped = read(compiled(tmp_path, "-s"))
    assert (stripped.functions, "is stripped" in stripped.lack) == ((), True)


@pytest.mark.thorough
@pytest.mark.parametrize(
    "folder", ["gcc/libgcc", "gcc/libstdc++-v3/src", "glibc-2.17/csu", "llvm/compiler-rt/lib"]
)
def test_lines_of_the_compilers_runtime_are_not_taken_for_those_of_the_program(tmp_path, folder):
    runtime = tmp_path / folder
    runtime.mkdir(parents=True)
    (runtime / "divide.c").write_text("int __divide(int a, int b) { return a / b; }")
    (tmp_path / "own.c").write_text("int main(void) { return 0; }")
    subprocess.run(["cc", C_STANDARD, "-g", "-c", "divide.c"], cwd=runtime, check=True)
    subprocess.run(["cc", C_STANDARD, "own.c", runtime / "divide.o"], cwd=tmp_path, check=True)
    program = read(tmp_path / "a.out")
    assert [name for _, name in program.places()] == ["main"]
    assert "build it with -g" in program.lack


@pytest.mark.thorough
def test_sections_compressed_with_zstd_have_the_same_places(tmp_path):
    whole = compiled(tmp_path, "-g")
    subprocess.run(["objcopy", "--compress-debug-sections=zstd", whole, tmp_path / "z"], check=True)
    assert read(tmp_path / "z") == read(whole)


@pytest.mark.thorough
def test_the_unused_first_header_of_a_section_may_hold_anything(tmp_path):
    file = compiled(tmp_path, "-g")
    content = bytearray(file.read_bytes())
    first = ELFFile(io.BytesIO(content))["e_shoff"]
    content[first + 4], content[first + 40] = 6, 208  # a dynamic section with a link to nowhere
    assert read_program("own", bytes(content)) == read(file)


@pytest.mark.thorough
def test_damaged_debug_information_leaves_the_symbols(tmp_path):
    file = compiled(tmp_path, "-g")
    (tmp_path / "junk").write_bytes(b"junk" * 9)
    subprocess.run(["objcopy", f"--update-section=.debug_info={tmp_path}/junk", file], check=True)
    assert read(file).offsets_at("work")
    assert "source lines that cannot be read" in read(file).lack


@pytest.mark.thorough
def test_separate_debug_information_is_used_only_if_it_is_of_this_build(tmp_path):
    file = compiled(tmp_path, "-g")
    whole = read(file)
    debug = split_off_debug(file).read_bytes()
    assert read_program("own", file.read_bytes(), debug=debug) == whole
    assert "is missing" in read(file).lack
    other = read_program("own", file.read_bytes(), debug=debug + b"x")
    assert (other.functions, "another build" in other.lack) == ((), True)


ENGINE_WITHOUT_SERVER = """package main

var readDuringFlush, cacheFilledLate, checkThenWrite, logSwitchedLate bool

func main() {
    store := open("data")
    go store.flushWhenFull()
    store.put("key", "old")
    store.compareAndSet("key", store.get("key"), "new")
    store.log.sync()
}
"""
"""Most of the engine's size, and of the time to compile it, is that of `net/http`."""


@pytest.mark.thorough
@pytest.mark.parametrize(
    "mode",
    ["exe", pytest.param("pie", marks=pytest.mark.slow("CI has the same program without PIE"))],
)
def test_a_stripped_go_program_has_the_lines_of_its_own_code(tmp_path, repository, mode):
    sources = shutil.copytree(repository / "benchmarks/blind/engine", tmp_path / "engine")
    (sources / "main.go").write_text(ENGINE_WITHOUT_SERVER)
    go, whole = find_go(), tmp_path / "whole"
    command = [go, "build", "-buildvcs=false", f"-buildmode={mode}", "-o", whole]
    command.append("-ldflags=-compressdwarf=false")
    environment = os.environ | {"CGO_ENABLED": "0"}
    subprocess.run(command, cwd=sources, env=environment, check=True)
    subprocess.run(["strip", "-o", tmp_path / "stripped", whole], check=True)
    program = read(tmp_path / "stripped")
    assert {Path(it.file).name for it in program.functions} == {"main.go", "store.go", "files.go"}
    assert program.offsets_at("Store.flush")
    assert program == read(whole)
    content = whole.read_bytes()
    image = Image(ELFFile(io.BytesIO(content)), content)
    dwarf = image.elf.get_dwarf_info()
    units = (it for it in dwarf.iter_CUs() if it.get_top_DIE().get_full_path().endswith("main"))
    entries = (entry for unit in units for entry in dwarf.line_program_for_CU(unit).get_entries())
    lines = {entry.state.address: entry.state.line for entry in entries if entry.state}
    for function in program.functions:
        assert tuple(lines[image.address_of(at)] for at in function.offsets) == function.lines


SERVER_IN_GO = """package server

import "os"

//go:noinline
func Serve() { os.Stdout.WriteString("serving") }
"""


@pytest.mark.thorough
@pytest.mark.parametrize(("functions", "is_wrapper"), [(0, True), (2, True), (20, False)])
def test_a_go_program_that_only_starts_a_module_has_its_lines(tmp_path, functions, is_wrapper):
    """A program with code of its own merely uses that module, as a library."""
    names = [f"step{number}" for number in range(functions)]
    steps = "".join(f"//go:noinline\nfunc {name}() {{ server.Serve() }}\n" for name in names)
    calls = "; ".join(f"{name}()" for name in names) or "server.Serve()"
    module = "example.org/server"
    (tmp_path / "server").mkdir()
    (tmp_path / "server/go.mod").write_text(f"module {module}\n")
    (tmp_path / "server/server.go").write_text(SERVER_IN_GO)
    (tmp_path / "go.mod").write_text(
        f"module example.com/build\nrequire {module} v0.0.0\nreplace {module} => ./server\n"
    )
    (tmp_path / "main.go").write_text(
        f'package main\nimport "{module}"\n{steps}func main() {{ {calls} }}\n'
    )
    command = [find_go(), "build", "-buildvcs=false", "-ldflags=-s", "-o", "program"]
    subprocess.run(command, cwd=tmp_path, env=os.environ | {"CGO_ENABLED": "0"}, check=True)
    files = {Path(it.file).name for it in read(tmp_path / "program").functions}
    assert files == ({"main.go", "server.go"} if is_wrapper else {"main.go"})


@pytest.mark.parametrize("content", [b"", b"#!/bin/sh\n", b"\x7fELF" + bytes(200)])
def test_a_file_that_cannot_be_read_has_no_places(content):
    program = read_program("own", content)
    assert (program.functions, program.lack.startswith("cannot be read")) == ((), True)


@pytest.mark.thorough
def test_a_program_is_fetched_once_and_a_huge_one_never(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    content = compiled(tmp_path, "-g").read_bytes()
    first = cached_program("own", RemoteFile("ab12", len(content), lambda: content))
    assert first.functions
    assert cached_program("own", RemoteFile("ab12", len(content), pytest.fail)) == first
    assert (
        "larger than"
        in cached_program("own", RemoteFile("cd34", LIMIT_BYTES + 1, pytest.fail)).lack
    )
    assert cached_program("own", RemoteFile("ab12", 0, bytes), ["lua"]) != first


@pytest.mark.parametrize(
    ("symbol", "name"),
    [
        ("flush.constprop.0", "flush"),
        ("_ZN2db5Store5flushEi", "db::Store::flush"),
        ("_ZN2db3putIiEEvT_", "db::put"),
        ("_ZN12_GLOBAL__N_15flushEv", "flush"),
        ("_ZN2db5Store5flush17h0123456789abcdefE", "db::Store::flush"),
        ("_RNvMNtCs8kTM8mIcGIG_2kv5storeINtB2_3LoghE6commit", "kv::store::Log::commit"),
        ("_RNvMs_Cs8kTM8mIcGIG_2kvNtB4_3Log6commit.llvm.123", "kv::Log::commit"),
        ("_RINvCs8kTM8mIcGIG_2kv5applyFEhE", "kv::apply"),
        ("_RNCNvCs8kTM8mIcGIG_2kv4main0", "kv::main::{{closure}}"),
        ("_RNvXCs8kTM8mIcGIG_2kvThhENtB2_3Run3run", "<(u8, u8) as kv::Run>::run"),
        ("_Znot a name", "_Znot a name"),
    ],
)
def test_functions_are_named_as_in_their_source(symbol, name):
    assert plain_name(symbol) == name


@pytest.mark.parametrize(
    ("pattern", "offsets"),
    [
        ("store.go:141", [20, 30]),
        ("engine/store.go:140", [10]),
        ("store.go:141 in flush", [20, 30]),
        ("store.go:141 in Store.flush", [20, 30]),
        ("store.go:141 in compact", []),
        ("store.go:142", []),
        ("tore.go:141", []),
        ("store.go", [10, 20, 30]),
        ("engine/*", [10, 20, 30]),
        ("flush", [10, 20, 30]),
        ("lush", []),
        ("Store.*", [10, 20, 30]),
        ("*", [10, 20, 30]),
    ],
)
def test_a_place_is_named_by_line_file_or_function(pattern, offsets):
    function = Function("Store.flush", "/src/engine/store.go", 99, (140, 141, 141), (10, 20, 30))
    assert [*function.offsets_at(pattern)] == offsets


def test_places_read_as_parts_of_a_sentence():
    assert describe_place("store.go:141 in flush") == "at store.go:141, in flush"
    assert describe_place("before send") == "before send"
