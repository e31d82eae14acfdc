"""Makes the same random calls on a plain folder and on the file system of disk faults.

The arguments are the number of sequences, and for how many seconds the kernel may cache attributes.
It prints the first difference, if any, and how often each call succeeded. It mounts in the current
directory, so give it its own mount and PID namespaces.
"""

import contextlib
import ctypes
import errno
import fcntl
import json
import mmap
import os
import random
import stat
import struct
import sys
import zlib
from collections import Counter
from pathlib import Path

from splitbrain.cluster.agent.files import birth, fault_fs, fuse_protocol
from splitbrain.cluster.agent.files.call_records import CallRecords
from splitbrain.cluster.embedded.user_namespace import has_one_id

STEPS = 150
NAMES = ("a", "b", "c", "d", "d/a", "d/b", "d/e", "d/e/a")
SIZES = (0, 1, 100, 4096, 8192, 70_000)
MODES = (0o600, 0o644, 0o666, 0o755, 0o777, 0o2777, 0o4755)
GET_FLAGS, SET_FLAGS, NO_DUMP = 0x80086601, 0x40086602, 0x40
# Entries of an access control list: owner, the user 7, group, mask and others.
ACL = struct.pack("<I" + "HHi" * 5, 2, 1, 7, -1, 2, 7, 7, 4, 5, -1, 16, 7, -1, 32, 0, -1)
USERS = (0,) if has_one_id() else (0, 0, 7)
libc = ctypes.CDLL(None, use_errno=True)


def check(result):
    if result:
        raise OSError(ctypes.get_errno(), "")


def describe(status):
    size = None if stat.S_ISDIR(status.st_mode) else status.st_size
    return oct(status.st_mode), status.st_nlink, status.st_uid, status.st_gid, size


class Calls:
    """Each public method makes a call with random arguments, in the current directory."""

    def __init__(self, seed):
        self._rng = random.Random(seed)
        self._files = [os.open(name, os.O_RDWR | os.O_CREAT, 0o666) for name in "abc"]
        Path("d").mkdir()
        self._folder = os.open("d", os.O_RDONLY)

    def _pick(self, *options):
        return self._rng.choice(options)

    def _name(self):
        return self._pick(*NAMES)

    def _file(self):
        return self._pick(*self._files)

    def _size(self):
        return self._pick(*SIZES)

    def _target(self):
        return self._pick(self._name(), self._file())

    def _keep(self, descriptor):
        self._files.append(descriptor)
        os.close(self._files.pop(self._rng.randrange(3)))

    def open(self):
        flags = self._pick(os.O_RDWR, os.O_RDWR, os.O_WRONLY, os.O_RDONLY) | os.O_NONBLOCK
        flags |= self._pick(0, os.O_CREAT, os.O_CREAT, os.O_CREAT | os.O_EXCL)
        flags |= self._pick(0, 0, os.O_TRUNC, os.O_APPEND, os.O_DSYNC, os.O_NOFOLLOW)
        descriptor = os.open(self._name(), flags, self._pick(*MODES))
        if stat.S_ISREG(os.fstat(descriptor).st_mode):
            self._keep(descriptor)
        else:
            os.close(descriptor)

    def open_unnamed(self):
        flags = os.O_TMPFILE | os.O_RDWR | self._pick(0, 0, os.O_EXCL)
        self._keep(os.open(self._pick(".", "d"), flags, self._pick(*MODES)))

    def open_again(self):
        self._keep(os.open(f"/proc/self/fd/{self._file()}", os.O_RDWR))

    def write(self):
        return os.pwrite(self._file(), self._rng.randbytes(self._size()), self._size())

    def read(self):
        return zlib.crc32(os.pread(self._file(), self._size(), self._size()))

    def write_mapped(self):
        with mmap.mmap(self._file(), 0) as mapped:
            mapped[-1] = self._rng.randrange(256)

    def sync(self):
        self._pick(os.fsync, os.fdatasync)(self._pick(self._file(), self._folder))

    def truncate(self):
        os.truncate(self._target(), self._size())

    def allocate(self):
        mode = self._pick(0, 1, 3, 16, 17)  # 1 keeps the size, 2 punches a hole, 16 writes zeros
        file = self._file()
        span = ctypes.c_long(self._size()), ctypes.c_long(self._size())
        if mode == 0:  # an ordinary user's call clears this bit
            with contextlib.suppress(PermissionError):
                os.fchmod(file, 0o4666)
        check(libc.fallocate(file, mode, *span))
        return os.fstat(file).st_mode

    def find_mapped_data(self):
        with mmap.mmap(file := self._file(), 0) as mapped:
            mapped[-1] = 1
            return os.lseek(file, len(mapped) - 1, os.SEEK_DATA)

    def find_holes(self):
        """Use a new file, since whether allocated space is a hole depends on the page cache."""
        with open("sparse", "wb", buffering=0) as file:  # noqa: PTH123
            os.pwrite(file.fileno(), b"x", self._size())
            file.truncate(100_000)
            return os.lseek(file.fileno(), self._size(), self._pick(os.SEEK_DATA, os.SEEK_HOLE))

    def copy_range(self):
        source, target, size = self._file(), self._file(), ctypes.c_size_t(self._size())
        offsets = [ctypes.byref(ctypes.c_int64(offset)) for offset in (0, self._size())]
        copied = libc.copy_file_range(source, offsets[0], target, offsets[1], size, 0)
        check(min(copied, 0))
        return copied

    def lock(self):
        fcntl.flock(self._file(), self._pick(fcntl.LOCK_EX, fcntl.LOCK_UN) | fcntl.LOCK_NB)

    def rename(self, flags=0):
        check(libc.renameat2(-100, self._name().encode(), -100, self._name().encode(), flags))

    def rename_without_replacing(self):
        self.rename(1)

    def exchange(self):
        self.rename(2)

    def link(self):
        os.link(self._name(), self._name(), follow_symlinks=False)

    def link_open_file(self):
        source = f"/proc/self/fd/{self._file()}".encode()
        check(libc.linkat(-100, source, -100, self._name().encode(), 0x400))

    def symlink(self):
        Path(self._name()).symlink_to(self._name())

    def mkdir(self):
        Path(self._name()).mkdir(self._pick(*MODES))

    def mknod(self):
        os.mknod(self._name(), self._pick(stat.S_IFIFO, stat.S_IFSOCK, stat.S_IFREG) | 0o666)

    def unlink(self):
        Path(self._name()).unlink()

    def rmdir(self):
        Path(self._name()).rmdir()

    def list_open_folder(self):
        return sorted(os.listdir(self._folder))  # noqa: PTH208

    def stat(self):
        return describe(os.stat(self._target()))  # noqa: PTH116

    def has_birth(self):
        return birth.birth_ns(self._name()) is not None

    def chmod(self):
        os.chmod(self._target(), self._pick(*MODES))  # noqa: PTH101

    def chown(self):
        os.chown(self._target(), self._pick(-1, *USERS), self._pick(*USERS))

    def umask(self):
        os.umask(self._pick(0, 0o022, 0o077))

    def set_times(self):
        target = self._target()
        os.utime(target, ns=(5, self._pick(-(10**9) - 1, 0, 10**18)))
        return os.stat(target).st_mtime_ns  # noqa: PTH116

    def set_attribute(self):
        flags = self._pick(0, 0, os.XATTR_CREATE, os.XATTR_REPLACE)
        os.setxattr(self._target(), "user.a", self._pick(b"", b"\0x", b"long" * 50), flags)

    def get_attribute(self):
        return os.getxattr(self._target(), "user.a")

    def remove_attribute(self):
        os.removexattr(self._target(), "user.a")

    def set_access_list(self):
        os.setxattr(self._target(), f"system.posix_acl_{self._pick('access', 'default')}", ACL)

    def toggle_flag(self):
        file = self._file()
        (flags,) = struct.unpack("i", fcntl.ioctl(file, GET_FLAGS, bytes(4)))
        fcntl.ioctl(file, SET_FLAGS, struct.pack("i", flags ^ NO_DUMP))
        return flags & NO_DUMP

    def _close(self):
        for descriptor in (*self._files, self._folder):
            os.close(descriptor)


