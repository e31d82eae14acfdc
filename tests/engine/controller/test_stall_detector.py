"""Nodes that block the simulator are reported, and the third Ctrl-C ends such a run."""

import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from splitbrain.core import exit_code
from splitbrain.engine.controller.evidence.stall_detector import StallDetector, reporting_stalls

DEADLINE_S = 60.0

BLOCKS = """
from splitbrain.core.simulated import OnlySimulated
from splitbrain.system_under_test.reference.conversation import LeaderClient
from splitbrain.system_under_test.reference.simulated_service import SimulatedNodes


class Node:
    def __init__(self):
        self.core = self

    def start(self):
        while True:
            pass


class Blocks(OnlySimulated, SimulatedNodes):
    name = "blocks"
    functions = frozenset({"read", "write"})
    checkers = ()
    facts = {"initial": None, "recovery_bound_s": 5.0}

    def make(self, node, topology, records, now_ns):
        return Node()

    def client_core(self, vocabulary, topology):
        return lambda: LeaderClient(known=topology.addresses)
"""


def test_a_blocked_thread_is_reported_once() -> None:
    release = threading.Event()
    inside = threading.Event()

    class SimulatedCluster:
        now_ns = 1

        def run_until(self) -> None:
            inside.set()
            release.wait(DEADLINE_S)

    world: Any = SimulatedCluster()
    thread = threading.Thread(target=world.run_until, daemon=True)
    thread.start()
    assert inside.wait(DEADLINE_S)
    assert StallDetector(world, thread, limit_s=DEADLINE_S).detect_stall() is None
    detector = StallDetector(world, thread, limit_s=0.0)
    line = detector.detect_stall()
    assert line is not None
    assert "wait" in line
    assert "threading.py, line" in line
    assert detector.detect_stall() is None
    release.set()
    thread.join(DEADLINE_S)


def test_another_thread_reports_a_stall_while_this_one_blocks() -> None:
    class SimulatedCluster:
        now_ns = 1

        def run_until(self) -> None:
            received.acquire(timeout=DEADLINE_S)

    world: Any = SimulatedCluster()
    received = threading.Semaphore(0)
    messages: list[str] = []

    def say(line: str) -> None:
        messages.append(line)
        received.release()

    with ThreadPoolExecutor() as other:  # a run makes it before it has a thread of its own
        reports = other.submit(reporting_stalls, world, say, limit_s=0.0).result()
    with reports:
        world.run_until()
    assert len(messages) == 1
    assert "virtual time has stood still" in messages[0]


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_blocked_node_is_reported_with_its_seed(tmp_path: Path) -> None:
    (tmp_path / "blocks.py").write_text(BLOCKS)
    command = [sys.executable, "-m", "splitbrain", "run", "--cluster", "sim", "--test-count", "2"]
    command += ["--system", "blocks.py:Blocks", "--seed", "7", "--store", "store", "--verbose"]
    with subprocess.Popen(
        command, cwd=tmp_path, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True
    ) as program:
        assert program.stderr is not None
        killer = threading.Timer(DEADLINE_S, program.kill)
        killer.start()
        lines = [program.stderr.readline(), program.stderr.readline()]
        program.kill()
        killer.cancel()
    for seed, line in zip((7, 8), sorted(lines), strict=True):
        assert line.startswith(
            f"splitbrain: seed {seed}: virtual time has stood still for 10 s in "
        )
        assert "start (blocks.py, line 1" in line


def test_a_slow_thread_outside_the_simulator_is_no_stall() -> None:
    world: Any = SimpleNamespace(now_ns=1)
    assert StallDetector(world, threading.current_thread(), limit_s=0.0).detect_stall() is None


def test_progress_of_virtual_time_resets_the_limit(monkeypatch: pytest.MonkeyPatch) -> None:
    now_s = 0.0
    monkeypatch.setattr(time, "monotonic", lambda: now_s)
    world: Any = SimpleNamespace(now_ns=1)
    detector = StallDetector(world, threading.current_thread(), limit_s=10.0)
    monkeypatch.setattr(StallDetector, "_is_in_world", lambda *_: True)
    lines = []
    for moment_s, moment_ns in ((0, 1), (9, 2), (18, 2), (18.5, 3), (28, 3), (29, 3)):
        now_s, world.now_ns = moment_s, moment_ns
        lines.append(detector.detect_stall() is not None)
    assert lines == [False, False, False, False, False, True]


@pytest.mark.thorough
def test_the_third_ctrl_c_ends_a_run_whose_node_blocks(tmp_path: Path) -> None:
    (tmp_path / "blocks.py").write_text(BLOCKS)
    command = [sys.executable, "-m", "splitbrain", "run", "--cluster", "sim"]
    command += ["--system", "blocks.py:Blocks", "--seed", "1", "--store", "store", "--verbose"]
    with subprocess.Popen(
        command,
        cwd=tmp_path,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        env={**os.environ, "PYTHONUNBUFFERED": "1"},
    ) as program:
        assert program.stdout is not None
        killer = threading.Timer(DEADLINE_S, program.kill)
        killer.start()
        lines = ""
        for line in program.stdout:
            lines += line
            if any(sign in line for sign in ("bringing up", "stopping:", "aborting:")):
                program.send_signal(signal.SIGINT)
        killer.cancel()
    assert "aborting" in lines
    assert lines.endswith("splitbrain: interrupted\n")
    assert program.returncode == exit_code.UNKNOWN
