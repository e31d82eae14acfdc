"""pytest shows the warnings of runs whose tests pass."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

SUITE = """
from splitbrain import At, Condition, Fault, Schedule, When

STOP = Fault(id="first", kind="stop", start=At(0.5), duration_s=1, target=["n1"])
MISSED = Fault(id="second", kind="stop", start=When(Condition("log", "never logged"), 1))

def test_partial(splitbrain):
    assert splitbrain.run(schedule=Schedule((STOP, MISSED)), nodes=3, time_limit=2)

def test_whole(splitbrain):
    assert splitbrain.run(schedule=Schedule((STOP,)), nodes=3, time_limit=2)
"""


@pytest.mark.thorough
@pytest.mark.parametrize("workers", ["0", "1"])
def test_warnings_are_shown_once_and_fail_no_strict_suite(tmp_path, workers):
    (tmp_path / "test_suite.py").write_text(SUITE)
    (tmp_path / "pytest.ini").write_text("[pytest]\nfilterwarnings = error\n")
    plugins = ["-p", "splitbrain.pytest_plugin", "-p", "xdist.plugin"]
    options = ["-q", "-n", workers, "--splitbrain-cluster=sim", f"--basetemp={tmp_path / 'tmp'}"]

    session = subprocess.run(
        [sys.executable, "-m", "pytest", *plugins, *options],
        cwd=tmp_path,
        env={**os.environ, "PYTEST_DISABLE_PLUGIN_AUTOLOAD": "1"},
        capture_output=True,
        text=True,
        check=False,
    )

    assert session.returncode == 0, session.stdout + session.stderr
    summary = session.stdout.partition("splitbrain warnings")[2]
    assert "test_suite.py::test_partial\n" in summary
    assert summary.count("warning: second was missed: its condition did not hold") == 1
    assert "test_whole" not in summary
