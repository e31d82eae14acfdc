"""Skews the wall clock of programs that read it without libc, through the vDSO; x86-64 only.

The *skew file* says how far clocks are to be shifted (see faults/clock.py). Programs that use libc
read it through the *preload*, the library built from clock_preload.c.

The vDSO is a small library that the kernel maps into every program; Go programs and statically
linked ones call its clock functions directly. In a running program, each of these functions is
patched to jump to a replacement (vdso_clock.c), which reads the skew file as the preload does. The
patch lasts until the program ends. Its children inherit it, but it does not survive an exec.

The *view* is a small struct in the program's memory, which each replacement gets as an argument. It
holds the address at which the skew file is mapped.
"""

from __future__ import annotations

import mmap
import os
import struct
from pathlib import Path
from typing import NamedTuple

from . import paths
from .ptrace import tracing
from .ptrace.debug_files import read_section
from .ptrace.tracee import Tracee

MACHINE = "x86_64"
LIBRARY = Path(__file__).parent.parent / "vdso_clock.so"
_REPLACEMENTS = {
    "__vdso_clock_gettime": "skewed_clock_gettime",
    "__vdso_gettimeofday": "skewed_gettimeofday",
    "__vdso_time": "skewed_time",
}
# mov rdx, the view; mov rax, the function; jmp rax
_JUMP = struct.Struct("<2sQ2sQ2s")
_JUMP_OPCODES = (b"\x48\xba", b"\x48\xb8", b"\xff\xe0")
_SYSCALL_INSTRUCTION = b"\x0f\x05"
# The numbers of system calls.
_OPEN = 2
_CLOSE = 3
_MMAP = 9
_READ_EXECUTE = mmap.PROT_READ | mmap.PROT_EXEC
_READ_WRITE = mmap.PROT_READ | mmap.PROT_WRITE
_ANONYMOUS = mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS

# The layout of the scratch memory that is allocated in the program. It begins with the view, so
# both have the same address. Its end serves as a stack.
_VIEW_OFFSET = 0
_READINGS_OFFSET = 64
_FILE_NAME_OFFSET = 128
_SCRATCH_BYTES = 16384

# ELF: a symbol, and the header's byte that tells 32 bits from 64.
_SYMBOL = struct.Struct("<IBBHQQ")
_CLASS = 4
_64_BITS = 2


class Reading(NamedTuple):
    """What a program sees when it reads the clock: the real time, and the offset from it."""

    real_ns: int
    offset_ns: int


def skew(pid: int) -> Reading | None:
    """Make a program's clock use the skew file, and return what the program reads then.

    Returns None for a program that uses the file through the preload. That is checked while the
    program is stopped, since it may just be about to map it.

    Raises: OSError, TimeoutError or ValueError with the reason when that is not possible.
    """
    if os.uname().machine != MACHINE:
        message = f"without libc clocks are skewed on {MACHINE} alone, not on {os.uname().machine}"
        raise ValueError(message)
    # A process can have only one tracer, so `lent` makes the node's tracer detach meanwhile.
    with tracing.lent(), Tracee(pid) as tracee:
        vdso = _Vdso(tracee)
        # In a pod, the patch may be that of an earlier run, with another skew file.
        is_patched = vdso.view() is not None and str(LIBRARY) in mapped_files(pid)
        if not is_patched:
            if str(paths.SKEW) in mapped_files(pid):
                return None
            vdso.replace()
        return vdso.read()


def mapped_files(pid: int) -> set[str]:
    """Return the files that are mapped into a program."""
    return {line[line.index("/") :] for line in _maps(pid) if "/" in line}


