"""Two small programs for the guest, written in machine code so that no compiler is needed."""

import struct

_ADDRESS = 0x400000
# The sizes of the ELF header and of one program header.
_HEADERS = 64 + 56
_PANIC_PORT = 0x505
"""Port of QEMU's device `pvpanic`, which stops the machine at a write."""

_BLOCK = 500
"""The emulator translates up to 512 instructions at once."""


def idle_program() -> bytes:
    """Return the program that counts time while the guest has nothing to do.

    Virtual time follows from the number of instructions. If the guest were idle, the emulator would
    skip time in another thread, and not always by the same amount. The emulator executes a block of
    instructions that do nothing as fast as a single one, so this costs next to nothing.
    """
    nop = b"\x90"
    jump = b"\xe9"
    # Jump back over the block and the five bytes of the jump itself.
    return _executable(nop * _BLOCK + jump + struct.pack("<i", -_BLOCK - 5))


def stop_program() -> bytes:
    """Return the program that stops the whole machine, so that its state can be saved."""
    return _executable(
        b"\xbf" + struct.pack("<I", _PANIC_PORT)  # mov edi, port
        + b"\xbe\x01\x00\x00\x00"  # mov esi, 1
        + b"\xba\x01\x00\x00\x00"  # mov edx, 1
        + b"\xb8\xad\x00\x00\x00\x0f\x05"  # ioperm(port, 1, 1)
        + b"\x66\xba" + struct.pack("<H", _PANIC_PORT)  # mov dx, port
        + b"\xb0\x01\xee"  # mov al, 1; out dx, al
        + b"\x31\xff\xb8\x3c\x00\x00\x00\x0f\x05"  # exit(0)
    )  # fmt: skip


def _executable(code: bytes) -> bytes:
    """Return an ELF file for x86-64 with one segment, which begins with the first instruction."""
    size = _HEADERS + len(code)
    entry = _ADDRESS + _HEADERS
    identity = b"\x7fELF\x02\x01\x01".ljust(16, b"\0")
    # An executable (2) for x86-64 (62), with one program header at offset 64 and no sections.
    header = identity + struct.pack("<HHIQQQIHHHHHH", 2, 62, 1, entry, 64, 0, 0, 64, 56, 1, 0, 0, 0)
    # Load (1) the whole file, readable and executable (5).
    segment = struct.pack("<IIQQQQQQ", 1, 5, 0, _ADDRESS, _ADDRESS, size, size, 4096)
    return header + segment + code
