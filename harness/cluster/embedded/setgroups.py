"""Lets programs that drop groups run where there is only one user.

A user namespace with a single user and group refuses setgroups(2), and sshd exits when that fails.
There are no groups to drop, so the call may as well succeed.

A seccomp filter achieves that: it skips the system call, and returns error number 0.
"""

import ctypes
import platform

from splitbrain.cluster.agent.files.seccomp import make_filter
from splitbrain.cluster.agent.tool import errors_as, require_success
from splitbrain.core.errors import SetupError

_PR_SET_SECCOMP = 22
_SECCOMP_MODE_FILTER = 2
_ERRNO_0 = 0x00050000
_ADVICE = "apt-get install uidmap, and see `splitbrain doctor`"
# For each machine: its audit architecture, and the number of setgroups.
MACHINES = {
    "x86_64": (0xC000003E, 116),
    "aarch64": (0xC00000B7, 159),
    "riscv64": (0xC00000F3, 159),
    "ppc64le": (0xC0000015, 81),
    "s390x": (0x80000016, 206),
}


def ignore_setgroups() -> None:
    """Make setgroups(2) a successful no-op, for this thread and everything it starts from now on.

    The thread must be root of its user namespace. Raises: SetupError when the kernel refuses.
    """
    machine = platform.machine()
    if machine not in MACHINES:
        message = f"without root, embedded hosts on {machine} need several users"
        raise SetupError(message, advice=_ADVICE)
    architecture, setgroups = MACHINES[machine]
    program = make_filter(architecture, [setgroups], _ERRNO_0)
    libc = ctypes.CDLL(None, use_errno=True)
    with errors_as(SetupError, "the kernel refuses a filter for sshd", advice=_ADVICE):
        require_success(
            libc.prctl(_PR_SET_SECCOMP, _SECCOMP_MODE_FILTER, ctypes.byref(program), 0, 0)
        )
