"""Lets programs that drop groups run where there is only one user.

A user namespace with a single user and group refuses setgroups(2), and sshd exits when that fails.
There are no groups to drop, so the call may as well succeed.

A seccomp filter achieves that: it skips the system call, and returns error number 0.
"""

import ctypes
import platform
import struct

from splitbrain.cluster.agent.tool import errors_as, require_success
from splitbrain.core.errors import SetupError

_PR_SET_SECCOMP = 22
_SECCOMP_MODE_FILTER = 2
_LOAD_WORD = 0x20
_JUMP_IF_EQUAL = 0x15
_RETURN = 0x06
_ALLOW = 0x7FFF0000
_ERRNO_0 = 0x00050000
# Offsets in struct seccomp_data.
_NUMBER_AT = 0
_ARCHITECTURE_AT = 4
_ADVICE = "apt-get install uidmap, and see `splitbrain doctor`"
# For each machine: its audit architecture, and the number of setgroups.
MACHINES = {
    "x86_64": (0xC000003E, 116),
    "aarch64": (0xC00000B7, 159),
    "riscv64": (0xC00000F3, 159),
    "ppc64le": (0xC0000015, 81),
    "s390x": (0x80000016, 206),
}


class _Program(ctypes.Structure):
    """struct sock_fprog."""

    _fields_ = (("length", ctypes.c_ushort), ("filter", ctypes.c_void_p))


def ignore_setgroups() -> None:
    """Make setgroups(2) a successful no-op, for this thread and everything it starts from now on.

    The thread must be root of its user namespace. Raises: SetupError when the kernel refuses.
    """
    machine = platform.machine()
    if machine not in MACHINES:
        message = f"without root, embedded hosts on {machine} need several users"
        raise SetupError(message, advice=_ADVICE)
    instructions = filter_program(*MACHINES[machine])
    buffer = ctypes.create_string_buffer(instructions, len(instructions))
    # Each instruction has 8 bytes.
    program = _Program(len(instructions) // 8, ctypes.cast(buffer, ctypes.c_void_p))
    libc = ctypes.CDLL(None, use_errno=True)
    with errors_as(SetupError, "the kernel refuses a filter for sshd", advice=_ADVICE):
        require_success(
            libc.prctl(_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, ctypes.byref(program), 0, 0)
        )


def filter_program(architecture: int, setgroups: int) -> bytes:
    """Return the filter as classic BPF: only this architecture's setgroups is replaced."""
    # Each is: operation, instructions to skip if equal, instructions to skip if not, operand.
    instructions = (
        (_LOAD_WORD, 0, 0, _ARCHITECTURE_AT),
        (_JUMP_IF_EQUAL, 0, 2, architecture),
        (_LOAD_WORD, 0, 0, _NUMBER_AT),
        (_JUMP_IF_EQUAL, 1, 0, setgroups),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, _ERRNO_0),
    )
    return b"".join(struct.pack("=HBBI", *item) for item in instructions)
