"""The data files that a crash could leave at each point of a record.

A run that does not crash has recorded a node's file operations. An *image* is what a kill, a torn
write or a power cut would leave after the first N of them. An image that no real crash can leave
would accuse a correct system, so the model follows ext4 with `noauto_da_alloc`. Where it differs,
it syncs more, as the kernel may at any time. A test compares the two.

One pass over the record keeps three images, each with less than the one before:

    live       all that was done
    synced     all names and attributes, but of the written data only what was synced
    committed  `synced` as of the journal's last commit, and what was overwritten in place since

The journal commits at every sync, except an fdatasync of a file that has the same pages and size as
at the last commit. Images never change, and share all that they have in common. So an operation
costs only the pages that it touches, and a digest, being a sum of hashes, is updated in step.

A power cut here loses all unsynced data. Not modelled are pages that reach the disk early or in
another order, and the zeros with which ext4 may fill a file's last page for an unsynced append.
"""

import posixpath
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, Literal

from splitbrain.core.file_operations import FileOperation, FileRecord, InitialFile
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
class ImageFile:
    """One name of a file, folder or symbolic link in an image."""

    path: str
    kind: Kind
    mode: int
    owner: tuple[int, int]
    target: str
    """Where a symbolic link points."""
    same_as: str | None
    """An earlier path of which this is a hard link."""
    content: Content

    @property
    def size(self) -> int:
        """Its length in bytes."""
        return self.content.size

    @property
    def digest(self) -> str:
        """Equal for equal bytes."""
        return self.content.digest

    def read_chunks(self) -> Iterator[tuple[int, bytes]]:
        """Yield ascending offsets with their data. All the rest, up to `size`, is zeros."""
        return self.content.read_chunks()


@dataclass(frozen=True, slots=True)
class _Inode:
    kind: Kind
    mode: int
    owner: tuple[int, int]
    target: str = ""
    content: Content = field(default_factory=Content)
    paths: tuple[str, ...] = ()
    """Sorted. An open file may have none."""

    def compute_hash(self) -> int:
        if not self.paths:
            return 0
        about = (self.paths, self.kind, self.mode, self.owner, self.target, self.content.digest)
        return hash_parts(repr(about).encode())


@dataclass(frozen=True, slots=True)
class Image:
    """The data files of one node after a crash."""

    _inodes: FrozenTable[_Inode] = field(default_factory=FrozenTable)
    _hash_sum: int = 0

    @property
    def digest(self) -> str:
        """Equal for equal paths, links, modes, owners and bytes, however they came about."""
        return format_digest(self._hash_sum)

    def list_files(self) -> list[ImageFile]:
        """Return all names, sorted, so that a folder comes before what is in it."""
        files = []
        for _, inode in self._inodes.walk():
            for path in inode.paths:
                same_as = None if path == inode.paths[0] else inode.paths[0]
                about = (inode.kind, inode.mode, inode.owner, inode.target)
                files.append(ImageFile(path, *about, same_as, inode.content))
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
        return Image(self._inodes.with_item(file, inode), others + inode.compute_hash())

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
        disk = _Disk()
        for file in record.initial:
            disk.add_initial(file)
        disk.committed = disk.synced

        self._images = [(disk.live, disk.synced, disk.committed)]
        for operation in record.operations:
            disk.apply(operation)
            self._images.append((disk.live, disk.synced, disk.committed))

    def at(self, count: int, crash: Crash) -> Image | None:
        """Return what a crash leaves after the first `count` operations.

        The result is None only for a torn write, if the next operation is none that can be torn.
        """
        live, synced, committed = self._images[count]
        if crash == Crash.TORN_WRITE:
            return _tear(live, self._operations[count]) if count < len(self._operations) else None
        return {Crash.KILL: live, Crash.DATA_LOST: synced, Crash.NAMES_LOST: committed}[crash]


def _tear(image: Image, operation: FileOperation) -> Image | None:
    """Linux copies a write page by page, and a kill can end it between two of them."""
    room = PAGE - operation.offset % PAGE
    if operation.sort != "write" or operation.point is None or len(operation.data) <= room:
        return None
    return image.with_write(operation.file, operation.offset, operation.data[:room])


class _Disk:
    """The three images, as of the operations that were applied so far."""

    def __init__(self) -> None:
        self.live = self.synced = self.committed = Image()
        # The identity of each live path, by its folder.
        self._entries: defaultdict[str, dict[str, int]] = defaultdict(dict)

    def add_initial(self, file: InitialFile) -> None:
        if self.live.find_inode(file.file) is None:
            content = Content()
            for offset, data in file.extents:
                content = content.write(offset, data)
            inode = _Inode(file.kind, file.mode, file.owner, file.target, content.resize(file.size))
            self._make(file.file, inode)
        self._link(file.file, file.path)

    def apply(self, operation: FileOperation) -> None:
        match operation.sort:
            case "write":
                self.live = self.live.with_write(operation.file, operation.offset, operation.data)
                if operation.is_synced:
                    self._sync(operation.file, is_data_only=operation.is_data_only)
            case "truncate" | "allocate" | "zero":
                self._reshape(operation)
            case "attributes":
                self._change(operation.file, mode=operation.mode, owner=operation.owner)
            case "sync":
                self._sync(operation.file, is_data_only=operation.is_data_only)
            case "sync-all":
                self.committed = self.synced = self.live
            case _:
                self._apply_to_names(operation)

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
                self._make(file, _Inode(_MADE_KINDS[sort], operation.mode, operation.owner, target))
                if path:
                    self._link(file, path)

    def _reshape(self, operation: FileOperation) -> None:
        """Truncate, allocate or zero.

        With these, ext4 writes some of a file's unsynced pages out, and a zeroing is partly such a
        page itself. Which ones depends on the kernel, so the model then syncs the file.
        """
        file, is_zeroing = operation.file, operation.sort == "zero"
        old = self.live.get_inode(file).content
        has_unsynced_data = old is not self.synced.get_inode(file).content
        cleared = old.clear(operation.offset, operation.length) if is_zeroing else old
        self._change(file, content=cleared.resize(operation.size))
        if is_zeroing or (has_unsynced_data and operation.size > 0):
            self.committed = self.synced

    def _sync(self, file: int, *, is_data_only: bool) -> None:
        inode, committed = self.live.get_inode(file), self.committed.find_inode(file)
        self.synced = self.synced.with_inode(file, inode)
        is_in_place = (
            inode.kind == "file"
            and committed is not None
            and committed.content.layout_changes == inode.content.layout_changes
        )
        if is_data_only and is_in_place:
            self.committed = self.committed.with_content(file, inode.content)
        else:
            self.committed = self.synced

    def _make(self, file: int, inode: _Inode) -> None:
        self.live = self.live.with_inode(file, inode)
        self.synced = self.synced.with_inode(file, inode)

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
        replaced = self._find(target)
        if replaced == self._find(path):  # between two names of one file, Linux does nothing
            return
        if replaced is not None:
            self._detach(target)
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
