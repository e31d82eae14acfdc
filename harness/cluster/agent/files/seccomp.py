"""Lets another process see chosen system calls before they happen; see seccomp_unotify(2).

Unlike with ptrace, all other calls run at full speed, every descendant is covered from its first
instruction, and faults can still trace the processes.
"""

from __future__ import annotations

import contextlib
import ctypes
import fcntl
import os
import re
import struct
from collections.abc import Sequence
from typing import NamedTuple

_MACHINES = {"x86_64": (317, 0xC000003E), "aarch64": (277, 0xC00000B7)}
"""The number of the call `seccomp`, and the architecture as filters name it."""
_LEAST_KERNEL = [5, 8]
"""Since then a listener learns that its last process has ended."""
# The operation of seccomp(2), and its flags SPEC_ALLOW, NEW_LISTENER and WAIT_KILLABLE_RECV.
_SET_FILTER = 1
_KEEP_SPECULATION = 4
_NEW_LISTENER = 8
_IGNORE_SIGNALS = 32
# For the filter: BPF opcodes, offsets in `struct seccomp_data`, and verdicts.
_LOAD = 0x20
_JUMP_IF_EQUAL = 0x15
_RETURN = 0x06
_NUMBER_AT = 0
_ARCHITECTURE_AT = 4
_ALLOW = 0x7FFF0000
_NOTIFY = 0x7FC00000
# The listener's ioctls, and the flag that lets a call go on.
_RECEIVE = 0xC0502100
_SEND = 0xC0182101
_CONTINUE = 1
_NOTIFICATION = struct.Struct("=QI4xi12x6Q")
_RESPONSE = struct.Struct("=QqiI")


class Call(NamedTuple):
    """A system call that waits for `answer`."""

    id: int
    thread: int
    number: int
    arguments: list[int]


class Filter(ctypes.Structure):
    """A `struct sock_fprog`: the number of steps of a BPF program, and their code."""

    _fields_ = (("length", ctypes.c_ushort), ("code", ctypes.c_char_p))


def make_filter(architecture: int, numbers: Sequence[int], verdict: int) -> Filter:
    """Return a filter that gives these calls of one architecture a verdict, and allows others."""
    # Each step is (opcode, steps to skip if true, steps to skip if false, operand). Another
    # architecture jumps to `_ALLOW`, and each of the numbers to the verdict.
    steps = [
        (_LOAD, 0, 0, _ARCHITECTURE_AT),
        (_JUMP_IF_EQUAL, 0, len(numbers) + 1, architecture),
        (_LOAD, 0, 0, _NUMBER_AT),
        *((_JUMP_IF_EQUAL, len(numbers) - at, 0, number) for at, number in enumerate(numbers)),
        (_RETURN, 0, 0, _ALLOW),
        (_RETURN, 0, 0, verdict),
    ]
    return Filter(len(steps), b"".join(struct.pack("HBBI", *step) for step in steps))


def is_supported() -> bool:
    """Return whether this kernel is new enough, and its processor a known one."""
    system = os.uname()
    kernel = [*map(int, re.findall(r"\d+", system.release)[:2])]
    return system.machine in _MACHINES and kernel >= _LEAST_KERNEL


def listen_to(numbers: Sequence[int]) -> int | None:
    """Make these calls of this process and its descendants wait; return the listener's descriptor.

    None if the kernel refuses, as in some containers.
    """
    seccomp, architecture = _MACHINES[os.uname().machine]
    program = ctypes.byref(make_filter(architecture, numbers, _NOTIFY))
    for optional in (_IGNORE_SIGNALS, 0):  # the first needs Linux 5.19
        flags = _KEEP_SPECULATION | _NEW_LISTENER | optional
        listener: int = ctypes.CDLL(None).syscall(seccomp, _SET_FILTER, flags, program)
        if listener >= 0:
            return listener
    return None


def receive(listener: int) -> Call | None:
    """Return the next call; None if a signal has ended it meanwhile."""
    buffer = bytearray(_NOTIFICATION.size)
    try:
        fcntl.ioctl(listener, _RECEIVE, buffer)
    except (FileNotFoundError, InterruptedError):
        return None
    call_id, thread, number, *arguments = _NOTIFICATION.unpack(buffer)
    return Call(call_id, thread, number, arguments)


def answer(listener: int, call: Call, error: int = 0) -> None:
    """Let a call go on, or fail with an errno."""
    with contextlib.suppress(FileNotFoundError):  # its thread was killed
        fcntl.ioctl(listener, _SEND, _RESPONSE.pack(call.id, 0, -error, 0 if error else _CONTINUE))
