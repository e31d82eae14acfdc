"""Records what a test of your own does to a system; `splitbrain check FILE` judges it.

    recorder = Recorder("history.jsonl")

    with recorder("write", "x", 7):
        database.put("x", 7)
    with recorder("read", "x") as read:
        read.value = database.get("x")

It needs the standard library alone: copy this file to where splitbrain is not installed.
"""

import asyncio
import itertools
import json
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import SimpleNamespace
from weakref import WeakKeyDictionary, finalize


class Recorder:
    """Records the operations of a test as JSON lines, from any number of threads and asyncio tasks.

    Each event is written before the test continues, so the file of a killed test is correct.
    path: the file to write. certain: exceptions after which an operation certainly did not happen;
    after any other exception its outcome is unknown.
    """

    def __init__(
        self, path: str | Path, certain: tuple[type[BaseException], ...] = (ConnectionRefusedError,)
    ) -> None:
        self._file = Path(path).open("wb", buffering=0)  # noqa: SIM115 - open as long as the recorder
        finalize(self, self._file.close)
        self._certain = certain
        self._lock = threading.Lock()
        self._fresh = itertools.count()
        self._processes: WeakKeyDictionary[object, int] = WeakKeyDictionary()

    @contextmanager
    def __call__(
        self, f: str, key: object = None, value: object = None
    ) -> Iterator[SimpleNamespace]:
        """Record the body of a `with` block as one operation.

        Set `value` of the object that it returns to the result, and `applied` to False if a
        precondition did not hold.
        """
        # `...` marks a read whose result has not been set, since None is a valid result.
        done = SimpleNamespace(value=value if f != "read" else ..., applied=True)
        worker = _current_worker()
        with self._lock:
            if worker not in self._processes:
                self._processes[worker] = next(self._fresh)
            process = self._processes[worker]
        event = {"process": process, "f": f, "key": key}
        self._write(event, type="invoke", value=value)
        try:
            yield done
        except BaseException as error:
            is_certain = isinstance(error, self._certain)
            if not is_certain:
                # The operation may still take effect, so the worker needs a new process number.
                del self._processes[worker]
            self._write(event, type="fail" if is_certain else "info", error=repr(error))
            raise
        if done.value is ...:
            raise TypeError("say what was read: with recorder(...) as read: read.value = ...")
        self._write(event, type="ok", value=done.value, applied=done.applied)

    def _write(self, event: dict[str, object], **more: object) -> None:
        with self._lock:
            line = json.dumps({**event, **more, "time": time.monotonic_ns()})
            self._file.write(f"{line}\n".encode())


def _current_worker() -> object:
    """Return the current task or thread, which performs one operation at a time."""
    try:
        return asyncio.current_task() or threading.current_thread()
    except RuntimeError:
        return threading.current_thread()
