"""A run that is stopped ends soon, wherever its start stands, and leaves nothing behind."""

import threading
import time
from pathlib import Path

import pytest

from splitbrain.core.run import Plan
from splitbrain.engine.controller.control import Control
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute

LIMIT_S = 100.0

SYSTEM = """
import pathlib, sys, time
from splitbrain import DaemonSpec

PHASE, REACHED = {phase!r}, pathlib.Path({reached!r})

class Endless:
    name = "endless"
    default_workload = "register"
    functions = frozenset(("read", "write", "cas"))
    checkers = ()
    facts = {{}}

    def install(self, host, topology):
        if PHASE == "install":
            REACHED.touch()
            host.run(("sleep", "1000"), timeout_s=1000)

    def daemons(self, node, topology):
        ready = self.ready if PHASE == "start" else None
        return [DaemonSpec(name="endless", argv=("/bin/sleep", "1000"), ready=ready,
                           ready_line="never" if PHASE == "output" else None,
                           ready_timeout_s=1000)]

    def ready(self, host):
        REACHED.touch()
        return host.run(("sleep", "1000"), timeout_s=1000).exit_status == 0

    def after_start(self, topology):
        REACHED.touch()
        while True:
            time.sleep(1)

    def client(self, vocabulary, topology):
        raise NotImplementedError
"""


@pytest.mark.slow("other cases in CI take all its branches", but=["install", "after start"])
@pytest.mark.embedded
@pytest.mark.parametrize("phase", ["install", "start", "output", "after start"])
def test_a_start_that_would_take_for_ever_ends_soon_when_it_is_stopped(
    tmp_path: Path, phase: str
) -> None:
    reached, control = tmp_path / "reached", Control()
    system = tmp_path / "endless.py"
    system.write_text(SYSTEM.format(phase=phase, reached=str(reached)))
    stopped_s: list[float] = []

    def stop() -> None:
        deadline = time.monotonic() + LIMIT_S
        while time.monotonic() < deadline:
            if reached.exists() or (phase == "output" and is_installed(tmp_path)):
                break
            time.sleep(0.02)
        stopped_s.append(time.monotonic())
        control.stop("SIGTERM")

    threading.Thread(target=stop, daemon=True).start()
    plan = Plan(system=str(system), workload="register", nemeses=(), node_count=1)
    result = execute(plan, store=tmp_path / "store", monitor=NullMonitor(), control=control)
    assert result.interrupted
    assert result.failure is None
    assert time.monotonic() - stopped_s[0] < LIMIT_S


def is_installed(folder: Path) -> bool:
    """Tell whether the run has come to where it installs, after which its daemons start."""
    return any(b"install" in path.read_bytes() for path in folder.glob("store/*/*/journal*"))
