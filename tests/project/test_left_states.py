"""The check after each test on hosts blames it for what stays, and for nothing of other workers."""

import os
import signal
import subprocess
import sys

import left_states
import pytest
from left_states import find_left_states, list_states

from splitbrain.cluster.embedded import state

pytestmark = pytest.mark.linux

CONTROLLER = """
import pathlib, sys
from splitbrain.cluster.embedded import state
state._MEMORY = pathlib.Path(sys.argv[1])
move = f"sweep.__globals__['_MEMORY'] = __import__('pathlib').Path({sys.argv[1]!r})"
state._WATCH = state._WATCH.replace("sweep(", f"{move}; sweep(")
run = state.RunState.create()
print(run.path.name, run._watcher.pid, flush=True)
input()
"""


@pytest.fixture(autouse=True)
def _private_parent(tmp_path, monkeypatch):
    monkeypatch.setattr(state, "_MEMORY", tmp_path)


@pytest.fixture
def other(tmp_path):
    """Another controller, the name of its state, and its watcher, which is stopped."""
    command = [sys.executable, "-c", CONTROLLER, str(tmp_path)]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, text=True, **pipes) as process:
        name, pid = process.stdout.readline().split()
        watcher = state.ProcessId.of(int(pid))
        watcher.send_signal(signal.SIGSTOP)
        yield process, name, watcher
        watcher.send_signal(signal.SIGKILL)
        process.kill()


def test_the_state_of_a_running_controller_is_not_left(other):
    assert list_states() == {other[1]}
    assert find_left_states(set()) == []


def test_the_state_of_a_killed_controller_is_left_only_if_it_stays(other, monkeypatch):
    process, name, watcher = other
    process.kill()
    process.wait()
    assert find_left_states(set(), limit_s=0) == [name]
    assert find_left_states({name}) == []

    def list_and_wake_the_watcher():
        names = list_states()
        watcher.send_signal(signal.SIGCONT)
        return names

    monkeypatch.setattr(left_states, "list_states", list_and_wake_the_watcher)
    assert find_left_states(set()) == []


def test_a_state_of_this_process_is_left():
    run = state.RunState.create()
    try:
        assert run.path.name.startswith(f"{os.getpid()}-")
        assert find_left_states(set()) == [run.path.name]
    finally:
        run.remove()
    assert find_left_states(set()) == []
