"""A daemon that changes its data files at random: file_changer.py FOLDER SEED THREADS.

With one thread it prints a digest of the folder after each call, which a replay must reproduce.
"""

# Each call is meant to be just this system call, so pathlib is not used.
# ruff: noqa: PTH101, PTH102, PTH104, PTH112, PTH114, PTH115, PTH118, PTH123, PTH211
import contextlib
import ctypes
import hashlib
import mmap
import os
import random
import sys
import threading
import time

LIBC = ctypes.CDLL(None)
NAMES = ("a", "b", "c", "d", "d/a", "d/b", "d/e", "d/e/a", "link/b", "d/../c", "\udcff x")
STEPS = 250


def digest_folder(top):
    entries = []
    for parent, folders, files in os.walk(top):
        for name in (*folders, *files):
            path = os.path.join(parent, name)
            mode = os.lstat(path).st_mode & 0o7777
            if os.path.islink(path):
                entries.append((path, mode, os.readlink(path)))
            elif os.path.isdir(path):
                entries.append((path, mode, None))
            else:
                with open(path, "rb") as file:
                    entries.append((path, mode, file.read()))
    return digest_entries(entries)


def digest_entries(entries):
    return hashlib.sha256(repr(sorted(entries)).encode()).hexdigest()[:16]


class Changer:
    """Each method whose name begins with `do_` makes a call, which may well fail."""

    def __init__(self, seed):
        self.rng = random.Random(seed)
        self.descriptors = []
        self.maps = []

    def step(self):
        name = self.rng.choice([it for it in dir(self) if it.startswith("do_")] + ["do_open"] * 4)
        with contextlib.suppress(OSError, IndexError):
            getattr(self, name)()

    def name(self):
        return self.rng.choice(NAMES)

    def file(self):
        return self.rng.choice(self.descriptors[-5:])

    def size(self):
        return self.rng.choice([0, 1, 100, 4095, 4096, 4097, 9000, 20000])

    def data(self):
        return self.rng.choice([self.rng.randbytes] * 4 + [bytes])(self.size())

    def do_open(self):
        more = [0, os.O_APPEND, os.O_TRUNC, os.O_EXCL, os.O_DSYNC, os.O_SYNC]
        flags = os.O_RDWR | os.O_CREAT | self.rng.choice(more)
        self.descriptors.append(os.open(self.name(), flags, self.rng.choice([0o600, 0o644])))

    def do_nameless(self):
        self.descriptors.append(os.open(".", os.O_RDWR | os.O_TMPFILE))

    def do_give_name(self):
        source = f"/proc/self/fd/{self.file()}".encode()
        LIBC.linkat(-100, source, -100, os.fsencode(self.name()), 0x400)

    def do_write(self):
        os.write(self.file(), self.data())

    def do_writev(self):
        os.writev(self.file(), [self.data(), self.data()])

    def do_pwrite(self):
        os.pwrite(self.file(), self.data(), self.size())

    def do_pwritev(self):
        flags = self.rng.choice([0, os.RWF_DSYNC, 16])
        os.pwritev(self.file(), [self.data()], self.rng.choice([-1, self.size()]), flags)

    def do_seek(self):
        os.lseek(self.file(), self.size(), os.SEEK_SET)

    def do_copy(self):
        offset = self.rng.choice([None, self.size()])
        os.copy_file_range(self.file(), self.file(), self.size(), 0, offset)  # noqa: TID251 - on a node

    def do_sendfile(self):
        os.sendfile(self.file(), self.file(), 0, self.size())

    def do_sync(self):
        self.rng.choice([os.fsync, os.fdatasync])(self.file())

    def do_truncate(self):
        os.truncate(self.rng.choice([self.file(), self.name()]), self.size())

    def do_allocate(self):
        offset, length = ctypes.c_long(self.size()), ctypes.c_long(self.size())
        LIBC.fallocate(self.file(), self.rng.choice([0, 1, 3, 16]), offset, length)

    def do_mkdir(self):
        os.mkdir(self.rng.choice(["d", "d/e", "d/e/", self.name()]), 0o750)

    def do_delete(self):
        self.rng.choice([os.unlink, os.rmdir])(self.name())

    def do_rename(self):
        os.rename(self.name(), self.name())

    def do_exchange(self):
        LIBC.renameat2(-100, os.fsencode(self.name()), -100, os.fsencode(self.name()), 2)

    def do_link(self):
        os.link(self.name(), self.name(), follow_symlinks=False)

    def do_symlink(self):
        os.symlink(f"{sys.argv[1]}/d", "link")

    def do_chmod(self):
        os.chmod(self.rng.choice([self.file(), self.name()]), self.rng.choice([0o700, 0o755]))

    def do_bring_in(self):
        outside = f"../outside-{threading.get_ident()}"
        with open(outside, "wb") as file:
            file.write(self.data())
        os.rename(outside, self.name())

    def do_map(self):
        if sys.argv[3] == "1":  # else another thread could shorten the file
            with contextlib.suppress(ValueError), mmap.mmap(self.file(), 0) as memory:
                memory[self.rng.randrange(len(memory))] ^= 0xFF
                memory.flush()


def change(seed, digests):
    changer = Changer(seed)
    for _ in range(STEPS):
        changer.step()
        if digests is not None:
            digests.append(digest_folder(sys.argv[1]))


if __name__ == "__main__":
    os.chdir(sys.argv[1])
    count = int(sys.argv[3])
    seen = [] if count == 1 else None
    threads = [
        threading.Thread(target=change, args=(f"{sys.argv[2]}/{n}", seen)) for n in range(count)
    ]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    print(*(seen or ()), digest_folder(sys.argv[1]), "ready", flush=True)
    time.sleep(1000)
