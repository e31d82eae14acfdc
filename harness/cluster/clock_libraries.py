"""Compiles the libraries for skewed clocks and for stacks of crashes, once, into the cache.

    clock_preload   skews the wall clock of a program; loaded by LD_PRELOAD
    vdso_clock      does so for programs that read the clock without libc, such as those in Go
    emulator_clock  replaces the clock that QEMU itself reads, so that emulated runs repeat exactly
    crash_stack     logs the stack of a program that dies of a signal; loaded by LD_PRELOAD

Their C sources are in this package. The name of each cached file has a hash of all sources and
compiler arguments, so a change to either leads to a new compilation.
"""

import functools
import hashlib
import platform
import shutil
import subprocess
import tempfile
from collections.abc import Iterable, Mapping
from importlib import resources
from pathlib import Path

import platformdirs

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.agent.vdso import MACHINE
from splitbrain.cluster.programs import first_error, run_tool
from splitbrain.core.errors import SetupError

_SOURCES = (
    "skewed_clock.h",
    "clock_preload.c",
    "preload_children.h",
    "vdso_clock.c",
    "emulator_clock.c",
    "crash_stack.c",
)
C_STANDARD = "-std=gnu2x"
"""C23, by the name that compilers before GCC 14 know too. Users compile these libraries with their
distribution's compiler, so the sources use only as much of C23 as GCC 11 has."""
_LIBRARY_FLAGS = (C_STANDARD, "-O2", "-shared", "-fPIC", "-fvisibility=hidden", "-Wl,-z,defs")
_VERSION_SCRIPT = "clock_preload.map"
_FREESTANDING_FLAGS = ("-ffreestanding", "-fno-stack-protector", "-mgeneral-regs-only", "-nostdlib")
"""For code that is mapped into running programs, where it can rely on no libc."""
# The compiler arguments of the libraries that hosts get, by name. `vdso_clock` supports only the
# processor architecture `MACHINE`, which is x86-64.
_HOST_LIBRARY_ARGUMENTS = {
    "clock_preload": (
        *_LIBRARY_FLAGS,
        "clock_preload.c",
        f"-Wl,--version-script={_VERSION_SCRIPT}",
        "-ldl",
        "-lpthread",
    ),
    **(
        {"vdso_clock": (*_LIBRARY_FLAGS, *_FREESTANDING_FLAGS, "vdso_clock.c")}
        if platform.machine() == MACHINE
        else {}
    ),
}
_EMULATOR_LIBRARY = "emulator_clock"
_CRASH_LIBRARY = "crash_stack"
_COMPILER_ARGUMENTS = {
    **_HOST_LIBRARY_ARGUMENTS,
    _EMULATOR_LIBRARY: (*_LIBRARY_FLAGS, "emulator_clock.c"),
    _CRASH_LIBRARY: (*_LIBRARY_FLAGS, "-U_FORTIFY_SOURCE", "crash_stack.c", "-ldl"),
}
_COMPILE_LIMIT_S = 60.0
ADVICE = "apt-get install gcc libc6-dev"


def compiler() -> str | None:
    """Return the path of the C compiler, or None."""
    return shutil.which("cc") or shutil.which("gcc") or shutil.which("clang")


def clock_libraries() -> Mapping[str, bytes]:
    """Return the hosts' libraries by file name; errors are those of `compiled_libraries`."""
    return {name: path.read_bytes() for name, path in compiled_libraries().items()}


@functools.cache
def crash_library() -> Mapping[str, bytes]:
    """Return the library that logs the stack of a crash, by file name; nothing if there is none."""
    if platform.system() != "Linux":
        return {}
    try:
        compiled = compiled_libraries((_CRASH_LIBRARY,))
    except SetupError:  # runs work without it, and reports say when a crash has no frames
        return {}
    return {name: path.read_bytes() for name, path in compiled.items()}


def emulator_clock() -> Path:
    """Return the library with which QEMU runs; errors are those of `compiled_libraries`."""
    return compiled_libraries((_EMULATOR_LIBRARY,))[f"{_EMULATOR_LIBRARY}.so"]


def compiled_libraries(names: Iterable[str] = tuple(_HOST_LIBRARY_ARGUMENTS)) -> Mapping[str, Path]:
    """Return the file of each library; they are compiled once for each version of the source.

    Raises: SetupError when there is no compiler, or compiling fails.
    """
    package = resources.files("splitbrain.cluster")
    sources = {name: (package / name).read_bytes() for name in _SOURCES}
    source_hash = hashlib.sha256(repr((sources, _COMPILER_ARGUMENTS)).encode()).hexdigest()[:16]
    folder = platformdirs.user_cache_path("splitbrain") / "clock_libraries"
    return {
        f"{name}.so": _compile_if_missing(sources, name, folder / f"{name}-{source_hash}.so")
        for name in names
    }


def _compile_if_missing(sources: Mapping[str, bytes], name: str, library_path: Path) -> Path:
    with errors_as(SetupError, f"the clock libraries cannot be kept in {library_path.parent}"):
        if not library_path.is_file():
            library_path.parent.mkdir(parents=True, exist_ok=True)
            _compile(sources, name, library_path)
        return library_path


def _compile(sources: Mapping[str, bytes], name: str, library_path: Path) -> None:
    program = compiler()
    if program is None:
        raise SetupError("there is no C compiler for the clock libraries", advice=ADVICE)
    with tempfile.TemporaryDirectory(dir=library_path.parent, prefix="making-") as temporary:
        folder = Path(temporary)
        for source, text in sources.items():
            (folder / source).write_bytes(text)
        # Declare to the linker the symbol version that `.symver` directives in the source use.
        (folder / _VERSION_SCRIPT).write_text("GLIBC_2.3.2 {};\n")
        fresh = folder / library_path.name
        try:
            command = (program, "-o", str(fresh), *_COMPILER_ARGUMENTS[name])
            done = run_tool(command, folder=folder, limit_s=_COMPILE_LIMIT_S)
        except subprocess.TimeoutExpired as error:
            raise SetupError(f"compiling {name} took more than {_COMPILE_LIMIT_S:g} s") from error
        if done.returncode != 0:
            raise SetupError(f"{name} cannot be compiled: {first_error(done)}", advice=ADVICE)
        fresh.replace(library_path)  # atomic, so that no other process sees half a library
