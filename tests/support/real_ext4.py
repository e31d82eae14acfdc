"""Performs records on a real ext4 like that of embedded hosts, and cuts its power.

It mounts, so it must run in a mount namespace of its own:

    unshare --mount python real_ext4.py FOLDER FIRST_SEED COUNT

It prints as JSON how many files compare with the model in each way.
"""

import ctypes
import fcntl
import json
import mmap
import os
import stat
import struct
import subprocess
import sys
import tempfile
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

from plain_disk import INITIAL, PAGE, TOP, PlainDisk, Seen, draw_record, look_at

from splitbrain.cluster.embedded.disk import IMAGE, prepare_disk
from splitbrain.core.file_operations import FileOperation, FileRecord
from splitbrain.search.sweep.crash_images import Crash, CrashImages

OPTIONS = "loop,noatime,noauto_da_alloc,commit=300"
# EXT4_IOC_SHUTDOWN never writes data. Its flag says whether the journal commits first.
SHUTDOWN, FLAGS = 0x8004587D, {Crash.DATA_LOST: 1, Crash.NAMES_LOST: 2}
KEEP_SIZE, PUNCH_HOLE, ZERO_RANGE = 1, 2, 16
LONGEST = 40
HERE, EXCHANGE = -100, 2
UNSYNCED = (
    FileOperation("create", 9, f"{TOP}/new"),
    FileOperation("write", 9, data=b"n" * PAGE),
    FileOperation("write", 9, offset=1024 * PAGE, data=b"m" * 30),
)
_END = 1024 * PAGE + 30
EXACT = {
    "truncate": FileOperation("truncate", 9, size=_END),
    "shorten": FileOperation("truncate", 9, size=2 * PAGE),
    "allocate": FileOperation("allocate", 9, offset=2048 * PAGE, length=PAGE, size=2049 * PAGE),
    "zero": FileOperation("zero", 9, offset=2048 * PAGE, length=PAGE, size=2049 * PAGE),
    "msync": FileOperation("sync", 9, offset=1024 * PAGE, length=PAGE, is_data_only=True),
    "O_DSYNC": FileOperation("write", 9, offset=_END, data=b"z", is_synced=True, is_data_only=True),
}
"""Calls after `UNSYNCED` that save no first page. Here the model must be equal to ext4."""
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
            "sync": lambda: self.sync(it, descriptor),
            "sync-all": lambda: require(libc.syncfs(self.descriptors[INITIAL[0].file])),
        }
        calls[it.sort]()

    def open(self, it: FileOperation, path: str, flags: int) -> None:
        self.descriptors[it.file] = os.open(path, flags, it.mode)

    @staticmethod
    def sync(it: FileOperation, descriptor: int) -> None:
        if not it.length:
            (os.fdatasync if it.is_data_only else os.fsync)(descriptor)
            return
        with mmap.mmap(descriptor, 1, offset=it.offset) as memory:
            memory.flush()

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


def plan_calls(record: FileRecord, images: CrashImages) -> list[FileOperation]:
    """Return the calls that bring ext4 to the model's images.

    The kernel may commit its journal at any time. Where the model assumes that a sync has done so,
    the sync of a folder stands for it. No file gets a further sync.
    """
    calls = []
    for count, it in enumerate(record.operations, 1):
        calls.append(it)
        is_committed = len({images.at(count, crash).digest for crash in FLAGS}) == 1
        if is_committed and (it.sort == "sync" or it.is_synced):
            calls.append(FileOperation("sync", INITIAL[0].file))
    return calls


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


def compare_file(modelled: Seen | None, real: Seen | None, live: bytes, unsynced: set[int]) -> str:
    """Return how a file of the model differs from the real one. unsynced: its pages that are.

    ext4 may keep unsynced data that the model loses, but not the other way round.
    """
    if modelled == real:
        return "equal"
    if not (modelled and real and unsynced) or replace(real, data=modelled.data) != modelled:
        return "different"
    # Seen on Linux 7.3: after the sync of a range, ext4 stores no new size within a page that it
    # has, if an unsynced append lies beyond. The model keeps what the call has promised.
    last_page = (len(real.data) - 1) // PAGE
    is_shorter = len(real.data) < len(modelled.data) == (last_page + 1) * PAGE < len(live)
    if is_shorter and modelled.data.startswith(real.data):
        return "a synced size came late"
    for start in range(0, len(real.data), PAGE):
        ours, its, latest = (
            data[start : start + PAGE].rstrip(b"\0") for data in (modelled.data, real.data, live)
        )
        if ours != its and (start // PAGE not in unsynced or ours == latest):
            return "different"
    return "unsynced data came early" if len(real.data) >= len(modelled.data) else "different"


def compare_cut(folder: Path, name: str, record: FileRecord, crash: Crash) -> Iterator[str]:
    """Yield how each file compares after one sequence."""
    images, count = CrashImages(record), len(record.operations)
    before, after = cut_power(folder, plan_calls(record, images), crash)
    if before != look_at(images.at(count, Crash.KILL)):
        yield f"different: {name}, before the cut"
    if after is None:
        yield "disturbed"
        return

    plain, unsynced, removed = PlainDisk(), {}, {}
    for it in record.operations:
        plain.apply(it)
        # A power cut may undo the truncation that has removed a page.
        earlier = unsynced.get(it.file, ()) if it.sort in ("truncate", "zero") else ()
        removed.setdefault(it.file, set()).update({*earlier} - plain.unsynced[it.file])
        unsynced[it.file] = {*plain.unsynced[it.file]}
    modelled = look_at(images.at(count, crash))
    names = (plain.synced if crash is Crash.DATA_LOST else plain.committed).names
    for path in sorted(modelled.keys() | after.keys()):
        file = names.get(path)
        live = plain.live.files[file].data if file else b""
        pages = plain.unsynced.get(file, set()) | removed.get(file, set())
        outcome = compare_file(modelled.get(path), after.get(path), live, pages)
        is_wrong = outcome == "different" or (name in EXACT and outcome != "equal")
        yield f"different: {name}, {crash}, {path}" if is_wrong else outcome


def main() -> None:
    folder, first, count = Path(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3])
    os.umask(0)
    prepare_disk(folder)
    outcomes = Counter()
    records = {
        f"seed {it}": draw_record(it, 1 + it % LONGEST) for it in range(first, first + count)
    }
    for name, last in EXACT.items():
        records[name] = FileRecord("n1", (TOP,), INITIAL, (*UNSYNCED, last))
    for name, record in records.items():
        for crash in FLAGS:
            outcomes.update(compare_cut(folder, name, record, crash))
    print(json.dumps(outcomes))


if __name__ == "__main__":
    main()
