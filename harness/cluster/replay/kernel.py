"""Fetches the kernel of the emulated machine: Debian's for clouds, which has few drivers."""

import logging
import re
import shutil
from pathlib import Path

import platformdirs

from splitbrain.cluster.programs import first_error, run_tool, try_tool
from splitbrain.core.errors import SetupError

progress = logging.getLogger("splitbrain.progress")

KERNEL = "linux-image-cloud-amd64"
_COMPLETE = "complete"
_LIMIT_S = 60.0
_DOWNLOAD_LIMIT_S = 600.0


def is_available() -> bool:
    """Return whether the cache has the kernel, or apt knows it."""
    return (_folder() / _COMPLETE).exists() or _package() is not None


def ensure_kernel() -> tuple[Path, Path]:
    """Return the kernel and the directory of its modules. Raises: SetupError if there is none."""
    root = _folder()
    if not (root / _COMPLETE).exists():
        shutil.rmtree(root, ignore_errors=True)
        _download(root)
        _prepare_modules(root)
        (root / _COMPLETE).touch()
    return next(root.glob("boot/vmlinuz-*")), next(root.glob("lib/modules/*"))


def _folder() -> Path:
    return platformdirs.user_cache_path("splitbrain") / "replay" / "kernel"


def _package() -> str | None:
    """Return the name of the package with the current version."""
    done = try_tool(("apt-cache", "depends", KERNEL), limit_s=_LIMIT_S)
    match = done and re.search(r"Depends: (linux-image-\S+)", done.stdout)
    return match[1] if match else None


def _download(root: Path) -> None:
    name = _package()
    if name is None:
        raise SetupError(f"apt knows no package {KERNEL}", advice="apt-get update")
    progress.info("fetching the kernel %s, about 30 MB", name)
    root.mkdir(parents=True)
    done = run_tool(("apt-get", "download", "-qq", name), folder=root, limit_s=_DOWNLOAD_LIMIT_S)
    package = next(root.glob("*.deb"), None)
    if package is None:
        message = f"the package {name} cannot be downloaded: {first_error(done)}"
        raise SetupError(message, advice="apt-get update")
    run_tool(("dpkg-deb", "-x", str(package), str(root)), limit_s=_LIMIT_S)
    package.unlink()


def _prepare_modules(root: Path) -> None:
    """Write the list of the modules' dependencies."""
    if not (root / "lib").exists():  # from Debian 13 on they are below usr
        (root / "lib").symlink_to("usr/lib")
    modules = next(root.glob("lib/modules/*"), None)
    if modules is None or not any(root.glob("boot/vmlinuz-*")):
        message = f"the package of {KERNEL} lacks the kernel or its modules"
        raise SetupError(message, advice="use Debian 12 or 13, or --cluster embedded")
    done = try_tool(("depmod", "-b", str(root), modules.name), limit_s=_LIMIT_S)
    if done is None or done.returncode != 0:
        message = "depmod cannot list the modules of the emulated machine's kernel"
        raise SetupError(message, advice="see `splitbrain doctor --cluster replay`")
