"""State directories of runs, and removing old ones; needs no root."""

import os
import subprocess
import sys
from unittest import mock

import pytest

from splitbrain.cluster import run_owner
from splitbrain.cluster.embedded import state
from splitbrain.core.errors import SetupError

pytestmark = pytest.mark.linux


@pytest.fixture
def memory(tmp_path, monkeypatch):
    """A separate parent folder, without the process that removes state."""
    monkeypatch.setattr(state, "_MEMORY", tmp_path)
    monkeypatch.setattr(state, "start_watcher", mock.Mock())
    return tmp_path


def test_directory_is_private_and_removed_with_the_run(memory):
    run = state.RunState.create()
    assert run.path.stat().st_mode & 0o777 == 0o700
    assert state.parent().stat().st_mode & 0o777 == 0o700
    assert state.sweep() == []
    assert run.path.is_dir()
    run.remove()
    run.remove()
    assert not run.path.exists()


def test_removal_is_retried_until_it_succeeds(memory, monkeypatch):
    run = state.RunState.create()
    monkeypatch.setattr(
        state, "_SWEEP_LIMIT_S", -1.0
    )  # the time limit expires as soon as it is removed
    run.remove()
    assert not run.path.exists()


def test_runs_have_separate_directories(memory):
    first, second = state.RunState.create(), state.RunState.create()
    assert first.path != second.path
    first.remove()
    assert second.path.is_dir()


def test_sweep_removes_state_of_dead_controllers_only(memory):
    living = state.RunState.create()
    folder = str(memory)
    script = (
        "import pathlib, sys; from splitbrain.cluster.embedded import state;"
        "state.start_watcher = lambda folder: None;"
        "state._MEMORY = pathlib.Path(sys.argv[1]); r = state.RunState.create();"
        "(r.path / 'deep').mkdir(); (r.path / 'deep/file').touch(); print(r.path.name)"
    )
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(filter(None, sys.path))}
    done = subprocess.run(
        [sys.executable, "-c", script, folder],
        capture_output=True,
        text=True,
        check=True,
        env=environment,
    )
    name = done.stdout.strip()
    assert (state.parent() / name).is_dir()
    assert state.sweep() == [f"removed the state of the dead run {name}"]
    assert state.sweep() == []
    assert [path.name for path in state.parent().iterdir()] == [living.path.name]


@pytest.fixture
def in_container(memory):
    """Return the command that runs Python code with other process ids, and the same state."""
    unshare = ("unshare", "--map-root-user", "--pid", "--fork", "--kill-child", "--mount-proc")
    prelude = (
        "import os, pathlib, sys; from splitbrain.cluster.embedded import state;"
        f"state.parent = lambda: pathlib.Path({str(state.parent())!r});"
        "state.start_watcher = lambda folder: None;"
    )
    return lambda code: (*unshare, sys.executable, "-c", prelude + code)


@pytest.fixture
def outside_containers(monkeypatch):
    monkeypatch.setattr(run_owner, "_FIRST_PID_NAMESPACE", run_owner.identify_pid_namespace())


@pytest.mark.embedded
def test_sweep_in_a_container_keeps_live_runs(in_container):
    run = state.RunState.create()
    output = subprocess.check_output(in_container("print(*state.sweep())"), text=True)
    assert not output.strip()
    assert set(state.parent().iterdir()) == {run.path}
    run.remove()


@pytest.mark.embedded
def test_runs_in_a_container_are_kept_until_they_die(in_container, outside_containers):
    code = "state.RunState.create(); print(state.ProcessId.of(1).start_ticks, flush=True); input()"
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(in_container(code), **pipes) as container:
        start_ticks = int(container.stdout.readline())
        assert run_owner.is_alive_anywhere(1, start_ticks)
        assert state.sweep() == []
        container.communicate(b"\n")
    assert run_owner.is_alive_anywhere(1, start_ticks) is False
    assert len(state.sweep()) == 1
    assert not any(state.parent().iterdir())


@pytest.mark.thorough
def test_watcher_removes_state_although_a_fork_of_the_controller_lives(memory, wait_until):
    code = f"""
import os, pathlib, sys
from splitbrain.cluster.embedded import state
state._MEMORY = pathlib.Path({str(memory)!r})
state._WATCH = state._WATCH.replace("sweep(", "import pathlib, splitbrain.cluster.embedded.state "
    "as s; s._MEMORY = pathlib.Path({str(memory)!r}); sweep(")
sys.path.append(pathlib.Path())  # Python ignores this entry, and so must the watcher
run = state.RunState.create()
if os.fork() == 0:
    sys.stdin.read()
os._exit(0)
"""
    with subprocess.Popen((sys.executable, "-c", code), stdin=subprocess.PIPE) as controller:
        assert controller.wait() == 0
        wait_until(lambda: not any(state.parent().iterdir()), "the state is removed")


def test_reused_process_id_counts_as_dead_controller(outside_containers):
    assert run_owner.is_alive_anywhere(os.getpid(), 1) is False


def test_sweep_kills_remaining_hosts(memory):
    run = state.RunState.create()
    with subprocess.Popen(["sleep", "60"]) as host:
        run.note_host("n1", host.pid)
        with subprocess.Popen(["sleep", "60"]) as other:
            (run.path / "n2.pid").write_text(f'{{"pid": {other.pid}, "start_ticks": 1}}')
            run._lock.release()
            lines = state.sweep()
            assert lines == [f"removed the state of the dead run {run.path.name}, 1 host(s) ended"]
            assert host.wait(10) == -9
            assert other.poll() is None
            other.kill()


def test_process_ids_of_another_container_are_not_killed_here(memory):
    run = state.RunState.create()
    with subprocess.Popen(["sleep", "60"]) as namesake:
        run.note_host("n1", namesake.pid)
        run.path.rename(run.path.with_name("1-0123-ns7"))
        run._lock.release()
        lines = state.sweep()
        namesake.kill()
    assert lines == ["removed the state of the dead run 1-0123-ns7"]


def test_sweep_leaves_a_folder_alone_that_never_had_a_lock(memory):
    older = state._own_parent() / "1-0123"
    older.mkdir()
    assert state.sweep() == []
    assert older.is_dir()


def test_parent_writable_by_others_is_rejected(memory):
    state.parent().mkdir()
    state.parent().chmod(0o777)
    with pytest.raises(SetupError, match="not a private directory"):
        state.RunState.create()
    assert state.sweep() == []


def test_parent_that_is_a_link_is_rejected(memory, tmp_path):
    (tmp_path / "elsewhere").mkdir(mode=0o700)
    (tmp_path / "elsewhere" / "dead").mkdir()
    state.parent().symlink_to(tmp_path / "elsewhere")
    with pytest.raises(SetupError, match="not a private directory"):
        state.RunState.create()
    assert state.sweep() == []


def test_sweep_without_state(memory):
    assert state.sweep() == []
