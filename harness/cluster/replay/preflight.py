"""Reports what this machine lacks for `--cluster replay`, with the command that fixes each item."""

import contextlib
import platform
import shutil
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

import platformdirs

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.packages import QUERY, SCRIPT, missing_of, progress, run_script
from splitbrain.cluster.programs import has_program, try_tool
from splitbrain.cluster.replay import kernel
from splitbrain.cluster.replay.guest_files import PACKAGES
from splitbrain.cluster.replay.machine import QEMU
from splitbrain.core.errors import SetupError

Missing = tuple[str, str]
"""What is missing, and the command that fixes it."""

QEMU_PACKAGE = "qemu-system-x86"
ROOM_MB = 3000
"""Disk space for an image and the state of a system that is set up."""
MEMORY_MB = 2000
"""Memory for making an image."""

_QUERY_LIMIT_S = 20.0
# RUNLEVEL=1 keeps openssh-server from starting its service on installation.
_INSTALL = "RUNLEVEL=1 apt-get install --no-install-recommends"
_OTHER_MACHINE = "use a Debian machine, or --cluster embedded"


def status() -> tuple[str, Sequence[Missing]]:
    """Return OK, DEGRADED (little disk space or memory) or MISSING, with what is missing."""
    if (reason := _unsuitable()) is not None:
        return "MISSING", [(reason, _OTHER_MACHINE)]
    missing = [(f"the package {name}", f"{_INSTALL} {name}") for name in _missing_packages()]
    if not kernel.is_available():
        missing.append((f"{kernel.KERNEL} in apt's list of packages", "apt-get update"))
    scarce = _scarce()
    return "MISSING" if missing else "DEGRADED" if scarce else "OK", [*missing, *scarce]


def require_programs(say: Callable[[str], None] = progress.info) -> None:
    """Install what an emulated machine is made with. Raises: SetupError if that cannot be done."""
    if (reason := _unsuitable()) is not None:
        raise SetupError(f"--cluster replay needs {reason}", advice=_OTHER_MACHINE)
    install(_missing_packages(), say)


def install(packages: Sequence[str], say: Callable[[str], None] = progress.info) -> None:
    """Install those of the packages that are missing. Raises: SetupError if that fails.

    Embedded hosts can use packages that are merely unpacked into the user's cache. Here they must
    really be installed, because the emulated machine's disk image is built from dpkg's file lists.
    """
    if not (missing := _not_installed(packages)):
        return
    run_script(SCRIPT, ("--no-unpacking", *missing), say)
    if missing := _not_installed(packages):
        message = f"--cluster replay needs the Debian packages {', '.join(missing)}"
        raise SetupError(message, advice=f"as root: {_INSTALL} {' '.join(missing)}")


def fix(say: Callable[[str], None]) -> None:
    """Try to install what is missing. Errors are ignored: `doctor --fix` checks again later."""
    with contextlib.suppress(SetupError):
        run_script("system_packages.sh", (), say)
        require_programs(say)


def require_room(folder: Path) -> None:
    """Check that an image fits on the disk. Raises: SetupError if not."""
    if (free_mb := _free_mb(folder)) < ROOM_MB:
        message = f"an emulated machine needs {ROOM_MB} MB in {folder}, where {free_mb} MB are free"
        raise SetupError(message, advice="delete files, or set XDG_CACHE_HOME to another disk")


def _unsuitable() -> str | None:
    """Return what kind of machine is needed, if this one is of another kind."""
    if sys.platform != "linux" or platform.machine() != "x86_64":
        return "Linux on an x86-64 processor"
    if not (has_program("dpkg-query") and has_program("apt-get")):
        return "Debian packages, of which the emulated machine is made"
    if not _is_debian() and not kernel.is_available():
        return f"Debian's kernel {kernel.KERNEL}, which this distribution does not have"
    return None


def _is_debian() -> bool:
    return "ID=debian" in read_text(Path("/etc/os-release")).splitlines()


def _missing_packages() -> Sequence[str]:
    """Return the missing packages. QEMU's is not needed if its program is already available."""
    return _not_installed(PACKAGES if has_program(QEMU) else (QEMU_PACKAGE, *PACKAGES))


def _not_installed(packages: Sequence[str]) -> Sequence[str]:
    done = try_tool((*QUERY, *packages), limit_s=_QUERY_LIMIT_S) if packages else None
    return missing_of(packages, "" if done is None else done.stdout)


def _scarce() -> Sequence[Missing]:
    """Return warnings about too little disk space or memory."""
    scarce: list[Missing] = []
    cache = platformdirs.user_cache_path("splitbrain")
    if (free_mb := _free_mb(cache)) < ROOM_MB:
        what = f"disk space in {cache}: {free_mb} MB are free, and an image needs {ROOM_MB} MB"
        scarce.append((what, "delete files, or set XDG_CACHE_HOME to another disk"))
    available = read_text(Path("/proc/meminfo")).partition("MemAvailable:")[2].split(maxsplit=1)
    if available and (memory_mb := int(available[0]) // 1024) < MEMORY_MB:
        what = f"memory: {memory_mb} MB are available, and making an image needs {MEMORY_MB} MB"
        scarce.append((what, "end other programs, or use a larger machine"))
    return scarce


def _free_mb(folder: Path) -> int:
    existing = next(path for path in (folder, *folder.parents) if path.exists())
    return shutil.disk_usage(existing).free >> 20
