"""The data files that a crash could leave at each point of a record.

A run that does not crash has recorded a node's file operations. An *image* is what a kill, a torn
write or a power cut would leave after the first N of them. An image that no real crash can leave
would accuse a correct system, so the model follows ext4 with `noauto_da_alloc`. A test compares the
two.

One pass over the record keeps three images, each with less than the one before:

    live       all that was done
    synced     all names and attributes, but of the written data only what was synced
    committed  `synced` as of the journal's last commit, and what was overwritten in place since

A sync saves the pages of its range as they were when it was called. Truncating, reserving and
zeroing save none. The journal commits at every sync, except an fdatasync of a file that has the
same pages and size as at the last commit. Images never change, and share all that they have in
common. So an operation costs only the pages that it touches, and a digest, being a sum of hashes,
is updated in step.

A power cut here loses all unsynced data. Not modelled are pages that reach the disk early, as some
kernels let those beside a new end or a synced range, and the zeros with which ext4 may fill a
file's last page for an unsynced append. No program can rely on either.
"""

import posixpath
from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, Literal

from splitbrain.core.file_operations import FileOperation, FileRecord, InitialFile, Times, Xattrs
from splitbrain.search.sweep.file_content import PAGE, Content, format_digest, hash_parts
from splitbrain.search.sweep.frozen_table import FrozenTable

Kind = Literal["file", "folder", "symlink"]
_MADE_KINDS: dict[str, Kind] = {"create": "file", "mkdir": "folder", "symlink": "symlink"}


class Crash(StrEnum):
    """A way in which a node ends."""

    KILL = "kill"
    TORN_WRITE = "torn-write"
    """A kill within the next operation, a write, of which only the first page is done."""
    DATA_LOST = "data-lost"
    """A power cut just after the journal has committed."""
    NAMES_LOST = "names-lost"
    """A power cut, and the journal has committed only when a sync made it."""


@dataclass(frozen=True, slots=True)
class _Inode:
    kind: Kind
    mode: int
    owner: tuple[int, int]
    target: str = ""
    """Where a symbolic link points."""
    xattrs: Xattrs = ()
    content: Content = field(default_factory=Content)
    paths: tuple[str, ...] = ()
    """Sorted. An open file may have none."""
    set_times: Times = ()
    """The last that were set on purpose. Only such times tell images apart."""
    is_replacement: bool = False
    """Whether it has replaced other data, by a rename or by being emptied, and was not synced."""

    def compute_hash(self) -> int:
        if not self.paths:
            return 0
        about = (self.paths, self.kind, self.mode, self.owner, self.target, self.xattrs)
        return hash_parts(repr((about, self.set_times, self.content.digest)).encode())


@dataclass(frozen=True, slots=True)
class ImageFile:
    """One name of a file, folder or symbolic link in an image."""

    path: str
    inode: _Inode
    times_ns: tuple[int, int] | None
    """Of the last access and the last modification, if the record has them."""

    @property
    def same_as(self) -> str | None:
        """An earlier path of which this is a hard link."""
        return None if self.path == self.inode.paths[0] else self.inode.paths[0]


@dataclass(frozen=True, slots=True)
class Image:
    """The data files of one node after a crash."""

    _inodes: FrozenTable[_Inode] = field(default_factory=FrozenTable)
    _hash_sum: int = 0
    times_ns: FrozenTable[tuple[int, int]] = field(default_factory=FrozenTable)

    @property
    def digest(self) -> str:
        """Equal for equal paths, links, attributes and bytes, however they came about."""
        return format_digest(self._hash_sum)

    def list_files(self) -> list[ImageFile]:
        """Return all names, sorted, so that a folder comes before what is in it."""
        files = [
            ImageFile(path, inode, self.times_ns.get(file))
            for file, inode in self._inodes.walk()
            for path in inode.paths
        ]
        return sorted(files, key=lambda file: file.path)

    def find_inode(self, file: int) -> _Inode | None:
        """Return what has this identity in the record, if the image knows it."""
        return self._inodes.get(file)

    def get_inode(self, file: int) -> _Inode:
        """Return what has this identity in the record. Raises: LookupError."""
        inode = self._inodes.get(file)
        if inode is None:
            message = f"the record uses the file {file} before it is made"
            raise LookupError(message)
        return inode

    def with_inode(self, file: int, inode: _Inode) -> Image:
        """Return an image in which this identity is that inode."""
        old = self._inodes.get(file)
        others = self._hash_sum - (0 if old is None else old.compute_hash())
        inodes = self._inodes.with_item(file, inode)
        return Image(inodes, others + inode.compute_hash(), self.times_ns)

    def with_content(self, file: int, content: Content) -> Image:
        """Return an image in which this file has that content."""
        return self.with_inode(file, replace(self.get_inode(file), content=content))

    def with_write(self, file: int, offset: int, data: bytes) -> Image:
        """Return the image after a write."""
        return self.with_content(file, self.get_inode(file).content.write(offset, data))


