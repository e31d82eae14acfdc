"""Start a Dask cluster of separate programs on loopback."""

import json
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from distributed import Client

DASK = Path(sys.executable).with_name("dask")
SUPPORT = Path(__file__).parent
QUIET = ("--host", "127.0.0.1", "--no-dashboard")
CALM = {
    "DASK_DISTRIBUTED__ADMIN__SYSTEM_MONITOR__INTERVAL": "5s",
    "DASK_DISTRIBUTED__ADMIN__TICK__INTERVAL": "500ms",
    "DASK_DISTRIBUTED__WORKER__MEMORY__MONITOR_INTERVAL": "5s",
    "DASK_DISTRIBUTED__WORKER__PROFILE__ENABLED": "False",
}
"""Otherwise each program measures itself up to a hundred times a second, also while it is idle."""


@dataclass(slots=True)
class Programs:
    """A scheduler and its workers. file: has the scheduler's address."""

    folder: Path
    programs: list[subprocess.Popen[bytes]] = field(default_factory=list)

    @property
    def file(self) -> Path:
        return self.folder / "scheduler.json"

    @property
    def address(self) -> str:
        address: str = json.loads(self.file.read_text())["address"]
        return address

    def begin(
        self, *words: str, modules: Path = SUPPORT, prefix: Sequence[str] = ()
    ) -> subprocess.Popen[bytes]:
        """Start `dask WORDS` with its output in a file. modules: its import path."""
        name = f"{len(self.programs)}-{words[0]}.log"
        with (self.folder / name).open("wb") as log:
            program = subprocess.Popen(
                [*prefix, DASK, *words, *QUIET],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env={**os.environ, **CALM, "PYTHONPATH": f"{modules}:{SUPPORT}"},
                start_new_session=True,
            )
        self.programs.append(program)
        return program

    def begin_scheduler(self) -> None:
        scheduler = self.begin("scheduler", "--port", "0", "--scheduler-file", str(self.file))
        deadline = time.monotonic() + 60
        while not self.file.exists() or not self.file.read_text().endswith("}"):
            assert scheduler.poll() is None, self.output()
            assert time.monotonic() < deadline, self.output()
            time.sleep(0.02)

    def begin_worker(
        self, *words: str, modules: Path = SUPPORT, prefix: Sequence[str] = ()
    ) -> subprocess.Popen[bytes]:
        """Start a worker with one thread, and wait until the scheduler knows it."""
        index = ("--scheduler-file", str(self.file), "--local-directory", str(self.folder))
        with Client(self.address, set_as_default=False) as client:
            before = len(client.nthreads())
            worker = self.begin(
                "worker", *index, "--nthreads", "1", *words, modules=modules, prefix=prefix
            )
            client.wait_for_workers(before + 1, timeout=60)
        return worker

    def end(self, program: subprocess.Popen[bytes], how: signal.Signals = signal.SIGTERM) -> None:
        """End a program and its children, and wait for it."""
        self.programs.remove(program)
        if how == signal.SIGKILL:
            os.killpg(program.pid, how)
        else:
            program.send_signal(how)
        try:
            program.wait(30)
        finally:
            with suppress(ProcessLookupError):
                os.killpg(program.pid, signal.SIGKILL)

    def output(self) -> str:
        return "\n".join(file.read_text() for file in sorted(self.folder.glob("*.log")))


@contextmanager
def dask_programs(folder: Path) -> Iterator[Programs]:
    """Start a scheduler without workers."""
    cluster = Programs(folder)
    try:
        cluster.begin_scheduler()
        yield cluster
    finally:
        with ExitStack() as stack:  # the latest first, even if ending another one failed
            for program in list(cluster.programs):
                stack.callback(cluster.end, program)
