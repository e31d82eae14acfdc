"""The rule for which files a fault or a clean-up may touch.

A host that outlives the run has files of other programs. There the system owns only

- what is in a directory that a daemon declares in `data_dirs`, and
- each file that one of its daemons was seen to create in this run (see `creation_watch`), for as
  long as that very file is at that path.

Names, times and what earlier runs have observed never make a file the system's. A file's time is
used only to protect it: data that is older than the run is a *leftover*. It is not deleted, and the
run stops with an error, since it must start without data.

On a host that was made for the run, everything may be touched.

A host that outlives the run is called *lasting*. Only there a state file exists, with lines of JSON
of which later ones override earlier ones. Its field "declared" maps each declared directory to the
folders in and above it that existed before, and which the clean-up therefore leaves.
"""

from __future__ import annotations

import contextlib
import json
import os
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any

from .. import paths
from ..tool import RefusedError
from . import birth
from .creations import Creations

_TICK_NS = 20_000_000
"""The times of files lag behind the clock by up to a tick of the kernel."""


class OwnFiles:
    """The files of the system on this node."""

    def __init__(self) -> None:
        state = _state()
        self._is_lasting = bool(state)
        # `paths.LASTING` is the harness's own directory on the node.
        self._folders = [os.path.realpath(paths.LASTING), *state.get("declared", ())]
        self.created = Creations()
        """The files that daemons were seen to create. Its `daemon_of` has every such path, whereas
        `has` also checks that the same file is still there."""

    def may_touch(self, path: str | Path) -> bool:
        """Return whether a fault may act on a file; a symbolic link stands for its target."""
        if not self._is_lasting:
            return True
        self.created.refresh()
        target = os.path.realpath(path)
        return self.is_declared(target) or self.created.has(target)

    def damageable(self, files: Iterable[Path]) -> list[Path]:
        """Return the files whose content may be changed: no hard link of a backup shares it."""
        if not self._is_lasting:
            return [*files]
        stats = {}
        for file in filter(self.may_touch, files):
            with contextlib.suppress(FileNotFoundError):
                stats[file] = file.stat()

        # A file is safe if all its hard links are among the system's own files.
        own_links = Counter((status.st_dev, status.st_ino) for status in stats.values())
        return [
            f
            for f, status in stats.items()
            if own_links[status.st_dev, status.st_ino] >= status.st_nlink
        ]

    def is_declared(self, real_path: str) -> bool:
        """Return whether a path is in a declared directory, or in that of the harness."""
        return any(f"{real_path}/".startswith(f"{folder}/") for folder in self._folders)


def begin(*, loses_power: bool) -> None:
    """Record that this host outlives the run; called again after each reboot."""
    if not is_lasting():
        _record(loses_power=loses_power, uptime_ns=time.clock_gettime_ns(time.CLOCK_BOOTTIME))
    created = Creations()
    # `expected` has the paths that daemons were creating when the power was cut. Record which file,
    # if any, is at each of them now.
    for path in sorted(created.expected):
        created.settle(path)


def is_lasting() -> bool:
    """Return whether this host outlives the run."""
    return _state_file().exists()


def loses_power() -> bool:
    """Return whether faults can cut the power of this host."""
    return bool(_state().get("loses_power"))


def began_ns() -> int:
    """Return when the run took this host, by the clock as it was when the first daemon started."""
    state = _state()
    # The machine's wall clock may be set after `begin`. So `begin` records only the uptime, and the
    # first call of this function converts that to a wall-clock time.
    if "began_ns" not in state:
        passed_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME) - state["uptime_ns"]
        _record(began_ns=time.time_ns() - passed_ns - _TICK_NS)
    return int(_state()["began_ns"])


def is_before_run(time_ns: int, run_began_ns: int) -> bool:
    """Return whether a file's time shows that it is from before this run.

    A time in the future counts too, since the clock fault of an earlier run can leave such a time.
    """
    return not run_began_ns <= time_ns <= time.time_ns()


def declare(data_dir: str) -> None:
    """Make a directory of `data_dirs` the system's, before its daemon starts.

    Raises: RefusedError if it has a file from before the run.
    """
    folder = os.path.realpath(data_dir)
    if not is_lasting() or OwnFiles().is_declared(folder):
        return
    run_began_ns = began_ns()
    own_files = OwnFiles()
    existing_folders = [
        str(path) for path in (Path(folder), *Path(folder).parents) if path.exists()
    ]

    # Of what is older than the run, folders are harmless and are kept. Anything else is a leftover.
    for path in _below(folder):
        if own_files.may_touch(path):
            continue
        # Not every file system records when a file was created.
        created_ns = birth.birth_ns(str(path)) or path.lstat().st_mtime_ns
        if is_before_run(created_ns, run_began_ns):
            if path.is_symlink() or not path.is_dir():
                raise RefusedError(
                    f"{path} is left from before this run, which must start without data: name "
                    "a directory in `data_dirs` that only this system uses, or remove that file "
                    "if it is the system's own"
                )
            existing_folders.append(str(path))
    _record(declared={**_state().get("declared", {}), folder: existing_folders})


def note_leftover(daemon: str, path: str) -> None:
    """Record that a daemon takes a file from before the run for its data."""
    if leftover() is None:
        text = (
            f"{path} is left from before this run, and the daemon {daemon} reads and writes it: "
            "remove it there, or keep all data in directories of its own, and name them in the "
            'DaemonSpec: `data_dirs=("/PATH",)`'
        )
        _record(leftover=text)


def leftover() -> str | None:
    """Return why this run has not started without data, with the remedy; None if it has."""
    return _state().get("leftover")


def remove_data() -> list[str]:
    """Remove the system's files, once its daemons have ended; return what could not be removed.

    A folder stays if it was there before the daemons, or if others have put files into it.
    """
    created = Creations()
    to_remove = {Path(path) for path in created.daemon_of if created.has(path)}
    for folder, existing_folders in _state().get("declared", {}).items():
        if os.path.realpath(folder) == folder:  # else a link has taken its place
            # The run may have created parents too, such as /srv/db for /srv/db/data.
            in_and_above = {*_below(folder), Path(folder), *Path(folder).parents}
            to_remove |= in_and_above - set(map(Path, existing_folders))

    failed = []
    for path in sorted(to_remove, reverse=True):  # a folder after its content
        if path.is_dir() and not path.is_symlink():
            with contextlib.suppress(OSError):
                path.rmdir()
            continue
        try:
            path.unlink(missing_ok=True)
        except OSError as error:
            failed.append(f"{path}: {error.strerror}")
    return failed


def _below(folder: str) -> Iterator[Path]:
    """Yield everything in a folder, without following links."""
    for parent, folders, files in os.walk(folder):
        yield from (Path(parent, name) for name in sorted(files + folders))


def _record(**fields: object) -> None:
    paths.append_json(_state_file(), fields)


def _state() -> dict[str, Any]:
    state: dict[str, Any] = {}
    for line in paths.read_text(_state_file()).splitlines():
        with contextlib.suppress(ValueError):  # a partial last line after a power cut
            state.update(json.loads(line))
    return state


def _state_file() -> Path:
    return paths.LASTING / "ownership.jsonl"