class CrashImages:
    """The images of one record. Threads may share it."""

    def __init__(self, record: FileRecord) -> None:
        self._operations = record.operations
        disk = _Disk(record.initial)
        for operation in record.operations:
            disk.apply(operation)
        self._images = disk.images

    def at(self, count: int, crash: Crash) -> Image | None:
        """Return what a crash leaves after the first `count` operations.

        The result is None only for a torn write, if the next operation is none that can be torn.
        """
        live, synced, committed = self._images[count]
        if crash == Crash.TORN_WRITE:
            return _tear(live, self._operations[count]) if count < len(self._operations) else None
        return {Crash.KILL: live, Crash.DATA_LOST: synced, Crash.NAMES_LOST: committed}[crash]

    def find_unsaved_replacement(self, count: int, crash: Crash) -> str | None:
        """Return a file that lacks data in an image, which `auto_da_alloc` may have written out."""
        live, image = self._images[count][0], self.at(count, crash) or Image()
        digests = {file.path: file.inode.content.digest for file in live.list_files()}
        for file in image.list_files():
            if file.inode.is_replacement and file.inode.content.digest != digests.get(file.path):
                return file.path
        return None


def _tear(image: Image, operation: FileOperation) -> Image | None:
    """Linux copies a write page by page, and a kill can end it between two of them."""
    room = PAGE - operation.offset % PAGE
    if operation.sort != "write" or operation.point is None or len(operation.data) <= room:
        return None
    return image.with_write(operation.file, operation.offset, operation.data[:room])


