"""Performs records on a real ext4 like that of embedded hosts, and cuts its power.

It mounts, so it must run in a mount namespace of its own:

    unshare --mount python real_ext4.py FOLDER FIRST_SEED COUNT

It prints as JSON how many files compare with the model in each way.
"""

import ctypes
import fcntl
import json
import os
import stat
import struct
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from plain_disk import INITIAL, PAGE, TOP, Seen, draw_record, look_at

from splitbrain.cluster.embedded.disk import IMAGE, prepare_disk
from splitbrain.core.file_operations import FileOperation, FileRecord
from splitbrain.search.sweep.crash_images import Crash, CrashImages

OPTIONS = "loop,noatime,noauto_da_alloc,commit=300"
# EXT4_IOC_SHUTDOWN never writes data. Its flag says whether the journal commits first.
SHUTDOWN, FLAGS = 0x8004587D, {Crash.DATA_LOST: 1, Crash.NAMES_LOST: 2}
KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE = 1, 2, 16
LONGEST = 40
HERE, EXCHANGE = -100, 2
libc = ctypes.CDLL(None, use_errno=True)


def require(result: int) -> None:
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


class Performer:
    """Makes the system calls of operations."""

    def __init__(self, root: Path) -> None:
        self.root = root
        self.descriptors: dict[int, int] = {}
        for file in INITIAL:
            sort = "mkdir" if file.kind == "folder" else "create"
            self.perform(FileOperation(sort, file.file, file.path, mode=file.mode))
            for offset, data in file.extents:
                self.perform(FileOperation("write", file.file, offset=offset, data=data))
        self.perform(FileOperation("sync-all"))

    def close(self) -> None:
        for descriptor in self.descriptors.values():
            os.close(descriptor)

    def perform(self, it: FileOperation) -> None:
        path, target = f"{self.root}{it.path}", f"{self.root}{it.target}"
        descriptor = self.descriptors.get(it.file, -1)
        calls = {
            "create": lambda: self.open(it, path, os.O_RDWR | os.O_CREAT | os.O_EXCL),
            "mkdir": lambda: (Path(path).mkdir(it.mode), self.open(it, path, os.O_RDONLY)),
            "symlink": lambda: Path(path).symlink_to(it.target),
            "link": lambda: os.link(path, target),
            "rename": lambda: Path(path).rename(target),
            "exchange": lambda: require(
                libc.renameat2(HERE, path.encode(), HERE, target.encode(), EXCHANGE)
            ),
            "delete": lambda: (os.rmdir if stat.S_ISDIR(os.lstat(path)[0]) else os.unlink)(path),
            "write": lambda: self.write(it, descriptor),
            "truncate": lambda: os.ftruncate(descriptor, it.size),
            "allocate": lambda: self.allocate(it, descriptor),
            "zero": lambda: self.allocate(it, descriptor),
            "attributes": lambda: (Path(path).chmod(it.mode), os.chown(path, *it.owner)),
            "sync": lambda: (os.fdatasync if it.is_data_only else os.fsync)(descriptor),
            "sync-all": lambda: require(libc.syncfs(self.descriptors[INITIAL[0].file])),
        }
        calls[it.sort]()

    def open(self, it: FileOperation, path: str, flags: int) -> None:
        self.descriptors[it.file] = os.open(path, flags, it.mode)

    @staticmethod
    def write(it: FileOperation, descriptor: int) -> None:
        flags = (os.O_DSYNC if it.is_data_only else os.O_SYNC) if it.is_synced else 0
        again = os.open(f"/proc/self/fd/{descriptor}", os.O_WRONLY | flags)
        os.pwrite(again, it.data, it.offset)
        os.close(again)

    @staticmethod
    def allocate(it: FileOperation, descriptor: int) -> None:
        grows = it.size > os.fstat(descriptor).st_size
        how = (ZERO_RANGE if grows else PUNCH_HOLE) if it.sort == "zero" else 0
        span = (ctypes.c_long(it.offset), ctypes.c_long(it.length))
        require(libc.fallocate(descriptor, how | (0 if grows else KEEP_SIZE), *span))


def look_at_folder(root: Path) -> dict[str, Seen]:
    seen, first = {}, {}
    paths = (root / TOP[1:], *(root / TOP[1:]).rglob("*"))
    for name, path in sorted((f"/{path.relative_to(root)}", path) for path in paths):
        about = path.lstat()
        if stat.S_ISLNK(about.st_mode):
            kind, data = "symlink", bytes(path.readlink())
        else:
            kind, data = ("folder", b"") if path.is_dir() else ("file", path.read_bytes())
        owner = (about.st_uid, about.st_gid)
        seen[name] = Seen(kind, stat.S_IMODE(about.st_mode), owner, data, first.get(about.st_ino))
        first.setdefault(about.st_ino, name)
    return seen


@contextmanager
def mounted(folder: Path) -> Iterator[Path]:
    subprocess.run(("mount", "-o", OPTIONS, folder / IMAGE, folder / "disk"), check=True)
    try:
        yield folder / "disk"
    finally:
        subprocess.run(("umount", folder / "disk"), check=True)


