"""An executor on this machine: processes that execute one call at a time in their main thread.

A job moves from `_waiting` to `_busy` when it is sent down a worker's pipe, and on to `_ended` when
its outcome comes back. If the worker dies, the job returns to `_waiting` once. There is no
background thread: all this happens within `take` and `done`.
"""

import atexit
import signal
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import dataclass, field
from multiprocessing import get_context
from multiprocessing.connection import Connection, wait
from multiprocessing.context import ForkServerContext, SpawnContext
from multiprocessing.process import BaseProcess
from typing import Any, Literal

from splitbrain.parallel.calls.job import Executor, Job, WorkerDiedError, execute_call, pack_error
from splitbrain.user_code.heartbeat import HEARTBEAT
from splitbrain.util.process_tuning import hiding_working_directory
from splitbrain.util.signals import end_despite_threads, end_with_parent, interrupts_blocked

CALLS_PER_WORKER = 500
"""After this many calls a process is replaced, to free its memory."""
TRIES = 2
"""Maximum number of attempts for a call whose process dies: the first death may be unrelated to
the call."""
LEAVING_S = 5.0

StartMethod = Literal["spawn", "forkserver"]
_CONTEXTS: dict[StartMethod, SpawnContext | ForkServerContext] = {
    "spawn": get_context("spawn"),
    "forkserver": get_context("forkserver"),
}


@dataclass(slots=True, eq=False)
class _Worker:
    process: BaseProcess
    pipe: Connection
    calls: int = 0


@dataclass(slots=True, eq=False)
class LocalExecutor(Executor):
    """An executor with processes on this machine: as many as needed, at most `width`.

    They ignore Ctrl-C, which is handled by the parent process, and end when the parent does.
    """

    width: int = field()
    """The maximum number of parallel calls. `field()` keeps the dataclass from taking the inherited
    property of this name for a default value."""
    around: Callable[[], AbstractContextManager[object]] = nullcontext
    """Creates a context in which each worker process executes all its calls. It is entered while
    the process still has a single thread."""
    leaving_s: float = LEAVING_S
    """How long `close` waits for a process to leave that context, before it kills it."""
    start_method: StartMethod = "spawn"
    """How `multiprocessing` starts the processes."""
    _waiting: deque[Job[Any]] = field(default_factory=deque)
    _busy: dict[Connection, tuple[_Worker, Job[Any]]] = field(default_factory=dict)
    _idle: list[_Worker] = field(default_factory=list)
    _deaths: dict[Job[Any], int] = field(default_factory=dict)
    _ended: list[Job[Any]] = field(default_factory=list)

    @property
    def under_way(self) -> int:
        return len(self._waiting) + len(self._busy) + len(self._ended)

    def take(self, job: Job[Any]) -> None:
        self._waiting.append(job)
        self._assign()

    def done(self, timeout_s: float | None) -> Sequence[Job[Any]]:
        if not self._ended:
            for pipe in wait(list(self._busy), timeout_s):
                assert isinstance(pipe, Connection)
                self._receive(pipe)
        ended = self._ended
        self._ended = []
        return ended

    def dismiss(self) -> None:
        """Kill all worker processes at once, and forget all jobs."""
        workers = [*self._idle, *(worker for worker, _ in self._busy.values())]
        for worker in workers:
            worker.process.kill()
        for collection in (self._waiting, self._busy, self._deaths, self._ended, self._idle):
            collection.clear()
        for worker in workers:
            worker.process.join()
            worker.pipe.close()

    def close(self) -> None:
        """Terminate the processes, including calls that are still running."""
        if self._busy:
            self.dismiss()
        idle = self._idle
        self._idle = []
        for worker in idle:
            worker.pipe.close()
        for worker in idle:
            worker.process.join(self.leaving_s)
            worker.process.kill()
            worker.process.join()

    def _assign(self) -> None:
        """Send waiting jobs to idle or new processes, until `width` of them are busy."""
        while self._waiting and len(self._busy) < self.width:
            worker = self._idle.pop() if self._idle else self._start_process()
            job = self._waiting.popleft()
            try:
                worker.pipe.send_bytes(job.call)
            except OSError:
                self._handle_death(worker, job)
            else:
                worker.calls += 1
                self._busy[worker.pipe] = worker, job

    def _start_process(self) -> _Worker:
        context = _CONTEXTS[self.start_method]
        ours, theirs = context.Pipe()
        process = context.Process(target=_work, args=(theirs, self.around), name="worker")
        with hiding_working_directory(), interrupts_blocked():
            process.start()
        theirs.close()  # so that the end of the process is detected
        return _Worker(process, ours)

    def _receive(self, pipe: Connection) -> None:
        """Receive an outcome from a process, and send it the next call at once."""
        worker, job = self._busy.pop(pipe)
        try:
            job.outcome = pipe.recv_bytes()
        except EOFError, OSError:
            self._handle_death(worker, job)
        else:
            self._deaths.pop(job, None)
            self._ended.append(job)
            if worker.calls < CALLS_PER_WORKER:
                self._idle.append(worker)
            else:
                pipe.close()  # this ends the process
        self._assign()

    def _handle_death(self, worker: _Worker, job: Job[Any]) -> None:
        """Handle the death of a process, and retry its call once."""
        worker.pipe.close()
        worker.process.join()
        self._deaths[job] = self._deaths.get(job, 0) + 1
        if self._deaths[job] < TRIES:
            self._waiting.appendleft(job)
            return
        del self._deaths[job]
        job.outcome = pack_error(WorkerDiedError(_cause_of_death(worker.process.exitcode)))
        self._ended.append(job)


def _cause_of_death(exit_code: int | None) -> str:
    if exit_code == -signal.SIGKILL:
        return "the worker process was killed, twice: is there enough memory?"
    if exit_code is not None and exit_code < 0:
        how = signal.Signals(-exit_code).name
    else:
        how = f"exit status {exit_code}"
    return f"the worker process died, twice: {how}"


def _work(pipe: Connection, around: Callable[[], AbstractContextManager[object]]) -> None:
    """Execute calls until the parent closes the connection."""
    with around(), suppress(EOFError):
        end_with_parent()
        HEARTBEAT.enable()
        while True:
            pipe.send_bytes(execute_call(pipe.recv_bytes()))
    end_despite_threads(0)  # exit with status 0 even if a client library has left threads running

    # A child of a fork server would end without its exit functions, which stop libvirt, for
    # example.
    atexit._run_exitfuncs()  # noqa: SLF001
