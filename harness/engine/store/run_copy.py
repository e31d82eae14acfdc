"""Copies runs: as plain values from the workers that executed them, and between stores."""

import os
import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO

from splitbrain.core.value import Value
from splitbrain.engine.store.page_command import correct_page_command
from splitbrain.engine.store.run_directory import RunDirectory, store_errors
from splitbrain.engine.store.seal import SEAL, is_sealed, seal
from splitbrain.util.concealed import reveal
from splitbrain.util.private_folder import make_private_folder
from splitbrain.util.untrusted_files import read_json_file

SUMMARY = ("plan.json", "result.json")
_INPUTS = ("plan.json", "schedule.json", "resolved.json")
_BLOCK_BYTES = 1 << 16
"""The size of the blocks in which `SparseFile` looks for zeros; see also `unpacking.unpack`."""


def keep_summary(path: Path) -> None:
    """Delete all of a run but its plan and its result; without a journal it is no longer listed."""
    # Delete the journal first, so that a half-deleted directory is not taken for a run.
    for entry in sorted(path.iterdir(), key=lambda entry: entry.name != "journal"):
        if entry.name not in SUMMARY:
            if entry.is_dir():
                shutil.rmtree(entry)
            else:
                entry.unlink()


def link_run(run: Path, store: Path) -> Path:
    """Return the directory of a run in a store, after copying it there if it is in another one.

    The files are hard links where possible, and then take no space. Raises: OSError, StoreError.
    """
    target = store / run.parent.name / run.name
    if target.exists():
        return target

    make_private_folder(target)
    shutil.copytree(run, target, symlinks=True, copy_function=_link_or_copy, dirs_exist_ok=True)
    # The run's HTML page shows a replay command, which still has the old path.
    correct_page_command(target)
    if is_sealed(run):
        # A seal proves that this user made the run at this path, so the copy needs a new one.
        # Remove the file first, since it may be a hard link to the original's seal.
        (target / SEAL).unlink()
        seal(target)
    return target


def _link_or_copy(source: str, target: str) -> None:
    try:
        os.link(source, target)
    except OSError:  # they are on different file systems
        shutil.copy2(source, target)


@dataclass(frozen=True, slots=True)
class SparseFile:
    """The content of a file without its blocks of zeros.

    Databases preallocate their log files, which may therefore consist mostly of zeros.
    """

    size: int
    blocks: Mapping[int, bytes]
    """By offset."""

    @classmethod
    def of(cls, path: Path) -> SparseFile:
        blocks = {}
        size = 0
        zeros = bytes(_BLOCK_BYTES)
        with path.open("rb") as file:
            while block := file.read(_BLOCK_BYTES):
                if block != zeros:
                    blocks[size] = block
                size += len(block)
        return cls(size, blocks)

    def write_to(self, file: BinaryIO) -> None:
        for offset, block in self.blocks.items():
            file.seek(offset)
            file.write(block)
        file.truncate(self.size)


@dataclass(frozen=True, slots=True)
class RunCopy:
    """The files of a run."""

    relative_path: str
    """The run's path below a store, SYSTEM-WORKLOAD/TIME."""
    files: Mapping[str, SparseFile]
    modes: Mapping[str, int]
    """The permissions of files and folders, each folder before its content."""
    inputs: Mapping[str, Value] = field(default_factory=dict)
    """The content of the files with secrets, which only the key of this machine reveals."""

    @classmethod
    def of(cls, path: Path) -> RunCopy:
        """Read a run directory that this program wrote, except for its seal (see `link_run`)."""
        files = {}
        modes = {}
        for entry in sorted(path.rglob("*")):
            name = entry.relative_to(path).as_posix()
            if entry.is_file() and entry.name != SEAL:
                files[name] = SparseFile.of(entry)
            if name in files or entry.is_dir():
                modes[name] = entry.stat().st_mode & 0o777
        stored = {name: read_json_file(path / name) for name in _INPUTS if name in files}
        inputs = {name: shown for name, it in stored.items() if (shown := reveal(it)) != it}
        return cls("/".join(path.parts[-2:]), files, modes, inputs)

    def write_to(self, store: Path) -> Path:
        """Write the run into a store, as its latest one, and return its directory.

        Raises: UsageError if the store is not a writable directory, StoreError if it is full.
        """
        run = RunDirectory(store / self.relative_path)
        with store_errors(store):
            make_private_folder(run.path, exist_ok=False)
            for name in self.modes:
                if name not in self.files:
                    make_private_folder(run.path / name)

        for name, content in self.files.items():
            with run.writing(name) as file:
                with suppress(PermissionError):  # the file system has no permissions
                    # The new file shows what this user's umask allows.
                    allowed = os.fstat(file.fileno()).st_mode | 0o100
                    os.fchmod(file.fileno(), self.modes[name] & allowed)
                content.write_to(file)

        for name, value in self.inputs.items():
            run.write_concealed(name, value)
        correct_page_command(run.path)
        seal(run.path)
        run.begin()  # points the store's `latest` at this run
        return run.path
