"""Builds and caches snapshots of the emulated machine, from which runs start.

An *image* is the machine just after booting, with its hosts up. It is named by a hash of its
content, so another release of the database, of Python or of splitbrain gets another image. A
*state* is a later snapshot of that machine, such as one with the system set up. Runs with the same
system, workload and options share it, unless a nemesis such as `disk` prepares the hosts.

    .IMAGE.lock             held by the process that makes the image
    IMAGE/
        complete            exists once the image is finished; its time is that of the last use
        .state-HASH.lock
        state-HASH/
            complete
            runs            the stored invalid runs that need this state

The cache keeps the four most recently used images with four states each, and up to four more that
stored invalid runs need.
"""

import fcntl
import hashlib
import os
import shutil
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import platformdirs

from splitbrain.cluster.programs import first_error, run_tool
from splitbrain.cluster.replay.archive import Archive
from splitbrain.cluster.replay.debian_packages import versions, with_dependencies
from splitbrain.cluster.replay.guest_files import PACKAGES, python_packages, tree, write_guest_files
from splitbrain.cluster.replay.kernel import ensure_kernel
from splitbrain.cluster.replay.machine import Machine, Saved, is_running, qemu_version
from splitbrain.cluster.replay.preflight import require_room
from splitbrain.core.errors import InterruptedRunError, SetupError
from splitbrain.util.sources import sources_hash

KEPT = 4
"""Number of images that are kept, the most recently used ones."""
KEPT_FOR_RUNS = 4
"""Number of older ones that are kept for invalid runs."""
# The file of a state that lists the invalid runs that need it.
_RUNS = "runs"
_BOOT_LIMIT_S = 1200.0
_COMPLETE = "complete"
_LEFTOVER_AGE_S = 60.0
"""A younger folder is never a leftover: its machine may still be starting."""
_MB = 1 << 20


@dataclass(frozen=True, slots=True)
class Image:
    """A saved machine. memory_mb: how much memory it has. name: the hash of its content."""

    path: Path
    memory_mb: int

    @property
    def name(self) -> str:
        return self.path.name

    @property
    def kernel(self) -> Path:
        return self.path / "kernel"

    @property
    def saved(self) -> Saved:
        """The files with the memory and the device state of the snapshot."""
        return Saved(self.path)

    @property
    def contents(self) -> Path:
        """The list of the packages in it."""
        return self.path / "contents"

    def keep(self) -> None:
        """Declare the image complete and used now, and remove the least recently used ones."""
        if cached_image(self.name) is None:
            (self.path / _COMPLETE).write_text(str(self.memory_mb))
        os.utime(self.path / _COMPLETE)
        _remove_old(self.path.parent, kept=self.name)


def cached_image(name: str) -> Image | None:
    """Return the image of this name, if the cache has it."""
    path = images_folder() / name
    with suppress(OSError, ValueError):
        return Image(path, int((path / _COMPLETE).read_text()))
    return None


def ensure_image(
    packages: Sequence[str],
    homes: Sequence[str],
    *,
    purpose: str,
    message: bytes,
    say: Callable[[str], None],
    stopped: Callable[[], bool] = lambda: False,
) -> Image:
    """Return the image for a system, and make it if there is none yet.

    packages: Debian packages of the system. homes: directories of this machine that it needs.
    purpose: the settings of the cluster as text, which becomes part of the image's hash.
    message: the same settings, encoded for the emulated machine to read.
    stopped: returns whether to give up.

    Raises: SetupError when a program or package is missing, or the machine does not boot.
    """
    all_packages = with_dependencies((*PACKAGES, *packages))

    def make(path: Path) -> Image:
        say("making the emulated machine, once for this system: about two minutes")
        return _make(path, all_packages, homes, message, say=say, stopped=stopped)

    return image_named(_content_hash(all_packages, homes, purpose), make)


def image_named(name: str, make: Callable[[Path], Image]) -> Image:
    """Return an image of the cache. make: fills its directory, if it is not there yet.

    If `make` fails or is stopped, its files are removed. Those of a process that was killed are
    removed when an image is next asked for.
    """
    folder = images_folder()
    _remove_unfinished()
    with _locked(folder / f".{name}.lock"):
        image = cached_image(name)
        if image is None:
            require_room(folder)
            shutil.rmtree(folder / name, ignore_errors=True)
            (folder / name).mkdir()
            try:
                image = make(folder / name)
            except BaseException:
                shutil.rmtree(folder / name, ignore_errors=True)
                raise
        image.keep()
        return image


