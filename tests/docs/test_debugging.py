"""The examples of docs/guides/debugging.md work as printed, with pdb in a terminal."""

import re
import runpy
from contextlib import closing
from pathlib import Path

import pytest
from pseudo_terminal import Terminal

from splitbrain import load_evidence
from splitbrain.cli.main import run_command
from splitbrain.core.exit_code import UNKNOWN

FILE = re.compile(r"Put this into `([^`]+)`:\n\n```python\n(.*?)```", re.DOTALL)


@pytest.fixture
def page(repository: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    """Return the page, with its files in the working directory."""
    text = (repository / "docs/guides/debugging.md").read_text()
    monkeypatch.chdir(tmp_path)
    for name, code in FILE.findall(text):
        Path(name).write_text(code)
    for command in re.findall(r"`splitbrain (new .*?)`", text):
        assert run_command(command.split()) == 0
    return text


@pytest.mark.embedded
def test_the_run_waits_at_a_breakpoint_and_reports_the_exception(page):
    file = Path("mistaken.py")
    file.write_text(file.read_text().replace("  return", "  breakpoint()\n        return"))
    (command,) = re.findall(r"^splitbrain run.*", page, re.MULTILINE)
    with closing(Terminal(*command.split(), "--debug")) as terminal:
        assert "p0 n1 invoke cas(0, [2,5])\n>" in terminal.until("(Pdb) ")
        terminal.type("import time; time.sleep(3.5)\n")  # beyond the timeout and the load
        terminal.until("(Pdb) ")
        for typed, answer in re.findall(r"\(Pdb\) (.*\n)(.*\n)", page):
            terminal.type(typed)
            assert terminal.until("(Pdb) ") == typed + answer
        shown = ""
        for _ in range(3):
            terminal.type("continue\n")
            shown += terminal.until("(Pdb) ")
        terminal.type("quit\n")
        terminal.until("Quit anyway? [y/n] ")
        terminal.type("y\n")
        code, report = terminal.finish()
    assert shown.count("Traceback") == 1
    assert code == UNKNOWN
    assert "cas operations raised an exception without any fault" in " ".join(report.split())
    assert "line 12, in cas" in Path("store/latest/tracebacks.txt").read_text()
    first, second, *_ = (op for op in load_evidence("store/latest").history if op.f == "cas")
    assert first.error.startswith("ValueError")
    assert first.start_ns + 3.5e9 < first.end_ns <= second.start_ns


@pytest.mark.thorough
def test_the_test_of_the_checker_passes(page, monkeypatch):
    monkeypatch.syspath_prepend(Path.cwd())
    runpy.run_path("test_reads.py")["test_a_value_that_nobody_wrote_is_found"]()
