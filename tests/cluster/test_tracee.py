"""Looking into another process while others act on it."""

import os
import platform
import signal
import subprocess
from pathlib import Path

import pytest

from splitbrain.cluster.agent import processes, vdso
from splitbrain.cluster.agent.ptrace.tracee import Tracee

pytestmark = [
    pytest.mark.linux,
    pytest.mark.skipif(platform.machine() != vdso.MACHINE, reason=f"only {vdso.MACHINE} is traced"),
]


@pytest.fixture
def shell():
    """A shell that becomes `cat` once it is given a line."""
    argv = ["/bin/sh", "-c", "read line; exec cat"]
    with subprocess.Popen(argv, stdin=subprocess.PIPE) as process:
        yield process
        process.kill()


def become_cat(shell, wait_until):
    shell.stdin.write(b"now\n")
    shell.stdin.flush()
    wait_until(lambda: Path(f"/proc/{shell.pid}/comm").read_text() == "cat\n", "it is cat")


def base(pid):
    """Return the address of a process's vDSO."""
    lines = Path(f"/proc/{pid}/maps").read_text().splitlines()
    return next(int(line.split("-")[0], 16) for line in lines if line.endswith("[vdso]"))


def test_the_memory_is_that_of_the_program_it_became(shell, wait_until, monkeypatch):
    stop = Tracee._stop

    def stop_late(self, thread):
        become_cat(shell, wait_until)
        stop(self, thread)

    monkeypatch.setattr(Tracee, "_stop", stop_late)
    with Tracee(shell.pid) as tracee:
        assert tracee.read(base(shell.pid), 4) == b"\x7fELF"


def test_memory_that_is_gone_is_an_error(shell):
    with Tracee(shell.pid) as tracee:
        place = base(shell.pid)
        shell.kill()
        shell.wait()
        with pytest.raises(OSError, match=f"process {shell.pid} has ended"):
            tracee.read(place, 4)
        with pytest.raises(OSError, match=f"process {shell.pid} has ended"):
            tracee.write(place, b"1234")


_GETPID = 39


@pytest.mark.parametrize("number", [signal.SIGSTOP, signal.SIGCONT, signal.SIGTERM])
def test_a_signal_during_a_system_call_is_delivered_after_it(shell, wait_until, number):
    with Tracee(shell.pid) as tracee:
        gate = base(shell.pid) + tracee.read(base(shell.pid), 8192).index(b"\x0f\x05")
        os.kill(shell.pid, number)
        assert [tracee.system_call(gate, _GETPID) for _ in range(2)] == [shell.pid] * 2
    if number == signal.SIGTERM:
        assert shell.wait(20) == -number
    elif number != signal.SIGCONT:
        wait_until(lambda: processes.state(shell.pid, str(shell.pid)) == "T", "it is stopped")
        os.kill(shell.pid, signal.SIGCONT)
        wait_until(lambda: processes.state(shell.pid, str(shell.pid)) == "S", "it goes on")
