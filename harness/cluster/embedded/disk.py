"""A separate disk for each embedded host, which loses unsynced data when its power is cut.

It is an ext4 image in memory, mounted by a loop device that the kernel frees with the mount.
Written data that was not synced is only in the page cache. Shutting the file system down without
flushing its log discards it, as a power cut does (EXT4_GOING_FLAGS_NOLOGFLUSH of Linux).
"""

import contextlib
import ctypes
import fcntl
import os
import secrets
import struct
from dataclasses import dataclass
from pathlib import Path

from splitbrain.cluster.agent.paths import read_text
from splitbrain.cluster.agent.tool import errors_as, require_success, wait_until
from splitbrain.cluster.embedded.user_namespace import is_inside
from splitbrain.cluster.programs import first_error, has_program, run_tool, search_path
from splitbrain.core.errors import HarnessError, SetupError
from splitbrain.core.host import Host

IMAGE = "disk.img"
SIZE_MB = 1024
DETACH_LIMIT_S = 10.0
# The folders of logs and traces. They are stored outside the image, so that a power cut does not
# destroy the evidence of the run.
KEPT = ("var/log/splitbrain", "var/lib/splitbrain/trace")
_CANARY = "/var/lib/splitbrain/canary"
# The ioctl EXT4_IOC_SHUTDOWN, and its flag.
_SHUTDOWN = 0x8004587D
_NO_LOG_FLUSH = 2
_MKFS = (
    *("mkfs.ext4", "-q", "-F", "-m", "0", "-J", "size=16"),
    *("-E", "lazy_itable_init=1,lazy_journal_init=1,nodiscard"),
)
_MKFS_ADVICE = "apt-get install e2fsprogs"
_libc = ctypes.CDLL(None, use_errno=True)


def disk_reason() -> str | None:
    """Return why hosts cannot have their own disks here, or None when they can."""
    # `is_inside` means in a user namespace, whose root user cannot mount such a disk.
    if os.geteuid() != 0 or is_inside():
        return "a disk that can lose data needs the machine's root: run it as root"
    if not has_program(_MKFS[0]):
        return f"there is no program mkfs.ext4; {_MKFS_ADVICE}"
    if not Path("/dev/loop-control").exists():
        return "the machine has no loop devices; modprobe loop"
    if "ext4" not in read_text(Path("/proc/filesystems")).split():
        return "the kernel does not know ext4; modprobe ext4"
    return None


def options_for(kind: str) -> dict[str, str]:
    """Return the options that give hosts their own disks, if a kind of fault cuts the power."""
    return {"disk": "ext4"} if kind in ("power", "file-power") and disk_reason() is None else {}


def prepare_disk(folder: Path) -> None:
    """Create the image of a host's disk, and the folders that are stored outside it."""
    image = folder / IMAGE
    with image.open("wb") as file:
        file.truncate(SIZE_MB * 2**20)
    (folder / "disk").mkdir()
    for name in KEPT:
        (folder / "kept" / name).mkdir(parents=True)
    environment = {**os.environ, "PATH": search_path()}
    done = run_tool((*_MKFS, str(image)), environment=environment)
    if done.returncode != 0:
        raise SetupError(f"the disk {image} cannot be created: {first_error(done)}")


@dataclass(frozen=True, slots=True)
class HeldDisk:
    """The disk of a running host, held open so that the host's death does not flush it.

    Unmounting the disk, or an overlay on it, would write out the unsynced data. Two open
    descriptors prevent that: `_descriptor` is the disk's root directory, and `_mounts` is the
    host's mount namespace. Call `release` before the same image is mounted again.
    """

    _image: Path
    _descriptor: int
    _mounts: int

    @classmethod
    def of(cls, folder: Path, pid: int) -> HeldDisk | None:
        """Hold the disk of a host whose init process is booting; None when it has none."""
        if not (folder / IMAGE).is_file():
            return None
        mounted = f"/proc/{pid}/root{folder}/disk"
        descriptor = os.open(mounted, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
        mounts = os.open(f"/proc/{pid}/ns/mnt", os.O_RDONLY | os.O_CLOEXEC)
        return cls(folder / IMAGE, descriptor, mounts)

    def sync(self) -> None:
        """Write everything out, as if every program had synced. Raises: HarnessError."""
        with errors_as(HarnessError, f"{self._image} cannot be synced"):
            require_success(_libc.syncfs(self._descriptor))

    def lose_unsynced_data(self) -> None:
        """Shut the file system down as a power cut does; the host must be dead."""
        with errors_as(HarnessError, f"the power of {self._image} cannot be cut"):
            fcntl.ioctl(self._descriptor, _SHUTDOWN, struct.pack("=I", _NO_LOG_FLUSH))

    def release(self) -> None:
        """Unmount it, once nothing else holds it, and wait until its loop device is free.

        Raises: SetupError when something still holds it.
        """
        os.close(self._mounts)
        os.close(self._descriptor)
        if not wait_until(lambda: not loop_devices(self._image), DETACH_LIMIT_S, 0.002):
            raise SetupError(f"{self._image} is still mounted", advice="see `losetup -a`")


class Canary:
    """An unsynced write, whose loss proves that a power cut loses data."""

    def __init__(self) -> None:
        self._token = secrets.token_hex(16)

    def write(self, host: Host) -> None:
        # A new file each time: ext4 writes a truncated file out as soon as it is closed.
        host.run(("sh", "-c", 'rm -f "$1" && echo "$2" > "$1"', "canary", _CANARY, self._token))

    def has_survived(self, host: Host) -> bool:
        done = host.run(("cat", _CANARY), check=False)
        return self._token.encode() in done.stdout


def loop_devices(image: Path) -> list[str]:
    """Return the loop devices that an image is attached to.

    The kernel shows the path as this process's mounts resolve it, so only its end is compared; the
    name of the run's directory is unique.
    """
    # The last three parts are the run's directory, the node and the image.
    end = "/" + "/".join(image.parts[-3:])
    devices = []
    for file in Path("/sys/block").glob("loop*/loop/backing_file"):
        with contextlib.suppress(OSError):  # it is being freed right now
            if file.read_text(encoding="utf-8").strip().removesuffix(" (deleted)").endswith(end):
                # The path is /sys/block/DEVICE/loop/backing_file.
                devices.append(file.parts[3])
    return devices