@dataclass
class Experiment:
    """A record, and what ext4 must do besides to get to the model's images.

    The kernel may write data out or commit its journal at any time. Where the model assumes that it
    has, a further sync stands for it. No sync is added where the model loses something, so all that
    ext4 keeps and the model does not is a difference.
    """

    calls: list[FileOperation] = field(default_factory=list)
    unsynced: set[int] = field(default_factory=set)
    """The files that were written since their last sync."""
    emptied: set[int] = field(default_factory=set)
    """The files that were cut to nothing since their last write."""
    resized: set[int] = field(default_factory=set)
    """The files whose last page ext4 has cleared since their last sync. The journal's next commit
    writes that page and some of its neighbours, by chance with unsynced data in them."""

    @classmethod
    def plan(cls, record: FileRecord, images: CrashImages) -> Experiment:
        experiment = cls()
        for count, it in enumerate(record.operations, 1):
            inode = images.at(count - 1, Crash.KILL).find_inode(it.file)
            experiment.add(it, old_size=inode.content.size if inode else 0)
            is_committed = len({images.at(count, crash).digest for crash in FLAGS}) == 1
            if is_committed and (it.sort == "sync" or it.is_synced):
                experiment.calls.append(FileOperation("sync", INITIAL[0].file))
        return experiment

    def add(self, it: FileOperation, old_size: int) -> None:
        self.calls.append(it)
        is_reshaping = it.sort in ("truncate", "allocate", "zero")
        is_partial_sync = it.is_synced or (is_reshaping and it.size > 0)
        is_dirty = it.file in self.unsynced - self.emptied
        needs_sync = it.sort == "zero" or (is_partial_sync and is_dirty)
        if needs_sync:
            self.calls.append(FileOperation("sync", it.file, is_data_only=it.is_data_only))

        if it.sort == "sync-all":
            self.unsynced, self.resized = set(), set()
        elif needs_sync or it.sort == "sync" or it.is_synced:
            self.unsynced.discard(it.file)
            self.resized.discard(it.file)
        elif is_reshaping and it.size == 0:
            self.emptied.add(it.file)
        elif is_reshaping or it.offset > old_size:
            self.resized.add(it.file)
        if it.sort == "write" and not it.is_synced:
            self.unsynced.add(it.file)
            self.emptied.discard(it.file)


def cut_power(
    folder: Path, calls: list[FileOperation], crash: Crash
) -> tuple[dict[str, Seen], dict[str, Seen] | None]:
    """Return the files before and after the cut; None if another program has synced the disk."""
    with mounted(folder) as disk:
        root = Path(tempfile.mkdtemp(dir=disk))
        (root / "canary").touch()
        performer = Performer(root)
        for call in calls:
            performer.perform(call)
            if call.sort == "sync-all" or call is calls[0]:
                with (root / "canary").open("ab") as canary:
                    canary.write(b"c" * PAGE)
        before, canary_size = look_at_folder(root), (root / "canary").stat().st_size
        top = performer.descriptors[INITIAL[0].file]
        fcntl.ioctl(top, SHUTDOWN, struct.pack("=I", FLAGS[crash]))
        performer.close()
    with mounted(folder):
        is_disturbed = (root / "canary").stat().st_size == canary_size
        return before, None if is_disturbed else look_at_folder(root)


def compare_file(modelled: Seen | None, real: Seen | None, *, is_unsynced: bool, is_resized: bool):
    """Return how a file of the model differs from the real one."""
    if modelled == real:
        return "equal"
    if not (modelled and real and is_unsynced) or replace(real, data=modelled.data) != modelled:
        return "different"
    padded = modelled.data + bytes(-len(modelled.data) % PAGE)
    if len(real.data) > len(modelled.data) and padded.startswith(real.data):
        return "zeros for an unsynced append"
    return "unsynced data beside a new end" if is_resized else "different"


def compare_cut(folder: Path, seed: int, crash: Crash) -> Iterator[str]:
    """Yield how each file compares after one generated sequence."""
    record = draw_record(seed, 1 + seed % LONGEST)
    images, count = CrashImages(record), len(record.operations)
    experiment = Experiment.plan(record, images)
    before, after = cut_power(folder, experiment.calls, crash)
    if before != look_at(images.at(count, Crash.KILL)):
        yield f"different: seed {seed}, before the cut"
    if after is None:
        yield "disturbed"
        return

    image = images.at(count, crash)
    modelled = look_at(image)
    inodes = {file: image.find_inode(file) for file in experiment.unsynced}
    unsynced = {path: file for file, inode in inodes.items() if inode for path in inode.paths}
    for path in sorted(modelled.keys() | after.keys()):
        outcome = compare_file(
            modelled.get(path),
            after.get(path),
            is_unsynced=path in unsynced,
            is_resized=unsynced.get(path) in experiment.resized,
        )
        yield f"different: seed {seed}, {crash}, {path}" if outcome == "different" else outcome


def main() -> None:
    folder, first, count = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
    os.umask(0)
    prepare_disk(folder)
    outcomes = Counter()
    for seed in range(first, first + count):
        for crash in FLAGS:
            outcomes.update(compare_cut(folder, seed, crash))
    print(json.dumps(outcomes))


if __name__ == "__main__":
    main()