def saved_state(image: Image, purpose: str) -> SavedState:
    """Return where a later state of an image is kept, whether or not it exists yet.

    purpose: a text with all settings on which the state depends. Its hash names the directory.
    """
    name = hashlib.blake2b(purpose.encode(), digest_size=8).hexdigest()
    return SavedState(image, image.path / f"state-{name}")


@dataclass(frozen=True, slots=True)
class SavedState:
    """The cache entry of a snapshot taken after booting. `exists` says whether it is filled."""

    image: Image
    path: Path

    @property
    def exists(self) -> bool:
        return (self.path / _COMPLETE).exists()

    @contextmanager
    def creating(self, earlier: Saved) -> Iterator[Saved]:
        """Lock this state, copy an earlier snapshot into its directory, and yield the copy.

        The caller runs a machine from the copy, saves the machine there, and calls `keep`. Without
        that call the directory is removed at the end. A state that exists already is yielded as it
        is.
        """
        with _locked(self.path.with_name(f".{self.path.name}.lock")):
            try:
                if not self.exists:
                    shutil.rmtree(self.path, ignore_errors=True)
                    self.path.mkdir()
                    self._copy(earlier)
                yield self.saved
            finally:
                if not self.exists:
                    shutil.rmtree(self.path, ignore_errors=True)

    def _copy(self, earlier: Saved) -> None:
        for name in (earlier.memory, earlier.devices):
            done = run_tool(("cp", "--sparse=always", "--reflink=auto", str(name), str(self.path)))
            if done.returncode != 0:
                raise SetupError(f"the state of the machine cannot be kept: {first_error(done)}")

    @property
    def saved(self) -> Saved:
        return Saved(self.path)

    def keep(self) -> None:
        """Declare the state complete, and remove the least recently used ones."""
        self.touch()
        _remove_old(self.image.path, kept=self.path.name)

    @property
    def fingerprint(self) -> str:
        """A hash of the device state, by which a stored run recognises its exact snapshot."""
        return hashlib.blake2b(self.saved.devices.read_bytes(), digest_size=8).hexdigest()

    def keep_for(self, run: Path) -> None:
        """Record that an invalid run needs the state."""
        with suppress(OSError), (self.path / _RUNS).open("ab") as file:
            file.write(os.fsencode(run.resolve()) + b"\n")

    def touch(self) -> None:
        """Record that the state is used now."""
        (self.path / _COMPLETE).touch()


def images_folder() -> Path:
    """Return the folder of all images in the user's cache."""
    folder = platformdirs.user_cache_path("splitbrain") / "replay"
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise SetupError(f"cannot write {folder}: {error.strerror}") from error
    return folder


def _make(
    path: Path,
    packages: Sequence[str],
    homes: Sequence[str],
    message: bytes,
    *,
    say: Callable[[str], None],
    stopped: Callable[[], bool],
) -> Image:
    """Write the guest's files, boot it until it stops itself as ready, and save it in `path`."""

    def raise_if_stopped() -> None:
        if stopped():
            why = "stopped while the emulated machine was made"
            raise InterruptedRunError(why)

    began_s = time.monotonic()
    with _locked(images_folder() / ".kernel.lock"):
        kernel, modules = ensure_kernel()
    archive_path = path / "files"
    with archive_path.open("wb") as output:
        archive = Archive(output)
        write_guest_files(archive, packages, homes, modules, raise_if_stopped)
        archive.finish()

    size_mb = archive_path.stat().st_size // _MB
    # While the guest boots, its memory holds both the archive and the unpacked files.
    memory_mb = 2048 + 2 * size_mb
    image = Image(path, memory_mb)
    shutil.copyfile(kernel, image.kernel)
    with (
        tempfile.TemporaryDirectory(prefix="splitbrain-replay-") as folder,
        Machine(Path(folder), memory_mb=memory_mb) as machine,
    ):
        machine.boot(image.kernel, archive_path, message, image.saved.memory)
        _await_ready(machine, began_s + _BOOT_LIMIT_S, raise_if_stopped)
        machine.save(image.saved)

    archive_path.unlink()
    image.contents.write_text("".join(f"{line}\n" for line in _contents(packages)))
    used_mb = image.saved.memory.stat().st_blocks * 512 // _MB
    say(f"made in {time.monotonic() - began_s:.0f} s: {used_mb} MB in {path}")
    return image


def _await_ready(machine: Machine, deadline_s: float, raise_if_stopped: Callable[[], None]) -> None:
    """Wait until a booting machine stops itself, which it does when its hosts are up."""
    while machine.state(wait_s=0.2) == "running" and time.monotonic() < deadline_s:
        raise_if_stopped()
    if machine.state() == "running":
        why = f"the emulated machine was not ready within {_BOOT_LIMIT_S // 60:.0f} minutes"
        raise SetupError(why, advice="retry when this computer is less busy")
    if machine.state() != "stopped":
        raise boot_error(machine)