class _Vdso:
    def __init__(self, tracee: Tracee) -> None:
        self._tracee = tracee
        self._base, size = _find_mapping(tracee.pid, "[vdso]")
        self._image = tracee.read(self._base, size)
        if self._image[_CLASS] != _64_BITS:
            message = f"the process {tracee.pid} has 32 bits, and clocks are skewed in 64 alone"
            raise ValueError(message)
        self._functions = _functions(self._image)

    def view(self) -> int | None:
        """Return the view's address in the program's memory; None if its vDSO is not patched."""
        position = self._functions["__vdso_clock_gettime"]
        load_view, view, load_function, _, jump = _JUMP.unpack_from(self._image, position)
        return view if (load_view, load_function, jump) == _JUMP_OPCODES else None

    def replace(self) -> None:
        """Patch its clock functions to jump to the replacements."""
        # No thread may be in the code that is overwritten. The program is then made to map memory
        # and files itself, through a `syscall` instruction that its vDSO contains.
        self._tracee.leave(self._base, len(self._image))
        syscall_at = self._base + self._image.index(_SYSCALL_INSTRUCTION)
        system_call = self._tracee.system_call
        scratch = system_call(syscall_at, _MMAP, 0, _SCRATCH_BYTES, _READ_WRITE, _ANONYMOUS, -1, 0)

        def map_file(path: Path, size: int, access: int, flags: int) -> int:
            self._tracee.write(scratch + _FILE_NAME_OFFSET, f"{path}\0".encode())
            descriptor = system_call(syscall_at, _OPEN, scratch + _FILE_NAME_OFFSET, 0)
            try:
                return system_call(syscall_at, _MMAP, 0, size, access, flags, descriptor, 0)
            finally:
                system_call(syscall_at, _CLOSE, descriptor)

        library = LIBRARY.read_bytes()
        library_address = map_file(LIBRARY, len(library), _READ_EXECUTE, mmap.MAP_PRIVATE)
        skew_address = map_file(paths.SKEW, mmap.PAGESIZE, mmap.PROT_READ, mmap.MAP_SHARED)
        # The second field of `struct view` is `given_up`, the sequence number of an unfinished
        # write for which the program has stopped waiting. -1 means that there is none.
        self._tracee.write(scratch + _VIEW_OFFSET, struct.pack("<qq", skew_address, -1))
        functions = _functions(library)
        for vdso_name, name in _REPLACEMENTS.items():
            load_view, load_function, jump = _JUMP_OPCODES
            patch = _JUMP.pack(
                load_view,
                scratch + _VIEW_OFFSET,
                load_function,
                library_address + functions[name],
                jump,
            )
            self._tracee.write(self._base + self._functions[vdso_name], patch)
        self._image = self._tracee.read(self._base, len(self._image))

    def read(self) -> Reading:
        """Make the program read the real clock and its patched one, which proves the skew."""
        scratch = self.view()  # the scratch memory begins with the view
        assert scratch is not None
        library, _ = _find_mapping(self._tracee.pid, str(LIBRARY))
        ask_clock = library + _functions(LIBRARY.read_bytes())["ask_clock"]
        clock_gettime = self._base + self._functions["__vdso_clock_gettime"]
        self._tracee.call(
            ask_clock, scratch + _SCRATCH_BYTES, clock_gettime, scratch + _READINGS_OFFSET
        )

        # `ask_clock` has stored two timespecs: the real time, and the time that the program sees.
        fields = struct.unpack("<qqqq", self._tracee.read(scratch + _READINGS_OFFSET, 32))
        real_ns, shown_ns = (s * 1_000_000_000 + ns for s, ns in (fields[:2], fields[2:]))
        return Reading(real_ns=real_ns, offset_ns=shown_ns - real_ns)


def _maps(pid: int) -> list[str]:
    return Path(f"/proc/{pid}/maps").read_text(encoding="utf-8", errors="replace").splitlines()


def _find_mapping(pid: int, name: str) -> tuple[int, int]:
    """Return where the first part of a file is mapped in a program's memory, and its size.

    Raises: ValueError when it is not mapped.
    """
    for line in _maps(pid):
        if line.endswith(f" {name}"):
            first, last = (int(end, 16) for end in line.split()[0].split("-"))
            return first, last - first
    raise ValueError(f"the process {pid} has no {name}")


def _functions(image: bytes) -> dict[str, int]:
    """Return the address of each dynamic symbol of a 64-bit ELF library, by its name."""
    names = read_section(image, b".dynstr")
    return {
        names[name_at : names.index(0, name_at)].decode(): address
        for name_at, _, _, _, address, _ in _SYMBOL.iter_unpack(read_section(image, b".dynsym"))
    }
