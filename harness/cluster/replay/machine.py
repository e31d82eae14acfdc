"""Runs the emulated machine: boots it, saves its state, and continues from a saved state.

The machine is deterministic, since nothing outside can change what happens inside. It has one
processor, no network card and no disk. Its clock counts instructions, and QEMU does not see the
host's clock (`emulator_clock.c`). Its only input during a run is a *message*, a file that is
written before it starts. It takes commands on the socket `shell` only after its run has been
stopped for good. Its output leaves by serial lines.

Here the *host* is this computer, and the *guest* is the emulated machine. QEMU is controlled
through its *monitor* socket (QMP). The guest asks to be saved by signalling a panic, at which QEMU
pauses it. Its memory is a file all along, so saving only has to write the state of the devices,
which QEMU's migration does. `timekeeper` describes how a run is stopped at a chosen time.
"""

import json
import math
import os
import select
import shlex
import socket
import subprocess
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Literal, Self

from splitbrain.cluster.agent.tool import start_detached
from splitbrain.cluster.clock_libraries import emulator_clock
from splitbrain.cluster.programs import try_tool
from splitbrain.cluster.replay.message import write_message
from splitbrain.core.errors import SetupError

type State = Literal["running", "stopped", "ended"]
QEMU = "qemu-system-x86_64"

_CLOCK_SHIFT = 2
"""An instruction takes 2 to the power of this in nanoseconds."""
_CPU = "qemu64,+ssse3,+sse4.1,+sse4.2,+popcnt,+cx16,+lahf_lm,+xsave,+xsaveopt,+avx"
_START_LIMIT_S = 30.0
_DEVICES = "devices"
_MEMORY = "memory"
_MONITOR = "monitor"


@dataclass(frozen=True, slots=True)
class Saved:
    """A directory with the state of a stopped machine."""

    path: Path

    @property
    def memory(self) -> Path:
        return self.path / _MEMORY

    @property
    def devices(self) -> Path:
        return self.path / _DEVICES