def _list_pages(offset: int, length: int) -> range:
    return range(offset // PAGE, (offset + length - 1) // PAGE + 1)


class _Disk:
    """The three images, as of the operations that were applied so far.

    A *position* is a number of operations.
    """

    def __init__(self, initial: Iterable[InitialFile]) -> None:
        self.live = self.synced = Image()
        # The identity of each live path, by its folder.
        self._entries: defaultdict[str, dict[str, int]] = defaultdict(dict)
        self._unsynced: defaultdict[int, dict[int, int]] = defaultdict(dict)
        """By file and page, the last position at which the page had no unsynced data."""
        self._reshaped: defaultdict[int, int] = defaultdict(int)
        """By file, the position after it was made, or last truncated, reserved or zeroed."""
        self._last_sync = 0
        self._operations_ns: list[int] = []

        for file in initial:
            if self.live.find_inode(file.file) is None:
                content = Content()
                for offset, data in file.extents:
                    content = content.write(offset, data)
                about = (file.kind, file.mode, file.owner, file.target, file.xattrs)
                self._make(file.file, _Inode(*about, content.resize(file.size)))
            self._link(file.file, file.path)
            self._set_times(file.times)
        self.committed = self.synced
        self.images = [(self.live, self.synced, self.committed)]
        """By position."""

    def apply(self, operation: FileOperation) -> None:
        file = operation.file
        self._operations_ns.append(operation.at_ns)
        self._set_times(operation.times)
        match operation.sort:
            case "write":
                self.live = self.live.with_write(file, operation.offset, operation.data)
                for page in _list_pages(operation.offset, len(operation.data)):
                    self._unsynced[file].setdefault(page, len(self.images) - 1)
                if operation.is_synced:
                    self._sync(replace(operation, length=len(operation.data)))
            case "truncate" | "allocate" | "zero":
                self._reshape(operation)
            case "attributes":
                mode, owner = operation.mode, operation.owner
                self._change(file, mode=mode, owner=owner, xattrs=operation.xattrs)
            case "times":
                self._change(file, set_times=operation.times)
            case "sync" | "sync-all":
                self._sync(operation)
            case _:
                self._apply_to_names(operation)
        self.images.append((self.live, self.synced, self.committed))

    def _apply_to_names(self, operation: FileOperation) -> None:
        file, path, target = operation.file, operation.path, operation.target
        match operation.sort:
            case "link":
                self._link(file, target)
            case "rename":
                self._rename(path, target)
            case "exchange":
                first, second = self._detach(path), self._detach(target)
                self._attach(first, target)
                self._attach(second, path)
            case "delete":
                self._detach(path)
            case sort:
                about = (operation.mode, operation.owner, target, operation.xattrs)
                self._make(file, _Inode(_MADE_KINDS[sort], *about))
                if path:
                    self._link(file, path)

    def _reshape(self, operation: FileOperation) -> None:
        """Truncate, allocate or zero. Unsynced data within the new size is lost as zeros."""
        file, size = operation.file, operation.size
        sets_size = operation.sort == "truncate" or size > self.live.get_inode(file).content.size

        live, synced = (it.get_inode(file).content for it in (self.live, self.synced))
        if operation.sort == "zero":
            start, end = operation.offset, operation.offset + operation.length
            live = live.clear(start, end - start)
            for page in (start // PAGE, (end - 1) // PAGE):  # a part of one is merely written
                self._unsynced[file].setdefault(page, len(self.images) - 1)
            start += -start % PAGE
            synced = synced.clear(start, max(0, end - end % PAGE - start))
        self.live = self.live.with_content(file, live.resize(size))
        self.synced = self.synced.with_content(
            file, synced.resize(size if sets_size else synced.size)
        )
        self._reshaped[file] = len(self.images)
        if sets_size and size == 0:
            self._change(file, is_replacement=True)

    def _sync(self, operation: FileOperation) -> None:
        began = now = len(self.images)
        if operation.began_ns is not None:
            began = bisect_right(self._operations_ns, operation.began_ns)
        files = [*self._unsynced] if operation.sort == "sync-all" else [operation.file]
        pages = _list_pages(operation.offset, operation.length) if operation.length else None
        for file in files:
            self._save(file, max(began, self._reshaped[file]), pages)

        inode, old = (
            self.synced.find_inode(operation.file),
            self.committed.find_inode(operation.file),
        )
        if (
            operation.is_data_only
            and (inode and old and inode.kind == "file")
            and old.content.layout_changes == inode.content.layout_changes
            and old.content.size == self.live.get_inode(operation.file).content.size
        ):
            self.committed = self.committed.with_content(operation.file, inode.content)
        elif max([self._last_sync, *(self._reshaped[file] for file in files)]) <= began < now - 1:
            self.committed = self.images[began][1]  # without what others have done meanwhile
            for file in files:
                content = self.synced.get_inode(file).content
                self.committed = self.committed.with_content(file, content)
        else:
            self.committed = self.synced
        self._last_sync = now

    def _save(self, file: int, position: int, pages: range | None) -> None:
        """Sync some pages of a file, or all, as they were at a position."""
        live, unsynced = self.live.get_inode(file), self._unsynced.pop(file, {})
        source = self.images[position][0].get_inode(file) if position < len(self.images) else live
        content = self.synced.get_inode(file).content
        for number in [*unsynced] if pages is None else pages:
            if unsynced.get(number, position) >= position:
                continue
            if (page := source.content.get_page(number)) is not None:
                end = min(source.content.size, (number + 1) * PAGE)
                grown = content.resize(end) if end > content.size else content
                content = grown.with_page(number, page)
            unsynced[number] = position
            if source is live:
                del unsynced[number]
        self.synced = self.synced.with_content(file, content)
        if unsynced:
            self._unsynced[file] = unsynced
        elif live.is_replacement:
            self._change(file, is_replacement=False)

    def _set_times(self, times: Times) -> None:
        for file, access_ns, modified_ns in times:
            table = self.live.times_ns.with_item(file, (access_ns, modified_ns))
            self.live = replace(self.live, times_ns=table)
            self.synced = replace(self.synced, times_ns=table)

    def _make(self, file: int, inode: _Inode) -> None:
        self.live = self.live.with_inode(file, inode)
        self.synced = self.synced.with_inode(file, inode)
        self._reshaped[file] = len(self._operations_ns)

    def _change(self, file: int, **fields: Any) -> None:  # noqa: ANN401
        """Change what the journal holds of a file, which the next commit makes durable."""
        self.live = self.live.with_inode(file, replace(self.live.get_inode(file), **fields))
        self.synced = self.synced.with_inode(file, replace(self.synced.get_inode(file), **fields))

    def _find(self, path: str) -> int | None:
        return self._entries[posixpath.dirname(path)].get(path)

    def _link(self, file: int, path: str) -> None:
        self._entries[posixpath.dirname(path)][path] = file
        self._change(file, paths=tuple(sorted((*self.live.get_inode(file).paths, path))))

    def _rename(self, path: str, target: str) -> None:
        file, replaced = self._find(path), self._find(target)
        if replaced == file:  # between two names of one file, Linux does nothing
            return
        if replaced is not None:
            self._detach(target)
            if file is not None and file in self._unsynced:
                self._change(file, is_replacement=True)
        self._attach(self._detach(path), target)

    def _detach(self, top: str) -> dict[str, int]:
        """Remove a name and all below it. Return their identities, by the rest of their paths."""
        detached = {}
        waiting = [top]
        while waiting:
            path = waiting.pop()
            waiting += self._entries.get(path, ())
            file = self._entries[posixpath.dirname(path)].pop(path)
            others = tuple(other for other in self.live.get_inode(file).paths if other != path)
            self._change(file, paths=others)
            detached[path.removeprefix(top)] = file
        return detached

    def _attach(self, detached: dict[str, int], top: str) -> None:
        for rest, file in detached.items():
            self._link(file, top + rest)
