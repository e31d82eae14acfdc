"""A run as a plain value, for runs executed elsewhere: the caller stores it."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from splitbrain.store.run_directory import RunDirectory, store_errors
from splitbrain.store.seal import SEAL, seal

SUMMARY = ("plan.json", "result.json")


def keep_summary(path: Path) -> None:
    """Delete all of a run but its plan and its result; without a journal it is no longer listed."""
    for entry in sorted(path.iterdir(), key=lambda entry: entry.name != "journal"):
        if entry.name not in SUMMARY:
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()


@dataclass(frozen=True, slots=True)
class RunCopy:
    """The files of a run."""

    relative_path: str
    """Its path below a store, SYSTEM-WORKLOAD/TIME, as in its page."""
    files: Mapping[str, bytes]

    @classmethod
    def of(cls, path: Path) -> RunCopy:
        """Read a run directory that this program wrote."""
        files = {
            file.relative_to(path).as_posix(): file.read_bytes()
            for file in path.rglob("*")
            if file.is_file() and file.name != SEAL
        }
        return cls("/".join(path.parts[-2:]), files)

    def write_to(self, store: Path) -> Path:
        """Write the run into a store, as its latest one, and return its directory.

        Raises: UsageError if the store is not a writable directory, StoreError if it is full.
        """
        run = RunDirectory(store / self.relative_path)
        with store_errors(store):
            run.path.mkdir(parents=True)
        for name, data in self.files.items():
            run.write(name, data)
        seal(run.path)
        run.begin()
        return run.path
