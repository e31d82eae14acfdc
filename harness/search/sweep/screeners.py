"""Keeps the clusters on which images are screened, each in a process of the test."""

import select
import shutil
import socket
import tempfile
import threading
from concurrent.futures import wait
from multiprocessing.connection import Connection
from pathlib import Path

import msgspec

from splitbrain.core.crash_states import Recovery
from splitbrain.engine.controller.background import in_background
from splitbrain.engine.store.sweep_file import Try
from splitbrain.search.sweep.file_points import CrashAtPoint, FileSurvey
from splitbrain.search.sweep.image_plans import make_restore_step
from splitbrain.search.sweep.image_probes import Screener
from splitbrain.search.sweep.kind import Bench

_POLL_S = 0.05


class _KeptCluster:
    """One process with a `Screener`. Its methods raise EOFError or OSError once it has ended."""

    def __init__(self, bench: Bench) -> None:
        self.bench = bench
        self._connection: Connection | None = None
        self._previous: CrashAtPoint | None = None
        self._folder = Path(tempfile.mkdtemp(prefix="sweep-"))  # a socket needs a short path
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(str(self._folder / "images"))
        self._listener.listen()
        probe = Screener(self._listener.getsockname())
        self.process = in_background(lambda: bench.run_test(probe), "screening")

    def screen(self, survey: FileSurvey, crash: CrashAtPoint, patience_s: float) -> Recovery:
        step = make_restore_step(survey, crash, patience_s, self._previous)
        self._previous = crash
        while self._connection is None:
            if select.select([self._listener], [], [], _POLL_S)[0]:
                self._connection = Connection(self._listener.accept()[0].detach())
            elif self.process.done():
                raise EOFError
        self._connection.send_bytes(msgspec.msgpack.encode(step))
        return msgspec.msgpack.decode(self._connection.recv_bytes(), type=Recovery)

    def hang_up(self) -> None:
        if self._connection is not None:
            self._connection.close()
        self._listener.close()
        shutil.rmtree(self._folder, ignore_errors=True)


class Screeners:
    """Has as many clusters as threads screen at once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._idle: list[_KeptCluster] = []

    def screen(
        self, survey: FileSurvey, crash: CrashAtPoint, patience_s: float, bench: Bench
    ) -> Recovery | Try:
        """Return how the system fares on an image, or else why the cluster has ended."""
        with self._lock:
            cluster = self._idle.pop() if self._idle else _KeptCluster(bench.open_another())
        try:
            recovery = cluster.screen(survey, crash, patience_s)
        except EOFError, OSError:
            cluster.hang_up()
            ending = cluster.process.result()
            if bench.is_stopped():  # then its run, with all its images, explains nothing
                shutil.rmtree(cluster.bench.folder, ignore_errors=True)
            return ending
        with self._lock:
            self._idle.append(cluster)
        return recovery

    def release(self) -> None:
        """End the clusters that are idle, and wait for that."""
        with self._lock:
            idle, self._idle = self._idle, []
        for cluster in idle:
            cluster.hang_up()
        wait([cluster.process for cluster in idle])
        for cluster in idle:
            shutil.rmtree(cluster.bench.folder, ignore_errors=True)