class Machine:
    """One emulated machine; use it as a context."""

    def __init__(self, folder: Path, *, memory_mb: int, halt_s: float = math.inf) -> None:
        """Prepare a machine, without starting it.

        folder: receives the files `console`, and `output` for what programs in the guest send.
        halt_s: the time at which the guest freezes its run, and answers on the socket `shell`.
        """
        self.shell = socket.socket(socket.AF_UNIX)
        self._halt_s = halt_s
        self.console = folder / "console"
        self.output = folder / "output"
        self._folder = folder
        self._memory_mb = memory_mb
        self._process: subprocess.Popen[bytes] | None = None
        self._monitor: socket.socket | None = None
        self._monitor_lines: Any = None
        self._state: State = "running"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.shell.close()
        if self._monitor is not None:
            self._monitor.close()
        if self._process is not None:
            self._process.kill()
            self._process.wait()

    def boot(self, kernel: Path, files: Path, message: bytes, memory: Path) -> None:
        """Boot a kernel with an archive of files; memory: the file that holds the memory."""
        memory.unlink(missing_ok=True)
        kernel_options = (
            "console=ttyS0 nokaslr panic=-1 quiet init_on_alloc=0 mitigations=off idle=poll"
        )
        command = ("-initrd", str(files), "-append", kernel_options)
        self._start(kernel, message, memory, *command, is_shared=True)
        self._ask("cont")

    def resume(self, kernel: Path, message: bytes, saved: Saved, *, is_own: bool = False) -> None:
        """Continue from a saved state, which stays unchanged unless `is_own` is set.

        kernel: the one with which it was booted, since the guest finds messages by their position.
        is_own: let the guest write to the memory file of `saved`, so that the machine can be saved
            there again.
        """
        self._start(kernel, message, saved.memory, "-incoming", "defer", is_shared=is_own)
        self._ask("migrate-incoming", uri=f"exec:cat {shlex.quote(str(saved.devices))}")
        self._await_migration()
        self._ask("cont")

    def save(self, saved: Saved) -> None:
        """Save the state of a stopped machine whose memory is in that directory, and end it."""
        self._ask("migrate", uri=f"exec:cat > {shlex.quote(str(saved.devices))}")
        self._await_migration()
        self._ask("quit")

    def state(self, wait_s: float = 0) -> State:
        """Return whether the guest runs, has stopped itself to be saved, or has ended.

        wait_s: how long to wait for it to stop or end.
        """
        assert self._monitor is not None
        assert self._process is not None
        if self._state == "running" and select.select([self._monitor], [], [], wait_s)[0]:
            line = self._monitor_lines.readline()  # empty if QEMU has closed the monitor
            event = json.loads(line).get("event") if line else None
            if event == "GUEST_PANICKED":
                self._state = "stopped"
            elif event is None or event == "SHUTDOWN":
                self._process.wait(_START_LIMIT_S)
                self._state = "ended"
        return self._state

    def _start(
        self, kernel: Path, message: bytes, memory: Path, *extra_options: str, is_shared: bool
    ) -> None:
        """Start QEMU with the guest paused, and connect to it.

        is_shared: the guest's writes reach the file `memory`; otherwise the file stays unchanged.
        """
        message_file = self._folder / "message"
        monitor = self._folder / _MONITOR
        shell = self._folder / "shell"
        write_message(message_file, message, self._halt_s)
        size = f"{self._memory_mb}M"
        shared = "on" if is_shared else "off"
        command = (
            *(QEMU, "-M", "pc,hpet=off,memory-backend=ram", "-cpu", _CPU, "-smp", "1", "-m", size),
            *(
                "-object",
                f"memory-backend-file,id=ram,size={size},mem-path={_escape(memory)},share={shared}",
            ),
            # Emulate in one thread, and derive all clocks from the count of instructions.
            *("-accel", "tcg,thread=single,tb-size=256"),
            *("-icount", f"shift={_CLOCK_SHIFT},sleep=off", "-rtc", "base=2026-01-01,clock=vm"),
            *("-seed", "1", "-nodefaults", "-nic", "none", "-display", "none", "-no-reboot", "-S"),
            # Let the guest pause itself, to be saved.
            *("-device", "pvpanic", "-action", "panic=pause"),
            *("-global", "migration.store-global-state=off"),
            *("-serial", f"file:{self.console}", "-serial", f"file:{self.output}"),
            *("-serial", f"unix:{_escape(shell)},server=on,wait=off"),
            *("-qmp", f"unix:{_escape(monitor)},server=on,wait=off"),
            *("-fw_cfg", f"name=opt/splitbrain,file={_escape(message_file)}"),
            *("-kernel", str(kernel), *extra_options),
        )
        dies_with_controller = ("setpriv", "--pdeathsig", "KILL")
        with (self._folder / "qemu.log").open("wb") as log:
            self._process = start_detached(
                (*dies_with_controller, *command),
                stdout=log,
                stderr=log,
                environment={**os.environ, "LD_PRELOAD": str(emulator_clock())},
            )
        self._connect(monitor)
        self.shell.connect(str(shell))

    def _connect(self, path: Path) -> None:
        assert self._process is not None
        deadline = time.monotonic() + _START_LIMIT_S
        self._monitor = socket.socket(socket.AF_UNIX)
        while True:
            try:
                self._monitor.connect(str(path))
                break
            except OSError:
                if self._process.poll() is not None or time.monotonic() > deadline:
                    raise self._make_error(why="it did not start") from None
                time.sleep(0.01)
        self._monitor.settimeout(_START_LIMIT_S)
        self._monitor_lines = self._monitor.makefile("rb", buffering=0)
        self._ask("qmp_capabilities")
        # Leave the memory out of migrations, since it is in its file already.
        capability = {"capability": "x-ignore-shared", "state": True}
        self._ask("migrate-set-capabilities", capabilities=[capability])

    def _ask(self, command: str, **arguments: object) -> Mapping[str, Any]:
        """Send a command to the monitor and return its result, skipping any events."""
        assert self._monitor is not None
        request = {"execute": command, "arguments": arguments}
        self._monitor.sendall(json.dumps(request).encode() + b"\n")
        while line := self._monitor_lines.readline():
            answer = json.loads(line)
            if "error" in answer:
                raise self._make_error(why=f"{command}: {answer['error']['desc']}")
            if "return" in answer:
                return dict(answer["return"])
        if command == "quit":
            return {}
        raise self._make_error(why=f"it ended at {command}")

    def _await_migration(self) -> None:
        deadline = time.monotonic() + _START_LIMIT_S * 4
        while (status := self._ask("query-migrate").get("status")) != "completed":
            if status == "failed" or time.monotonic() > deadline:
                raise self._make_error(why="its state cannot be transferred")
            time.sleep(0.01)

    def _make_error(self, *, why: str) -> SetupError:
        log = (self._folder / "qemu.log").read_text(errors="replace").strip().splitlines()
        message = f"the emulated machine failed: {why}: {log[-1] if log else 'no message'}"
        return SetupError(message)


def qemu_version() -> str:
    """Return the version of QEMU, as it states it. Raises: SetupError if there is none."""
    qemu = try_tool((QEMU, "--version"), limit_s=10)
    if qemu is None or qemu.returncode != 0:
        raise SetupError(f"there is no program {QEMU}", advice="apt-get install qemu-system-x86")
    return qemu.stdout.partition("\n")[0]


def _escape(path: Path) -> str:
    """Return a path as a value among QEMU's options, which a single comma would end."""
    return str(path).replace(",", ",,")


def is_running(folder: Path) -> bool:
    """Return whether a machine with this folder answers."""
    with socket.socket(socket.AF_UNIX) as monitor:
        monitor.settimeout(1)
        try:
            monitor.connect(str(folder / _MONITOR))
        except ConnectionRefusedError, FileNotFoundError:
            return False
        except OSError:  # such as a timeout, which does not show that QEMU has ended
            return True
    return True
