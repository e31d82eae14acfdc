"""Test that the commands which reports and errors advise do work."""

import re
import shlex
import shutil
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core import exit_code
from splitbrain.engine.store.summary_file import HuntedFailure, HuntSummary, SummaryFile

RELEASE = Path(__file__).parents[1] / "releases" / "e26d206"
SPECIMENS = Path(__file__).parents[1] / "testdata" / "linearizable"


@pytest.fixture
def output(tmp_path, monkeypatch, capsys):
    """Return a function that runs a command in an empty folder, and returns what it printed."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("COLUMNS", "200")

    def output(*words: object, code: int = exit_code.INVALID) -> str:
        ended = run_command([*map(str, words)])
        printed = "".join(capsys.readouterr())
        assert ended == code, printed
        return printed

    return output


def advised(text: str, before: str) -> list[str]:
    """Return the arguments of the command that follows some words."""
    return shlex.split(re.search(rf"{before} *`?splitbrain ([^`\n]*)", text)[1])


def test_a_history_is_minimized_with_the_options_that_it_was_checked_with(output):
    shutil.copy(SPECIMENS / "stale-read.jsonl", "my history.jsonl")
    text = output("check", "my history.jsonl", "--model", "cas-register", "--not-preloaded")
    words = advised(text, "next")
    assert {"cas-register", "--not-preloaded"} <= {*words}
    assert "minimal history" in output(*words)


@pytest.mark.thorough
def test_a_check_with_one_checker_says_that_the_others_found_the_run_invalid(output):
    run = shutil.copytree(RELEASE / "runs" / "stale-read", "run")
    text = output("check", run, "--checker", "raft", code=exit_code.VALID)
    assert "leaves out the run's own checkers: linearizable (invalid)" in text
    assert "leaves out" not in output("check", run)


@pytest.mark.thorough
def test_messages_are_advised_only_where_they_can_be_recorded(output):
    output("run", "--cluster", "sim", "--bug", "stale-read", "--seed", 1)
    text = output("show", "--diagram", code=exit_code.BAD_USAGE)
    output(*advised(text, "record them with"))
    output("show", "--diagram", code=exit_code.VALID)
    text = output("show", SPECIMENS / "stale-read.jsonl", "--diagram", code=exit_code.BAD_USAGE)
    assert "--messages" not in text


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_finding_of_a_hunt_is_replayed_by_its_name(output):
    output("run", "--cluster", "sim", "--bug", "stale-read", "--seed", 5)
    run = Path("store/latest").resolve()
    plan = catalog.plan_of_bug(catalog.bug("stale-read"), seed=5, cluster="sim")
    findings = [
        HuntedFailure(checker="x", anomaly="y", seeds=[5], reasons={}, name=name, stored=stored)
        for name, stored in (("kept", {5: f"elsewhere/{run.parent.name}/{run.name}"}), ("gone", {}))
    ]
    summary = HuntSummary(failures=findings, ended="time is over", counts={})
    SummaryFile(Path("store"), plan).write(summary)
    Path("splitbrain.toml").write_text('system = "raft"\n')
    assert "bug stale-read  seed 5" in output("run", "--finding", "kept")
    assert "hunt --known" in output("run", "--finding", "gone", code=exit_code.BAD_USAGE)
