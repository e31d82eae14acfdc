"""Tells whether this machine's distribution has a program, so that no release is needed."""

from functools import cache

from splitbrain.core.errors import SetupError
from splitbrain.releases.build_tool import run_tool


@cache
def is_packaged(package: str) -> bool:
    """Return whether a Debian package is installed, or apt can install it."""
    try:
        return "\nVersion: " in run_tool(("apt-cache", "show", package), missing="")
    except SetupError:
        return False
