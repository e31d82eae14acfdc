"""The fault `fsync` behaves like ext4 on a device whose writes fail.

The tests run this file as a program, in a mount namespace of its own.
"""

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager, suppress
from multiprocessing import get_context
from pathlib import Path

import pytest

from splitbrain.cluster.agent.files import fault_fs, fuse_protocol
from splitbrain.cluster.agent.files.call_records import CallRecords

PAGES = b"n" * 8192
MEGABYTE = 1 << 20

CASES = {
    "fail write sync sync": ["error", "ok"],
    "write fail sync sync": ["error", "ok"],
    "fail write reopen sync sync": ["error", "ok"],
    "fail write sync reopen sync": ["error", "ok"],
    "fail write sync heal reopen read evict read": ["error", "new", "lost"],
    "fail write sync heal write sync evict read": ["error", "ok", "new"],
    "write sync fail sync evict read": ["ok", "ok", "new"],
    "fail write heal sync evict read": ["ok", "new"],
}
"""Steps, with the results of their syncs and reads."""


@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
@pytest.mark.embedded
@pytest.mark.parametrize(
    ("disk", "device"),
    [
        ("ours", "/dev/fuse"),
        pytest.param(
            "ext4",
            "/dev/loop-control",
            marks=pytest.mark.slow("CI has the same calls on our own disk"),
        ),
    ],
)
def test_both_disks_give_the_same_results(tmp_path, disk, device):
    if not os.access(device, os.W_OK) or (disk == "ext4" and not shutil.which("mkfs.ext4")):
        pytest.skip(f"this machine cannot mount a disk by {device}")

    command = ["unshare", "--mount", sys.executable, "-P", __file__, disk]
    output = subprocess.check_output(command, cwd=tmp_path, timeout=300)
    assert json.loads(output) == CASES


def run(command):
    subprocess.run(command.split(), check=True, stdout=subprocess.DEVNULL)


@contextmanager
def mount_ext4():
    """Yield a file and its content, which make the disk fail while they exist.

    The file fills the tmpfs that holds the sparse image. The image's beginning, with the journal,
    is allocated, so that only data is lost.
    """
    Path("memory").mkdir()
    run("mount -t tmpfs -o size=24m tmpfs memory")
    run("mkfs.ext4 -q -b 4096 -N 16 memory/image 96m")
    run("fallocate -l 16m memory/image")
    run("mount -o loop,noinit_itable memory/image disk")
    run("fallocate -l 64m disk/data")
    run("sync -f disk")
    yield Path("memory/ballast"), bytes(24 * MEGABYTE)


@contextmanager
def mount_ours():
    fault_fs.CACHED_SHARE = 1.0
    Path("disk/data").touch()
    base = os.open("disk", os.O_RDONLY)
    records = CallRecords(delay_mark=Path("delay"), met=Path("met"), unsupported=Path("lacks"))
    disk = fault_fs.DataDisk(fuse_protocol.mount(Path("disk")), base, Path("faults"), records)
    get_context("fork").Process(target=disk.run, daemon=True).start()
    try:
        yield Path("faults"), b'{"sync_error": 1}'
    finally:
        fuse_protocol.unmount(Path("disk"))


class Steps:
    """The steps of one case, which has a part of the file to itself."""

    def __init__(self, offset, switch, content):
        self._offset = offset
        self._switch = switch
        self._content = content
        self._handle = os.open("disk/data", os.O_RDWR)

    def fail(self):
        with suppress(OSError):  # the tmpfs is full
            self._switch.write_bytes(self._content)

    def heal(self):
        self._switch.unlink(missing_ok=True)

    def write(self):
        os.pwrite(self._handle, PAGES, self._offset)

    def sync(self):
        try:
            os.fsync(self._handle)
        except OSError:
            return "error"
        return "ok"

    def read(self):
        try:
            data = os.pread(self._handle, len(PAGES), self._offset)
        except OSError:  # ext4 may give an error where ours gives the old content
            return "lost"
        return "new" if data == PAGES else "lost"

    def evict(self):
        os.posix_fadvise(self._handle, 0, 0, os.POSIX_FADV_DONTNEED)

    def reopen(self):
        self.close()
        self._handle = os.open("disk/data", os.O_RDWR)

    def close(self):
        os.close(self._handle)


def main(disk):
    Path("disk").mkdir()
    results = {}
    with mount_ext4() if disk == "ext4" else mount_ours() as (switch, content):
        for number, case in enumerate(CASES):
            steps = Steps((32 + 2 * number) * MEGABYTE, switch, content)
            outcomes = [getattr(steps, name)() for name in (*case.split(), "heal", "close")]
            results[case] = [outcome for outcome in outcomes if outcome is not None]
    json.dump(results, sys.stdout)


if __name__ == "__main__":
    main(sys.argv[1])
