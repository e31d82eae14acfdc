"""Plans the root file system of an embedded host.

As root, an overlay of the machine's / is enough, with its separate mounts overlaid on it. In a user
namespace the kernel refuses an overlay of a tree that contains mounts, since they hide what is
under them. There each tree without a mount gets an overlay of its own, inside a plain folder. Files
of users that do not exist in the namespace cannot be changed, so folders that hosts write to are
created beforehand in the upper layer.

The plan is a list of *branches*, each of which tells `boot.sh` how to create one path of the host's
root. A *store* is the numbered folder with an overlay's upper and work folders, which receive what
the host writes. For example, if /var/log is a mount, the plan in a user namespace includes:

    kind     mount point  store  source
    overlay  /usr         0      /usr
    folder   /var         -      -
    overlay  /var/lib     1      /var/lib
    overlay  /var/log     2      /var/log
"""

import itertools
import os
import shutil
import stat
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from splitbrain.cluster.embedded import cached_packages

# Folders that a host needs, and that may be separate mounts on the machine.
_PARTS = (
    *("/etc", "/lib", "/lib64", "/nix", "/opt", "/srv", "/usr", "/usr/local", "/usr/share"),
    *("/var", "/var/lib", "/var/log"),
)
# Created fresh for each host, or hidden from it.
_FRESH = ("dev", "home", "media", "mnt", "proc", "root", "run", "sys", "tmp")
_LEFT_OUT = ("boot", "lost+found")
# The trees that hosts write to. In a user namespace, their folders are created beforehand in the
# upper layer, down to `_WRITTEN_DEPTH` levels.
_WRITTEN_TO = ("/etc", "/var", "/opt", "/srv", "/usr/local")
_WRITTEN_DEPTH = 2
# The value of a field that a kind of branch does not use.
_UNUSED = "-"
MERGED = "splitbrain-merged"
"""The name in /proc/self/mounts of a *merged* folder: one whose entries are all separate mounts.

A remote worker has such folders after it has received files.
"""
# Characters that separate fields in the boot script's input or in overlay's options.
_SEPARATORS = frozenset(" \t\n\\:,")
_SINGLE_USER_SSHD = "sshd:x:0:0::/run/sshd:/usr/sbin/nologin"


@dataclass(frozen=True, slots=True)
class Branch:
    """One line for the boot script."""

    kind: str
    """What to create at `mount_point`:

    - "folder": an empty folder.
    - "copy": a copy of the folder `source`, which `prepare_trees` makes before the boot.
    - "link": a symbolic link to `source`.
    - "overlay": an overlay of `source`, whose changes go to `store`.
    - "part": the same for a separate mount of the machine; read-only if the overlay fails.
    - "bind": a bind mount of the file `source`.
    """
    mount_point: str
    store: str = _UNUSED
    source: str = _UNUSED
    layers: str | None = None
    """The lower layers of an overlay, if they are not just `source`."""

    def line(self) -> str:
        return f"{self.kind} {self.mount_point} {self.store} {self.layers or self.source}"


def whole_root() -> Sequence[Branch]:
    """Return the branches of a host when the controller runs as the real root user."""
    parts = [part for part in _PARTS if os.path.ismount(part) and Path(part).is_dir()]
    # An overlay does not show the mounts below it, so each of them needs a branch of its own.
    for folder in _find_merged_folders():
        parts += [str(path) for path in (folder, *_entries(folder)) if not path.is_symlink()]
    numbered = enumerate(sorted({*parts}), start=1)
    return (
        Branch("overlay", "/", "0", "/"),
        *(Branch("part", part, str(number), part) for number, part in numbered),
    )


def _find_merged_folders() -> Iterator[Path]:
    for line in Path("/proc/self/mounts").read_text(encoding="utf-8").splitlines():
        source, mount_point, *_ = line.split()
        if source == MERGED and mount_point.startswith(_PARTS) and Path(mount_point).is_dir():
            yield Path(mount_point)


def root_of_trees(mounts: Iterable[str] | None = None, top: Path = Path("/")) -> Sequence[Branch]:
    """Return the branches of a host in a user namespace.

    mounts: the machine's mount points; by default they are read from the kernel.
    """
    sorted_mounts = sorted(mount_points() if mounts is None else mounts)
    branches = [Branch("folder", f"/{name}") for name in _FRESH]
    store_numbers = itertools.count()
    for path in _entries(top):
        if path.name not in (*_FRESH, *_LEFT_OUT):
            branches += _plan_branches(path, sorted_mounts, store_numbers)
    return branches


def mount_points() -> list[str]:
    """Return all mount points, as this process sees them."""
    lines = Path("/proc/self/mountinfo").read_text(encoding="utf-8").splitlines()
    return [line.split()[4] for line in lines]


def prepare_stores(branches: Iterable[Branch], folder: Path) -> None:
    """Create the upper and work folder of every overlay. Raises: OSError when there is no room."""
    for store in sorted({branch.store for branch in branches} - {_UNUSED}):
        for name in ("upper", "work"):
            path = folder / store / name
            path.mkdir(mode=0o755, parents=True)
            path.chmod(0o755)


