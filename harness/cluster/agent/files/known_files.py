"""The data files as a record has them so far, and the operations that change them.

Each method changes this copy, and notes an operation in the form of `core/file_operations.py`. The
copy is kept so that it can be compared with the real files. That finds what no system call shows,
and tells whether the record is still exact.
"""

from __future__ import annotations

import contextlib
import errno
import itertools
import os
import stat
from collections.abc import Collection, Iterator
from typing import Any

PAGE = 4096
MOST_BYTES = 512 << 20
"""The limit of the data in a record, with the files at its beginning. It is all kept in memory."""
_ZEROS = bytes(PAGE)
_READ_BYTES = 256 * PAGE
_KINDS = {stat.S_IFREG: "file", stat.S_IFDIR: "folder", stat.S_IFLNK: "symlink"}
_MAKING = {"file": "create", "folder": "mkdir", "symlink": "symlink"}
_WITH_TARGET = ("link", "rename", "exchange")
_NAMING = (*_MAKING.values(), *_WITH_TARGET, "delete")


class TooMuchDataError(Exception):
    """The record has outgrown `MOST_BYTES`."""


class File:
    """A file, folder or symbolic link. `number` is its identity in the record."""

    def __init__(self, number: int, path: str, about: os.stat_result) -> None:
        self.number = number
        self.kind = _KINDS[stat.S_IFMT(about.st_mode)]
        self.inode = (about.st_dev, about.st_ino)
        self.attributes = _read_attributes(path, about)
        self.target = os.readlink(path) if self.kind == "symlink" else ""  # noqa: PTH115
        self.names: set[str] = set()
        self.last_name = path
        self.size = 0
        self.pages: dict[int, bytes] = {}
        """Its content by page number. Pages are padded with zeros, and left out if that is all."""
        self.compared_at: tuple[int, int] | None = None
        """The real file's size and time of change when its content was last compared."""

    @property
    def path(self) -> str:
        return self.last_name if self.last_name in self.names or not self.names else min(self.names)


