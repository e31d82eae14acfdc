"""A long-lived process that judges cases with the sources of one side.

It reads pickled functions from its input, and answers each with a line of JSON. If it dies or
hangs, the case counts as crashed, and the next case gets a new process.
"""

import gc
import os
import pickle
import select
import signal
import subprocess
import sys
import traceback
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path

import msgspec

from compare_verdicts.judgement import CRASHED, Judgement
from compare_verdicts.sides import Side

TIME_LIMIT_S = 300
STOP_LIMIT_S = 5


class Worker:
    """The parent's end. The process starts with the first case."""

    def __init__(self, side: Side, import_folders: Sequence[Path]) -> None:
        # These folders stay out of the environment, where they could hide a module of an index.
        code = (
            f"import sys; sys.path += {[*map(str, import_folders)]}\n"
            "sys.dont_write_bytecode = False\n"
            f"from {__name__} import serve; serve({str(side.folder)!r})"
        )
        self._command = (sys.executable, "-P", "-c", code)
        # A fixed order of sets keeps chance out of the comparison.
        self._environment = {**side.make_environment(), "PYTHONHASHSEED": "0"}
        self._process: subprocess.Popen[bytes] | None = None
        self._is_busy = False

    def call(self, judge: Callable[[], Judgement]) -> Judgement:
        if self._process is None:
            self._process = subprocess.Popen(
                self._command,
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                env=self._environment,
                process_group=0,  # only `stop` interrupts it, so that it can clean up
            )
        process = self._process
        assert process.stdin
        assert process.stdout

        self._is_busy = True
        with suppress(BrokenPipeError):
            # Pickled twice, so that a failed import leaves no half-read request in the pipe.
            pickle.dump(pickle.dumps(judge), process.stdin)
            process.stdin.flush()
        is_readable = select.select([process.stdout], [], [], TIME_LIMIT_S)[0]
        if is_readable and (answer := process.stdout.readline()):
            self._is_busy = False
            return msgspec.json.decode(answer, type=Judgement)

        self.stop()
        problem = "the process died" if is_readable else f"no verdict within {TIME_LIMIT_S} s"
        return Judgement(CRASHED, explanation=problem)

    def stop(self) -> None:
        process, self._process = self._process, None
        if process is None:
            return
        if self._is_busy:  # an idle process ends with its input
            process.send_signal(signal.SIGINT)
        try:
            process.communicate(timeout=STOP_LIMIT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()


def serve(side_folder: str) -> None:
    """Answer requests until the input ends."""
    package = find_spec("splitbrain")
    if not (package and package.origin and Path(package.origin).is_relative_to(side_folder)):
        sys.exit(f"splitbrain is not imported from {side_folder}, but by {package}")

    del os.environ["PYTHONHASHSEED"]  # the commands of an index run as they do for users
    gc.set_threshold(50_000)  # as the command does for itself
    answers = os.fdopen(os.dup(1), "wb")
    os.dup2(2, 1)  # what a case prints is no answer
    with suppress(EOFError, KeyboardInterrupt):
        while True:
            judgement = _call_pickled(pickle.load(sys.stdin.buffer))
            answers.write(msgspec.json.encode(judgement) + b"\n")
            answers.flush()


def _call_pickled(pickled: bytes) -> Judgement:
    try:
        judge: Callable[[], Judgement] = pickle.loads(pickled)
        return judge()
    except Exception as error:  # noqa: BLE001 - a crash is a result
        frame = traceback.extract_tb(error.__traceback__)[-1]
        return Judgement(
            CRASHED, explanation=f"{error!r} at {Path(frame.filename).name}:{frame.lineno}"
        )
