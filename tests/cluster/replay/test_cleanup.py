"""`splitbrain cleanup` removes what killed controllers left of emulated machines."""

import fcntl
import os
import socket
import tempfile
from pathlib import Path

import pytest

from splitbrain.cluster.replay.image import (
    KEPT,
    Image,
    _remove_old,
    image_named,
    images_folder,
    remove_leftovers,
    saved_state,
)


@pytest.fixture
def tmp_path(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A folder with a short name, since the path of a socket may have only about 100 bytes."""
    return tmp_path_factory.mktemp("replay")


@pytest.fixture(autouse=True)
def _own_folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))


def _image(name: str, *, is_complete: bool) -> Path:
    path = images_folder() / name
    path.mkdir()
    path.with_name(f".{name}.lock").touch()
    (path / ("complete" if is_complete else "memory")).touch()
    return path


def test_only_unfinished_images_without_a_maker_are_removed() -> None:
    complete, abandoned = _image("a", is_complete=True), _image("b", is_complete=False)
    in_progress = _image("c", is_complete=False)
    with in_progress.with_name(".c.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert remove_leftovers() == [f"removed the unfinished image {abandoned}"]
    assert (complete.exists(), abandoned.exists(), in_progress.exists()) == (True, False, True)


def test_folders_of_ended_machines_are_removed(tmp_path: Path) -> None:
    running, ended, new = (tmp_path / f"splitbrain-replay-{name}" for name in ("a", "b", "c"))
    for folder in (running, ended, new):
        folder.mkdir()
    with socket.socket(socket.AF_UNIX) as monitor:
        monitor.bind(str(running / "monitor"))
        monitor.listen()
        for folder in (running, ended):
            os.utime(folder, (0, 0))
        assert remove_leftovers() == [f"removed the files of an ended machine, {ended}"]
    assert (running.exists(), ended.exists(), new.exists()) == (True, False, True)


def test_image_is_kept_while_a_system_is_set_up_in_it() -> None:
    busy, idle = _image("busy", is_complete=True), _image("idle", is_complete=True)
    image = Image(busy, memory_mb=1)
    for file in (image.saved.memory, image.saved.devices):
        file.touch()
    for path in (busy, idle):
        os.utime(path / "complete", (0, 0))
    for number in range(KEPT):
        _image(f"new-{number}", is_complete=True)
    with saved_state(image, "set up").creating(image.saved):
        _remove_old(images_folder(), kept="new-0")
    assert (busy.exists(), idle.exists()) == (True, False)


def test_a_state_that_was_not_reached_leaves_no_files() -> None:
    image = Image(_image("a", is_complete=True), memory_mb=1)
    for file in (image.saved.memory, image.saved.devices):
        file.write_text(file.name)
    state = saved_state(image, "a branch")
    with state.creating(image.saved) as own:
        assert own.memory.read_text() == image.saved.memory.name
    assert not state.path.exists()
    with state.creating(image.saved):
        state.keep()
    assert state.exists


@pytest.mark.parametrize("error", [KeyboardInterrupt, OSError])
def test_an_image_that_was_not_finished_leaves_no_files(error: type[BaseException]) -> None:
    def make(path: Path) -> Image:
        (path / "files").touch()
        raise error

    with pytest.raises(error):
        image_named("a", make)
    assert not (images_folder() / "a").exists()


def test_the_next_run_removes_what_a_killed_one_left_unfinished() -> None:
    abandoned, in_progress = _image("a", is_complete=False), _image("b", is_complete=False)
    state = _image("c", is_complete=True) / "state-1"
    state.mkdir()
    state.with_name(".state-1.lock").touch()
    with in_progress.with_name(".b.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        image_named("d", lambda path: Image(path, memory_mb=1))
    assert (abandoned.exists(), state.exists()) == (False, False)
    assert (in_progress.exists(), state.parent.exists()) == (True, True)
