"""The processor for which releases are fetched and the box is built. Hosts always run Linux."""

import os
import platform
import sys

from splitbrain.core.errors import UsageError

VARIABLE = "SPLITBRAIN_ARCH"
ARCHITECTURES = ("x86_64", "aarch64")
_OTHER_NAMES = {"amd64": "x86_64", "arm64": "aarch64"}


def architecture() -> str:
    """Return the hosts' processor as `uname -m` of Linux names it; by default this machine's.

    Raises: UsageError if the variable names another one than x86-64 or 64-bit ARM.
    """
    chosen = os.environ.get(VARIABLE)
    name = _linux_name(chosen) if chosen else own_architecture()
    if chosen and name not in ARCHITECTURES:
        raise UsageError(f"{VARIABLE} must be x86_64 or aarch64, not {chosen!r}")
    return name


def own_architecture() -> str:
    """Return this machine's processor, also to a Python for Intel that runs on Apple Silicon."""
    if platform.system() == "Darwin" and "ARM64" in platform.version():
        return "aarch64"
    return _linux_name(platform.machine())


def is_native() -> bool:
    """Return whether programs for the hosts also run on this machine."""
    return sys.platform == "linux" and architecture() == own_architecture()


def _linux_name(name: str) -> str:
    return _OTHER_NAMES.get(name.lower(), name)
