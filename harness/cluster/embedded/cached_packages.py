"""Programs of Debian packages that were unpacked into the user's cache, for lack of root.

Inside a user namespace they are mounted over /usr, where they and their libraries expect each
other. The machine's own /usr remains visible at another path, so that hosts can mount their overlay
over it: the kernel limits how deeply overlays may be stacked.
"""

import os
import re
from pathlib import Path

from splitbrain.cluster.agent.tool import errors_as
from splitbrain.cluster.mounts import BIND, RECURSIVE, mount
from splitbrain.core.errors import SetupError

_MS_RDONLY = 1
_MS_NOSUID = 2
_MS_NODEV = 4


def folder() -> Path:
    """Return where `install_packages.sh` unpacks packages; it adds `.complete` when done."""
    cache = os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache"
    return Path(cache) / "splitbrain" / "packages" / "system"


def exist() -> bool:
    """Return whether the cache holds completely unpacked packages."""
    return (folder() / ".complete").is_file() and (folder() / "usr").is_dir()


def names() -> frozenset[str]:
    """Return the packages that were requested, without their dependencies."""
    if not exist():
        return frozenset()
    return frozenset((folder() / ".complete").read_text(encoding="utf-8").split())


def layers() -> str | None:
    """Return the lower layers of a host's /usr, in overlay's option syntax; None if not mounted."""
    if not (exist() and (_machine() / "bin").is_dir()):
        return None
    return _layers()


def show() -> None:
    """Mount the cached packages over /usr, for this process and its children.

    The process must be root of a user namespace and have its own mount namespace.
    """
    if not exist():
        return
    _machine().mkdir(exist_ok=True)
    flags = _MS_RDONLY | _MS_NOSUID | _MS_NODEV
    message = f"the packages of {folder()} cannot be mounted over /usr"
    with errors_as(SetupError, message, advice="see `splitbrain doctor`"):
        mount("/usr", _machine(), BIND | RECURSIVE)
        mount("overlay", "/usr", flags, "overlay", f"userxattr,lowerdir={_layers()}")


def _layers() -> str:
    return f"{_escape_for_overlay(folder() / 'usr')}:{_escape_for_overlay(_machine())}"


def _machine() -> Path:
    """Return where the machine's own /usr is mounted; an empty folder outside a user namespace."""
    return folder() / "machine"


def _escape_for_overlay(path: Path) -> str:
    """Return a path escaped for overlay's options."""
    return re.sub(r"([\\:,])", r"\\\1", str(path))