def boot_error(machine: Machine) -> SetupError:
    """Return the error for a machine that ended when it should not, with its last lines."""
    lines = machine.console.read_text(errors="replace").strip().splitlines()
    tail = "; ".join(line.strip() for line in lines[-4:]) or "no output"
    return SetupError(f"the emulated machine ended early: {tail}")


def _contents(packages: Sequence[str]) -> Sequence[str]:
    python = sorted(f"Python: {item.name} {item.version}" for item in python_packages())
    debian = [f"Debian: {line}" for line in versions(packages)]
    return [*debian, f"Python: {sys.version}", *python]


def _content_hash(packages: Sequence[str], homes: Sequence[str], purpose: str) -> str:
    files = [path for home in homes for path in tree(Path(home)) if not path.is_dir()]
    file_stamps = [
        f"{path} {(about := path.lstat()).st_size} {about.st_mtime_ns}" for path in files
    ]
    parts = [qemu_version(), sources_hash(), *_contents(packages), *file_stamps, purpose]
    return hashlib.blake2b("\n".join(parts).encode(), digest_size=8).hexdigest()


def _remove_old(folder: Path, kept: str) -> None:
    """Remove the least recently used images of the cache, or states of an image.

    kept: the name of the one in use, which counts as one of the `KEPT`.
    """
    # The folder "kernel" has the downloaded kernel, and is no image.
    others = [path for path in folder.iterdir() if path.name not in (kept, "kernel")]
    complete = [path for path in others if (path / _COMPLETE).exists()]
    newest_first = sorted(complete, key=lambda path: -(path / _COMPLETE).stat().st_mtime)
    old_paths = newest_first[KEPT - 1 :]

    runs_by_old_path = {path: _find_dependent_runs(path) for path in old_paths}
    spared = [path for path, runs in runs_by_old_path.items() if runs][:KEPT_FOR_RUNS]
    for path, runs in runs_by_old_path.items():
        if path in spared or _is_state_being_saved(path):
            continue
        shutil.rmtree(path, ignore_errors=True)
        # Write to standard error, since a hunt does not show the progress of its runs.
        for run in runs:
            sys.stderr.write(
                f"splitbrain: the cache is full: removed the emulated machine of {run!r}; "
                "`splitbrain export RUN --with-machine` keeps one for good\n"
            )


def _find_dependent_runs(path: Path) -> Sequence[str]:
    """Return the invalid runs that need an image or a state, and that still exist."""
    lines = [line for file in path.rglob(_RUNS) for line in file.read_bytes().splitlines()]
    return [run for run in dict.fromkeys(map(os.fsdecode, lines)) if Path(run).is_dir()]


def _is_state_being_saved(image: Path) -> bool:
    """Return whether a machine will be saved into an image's directory, which must then stay."""
    return any(map(_is_locked, image.glob(".*.lock")))


def _is_locked(lock: Path) -> bool:
    with lock.open() as file:
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError:
            return True
        return False


@contextmanager
def _locked(path: Path) -> Iterator[None]:
    with path.open("w") as file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield


def remove_leftovers() -> list[str]:
    """Remove what killed controllers left; return one line for each item."""
    lines = [f"removed the unfinished image {path}" for path in _remove_unfinished()]
    for path in sorted(Path(tempfile.gettempdir()).glob("splitbrain-replay-*")):
        with suppress(OSError):  # it has just been removed, or belongs to another user
            if time.time() - path.stat().st_mtime > _LEFTOVER_AGE_S and not is_running(path):
                shutil.rmtree(path)
                lines.append(f"removed the files of an ended machine, {path}")
    return lines


def _remove_unfinished() -> list[Path]:
    """Remove the incomplete images and states that no process is making, and return them."""
    folder = images_folder()
    removed = []
    for lock in sorted((*folder.glob(".*.lock"), *folder.glob("*/.*.lock"))):
        path = lock.with_name(lock.name[1:].removesuffix(".lock"))
        # Do not lock finished states. `_remove_old` would take the lock as a sign that the state
        # is being saved, and would keep an image that it should remove.
        if not _is_unfinished(path):
            continue
        # Skip it if its maker still holds the lock, or if its image has just been removed.
        with suppress(BlockingIOError, FileNotFoundError), lock.open("w") as file:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            if _is_unfinished(path):  # its maker may have finished in the meantime
                shutil.rmtree(path, ignore_errors=True)
                removed.append(path)
    return removed


def _is_unfinished(path: Path) -> bool:
    return path.is_dir() and not (path / _COMPLETE).exists()
