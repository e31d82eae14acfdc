"""Checking files from untrusted sources respects the limits on time and memory.

Each test runs the command and reads from the kernel what the process and its children used.
"""

import json
import subprocess
import sys
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.journal import FRAME, MAGIC, MARK, Phase
from splitbrain.core.run import Plan
from splitbrain.engine.store.run_directory import RunDirectory, create_run

pytestmark = pytest.mark.thorough

HOSTILE = Path(__file__).parents[2] / "testdata/hostile"
SOUND = (
    '{"process":0,"type":"invoke","f":"write","value":1}\n'
    '{"process":0,"type":"ok","f":"write","value":1}\n'
    '{"process":0,"type":"invoke","f":"read"}\n'
    '{"process":0,"type":"ok","f":"read","value":1}\n'
)
MEMORY_MB = 700
"""Upper bound: about 200 MB for a small check, and a memory limit of a few hundred."""


MEASURE = """
import os, sys
argv = (sys.executable, "-m", "splitbrain", *sys.argv[2:])
child = os.posix_spawn(sys.executable, argv, os.environ)
_, status, usage = os.wait4(child, 0)
with open(sys.argv[1], "w") as file:
    took = (os.waitstatus_to_exitcode(status), usage.ru_maxrss, usage.ru_utime + usage.ru_stime)
    print(*took, file=file)
"""
"""Starts the command from a small process, since a child's peak memory includes its parent's."""


@dataclass(frozen=True)
class Usage:
    """A finished command: exit status, output, peak memory and processor time."""

    status: int
    out: str
    memory_mb: float
    processor_s: float


@pytest.fixture
def command(tmp_path: Path) -> Callable[..., Usage]:
    def run(*words: object) -> Usage:
        figures = tmp_path / "figures"
        argv = (sys.executable, "-c", MEASURE, str(figures), *map(str, words))
        said = subprocess.run(argv, capture_output=True, text=True, check=True)
        status, memory_kb, seconds = figures.read_text().split()
        text = " ".join((said.stdout + said.stderr).split())
        return Usage(int(status), text, int(memory_kb) / 1024, float(seconds))

    return run


@pytest.fixture
def run(tmp_path: Path) -> RunDirectory:
    made = create_run(tmp_path / "store", Plan(system="raft", workload="register"))
    journal = made.create_journal()
    journal.append(Phase(name="done", time_ns=1))
    journal.close()
    return made


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_header_cannot_raise_the_limits(command):
    took = command("check", HOSTILE / "bomb.jsonl", "--time-limit", 1, "--memory-limit", 200)
    assert took.status == 2
    assert "the time limit of 1 s ran out" in took.out or "memory limit of 200 MB" in took.out
    assert took.memory_mb < MEMORY_MB


def _rows(path: Path) -> Path:
    count = 3_000_000
    same = pa.array([0]).take(pa.array([0] * 1000))
    column = pa.chunked_array([same] * (count // 1000))
    names = ("process", "f", "outcome", "invoke_index", "complete_index")
    pq.write_table(pa.table(dict.fromkeys(names, column)), path, compression="zstd")
    return path


def _list(path: Path) -> Path:
    """Write a file with one row that holds many values."""
    columns = {"process": [0], "f": ["read"], "outcome": ["ok"], "invoke_index": [0]}
    columns |= {"complete_index": [1], "result": [[7] * 20_000_000]}
    pq.write_table(pa.table(columns), path)
    return path


@pytest.mark.slow("other cases in CI take nearly all its branches", but=["texts"])
@pytest.mark.parametrize(
    ("make", "reason"),
    [
        (lambda _: HOSTILE / "dict.parquet", "a string of 52428800 bytes"),
        (_rows, "MB; raise it with --memory-limit"),
        (_list, "MB; raise it with --memory-limit"),
    ],
    ids=["texts", "rows", "lists"],
)
def test_a_small_file_that_decompresses_to_a_large_one_is_refused(make, reason, command, tmp_path):
    sound = tmp_path / "sound.jsonl"
    sound.write_text(SOUND)
    path = make(tmp_path / "h.parquet")
    assert path.stat().st_size < 100_000
    took = command("check", path, sound, "--memory-limit", 400)
    assert reason in took.out
    assert "VALID sound.jsonl" in took.out
    assert took.memory_mb < MEMORY_MB


def test_a_slow_regular_expression_of_a_run_is_harmless(run, command):
    log = Log(node="n1", daemon="d", text="\n".join(["a" * 1999 + "!"] * 50))
    run.write_evidence(Evidence(logs=(log,)))
    run.write_json("checkers.json", [{"name": "logs", "parameters": {"patterns": ["(a+)+$"]}}])
    took = command("check", run.path, "--time-limit", 20, "--json")
    assert '"logs": {"verdict": "valid"' in took.out
    assert "ran out" not in took.out
    assert "crashed" not in took.out


@pytest.mark.slow(
    "other cases in CI take all its branches",
    but=["traces/n1.jsonl-content0-n1.jsonl:1: this is not a trace"],
)
@pytest.mark.parametrize(
    ("name", "content", "reason"),
    [
        ("traces/n1.jsonl", b"\n" * 100_000_000, "n1.jsonl:1: this is not a trace"),
        ("facts.json", b"[" + b"[]," * 20_000_000 + b"[]]", "more than the memory limit of 400 MB"),
    ],
)
def test_a_run_with_a_huge_file_is_refused(name, content, reason, run, command):
    run.write(name, content)
    took = command("check", run.path, "--memory-limit", 400)
    assert took.status == 254
    assert reason in took.out
    assert took.memory_mb < MEMORY_MB


def test_a_journal_of_forged_marks_is_refused_quickly(run, command):
    """Each mark claims the rest of the file, so checking every one would take quadratic time."""
    count = 200_000
    frames = (FRAME.pack(MARK, (count - n - 1) * FRAME.size, 7) for n in range(count))
    usual = command("show", run.path).processor_s
    run.journal_path.write_bytes(MAGIC + b"".join(frames))
    took = command("check", run.path)
    assert took.status == 254
    assert "damaged" in took.out
    assert took.processor_s < 5 * usual


@pytest.mark.slow("other cases in CI take all its branches")
def test_the_time_limit_applies_to_every_checker(run, command):
    slow = run.path / "slow.py"
    slow.write_text(
        "class Slow:\n"
        "    name, needs = 'slow', frozenset()\n"
        "    def check(self, evidence):\n"
        "        while True: pass\n"
    )
    took = command("check", run.path, "--checker", f"{slow}:Slow", "--time-limit", 1, "--json")
    assert took.status == 2
    (reason,) = json.loads(took.out)["checkers"]["slow"]["reasons"]
    assert "the time limit of 1 s ran out" in reason
