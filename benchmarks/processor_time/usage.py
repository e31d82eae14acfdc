"""Measures the processor time and memory of a command and all its descendants.

`getrusage` misses the processes that die with an embedded host, and reading /proc misses those that
live for a millisecond. So `perf` samples the processors, and its records of each fork say which
samples belong to the command.
"""

import contextlib
import re
import subprocess
import time
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

import psutil

SAMPLES_PER_S = 199
"""A prime, so that samples do not keep step with timers."""
MEMORY_EVERY_S = 3.0
_EVENT = re.compile(r"\s*(?P<name>.*?)\s+(?P<pid>-?\d+)\s*(?P<record>PERF_RECORD_.*)?")
_FORK = re.compile(r"PERF_RECORD_FORK\((?P<child>\d+):\d+\):\((?P<parent>\d+):")


@dataclass(frozen=True, slots=True)
class Usage:
    """What a command used."""

    seconds: Counter[str]
    """Processor time, by the name of the program."""
    memory_mb: Sequence[float]
    """Samples of the sum of the proportional set sizes, without the servers."""
    elapsed_s: float


def measure(command: Sequence[str | Path], server: str, folder: Path) -> Usage:
    """Run a command, with its output in `folder`. server: the name of the tested program."""
    data = folder / "perf.data"
    perf = ("perf", "record", "-qaBN", "-e", "cpu-clock", "-F", str(SAMPLES_PER_S), "-o", data)
    note_pid = ("sh", "-c", 'echo $$ > "$0" && exec "$@"', folder / "pid")
    memory_mb, began_s = [], time.monotonic()
    with (
        (folder / "stdout").open("wb") as output,
        (folder / "stderr").open("wb") as errors,
        subprocess.Popen([*perf, *note_pid, *command], stdout=output, stderr=errors) as running,
    ):
        while running.poll() is None:
            memory_mb.append(_memory_mb(running.pid, server))
            with contextlib.suppress(subprocess.TimeoutExpired):
                running.wait(MEMORY_EVERY_S)
    elapsed_s = time.monotonic() - began_s
    script = ("perf", "script", "-i", data, "-F", "comm,pid", "--show-task-events")
    events = subprocess.check_output(script, text=True, errors="replace").splitlines()
    return Usage(_seconds_of(events, int((folder / "pid").read_text())), memory_mb, elapsed_s)


def _seconds_of(events: Iterable[str], root: int) -> Counter[str]:
    family, seconds = {root}, Counter[str]()
    for event in filter(None, map(_EVENT.fullmatch, events)):
        if event["record"] is None:
            if int(event["pid"]) in family:
                seconds[event["name"]] += 1 / SAMPLES_PER_S
        elif fork := _FORK.match(event["record"]):
            child = int(fork["child"])
            if int(fork["parent"]) in family:
                family.add(child)
            elif child != root:
                family.discard(child)  # its id is used again
    return seconds


def _memory_mb(root: int, server: str) -> float:
    total = 0
    for process in psutil.Process(root).children(recursive=True):
        with contextlib.suppress(psutil.Error):
            if process.name() != server:
                total += process.memory_full_info().pss
    return total / 2**20
