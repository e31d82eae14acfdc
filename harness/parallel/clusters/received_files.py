"""Makes the files that a worker has received appear at the paths that they have for the user.

Plans and systems name absolute paths, which must work on the worker too. The files are therefore
mounted over the worker's own, in a mount namespace that only this process and its children see.

`receive` fills a folder, from which `show_files` mounts:

- `files`: the unpacked archive, laid out like the user's root directory.
- `whole`: a list of the directories that were sent completely. They replace the worker's.
- `cwd`: a link to the user's working directory.
- `stage`: an empty mount point, at which each merged directory is assembled.
"""

import filecmp
import io
import json
import os
import tarfile
from pathlib import Path

from splitbrain.cluster.embedded.root_files import MERGED
from splitbrain.cluster.mounts import BIND, MOVE, PRIVATE, RECURSIVE, mount, unshare_mounts


def receive(archive: bytes, working_directory: str, folder: Path) -> None:
    """Unpack the archive of `sent_files` into an empty folder."""
    folder.mkdir(parents=True, exist_ok=True)  # the archive of a built-in system is empty
    with tarfile.open(fileobj=io.BytesIO(archive)) as tar:
        tar.extractall(folder / "files", filter="fully_trusted")  # the sender runs code here anyway
        directories = [f"/{member.name}" for member in tar if member.isdir()]
        (folder / "whole").write_text(json.dumps(directories))
    (folder / "files" / working_directory.lstrip("/")).mkdir(parents=True, exist_ok=True)
    (folder / "cwd").symlink_to(working_directory)
    (folder / "stage").mkdir()


def show_files(folder: Path) -> None:
    """Lay the received files over this machine's, and enter the user's working directory."""
    unshare_mounts(PRIVATE)

    # Never replace a directory above `folder`, which would hide the received files.
    whole = {*map(Path, json.loads((folder / "whole").read_text()))} - {*folder.parents}
    _merge(folder / "files", Path("/"), folder / "stage", whole)
    os.chdir(folder / "cwd")


def _merge(received: Path, target: Path, stage: Path, whole: set[Path]) -> None:
    """Make the entries of `received` appear in `target`, recursively, where they differ.

    whole: directories that replace this machine's instead of being merged with them.
    """
    replacements = {}
    for entry in received.iterdir():
        local = target / entry.name
        if local in whole or not os.access(local, os.R_OK):
            replacements[entry.name] = entry
        elif entry.is_dir() and local.is_dir():
            if not entry.is_symlink():
                _merge(entry, local, stage, whole)
        elif not (entry.exists() and filecmp.cmp(entry, local)):
            replacements[entry.name] = entry
    if replacements:
        _replace(target, {local.name: local for local in target.iterdir()} | replacements, stage)


def _replace(target: Path, entries: dict[str, Path], stage: Path) -> None:
    """Cover `target` with a directory in memory that has these entries.

    Mount points must not be created on the machine's disk. So each entry is mounted into a tmpfs at
    `stage`, which is then moved over the target.
    """
    mount(MERGED, stage, 0, "tmpfs")
    stage.chmod(target.stat().st_mode | 0o700)
    for name, entry in entries.items():
        if entry.is_symlink():
            (stage / name).symlink_to(entry.readlink())
        elif entry.exists():
            (Path.mkdir if entry.is_dir() else Path.touch)(stage / name)
            mount(entry, stage / name, BIND | RECURSIVE)
    os.chdir(stage)
    mount(".", target, MOVE)
    if target == target.parent:
        # A mount over "/" takes effect only once the process makes it its root.
        os.chroot(".")