def prepare_trees(branches: Sequence[Branch], folder: Path, top: Path, *, one_id: bool) -> None:
    """Create the folders and accounts that a host in a user namespace must be able to change.

    folder: the folder of the stores.
    top: the host's own /.
    one_id: the namespace has only the user id 0, so the account "sshd" must get that id too.
    """
    for branch in branches:
        if branch.kind == "overlay":
            writable_folder = folder / branch.store / "upper"
            _create_writable_folders(Path(branch.source), writable_folder)
        elif branch.kind == "copy":
            writable_folder = top / branch.mount_point.lstrip("/")
            _copy(Path(branch.source), writable_folder)
        else:
            continue
        if branch.mount_point == "/etc":
            _write_accounts(writable_folder, one_id=one_id)


def _create_writable_folders(source: Path, upper: Path) -> None:
    """Create the folders that hosts write to in an overlay's upper layer, as this user's own."""
    for path in _folders_written_to(source):
        copy = upper / path.relative_to(source)
        copy.mkdir(parents=True, exist_ok=True)
        copy.chmod(stat.S_IMODE(path.stat().st_mode) | 0o700)


def _plan_branches(
    path: Path, mounts: Sequence[str], store_numbers: Iterator[int]
) -> Iterator[Branch]:
    """Yield the branches of one entry of the machine's root, and of the mounts in it."""
    mount_point = str(path)
    if path.is_symlink():
        target = str(path.readlink())
        if not _SEPARATORS & set(target):
            yield Branch("link", mount_point, source=target)
    elif path.is_dir():
        if not os.access(path, os.R_OK | os.X_OK):
            return
        has_mount_below = any(mount.startswith(f"{mount_point}/") for mount in mounts)
        if not has_mount_below:
            layers = cached_packages.layers() if mount_point == "/usr" else None
            yield Branch("overlay", mount_point, str(next(store_numbers)), mount_point, layers)
            return
        if mount_point == "/etc":  # many small files, some of which a container mounts separately
            yield Branch("copy", mount_point, source=mount_point)
            return
        # There is a mount further down: make a plain folder, and decide for each of its entries.
        yield Branch("folder", mount_point)
        for entry in _entries(path):
            yield from _plan_branches(entry, mounts, store_numbers)
    elif path.is_file() and os.access(path, os.R_OK):
        yield Branch("bind", mount_point, source=mount_point)


def _entries(folder: Path) -> list[Path]:
    """Return the entries of a folder, except names that the boot script's format cannot hold."""
    return sorted(path for path in folder.iterdir() if not _SEPARATORS & set(path.name))


def _folders_written_to(source: Path) -> Iterator[Path]:
    """Yield the folders of a tree that hosts write to, as far as they are readable."""
    for root in _WRITTEN_TO:
        if Path(root).is_relative_to(source):
            yield from _readable_folders(Path(root), _WRITTEN_DEPTH)
        elif source.is_relative_to(root):
            yield from _readable_folders(source, _WRITTEN_DEPTH)


def _readable_folders(folder: Path, depth: int) -> Iterator[Path]:
    if folder.is_symlink() or not folder.is_dir() or not os.access(folder, os.R_OK | os.X_OK):
        return
    yield folder
    if depth > 0:
        for path in folder.iterdir():
            yield from _readable_folders(path, depth - 1)


def _copy(source: Path, target: Path) -> None:
    """Copy a tree, as far as it is readable."""
    target.mkdir(parents=True, exist_ok=True)
    for path in source.iterdir():
        copy = target / path.name
        if path.is_symlink():
            copy.symlink_to(path.readlink())
        elif path.is_dir() and os.access(path, os.R_OK | os.X_OK):
            _copy(path, copy)
        elif path.is_file() and os.access(path, os.R_OK):
            shutil.copyfile(path, copy)
            copy.chmod(stat.S_IMODE(path.stat().st_mode) | 0o600)


def _write_accounts(etc: Path, *, one_id: bool) -> None:
    """Create writable copies of the machine's account files, whose originals belong to root."""
    users = Path("/etc/passwd").read_text(encoding="utf-8", errors="replace").splitlines()
    if one_id:
        users = [line for line in users if not line.startswith("sshd:")] + [_SINGLE_USER_SSHD]
    groups = Path("/etc/group").read_text(encoding="utf-8", errors="replace").splitlines()
    texts = {"passwd": users, "group": groups, "shadow": ["root:*:20000:0:99999:7:::"]}
    for name, lines in texts.items():
        (etc / name).write_text("\n".join(lines) + "\n", encoding="utf-8")
    (etc / "shadow").chmod(0o600)

    # Replace further files by empty ones. The host cannot write to the machine's versions, and
    # useradd needs to.
    accounts = ("passwd-", "group-", "shadow-", "gshadow", "gshadow-", ".pwd.lock")
    ranges = ("subuid", "subuid-", "subgid", "subgid-")
    for name in (*accounts, *ranges, "hosts", "hostname"):
        (etc / name).unlink(missing_ok=True)
        (etc / name).touch(mode=0o600 if name in accounts else 0o644)