class KnownFiles:
    """The files in the data folders. All paths are absolute, and lead through no symbolic link."""

    def __init__(self) -> None:
        self.folders: list[str] = []
        self.by_path: dict[str, File] = {}
        self.by_inode: dict[tuple[int, int], File] = {}
        """Regular files, also deleted ones, whose inode may belong to another file by now."""
        self._noted: list[dict[str, Any]] = []
        self._numbers = itertools.count(1)
        self._data_bytes = 0

    def covers(self, path: str) -> bool:
        return any(is_within(path, folder) for folder in self.folders)

    def is_above(self, path: str) -> bool:
        """Return whether a path is that of a data folder, or of a folder above one."""
        return any(is_within(folder, path) for folder in self.folders)

    def add_folder(self, folder: str) -> list[dict[str, Any]]:
        """Add a data folder; return what is in it as the fields of `InitialFile`."""
        found = {path: about for path, about in _list(folder) if not self.covers(path)}
        if not self.covers(folder):
            self.folders = [*(it for it in self.folders if not is_within(it, folder)), folder]
        initial = []
        for path, about in found.items():
            with contextlib.suppress(FileNotFoundError):
                file = self._add_found(path, about)
                if file.kind == "file":
                    self.compare_content(file)
                content = {
                    "size": file.size,
                    "extents": [*_join(file.pages, file.pages, file.size)],
                }
                about_file: dict[str, Any] = {"file": file.number, "kind": file.kind}
                about_file["target"] = file.target
                about_file["times"] = [(file.number, about.st_atime_ns, about.st_mtime_ns)]
                initial.append({"path": path, **about_file, **file.attributes, **content})
        self._noted.clear()
        return initial

    def take_operations(self) -> list[dict[str, Any]]:
        """Return the operations that were noted since the last call, with the times they left."""
        noted = self._noted
        self._noted = []
        for operation in noted:
            sort = operation["sort"]
            paths = [] if sort.startswith("sync") else [operation["path"]]
            paths += [operation["target"]] if sort in _WITH_TARGET else []
            paths += [it.rpartition("/")[0] for it in paths] if sort in _NAMING else []
            operation["times"] = [*self._read_times(paths)]
        return noted

    def _read_times(self, paths: list[str]) -> Iterator[tuple[int, int, int]]:
        for path in paths:
            with contextlib.suppress(KeyError, OSError):  # the name is gone
                number, about = self.by_path[path].number, os.lstat(path)
                yield number, about.st_atime_ns, about.st_mtime_ns

    def note(self, sort: str, file: File | None = None, **fields: object) -> None:
        about_file = {} if file is None else {"file": file.number, "path": file.path}
        self._noted.append({"sort": sort, **about_file, **fields})

    def make(self, path: str, about: os.stat_result) -> File:
        """Add an empty file, a folder or a symbolic link. Only a file may have an empty path."""
        file = File(next(self._numbers), path, about)
        if file.kind == "file":
            self.by_inode[file.inode] = file
        if path:
            self._name(file, path)
        self.note(_MAKING[file.kind], file, target=file.target, **file.attributes)
        return file

    def link(self, file: File, target: str) -> None:
        self.note("link", file, target=target)
        self._name(file, target)

    def delete(self, path: str) -> None:
        self.note("delete", self._remove_name(path), path=path)

    def rename(self, path: str, target: str, *, is_exchange: bool) -> None:
        file = self.by_path[path]
        if self.by_path.get(target) is file:  # with two names of one file, nothing happens
            return
        self.note("exchange" if is_exchange else "rename", file, path=path, target=target)
        moved = self._take_out(path)
        replaced = self._take_out(target)
        for rest, item in moved.items():
            self._name(item, target + rest)
        if is_exchange:
            for rest, item in replaced.items():
                self._name(item, path + rest)

    def write(self, file: File, offset: int, data: bytes, **fields: object) -> None:
        self._count(len(data))
        self.note("write", file, offset=offset, data=data, **fields)
        _overwrite(file.pages, offset, data)
        file.size = max(file.size, offset + len(data))

    def resize(self, sort: str, file: File, size: int, offset: int = 0, length: int = 0) -> None:
        """Note a "truncate", "allocate" or "zero", which has left the file with this size."""
        self.note(sort, file, size=size, offset=offset, length=length)
        if sort == "zero":
            _clear(file.pages, offset, offset + length)
        if size < file.size:
            _clear(file.pages, size, file.size)
        file.size = size

    def compare_attributes(self, file: File, path: str, about: os.stat_result) -> None:
        """Note how the real file at a path differs in mode, owner or extended attributes."""
        attributes = _read_attributes(path, about)
        if file.attributes != attributes:
            file.attributes = attributes
            self.note("attributes", file, **file.attributes)

    def compare_content(self, file: File) -> bool:
        """Note how the real file differs, and return whether it does. Raises: OSError."""
        with open(file.path, "rb", buffering=0) as real:  # noqa: PTH123
            about = os.fstat(real.fileno())
            if (about.st_dev, about.st_ino) != file.inode:
                raise FileNotFoundError(file.path)
            pages = dict(_read_pages(real.fileno(), about.st_size))
        file.compared_at = (about.st_size, about.st_ctime_ns)
        if about.st_size == file.size and pages == file.pages:
            return False

        if about.st_size != file.size:
            self.resize("truncate", file, about.st_size)
        changed = [n for n in {*pages, *file.pages} if pages.get(n) != file.pages.get(n)]
        for offset, data in _join(pages, changed, file.size):
            self.write(file, offset, data)
        return True

    def compare(self, folder: str, spared: Collection[File] = (), *, is_quick: bool) -> str | None:
        """Note how a real folder differs; return the first path that does, apart from attributes.

        spared: the files whose content is not compared.
        is_quick: whether a file is read only if its size or its time has changed.
        """
        found = dict(_list(folder))
        known = [path for path in self.by_path if is_within(path, folder)]
        differing = [path for path in known if not _is_same(self.by_path[path], path, found)]
        for path in sorted(differing, reverse=True):
            self.delete(path)

        for path, about in found.items():
            with contextlib.suppress(FileNotFoundError):
                if path not in self.by_path:
                    differing.append(path)
                    self._add_found(path, about)
                file = self.by_path[path]
                seems_same = is_quick and file.compared_at == (about.st_size, about.st_ctime_ns)
                if not seems_same:
                    self.compare_attributes(file, path, about)
                is_skipped = file.kind != "file" or seems_same or file in spared
                if not is_skipped and self.compare_content(file):
                    differing.append(path)
        return min(differing, default=None)

    def _add_found(self, path: str, about: os.stat_result) -> File:
        file = self.by_inode.get((about.st_dev, about.st_ino))
        if file is None or not file.names or about.st_nlink == 1 or not stat.S_ISREG(about.st_mode):
            return self.make(path, about)
        self.link(file, path)
        return file

    def _name(self, file: File, path: str) -> None:
        self.by_path[path] = file
        file.names.add(path)
        file.last_name = path

    def _remove_name(self, path: str) -> File:
        file = self.by_path.pop(path)
        file.names.remove(path)
        return file

    def _take_out(self, top: str) -> dict[str, File]:
        """Remove a name and those below it; return their files by the rest of their paths."""
        if top not in self.by_path:
            return {}
        is_folder = self.by_path[top].kind == "folder"
        paths = [path for path in self.by_path if is_within(path, top)] if is_folder else [top]
        return {path[len(top) :]: self._remove_name(path) for path in paths}

    def _count(self, data_bytes: int) -> None:
        self._data_bytes += data_bytes
        if self._data_bytes > MOST_BYTES:
            raise TooMuchDataError


