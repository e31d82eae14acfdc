"""A child process that answers each input line with an output line; its stderr is logged."""

import contextlib
import io
import logging
import os
import re
import select
import signal
import subprocess
import threading
import time
from collections import deque
from collections.abc import Mapping, Sequence

from splitbrain.util.linux import dying_with_parent, give_all_processors

logger = logging.getLogger(__name__)

# The longest answer, in bytes.
LINE_LIMIT = 16 * 1024 * 1024
# How many characters of stderr are logged in all.
LOG_LIMIT = 1024 * 1024
END_LIMIT_S = 1.0
_CHUNK = 1 << 16
"""Bytes that are read at a time, and the longest line of stderr that is logged in one piece."""
_LINES_KEPT = 100
_ERROR = re.compile(r"(panic|error|exception|fatal)\w*:", re.IGNORECASE)


class NoAnswerError(Exception):
    """The program gave no answer, for the stated reason; it must not be used again."""


class LineProcess:
    """A child process for use by one thread at a time. name: its name in the log.

    It is killed when the thread that created it ends. Raises: OSError when it cannot be started.
    """

    def __init__(self, name: str, argv: Sequence[str], environment: Mapping[str, str]) -> None:
        self._name = name
        self._process = subprocess.Popen(
            (*dying_with_parent(), *argv),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            bufsize=0,
            env=environment,
            start_new_session=True,  # a Ctrl-C at the terminal must not reach it
        )
        # The child would otherwise inherit any restriction of this thread to certain processors.
        give_all_processors(self._process.pid)
        streams = (self._process.stdin, self._process.stdout)
        self._input, self._output = (stream.fileno() for stream in streams if stream is not None)
        for descriptor in (self._input, self._output):
            os.set_blocking(descriptor, False)
        self._received = bytearray()
        self._last_stderr_lines = deque[str](maxlen=_LINES_KEPT)
        self._stderr_thread = threading.Thread(target=self._log, name=f"log-{name}", daemon=True)
        self._stderr_thread.start()

    def ask(self, request: bytes, limit_s: float) -> bytes:
        """Write a line, and return the next line of output. Raises: NoAnswerError."""
        deadline_s = time.monotonic() + limit_s
        unsent = memoryview(request + b"\n")
        # Read while writing, or both programs could block on full pipes.
        poll = select.poll()
        poll.register(self._output, select.POLLIN)
        poll.register(self._input, select.POLLOUT)
        while b"\n" not in self._received:
            remaining_s = deadline_s - time.monotonic()
            if remaining_s <= 0:
                raise NoAnswerError(f"gave no answer within {limit_s:g} s")
            for descriptor, _ in poll.poll(remaining_s * 1000):
                if descriptor == self._input:
                    written = self._write(unsent)
                    unsent = unsent[written:]
                    if not unsent:
                        poll.unregister(descriptor)
                else:
                    self._read_output()
        line, _, self._received = self._received.partition(b"\n")
        return bytes(line)

    def end(self) -> None:
        """Close the program's input, give it time to exit, and kill what is left of its group."""
        process = self._process
        assert process.stdin is not None
        with contextlib.suppress(OSError):
            process.stdin.close()
        with contextlib.suppress(subprocess.TimeoutExpired):
            process.wait(END_LIMIT_S)
        with contextlib.suppress(OSError):
            os.killpg(process.pid, signal.SIGKILL)
        process.wait()
        self._stderr_thread.join(END_LIMIT_S)
        if process.stdout is not None:
            process.stdout.close()

    def _write(self, data: memoryview) -> int:
        try:
            return os.write(self._input, data)
        except BlockingIOError:
            return 0
        except OSError:
            raise self._make_exit_error() from None

    def _read_output(self) -> None:
        data = os.read(self._output, _CHUNK)
        if not data:
            raise self._make_exit_error()
        self._received += data
        if len(self._received) > LINE_LIMIT:
            message = f"answered more than {LINE_LIMIT >> 20} MB without the end of a line"
            raise NoAnswerError(message)

    def _make_exit_error(self) -> NoAnswerError:
        """Return an error with the exit status and the most informative line of stderr."""
        with contextlib.suppress(subprocess.TimeoutExpired):
            self._process.wait(END_LIMIT_S)
        self._stderr_thread.join(END_LIMIT_S)
        status = self._process.returncode
        how = f"ended with status {status}"
        if status is None:
            how = "closed its output"
        elif status < 0:
            how = f"was ended by {signal.Signals(-status).name}"
        error = next(filter(_ERROR.search, self._last_stderr_lines), None)
        why = error or (
            self._last_stderr_lines[-1] if self._last_stderr_lines else "it gave no reason"
        )
        return NoAnswerError(f"{how}: {why}")

    def _log(self) -> None:
        """Log stderr until its end, up to a limit."""
        assert self._process.stderr is not None
        logged = 0
        with io.BufferedReader(self._process.stderr) as stream:  # type: ignore[type-var]
            while data := stream.readline(_CHUNK):
                if line := data.decode(errors="replace").strip():
                    self._last_stderr_lines.append(line)
                    if logged < LOG_LIMIT:
                        logger.info("%s: %s", self._name, line)
                    logged += len(line)