CALLS = sorted(name for name in vars(Calls) if not name.startswith("_"))


def play(folder, seed):
    """Return the results of a sequence of calls in a new folder."""
    os.umask(0)
    folder.mkdir()
    rng = random.Random(seed)
    results = []
    with contextlib.chdir(folder):
        calls = Calls(seed)
        for name in rng.choices(CALLS, k=STEPS):
            user = rng.choice(USERS)
            os.setegid(user)
            os.seteuid(user)
            try:
                results.append((name, "ok", getattr(calls, name)()))
            except OSError as error:
                results.append((name, errno.errorcode[error.errno]))
            except ValueError:  # an empty file cannot be mapped
                results.append((name, "empty"))
            os.seteuid(0)
            os.setegid(0)
        calls._close()
    return results


def list_tree(folder):
    tree = []
    for parent, folders, files in os.walk(folder):
        for path in (Path(parent, name) for name in folders + files):
            status = path.lstat()
            content = zlib.crc32(path.read_bytes()) if stat.S_ISREG(status.st_mode) else None
            target = str(path.readlink()) if path.is_symlink() else None
            names = sorted(os.listxattr(path, follow_symlinks=False))
            values = [os.getxattr(path, name, follow_symlinks=False) for name in names]
            name = str(path.relative_to(folder))
            tree.append((name, describe(status), content, target, names, values))
    return sorted(tree)


def find_difference(seed, below):
    plain, ours = Path(f"plain/{seed}"), Path(f"ours/{seed}")
    expected = play(plain, seed)
    pairs = [*zip(expected, play(ours, seed), strict=True)]
    pairs += [(list_tree(plain), list_tree(folder)) for folder in (ours, below / str(seed))]
    for step, (first, second) in enumerate(pairs):
        if first != second:
            return expected, f"seed {seed}, step {step}: {first} below, but {second} on ours"
    return expected, None


def main(sequences):
    for name in ("plain", "ours"):
        Path(name).mkdir()
    base = os.open("ours", os.O_RDONLY)
    device = fuse_protocol.mount(Path("ours"))
    if os.fork() == 0:
        records = CallRecords(delay_mark=Path("delay"), met=Path("met"), unsupported=Path("lacks"))
        fault_fs.DataDisk(device, base, Path("no-faults"), records).run()
        return
    os.close(device)

    # The top folder is special: a careless server would reach its own mount there, and hang.
    Path("ours").chmod(0o755)
    assert os.listxattr("ours") == os.listxattr("plain")
    assert not [*Path("ours").iterdir()]

    successes = Counter(dict.fromkeys(CALLS, 0))
    difference = None
    for seed in range(sequences):
        results, difference = find_difference(seed, Path(f"/proc/self/fd/{base}"))
        successes.update(name for name, outcome, *_ in results if outcome == "ok")
        if difference:
            break
    print(json.dumps({"difference": difference, "successes": successes}))


if __name__ == "__main__":
    fuse_protocol.KEPT_S = int(sys.argv[2])
    main(int(sys.argv[1]))