def is_within(path: str, folder: str) -> bool:
    """Return whether a path is that of a folder, or below it."""
    return path == folder or path.startswith(folder.rstrip("/") + "/")


def list_xattrs(path: str) -> list[str]:
    """Return the names of a file's extended attributes, except those that the kernel manages."""
    with contextlib.suppress(OSError):
        return sorted(it for it in os.listxattr(path) if not it.startswith("security."))
    return []


def _read_attributes(path: str, about: os.stat_result) -> dict[str, Any]:
    xattrs = []
    for name in [] if stat.S_ISLNK(about.st_mode) else list_xattrs(path):
        with contextlib.suppress(OSError):
            xattrs.append((name, os.getxattr(path, name)))
    owner = (about.st_uid, about.st_gid)
    return {"mode": stat.S_IMODE(about.st_mode), "owner": owner, "xattrs": xattrs}


def _list(path: str) -> Iterator[tuple[str, os.stat_result]]:
    """Yield a path and all that is below it, folders first; no sockets, pipes or devices."""
    with contextlib.suppress(FileNotFoundError, NotADirectoryError):
        about = os.lstat(path)
        if stat.S_IFMT(about.st_mode) in _KINDS:
            yield path, about
        if stat.S_ISDIR(about.st_mode):
            for name in sorted(os.listdir(path)):  # noqa: PTH208
                yield from _list(f"{path}/{name}")


def _is_same(file: File, path: str, found: dict[str, os.stat_result]) -> bool:
    about = found.get(path)
    if about is None or file.kind != _KINDS[stat.S_IFMT(about.st_mode)]:
        return False
    if file.kind == "symlink":
        with contextlib.suppress(OSError):
            return file.target == os.readlink(path)  # noqa: PTH115
    # On an overlay file system, the inode of a folder may change by itself.
    return file.kind == "folder" or file.inode == (about.st_dev, about.st_ino)


def _read_pages(descriptor: int, size: int) -> Iterator[tuple[int, bytes]]:
    """Yield the pages of a file that are not all zeros. Raises: TooMuchDataError."""
    # What is read ahead in a reserved range is no hole any more, and would be read next time.
    os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_RANDOM)
    position = kept_bytes = 0
    while position < size:
        try:
            start = os.lseek(descriptor, position, os.SEEK_DATA)
            end = os.lseek(descriptor, start, os.SEEK_HOLE)
        except OSError as error:
            if error.errno == errno.ENXIO:  # only a hole is left
                return
            raise
        start -= start % PAGE
        position = min(end + -end % PAGE, start + _READ_BYTES)
        data = os.pread(descriptor, max(0, min(position, size) - start), start)
        for at in range(0, len(data), PAGE):
            if (page := data[at : at + PAGE].ljust(PAGE, b"\0")) != _ZEROS:
                kept_bytes += PAGE
                yield (start + at) // PAGE, page
        if kept_bytes > MOST_BYTES:
            raise TooMuchDataError


def _join(
    pages: dict[int, bytes], numbers: Collection[int], size: int
) -> Iterator[tuple[int, bytes]]:
    """Yield the offset and the data of each run of neighbours among some pages of a file."""
    for _, pairs in itertools.groupby(enumerate(sorted(numbers)), lambda pair: pair[1] - pair[0]):
        run = [number for _, number in pairs]
        offset = run[0] * PAGE
        yield offset, b"".join(pages.get(number, _ZEROS) for number in run)[: size - offset]


def _overwrite(pages: dict[int, bytes], offset: int, data: bytes) -> None:
    done = 0
    while done < len(data):
        number, within = divmod(offset + done, PAGE)
        part = data[done : done + PAGE - within]
        old = pages.pop(number, _ZEROS)
        if (page := old[:within] + part + old[within + len(part) :]) != _ZEROS:
            pages[number] = page
        done += len(part)


def _clear(pages: dict[int, bytes], start: int, end: int) -> None:
    for number in [n for n in pages if start < (n + 1) * PAGE and n * PAGE < end]:
        first = max(start, number * PAGE)
        _overwrite(pages, first, bytes(min(end, (number + 1) * PAGE) - first))
