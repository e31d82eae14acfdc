"""Runs this machine's own programs: short tools, and long ones that a stopped run has to end."""

import os
import selectors
import shutil
import signal
import subprocess
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

from splitbrain.cluster.agent.tool import errors_as, wait_until
from splitbrain.core.errors import InterruptedRunError, SetupError
from splitbrain.util.linux import children_of

_TAIL_LINES = 12
_TAIL_CHARACTERS = 300
_POLL_S = 0.2
_GRACE_S = 5.0

_interrupts: list[threading.Event] = []
"""An event for each call of `run_program` in progress. Setting it ends that program."""


def search_path() -> str:
    """Return PATH with the folders of system programs, which ordinary users often lack."""
    return f"{os.environ.get('PATH', '')}:/usr/local/sbin:/usr/sbin:/sbin"


def has_program(name: str) -> bool:
    """Return whether a program is installed."""
    return shutil.which(name, path=search_path()) is not None


def run_tool(
    argv: Sequence[str],
    *,
    stdin: str = "",
    folder: Path | None = None,
    environment: Mapping[str, str] | None = None,
    limit_s: float | None = None,
) -> subprocess.CompletedProcess[str]:
    """Run a short program to its end and capture its output.

    It runs in a process group of its own, so that the terminal's Ctrl-C reaches only the harness.
    Otherwise Ctrl-C could end it half-way, which would look like a problem with this machine.

    Raises: OSError when it cannot be started, subprocess.TimeoutExpired when time runs out.
    """
    return subprocess.run(
        argv,
        input=stdin,
        capture_output=True,
        text=True,
        errors="replace",
        check=False,
        cwd=folder,
        env=environment,
        timeout=limit_s,
        process_group=0,
    )


def try_tool(argv: Sequence[str], *, limit_s: float) -> subprocess.CompletedProcess[str] | None:
    """Run a short program, with messages in English; None if it is missing or takes too long."""
    environment = {**os.environ, "PATH": search_path(), "LC_ALL": "C"}
    try:
        return run_tool(argv, environment=environment, limit_s=limit_s)
    except OSError, subprocess.TimeoutExpired:
        return None


def first_error(done: subprocess.CompletedProcess[str]) -> str:
    """Return the first line of a program's errors."""
    return next(iter(done.stderr.strip().splitlines()), "no reason given")


def run_program(
    argv: Sequence[str],
    *,
    limit_s: float,
    log: Path | None = None,
    environment: Mapping[str, str] | None = None,
    on_line: Callable[[str], None] = lambda _line: None,
    what: str | None = None,
    own_group: bool = True,
    cause: Callable[[Sequence[str]], str] | None = None,
) -> str:
    """Run a long program and return its standard output.

    log: the file to which all its output is appended.
    on_line: called with each line as it comes.
    what: the program's name in errors.
    own_group: whether it gets a session of its own, without a terminal. `sudo` needs the terminal
        to ask for a password.
    cause: picks the reason for a failure from the lines of stderr, or else of stdout. The default
        is `output_tail`.

    Raises: SetupError with its last lines when it fails or takes too long, InterruptedRunError
    after `interrupt_programs`. Whatever ends the wait, the program and its children are ended too.
    """
    name = what or Path(argv[0]).name
    with errors_as(SetupError, f"{name} cannot be started", advice="see `splitbrain doctor`"):
        process = subprocess.Popen(
            argv,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            env=environment,
            start_new_session=own_group,
        )
    interrupted = threading.Event()
    _interrupts.append(interrupted)
    deadline_s = time.monotonic() + limit_s
    advice = None if log is None else f"its output is in {log}"

    def check_stop() -> None:
        if interrupted.is_set():
            raise InterruptedRunError(f"{name} was interrupted")
        if time.monotonic() > deadline_s:
            raise SetupError(f"{name} did not end within {limit_s:g} s", advice=advice)

    with process:
        try:
            out, err = _read_output(process, log, on_line, check_stop)
        except BaseException:
            _end(process, own_group=own_group)
            raise
        finally:
            _interrupts.remove(interrupted)
    if process.returncode != 0:
        cause = cause or output_tail
        raise SetupError(f"{name} failed: {cause(err) or cause(out) or 'no output'}", advice=advice)
    return "\n".join(out)


