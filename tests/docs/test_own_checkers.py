"""The checker of docs/extend/checker.md, its commands and its tests work as printed."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest
from output_samples import read_samples, require_sample

from splitbrain.cli.main import run_command
from splitbrain.core.exit_code import VALID

pytestmark = pytest.mark.thorough

FILE = re.compile(r"Put this into `([^`]+)`:\n\n```python\n(.*?)```", re.DOTALL)


@pytest.fixture
def page(repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """Return the page, with its files in the working directory."""
    text = (repository / "docs/extend/checker.md").read_text()
    for name, code in FILE.findall(text):
        (tmp_path / name).write_text(code)
    shutil.copy(repository / "examples/snippets/test_durable_index.py", tmp_path)
    monkeypatch.chdir(tmp_path)
    return text


def test_the_checker_judges_a_new_and_a_stored_run(page, capsys):
    run, check = re.findall(r"^splitbrain (.*)", page, re.MULTILINE)
    outputs = []
    for command in (run, check):
        assert run_command(command.split()) == VALID
        outputs.append(capsys.readouterr().out)
        assert re.search(r"✓ durable-index: crashes [1-9]", outputs[-1])
    require_sample(*read_samples("docs/extend/checker.md"), outputs[0])


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_tests_of_the_checker_pass(page):
    (command,) = re.findall(r"^pytest .*", page, re.MULTILINE)
    argv = [sys.executable, "-m", *command.split()]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert "3 passed" in done.stdout
