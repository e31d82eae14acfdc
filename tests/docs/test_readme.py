"""The README's pytest cases, and its commands for a failure, work as shown."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain.cli.main import run_command


def shape(line: str) -> str:
    """Return a line without what differs between runs: numbers, times and alignment."""
    return " ".join(re.sub(r"\d[\d.]*( to [\d.]+(?= s))?( m?s\b)?", "N", line).split())


@pytest.mark.thorough
def test_the_case_fails_as_shown_and_passes_without_the_bug(repository: Path, tmp_path: Path):
    readme = (repository / "README.md").read_text("utf-8")
    ((case, sample),) = re.findall(r"```python\n(.*?)```\s+```text\n(.*?)```", readme, re.DOTALL)
    repaired = case.replace('bug="stale-read", ', "")
    _, own_nemesis = re.findall(r"```python\n(.*?)```", readme, re.DOTALL)
    (tmp_path / "test_own_nemesis.py").write_text(own_nemesis)
    (tmp_path / "test_readme_case.py").write_text(case)
    (tmp_path / "test_repaired.py").write_text(repaired)
    plugin = ("--disable-plugin-autoload", "-p", "splitbrain.pytest_plugin")
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-q", *plugin, "--cluster", "sim"],
        cwd=tmp_path,
        capture_output=True,
        text=True,
        check=False,
    )
    assert "1 failed, 2 passed" in done.stdout, done.stdout
    assert "FAILED test_readme_case.py" in done.stdout
    assert shape(sample.partition("…")[0]) in shape(done.stdout), done.stdout


@pytest.mark.thorough
def test_each_command_for_a_failure_gets_its_input(repository: Path, tmp_path: Path, monkeypatch):
    readme = (repository / "README.md").read_text("utf-8")
    steps = "run --cluster sim|shrink|new test|export|check"
    lines = re.findall(rf"^splitbrain ((?:{steps}) .*)", readme, re.MULTILINE)
    monkeypatch.chdir(tmp_path)
    assert [run_command(shlex.split(line, comments=True)) for line in lines] == [1, 1, 0, 0, 1]
