"""Random records of file operations, and a brute force that copies whole files to follow them."""

import copy
import posixpath
import random
from dataclasses import dataclass, field, replace

from splitbrain.core.file_operations import FileOperation, FilePoint, FileRecord, InitialFile
from splitbrain.search.sweep.crash_images import Crash, Image

PAGE = 4096
TOP = "/data"
POINT = FilePoint("server", "write", "*", 1)
INITIAL = (
    InitialFile(TOP, 1, "folder", 0o700),
    InitialFile(f"{TOP}/a", 2, "file", size=3 * PAGE + 5, extents=((0, b"x" * (3 * PAGE + 5)),)),
    InitialFile(f"{TOP}/b", 3, "file", size=2 * PAGE, extents=((PAGE, b"y" * PAGE),)),
)
WEIGHTS = {
    "write": 14,
    "sync": 7,
    "create": 3,
    "rename": 3,
    "delete": 1,
    "mkdir": 1,
    "truncate": 2,
    "allocate": 1,
    "zero": 1,
    "link": 0.5,
    "symlink": 0.5,
    "exchange": 0.5,
    "attributes": 0.5,
    "sync-all": 0.2,
}


@dataclass(frozen=True)
class Seen:
    """What a test sees at a path. The data of a symbolic link is its target."""

    kind: str
    mode: int
    owner: tuple[int, int]
    data: bytes = field(repr=False)
    same_as: str | None = None


def look_at(image: Image) -> dict[str, Seen]:
    """Return an image of the model by path."""
    seen = {}
    for file in image.list_files():
        it = file.inode
        data = bytearray(it.target.encode() or it.content.size)
        for offset, chunk in it.content.read_chunks():
            data[offset : offset + len(chunk)] = chunk
        seen[file.path] = Seen(it.kind, it.mode, it.owner, bytes(data), file.same_as)
    return seen


def overwrite(old: bytes, offset: int, data: bytes) -> bytes:
    return old[:offset].ljust(offset, b"\0") + data + old[offset + len(data) :]


def is_within(path: str, top: str) -> bool:
    return f"{path}/".startswith(f"{top}/")


@dataclass
class State:
    names: dict[str, int] = field(default_factory=dict)
    files: dict[int, Seen] = field(default_factory=dict)

    def look(self) -> dict[str, Seen]:
        seen, first = {}, {}
        for path, file in sorted(self.names.items()):
            seen[path] = replace(self.files[file], same_as=first.get(file))
            first.setdefault(file, path)
        return seen

    def copy(self) -> State:
        return State(copy.copy(self.names), copy.copy(self.files))

    def set_data(self, file: int, data: bytes) -> None:
        self.files[file] = replace(self.files[file], data=data)

    def move(self, targets: dict[str, str]) -> None:
        moved = {}
        for old, new in targets.items():
            for path in [path for path in self.names if is_within(path, old)]:
                moved[new + path[len(old) :]] = self.names.pop(path)
        self.names |= moved

    def apply_journaled(self, it: FileOperation) -> None:
        data = self.files[it.file].data if it.file in self.files else b""
        if it.sort in ("create", "mkdir", "symlink"):
            kind = {"create": "file", "mkdir": "folder", "symlink": "symlink"}[it.sort]
            self.files[it.file] = Seen(kind, it.mode, it.owner, it.target.encode())
            self.names[it.path] = it.file
        elif it.sort == "link":
            self.names[it.target] = it.file
        elif it.sort == "rename" and self.names.get(it.target) != it.file:
            self.move({it.path: it.target})
        elif it.sort == "exchange":
            self.move({it.path: it.target, it.target: it.path})
        elif it.sort == "delete":
            del self.names[it.path]
        elif it.sort == "attributes":
            self.files[it.file] = replace(self.files[it.file], mode=it.mode, owner=it.owner)
        elif it.sort == "truncate":
            self.set_data(it.file, data[: it.size].ljust(it.size, b"\0"))
        elif it.sort in ("allocate", "zero"):
            data = data.ljust(it.size, b"\0")
            if it.sort == "zero":
                data = overwrite(data, it.offset, bytes(it.length))[: len(data)]
            self.set_data(it.file, data)