def interrupt_programs() -> None:
    """End all long programs that this process runs, soon; does not wait for that."""
    for interrupted in _interrupts:
        interrupted.set()


def output_tail(lines: Sequence[str]) -> str:
    """Return the end of a program's output, as one line."""
    text = " ".join(" ".join(lines[-_TAIL_LINES:]).split())
    return text if len(text) <= _TAIL_CHARACTERS else f"{text[:_TAIL_CHARACTERS]}…"


def _read_output(
    process: subprocess.Popen[bytes],
    log: Path | None,
    on_line: Callable[[str], None],
    check_stop: Callable[[], None],
) -> tuple[list[str], list[str]]:
    """Read until the program ends, and return the lines of its stdout and of its stderr.

    check_stop: raises after an interruption or a timeout. The caller must then end the program.
    """
    buffers = {process.stdout: bytearray(), process.stderr: bytearray()}
    lines: dict[object, list[str]] = {stream: [] for stream in buffers}
    path = Path(os.devnull) if log is None else log
    with selectors.DefaultSelector() as selector, path.open("ab") as file:
        for stream in buffers:
            assert stream is not None
            selector.register(stream, selectors.EVENT_READ)
        while selector.get_map():
            check_stop()
            for key, _ in selector.select(_POLL_S):
                data = os.read(key.fd, 1 << 16)
                file.write(data)
                if not data:
                    selector.unregister(key.fileobj)
                for line in _split(buffers[key.fileobj], data):  # type: ignore[index]
                    lines[key.fileobj].append(line)
                    on_line(line)
            file.flush()
            if process.poll() is not None and not selector.select(0):
                break  # a child that outlives it may keep its outputs open forever

    while process.returncode is None:  # it may run on after closing its outputs
        try:
            process.wait(_POLL_S)
        except subprocess.TimeoutExpired:
            check_stop()
    unfinished_lines = [bytes(buffer).decode(errors="replace") for buffer in buffers.values()]
    for stream, text in zip(buffers, unfinished_lines, strict=True):
        lines[stream] += [text] if text.strip() else []
    return lines[process.stdout], lines[process.stderr]


def _split(buffer: bytearray, data: bytes) -> list[str]:
    """Add data to a stream's buffer; remove and return the complete lines that are not blank."""
    buffer += data.replace(b"\r", b"\n")
    *whole, rest = bytes(buffer).split(b"\n")
    buffer[:] = rest
    return [line.decode(errors="replace") for line in whole if line.strip()]


def _end(process: subprocess.Popen[bytes], *, own_group: bool) -> None:
    """End a program and its children: as by Ctrl-C, so that it cleans up, then by force."""
    family = [-process.pid] if own_group else _family(process.pid)  # negative: the whole group
    for signal_number in (signal.SIGINT, signal.SIGTERM, signal.SIGKILL):
        family = [pid for pid in family if _try_signal(pid, signal_number)]
        wait_until(partial(_have_ended, process, family), _GRACE_S, 0.02)


def _family(pid: int) -> list[int]:
    """Return a process and its descendants."""
    return [pid, *(descendant for child in children_of(pid) for descendant in _family(child))]


def _have_ended(process: subprocess.Popen[bytes], family: Sequence[int]) -> bool:
    return process.poll() is not None and not any(_try_signal(pid, 0) for pid in family)


def _try_signal(pid: int, number: int) -> bool:
    """Send a signal; return False if the process is gone, or belongs to another user."""
    try:
        os.kill(pid, number)
    except ProcessLookupError, PermissionError:
        return False
    return True
