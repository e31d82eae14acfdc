"""Test shell completion."""

import subprocess
import sys
from pathlib import Path

import pytest
from click.shell_completion import BashComplete

from splitbrain import catalog
from splitbrain.cli import main


def completed(*words: str) -> list[tuple[str, str]]:
    """Return the kinds and values offered for the last word."""
    shell = BashComplete(main.commands, {}, "splitbrain", "_SPLITBRAIN_COMPLETE")
    return [(item.type, item.value) for item in shell.get_completions([*words[:-1]], words[-1])]


def values(*words: str) -> set[str]:
    return {value for _, value in completed(*words)}


def test_bugs_are_completed():
    assert values("run", "--bug", "sta") == {
        bug.name for bug in catalog.bugs() if bug.name.startswith("sta")
    }
    assert "stale-read" in values("run", "--bug", "sta")


@pytest.mark.parametrize(
    ("option", "typed", "offered"),
    [
        ("--system", "raf", {"raft"}),
        ("--workload", "ses", {"sessions"}),
        ("--cluster", "", {"embedded", "vagrant", "sim", "replay"}),
        ("--nemesis", "partition,pa", {"partition,packets", "partition,pause"}),
        ("--nemesis", "pause,pa", {"pause,packets", "pause,partition"}),
        ("--checker", "lin", {"linearizable", "linearizable-writes"}),
    ],
)
def test_last_name_of_a_list_is_completed(option, typed, offered):
    assert values("run", option, typed) == offered


@pytest.mark.parametrize("command", ["shrink", "check"])
def test_checkers_are_completed_in_every_command(command):
    assert values(command, "--checker", "lin") == {"linearizable", "linearizable-writes"}


def test_paths_are_completed_if_no_name_matches():
    assert completed("run", "--system", "./my") == [("file", "./my")]
    assert completed("doctor", "--cluster", "ho") == [("file", "ho")]


@pytest.fixture
def store(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    for name in ("raft-register/20260101T000000-aa", "store-cart/20260102T000000-bb"):
        run = tmp_path / "runs" / name
        run.mkdir(parents=True)
        (run / "journal").write_bytes(b"")
    (tmp_path / "runs" / "latest").symlink_to(run)
    (tmp_path / "runs" / "raft-register" / "empty").mkdir()
    return tmp_path / "runs"


@pytest.mark.parametrize("words", [("show",), ("shrink",), ("run", "--replay")])
def test_stored_runs_are_completed_the_newest_first(store, words):
    (store.parent / "splitbrain.toml").write_text('store = "runs"\n')
    names = ["latest", "store-cart/20260102T000000-bb", "raft-register/20260101T000000-aa"]
    assert [value for _, value in completed(*words, "")] == names
    assert values(*words, "raft") == {names[2]}
    assert completed(*words, "./runs/ra") == [("file", "./runs/ra")]


def test_runs_of_the_given_store_are_completed(store):
    assert values("show", "--store", "runs", "la") == {"latest"}
    assert completed("show", "la") == [("file", "la")]


def test_completion_ignores_a_broken_settings_file(store):
    (store.parent / "splitbrain.toml").write_text("= 1")
    assert values("run", "--system", "raf") == {"raft"}


@pytest.mark.thorough
def test_completion_imports_no_large_library():
    code = (
        "import sys; from splitbrain import cli, catalog; catalog.bugs(); catalog.names('checker');"
        "print({'numpy', 'pyarrow', 'pandas', 'paramiko', 'rich.console'} & set(sys.modules))"
    )
    done = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, check=True, timeout=60
    )
    assert done.stdout.strip() == "set()"