class PlainDisk:
    """The rules of the model, with none of its sharing."""

    def __init__(self) -> None:
        self.live = State()
        self.pages: dict[int, set[int]] = {}
        for file in INITIAL:
            data = bytes(file.size)
            for offset, extent in file.extents:
                data = overwrite(data, offset, extent)
                self.pages[file.file] = self.list_pages(offset, len(extent))
            self.live.names[file.path] = file.file
            self.live.files[file.file] = Seen(file.kind, file.mode, file.owner, data)
        self.synced, self.committed = self.live.copy(), self.live.copy()
        self.unsynced: dict[int, set[int]] = {}
        """The pages that were written. `pages` has only those on the disk."""
        self.uncommitted_layout: set[int] = set()

    @staticmethod
    def list_pages(offset: int, length: int) -> set[int]:
        return set(range(offset // PAGE, (offset + length - 1) // PAGE + 1))

    def look(self, crash: Crash, upcoming: FileOperation | None) -> dict[str, Seen] | None:
        if crash is not Crash.TORN_WRITE:
            states = {Crash.DATA_LOST: self.synced, Crash.NAMES_LOST: self.committed}
            return states.get(crash, self.live).look()
        if upcoming is None or len(self.list_pages(upcoming.offset, len(upcoming.data))) < 2:
            return None
        part = bytes(
            byte
            for offset, byte in enumerate(upcoming.data, upcoming.offset)
            if offset // PAGE == upcoming.offset // PAGE
        )
        torn = self.live.copy()
        torn.set_data(
            upcoming.file, overwrite(torn.files[upcoming.file].data, upcoming.offset, part)
        )
        return torn.look()

    def apply(self, it: FileOperation) -> None:
        is_reserving = it.sort in ("allocate", "zero")
        keeps_size = is_reserving and it.size == len(self.live.files[it.file].data)
        self.live.apply_journaled(it)
        journaled = replace(it, size=0) if keeps_size else it
        if it.sort == "zero":  # the journal has only whole pages
            start, end = -(-it.offset // PAGE) * PAGE, (it.offset + it.length) // PAGE * PAGE
            journaled = replace(journaled, offset=start, length=max(0, end - start))
            written = self.pages.get(it.file, set()) & self.list_pages(it.offset, it.length)
            self.unsynced.setdefault(it.file, set()).update(written)
        self.synced.apply_journaled(journaled)
        if it.sort in ("create", "truncate", "allocate", "zero"):
            self.uncommitted_layout.add(it.file)
        for pages in (
            self.pages.setdefault(it.file, set()),
            self.unsynced.setdefault(it.file, set()),
        ):
            if it.sort == "truncate":
                pages.difference_update([page for page in pages if page * PAGE >= it.size])
            if it.sort == "zero":
                whole = [page for page in pages if 0 <= page * PAGE - it.offset <= it.length - PAGE]
                pages.difference_update(whole)
        if it.sort == "write":
            old = self.live.files[it.file].data
            self.live.set_data(it.file, overwrite(old, it.offset, it.data))
            self.unsynced[it.file] |= self.list_pages(it.offset, len(it.data))
        if it.sort == "sync" or it.is_synced:
            length = it.length or len(it.data)
            self.sync(it.file, it.is_data_only, length and self.list_pages(it.offset, length))
        if it.sort == "sync-all":
            for file in self.live.files:
                self.sync(file, is_data_only=False)

    def sync(self, file: int, is_data_only: bool, only=None) -> None:
        old = data = self.synced.files[file].data
        saved = {page for page in self.unsynced.get(file, ()) if not only or page in only}
        for start in (page * PAGE for page in saved):
            data = overwrite(data, start, self.live.files[file].data[start : start + PAGE])
        self.synced.set_data(file, data)
        seen = self.synced.files[file]
        pages = self.pages.setdefault(file, set())
        has_new_layout = (
            file in self.uncommitted_layout
            or len(self.live.files[file].data) > len(old)
            or saved - pages
        )
        pages |= saved
        self.unsynced.get(file, set()).difference_update(saved)
        if is_data_only and seen.kind == "file" and not has_new_layout:
            self.committed.set_data(file, seen.data)
        else:
            self.committed = self.synced.copy()
            self.uncommitted_layout.clear()


def draw_record(seed: int, length: int) -> FileRecord:
    """Return operations that succeed on a real file system, whose files are all held open."""
    rng, disk, operations = random.Random(seed), PlainDisk(), []
    while len(operations) < length:
        (sort,) = rng.choices(list(WEIGHTS), list(WEIGHTS.values()))
        is_for_data = sort in ("write", "sync", "truncate", "allocate", "zero")
        operation = (_draw_for_data if is_for_data else _draw_for_names)(rng, sort, disk.live)
        if operation is not None:
            disk.apply(operation)
            operations.append(operation)
    return FileRecord("n1", (TOP,), INITIAL, tuple(operations))


def _draw_for_data(rng: random.Random, sort, state: State) -> FileOperation:
    kinds = ("file", "folder") if sort == "sync" and rng.random() < 0.3 else ("file",)
    file = rng.choice([file for file, seen in state.files.items() if seen.kind in kinds])
    size = len(state.files[file].data)
    inside = rng.randrange(size + 1)
    offset = rng.choice((0, size, inside, inside, inside // PAGE * PAGE, size + 2 * PAGE))
    length = rng.choice((1, 30, 30, 700, PAGE, 2 * PAGE + 9))
    is_data_only = rng.random() < 0.75
    if sort == "sync" and size and rng.random() < 0.25:  # an msync
        span = {"offset": rng.randrange(size) // PAGE * PAGE, "length": PAGE}
        return FileOperation(sort, file, is_data_only=True, **span)
    if sort == "sync":
        return FileOperation(sort, file, is_data_only=is_data_only)
    if sort == "write":
        data = bytes(length) if rng.random() < 0.1 else rng.randbytes(length)
        synced = {"is_synced": True, "is_data_only": is_data_only} if rng.random() < 0.25 else {}
        return FileOperation(sort, file, point=POINT, offset=offset, data=data, **synced)
    if sort == "truncate":
        return FileOperation(sort, file, size=offset)
    new_size = rng.choice((size, max(size, offset + length)))
    return FileOperation(sort, file, offset=offset, length=length, size=new_size)


def _draw_for_names(rng: random.Random, sort, state: State) -> FileOperation | None:
    kinds = {path: state.files[file].kind for path, file in state.names.items()}
    folder = rng.choice([path for path, kind in kinds.items() if kind == "folder"])
    target = f"{folder}/{rng.choice(('a', 'a.1', 'b', 'c'))}"
    path = rng.choice(list(kinds))
    file = state.names[path]
    parents = {posixpath.dirname(name) for name in kinds}
    are_apart = not is_within(target, path) and not is_within(path, target)

    if sort in ("create", "mkdir", "symlink"):
        about = {"mode": 0o777, "target": "a"} if sort == "symlink" else {"mode": 0o700}
        made = FileOperation(sort, max(state.files) + 1, target, **about)
        return None if target in kinds else made
    if sort == "attributes":
        about = {"mode": rng.choice((0o700, 0o750)), "owner": (rng.randrange(2), rng.randrange(2))}
        return None if kinds[path] == "symlink" else FileOperation(sort, file, path, **about)
    is_folder = kinds[path] == "folder"
    can_replace = is_folder == (kinds.get(target) == "folder") and target not in parents
    is_possible = {
        "link": kinds[path] == "file" and target not in kinds,
        "rename": are_apart and (target not in kinds or can_replace),
        "exchange": are_apart and target in kinds,
        "delete": path != TOP and path not in parents,
        "sync-all": True,
    }
    return FileOperation(sort, file, path, target=target) if is_possible[sort] else None
