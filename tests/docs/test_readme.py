"""The README's pytest cases, and its commands for a failure, work as shown."""

import re
import shlex
from pathlib import Path

import pytest
from forked_python import run_pytest_in
from output_samples import read_samples, require_sample

from splitbrain.cli.main import run_command


def read_cases(repository: Path) -> list[str]:
    readme = (repository / "README.md").read_text("utf-8")
    return re.findall(r"```python\n(.*?)```", readme, re.DOTALL)


def run_pytest(folder: Path, *options: str) -> str:
    return run_pytest_in(folder, "-q", *options).stdout


def test_the_readme_keeps_its_limit(repository: Path):
    assert len((repository / "README.md").read_text("utf-8").split()) <= 900


@pytest.mark.embedded
def test_the_case_with_a_driver_passes(repository: Path, tmp_path: Path):
    with_driver, _, _ = read_cases(repository)
    (tmp_path / "test_driver.py").write_text(with_driver)
    output = run_pytest(tmp_path)
    assert "1 passed" in output, output
    assert "1 valid" in output, output


@pytest.mark.thorough
def test_the_case_fails_as_shown_and_passes_without_the_bug(repository: Path, tmp_path: Path):
    sample, _ = read_samples("README.md")
    _, case, own_nemesis = read_cases(repository)
    repaired = case.replace('bug="stale-read", ', "")
    (tmp_path / "test_own_nemesis.py").write_text(own_nemesis)
    (tmp_path / "test_readme_case.py").write_text(case)
    (tmp_path / "test_repaired.py").write_text(repaired)
    output = run_pytest(tmp_path, "--cluster", "sim")
    assert "1 failed, 2 passed" in output, output
    assert "FAILED test_readme_case.py" in output
    require_sample(sample, output)


@pytest.mark.thorough
def test_a_suite_from_another_project_prints_the_table(tmp_path: Path):
    suites = ("--pyargs", "splitbrain.system_under_test.suites", "-k", "linearizability")
    output = run_pytest(tmp_path, *suites, "--cluster=sim", "--splitbrain-store=store")
    require_sample(read_samples("README.md")[1], output)
    assert "warning" not in output


@pytest.mark.thorough
def test_each_command_for_a_failure_gets_its_input(repository: Path, tmp_path: Path, monkeypatch):
    readme = (repository / "README.md").read_text("utf-8")
    steps = "run --cluster sim|shrink|new test|export|check"
    lines = re.findall(rf"^splitbrain ((?:{steps}) .*)", readme, re.MULTILINE)
    monkeypatch.chdir(tmp_path)
    assert [run_command(shlex.split(line, comments=True)) for line in lines] == [1, 1, 0, 0, 1]
