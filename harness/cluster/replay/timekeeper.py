"""The process in the emulated machine that stops a run at a given time, and then runs a command.

It watches the clock in every run, usually for a time that never comes. So a run that is to be
stopped executes the same instructions until then as one that is not, and is the same run.

This is what `splitbrain shell` uses to look into a run. The *halt time* arrives on standard input.
At that time the timekeeper freezes the other processes, reports `Halted` on a serial line, and runs
the command that the computer outside sends back.
"""

import contextlib
import os
import select
import signal
import subprocess
import sys
import time
import tty
import zlib
from multiprocessing.connection import Connection
from pathlib import Path

import msgspec

from splitbrain.cluster.agent.processes import ProcessId
from splitbrain.cluster.embedded.state import parent
from splitbrain.cluster.replay.message import HALT, read_halt
from splitbrain.cluster.shell import LocalSession, Request, serve
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import CLIENTS

_STEP_S = 0.001
_SERIAL_PORT = "/dev/ttyS2"


class Halted(msgspec.Struct, frozen=True):
    """When the run was stopped, with the length and the CRC-32 of its journal so far."""

    time_ns: int
    length: int
    checksum: int


def start(journal: Path) -> int:
    """Start the timekeeper; return the pipe to which the halt time is to be written.

    That time is in seconds of this machine's monotonic clock, packed by the struct `HALT`.
    """
    # Real-time priority lets it wake on time, however busy the machine is.
    argv = ("chrt", "--fifo", "50", sys.executable, "-m", __name__, str(journal))
    read_end, write_end = os.pipe()
    subprocess.Popen(argv, stdin=read_end)
    return write_end


def main() -> None:
    """Wait for the time, stop all processes, and serve one command."""
    # This is a safeguard. `read_halt` reads a file that only our emulated machine has, and so fails
    # on any other machine, whose processes must not be stopped. The value is replaced below.
    [halt_s] = HALT.unpack(read_halt())

    # Sleep until the first halt time arrives on standard input (0). A later one replaces it.
    select.select([0], [], [])
    while True:
        if select.select([0], [], [], _STEP_S)[0]:
            [halt_s] = HALT.unpack(os.read(0, HALT.size))
        if time.monotonic() + _STEP_S > halt_s:
            break

    time_ns = time.monotonic_ns()
    _stop_others()
    # Leave out the space that the journal has reserved, but not used.
    journal = Path(sys.argv[1]).read_bytes().rstrip(b"\0")

    line = Connection(os.open(_SERIAL_PORT, os.O_RDWR | os.O_NOCTTY))
    tty.setraw(line.fileno())
    line.send_bytes(msgspec.msgpack.encode(Halted(time_ns, len(journal), zlib.crc32(journal))))
    request = msgspec.msgpack.decode(line.recv_bytes(), type=Request)

    def start_command() -> contextlib.nullcontext[LocalSession]:
        argv = request.on_terminal(_prefix_with_nsenter(request))
        return contextlib.nullcontext(LocalSession(argv))

    # `serve` relays the command's input and output over the line, or the error if it cannot start.
    serve(line, start_command)
    signal.pause()  # until the host has read the answer, and ends the machine


def _stop_others() -> None:
    """Stop all processes, except those that serve the file system of a fault."""
    os.kill(-1, signal.SIGSTOP)  # all but init and this process
    # Give up real-time priority, which the command would inherit.
    os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
    # Resume the processes that have /dev/fuse open, or the command would hang on their files.
    for file in Path("/proc").glob("[0-9]*/fd/*"):
        with contextlib.suppress(OSError):
            if file.readlink().name == "fuse":
                os.kill(int(file.parts[2]), signal.SIGCONT)
    # The idle program, which keeps the guest's time passing, has been stopped too.
    subprocess.Popen(("chrt", "--idle", "0", "idle"))


def _prefix_with_nsenter(request: Request) -> tuple[str, ...]:
    """Return the requested command, prefixed to run on its node or in the clients' network."""
    if request.node == CLIENTS:
        # The parent process is the controller, which runs the clients.
        return ("nsenter", f"--target={os.getppid()}", "--net", *request.argv)
    # The nodes are embedded hosts. `parent()` is the folder with the state of all runs, in which
    # NODE.pid identifies the init process of a node.
    init_process = next(map(ProcessId.read, parent().glob(f"*/{request.node}.pid")), None)
    if init_process is None or not init_process.is_alive():
        raise UsageError(f"{request.node} is down at that time", advice="choose another with --at")
    namespaces = ("--mount", "--uts", "--ipc", "--net", "--pid", "--root", "--wd")
    return ("nsenter", f"--target={init_process.pid}", *namespaces, *request.argv)


if __name__ == "__main__":
    main()
