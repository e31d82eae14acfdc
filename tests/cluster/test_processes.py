"""Finding and ending all processes of a daemon; needs no root."""

import fcntl
import subprocess
import sys

import pytest

from splitbrain.cluster.agent import processes
from splitbrain.util.polling import tries

pytestmark = pytest.mark.linux

OUTLIVES_ITS_MAIN_THREAD = """
import ctypes, fcntl, sys, threading, time
lock, memory = open(sys.argv[1], "w"), b"x" * (100 << 20)
fcntl.flock(lock, fcntl.LOCK_EX)
threading.Thread(target=time.sleep, args=(60,)).start()
ctypes.CDLL(None).pthread_exit(0)
"""


def test_child_forked_during_the_last_scan_is_killed(monkeypatch):
    """Its parent was listed and ended before it was inspected, as when a daemon forks."""
    with subprocess.Popen(["sleep", "60"]) as child:
        looks = iter([[], [processes.look(child.pid)]])
        monkeypatch.setattr(processes, "of_daemon", lambda _daemon: next(looks, []))
        try:
            assert processes.kill_all(processes.Daemon("forking"), 10.0) == [child.pid]
            assert child.wait(10) == -9
        finally:
            child.kill()


def test_a_process_is_gone_only_when_all_its_threads_are(tmp_path, monkeypatch):
    argv = [sys.executable, "-ISc", OUTLIVES_ITS_MAIN_THREAD, tmp_path / "lock"]
    with subprocess.Popen(argv) as child:
        try:
            assert any(processes.state(child.pid, str(child.pid)) == "Z" for _ in tries(30.0))
            daemon = processes.Daemon("own", leader=child.pid)
            assert processes.stop_all(daemon, 10.0) == [child.pid]
            assert processes.continue_all(daemon) == [child.pid]
            looks = iter([processes.of_daemon(daemon)])  # a dying process loses its mark
            monkeypatch.setattr(processes, "of_daemon", lambda _daemon: next(looks, []))
            assert processes.kill_all(daemon, 10.0) == [child.pid]
            with (tmp_path / "lock").open() as lock:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            assert processes.look(child.pid) is None
        finally:
            child.kill()
