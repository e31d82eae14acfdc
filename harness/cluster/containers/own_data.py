"""Keeps a run away from the user's own data: containers write to copies of mounted folders."""

from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from splitbrain.cluster.containers.engine import Volume
from splitbrain.cluster.programs import run_program, run_tool
from splitbrain.core.errors import UsageError

COPIES = ".copies"
"""The name of the folder of a run that has the copies."""
LIMIT_MB = 2048
_COPY_LIMIT_S = 600.0
_KERNEL_FOLDERS = ("/dev", "/proc", "/sys")


class _BindMount(NamedTuple):
    """An entry of a Compose file that mounts a path of this machine."""

    settings: dict[str, Any]
    path_key: str
    """The key under which `settings` has the path."""
    path: Path
    """That path, with links resolved."""


def mount_copies(content: Mapping[str, Any], folder: Path) -> None:
    """Copy writable mounts into `folder`, and change the Compose `content` to use the copies.

    Raises: UsageError if that is too much, SetupError if it cannot be copied.
    """
    mounts = [mount for mount in _find_bind_mounts(content) if _is_data(mount.path)]
    writable = {mount.path for mount in mounts if not mount.settings.get("read_only")}
    folder.mkdir(mode=0o700)
    # Copy only the outermost writable paths. All mounts within one, even read-only ones, then use
    # the same copy, so that containers still see each other's writes.
    outermost = sorted(path for path in writable if writable.isdisjoint(path.parents))
    for number, source in enumerate(outermost):
        copy = folder / str(number)
        _copy(source, copy)
        for mount in mounts:
            if mount.path.is_relative_to(source):
                mount.settings[mount.path_key] = str(copy / mount.path.relative_to(source))


def _find_bind_mounts(content: Mapping[str, Any]) -> Iterator[_BindMount]:
    """Yield the bind mounts of services, and the named volumes that are bind mounts."""
    for service in content["services"].values():
        for mount in service.get("volumes") or ():
            if mount["type"] == "bind":
                yield _BindMount(mount, "source", Path(mount["source"]).resolve())
    for volume in (content.get("volumes") or {}).values():
        options = (volume or {}).get("driver_opts") or {}
        if "bind" in options.get("o", ""):
            yield _BindMount(options, "device", Path(options["device"]).resolve())


def outlives_run(volume: Volume) -> bool:
    """Return whether a volume of the run only leads to other storage, such as an NFS share."""
    options = volume.options or {}
    if volume.driver != "local":
        return True
    if "device" not in options or options.get("type") == "tmpfs":
        return False
    # A volume that `mount_copies` has redirected to a copy is removed with the run.
    return COPIES not in Path(options["device"]).parts


def is_data_folder(path: str) -> bool:
    """Return whether a path of this machine is a folder, outside /dev, /proc and /sys."""
    return Path(path).is_absolute() and Path(path).is_dir() and _is_data(Path(path))


def _is_data(path: Path) -> bool:
    is_special = path.exists() and not (path.is_dir() or path.is_file())  # such as a socket
    return not is_special and not any(map(path.is_relative_to, _KERNEL_FOLDERS))


def _copy(source: Path, copy: Path) -> None:
    if not source.exists():  # the engine would create it
        copy.mkdir()
        return
    size_mb = int(run_tool(("du", "-smx", str(source))).stdout.split()[0])
    if size_mb > LIMIT_MB or copy.is_relative_to(source):
        message = f"containers can write to {source}, and its {size_mb} MB are too much to copy"
        raise UsageError(message, advice="mount it with `:ro`, or use a named volume")
    run_program(("cp", "-ax", "--reflink=auto", str(source), str(copy)), limit_s=_COPY_LIMIT_S)
