"""Test defaults from environment variables and settings files."""

import os
import re
import subprocess
import sys
from pathlib import Path

import click
import pytest

from splitbrain import Objectives
from splitbrain.cli import main
from splitbrain.cli.keywords import options_by_name
from splitbrain.cli.options import _read_objectives
from splitbrain.cli.project_settings import with_project_settings
from splitbrain.cli.run import RunRequest, _command_to_repeat
from splitbrain.core.errors import UsageError


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    return tmp_path


def parsed(*words: str, command: str = "run") -> dict[str, object]:
    """Return the options of a command as it would get them."""
    with main.commands.make_context("splitbrain", [command, *words]) as group:
        made = main.commands.commands[command].make_context(command, list(words), parent=group)
    return made.params


def test_precedence_of_command_line_variables_and_file(folder, monkeypatch):
    (folder / "splitbrain.toml").write_text(
        'time-limit = 7\nnodes = 3\nrate = 50\nnemesis = ["kill", "pause"]\n'
    )
    monkeypatch.setenv("SPLITBRAIN_TIME_LIMIT", "8")
    monkeypatch.setenv("SPLITBRAIN_NODES", "4")
    found = parsed("--time-limit", "9")
    assert (found["time_limit"], found["nodes"], found["rate"]) == (9, 4, 50)
    assert found["nemesis"] == ("kill", "pause")
    assert found["interval"] is None


def read_objectives(*items: str) -> dict[str, object]:
    words = [f"--objective={item}" for item in items]
    with (
        main.commands.make_context("splitbrain", ["run", *words]) as group,
        main.commands.commands["run"].make_context("run", words, parent=group) as context,
    ):
        return _read_objectives(context.params["objectives"], replay=None)


def test_objectives_of_all_sources_add_up_or_are_refused(folder, monkeypatch, capsys):
    assert read_objectives("p99_ms=5", "p99_ms=9") == {"p99_ms": 9}
    assert "warning: --objective p99_ms is given twice" in capsys.readouterr().err

    (folder / "splitbrain.toml").write_text("[objective]\nmax_failed = 0\np99_ms = 9\n")
    assert read_objectives() == {"max_failed": 0, "p99_ms": 9}
    monkeypatch.setenv("SPLITBRAIN_OBJECTIVE", "p50_ms=1")
    assert read_objectives("p99_ms=5") == {"max_failed": 0, "p50_ms": 1, "p99_ms": 5}
    with pytest.raises(UsageError, match="for read cannot be added"):
        read_objectives("f=read", "max_failed=100")


def test_the_objectives_of_a_test_add_to_those_of_the_file(folder):
    (folder / "splitbrain.toml").write_text('system = "raft"\n[objective]\nmax_failed = 0\n')
    options = options_by_name(main.commands.commands["run"])

    def merge(objectives):
        return with_project_settings("run", options, {"objectives": objectives}, [])["objectives"]

    assert merge(Objectives(p99_ms=5)) == {"max_failed": 0, "p99_ms": 5}
    with pytest.raises(UsageError, match="for read cannot be added"):
        merge({"f": "read", "max_failed": 100})


def test_toml_lists_tables_and_flags(folder):
    (folder / "splitbrain.toml").write_text(
        'checker = ["raft", "logs"]\njson = true\n[option]\nheartbeat_ms = 20\npre_vote = false\n'
    )
    found = parsed()
    assert found["checkers"] == ("raft", "logs")
    assert found["options"] == ("heartbeat_ms=20", "pre_vote=false")
    assert found["as_json"] is True


def test_pyproject_is_read_without_a_splitbrain_file(folder):
    (folder / "pyproject.toml").write_text('[tool.splitbrain]\ncluster = "sim"\n')
    assert parsed()["cluster"] == "sim"
    (folder / "splitbrain.toml").write_text("")
    assert parsed()["cluster"] is None


@pytest.mark.parametrize("command", ["show", "shrink"])
def test_store_setting_applies_to_every_command(folder, monkeypatch, command):
    (folder / "splitbrain.toml").write_text('store = "runs"\n')
    assert parsed("x", command=command)["store"] == Path("runs")
    monkeypatch.setenv("SPLITBRAIN_STORE", "others")
    assert parsed("x", command=command)["store"] == Path("others")


def test_a_hunt_reads_the_file_and_its_own_table(folder):
    (folder / "splitbrain.toml").write_text(
        'system = "mine.py"\nnodes = 3\nfor = "5m"\ninterval = 2\nworkload = "set"\n'
        '[hunt]\nworkload = ["set", "bank"]\n[run]\ntime-limit = 7\n[option]\na = 1\n'
    )
    hunt, run = parsed(command="hunt"), parsed()
    assert (hunt["system"], hunt["nodes"], hunt["limit_s"]) == ("mine.py", 3, 300)
    assert (hunt["workload"], hunt["options"]) == (("set", "bank"), ("a=1",))
    assert (run["workload"], run["time_limit"], hunt["time_limit"]) == ("set", 7, None)
    other = parsed("--system", "raft", command="hunt")
    assert (other["workload"], other["options"]) == ((), ())


def test_bug_and_system_override_settings(folder):
    (folder / "splitbrain.toml").write_text(
        'system = "mine.py:Mine"\ntime-limit = 60\ncluster = "sim"\noption = ["a=1"]\n'
    )
    planted = parsed("--bug", "stale-read")
    assert (planted["system"], planted["time_limit"], planted["options"]) == (None, None, ())
    assert planted["cluster"] == "sim"
    assert parsed("--bug", "stale-read", "--time-limit", "5")["time_limit"] == 5
    assert parsed("--system", "raft")["options"] == ()
    assert parsed("--replay", "latest")["cluster"] is None


@pytest.mark.parametrize(
    ("file", "text", "reported"),
    [
        ("splitbrain.toml", "tme-limit = 3", "splitbrain.toml: there is no setting 'tme-limit'"),
        ("splitbrain.toml", "trust = true", "there is no setting 'trust'"),
        ("splitbrain.toml", "[hunt]\nbug = 1", r"toml \[hunt\]: there is no setting 'bug'"),
        ("splitbrain.toml", "a = = 1", "splitbrain.toml is not valid TOML"),
        (
            "splitbrain.toml",
            'time-limit = "x"',
            "splitbrain.toml: Invalid value for '--time-limit'",
        ),
        (
            "pyproject.toml",
            "[tool.splitbrain]\nx = 1",
            r"pyproject.toml \[tool.splitbrain\]: .*'x'",
        ),
        ("pyproject.toml", "[tool]\nsplitbrain = 1", "tool.splitbrain is not a table"),
    ],
)
def test_errors_name_the_settings_file(folder, file, text, reported):
    (folder / file).write_text(text)
    with pytest.raises(UsageError, match=reported):
        parsed()


def test_errors_name_the_environment_variable(monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_RATE", "fast")
    with pytest.raises(UsageError, match="SPLITBRAIN_RATE: Invalid value"):
        parsed()
    with pytest.raises(click.BadParameter):
        parsed("--rate", "faster")


def test_help_lists_the_sources_of_defaults(folder, monkeypatch, capsys):
    (folder / "splitbrain.toml").write_text('cluster = "sim"\n')
    monkeypatch.setenv("SPLITBRAIN_SEED", "3")
    assert main.run_command(["run", "--help"]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert "under [tool.splitbrain] in pyproject.toml" in text
    assert "Set by splitbrain.toml: cluster" in text
    assert "Set by the environment: SPLITBRAIN_SEED" in text


def test_command_to_repeat_has_the_settings(folder):
    (folder / "splitbrain.toml").write_text('cluster = "sim"\nseed = 4\n')
    with main.commands.make_context("splitbrain", ["run"]) as group:
        made = main.commands.commands["run"].make_context("run", ["--nodes", "3"], parent=group)
    request = RunRequest.from_command_line(made)
    assert _command_to_repeat(request) == "splitbrain run --cluster sim --nodes 3"


def test_settings_in_the_documentation_are_valid(folder, repository):
    text = (repository / "docs/reference/settings.md").read_text()
    (example,) = re.findall(r"```toml\n(.*?)```", text, re.DOTALL)
    (folder / "splitbrain.toml").write_text(example)
    found = parsed()
    assert (found["time_limit"], found["options"]) == (60, ("heartbeat_ms=20",))
    assert "SPLITBRAIN_TIME_LIMIT=60" in text


@pytest.mark.slow("other cases in CI take all its branches")
def test_a_store_with_accents_is_found_under_an_ascii_locale(tmp_path):
    (tmp_path / "splitbrain.toml").write_bytes('store = "été"\ncluster = "sim"\n'.encode())
    ascii_only = {**os.environ, "LC_ALL": "C", "PYTHONUTF8": "0", "PYTHONCOERCECLOCALE": "0"}
    ascii_only.pop("SPLITBRAIN_STORE", None)
    command = [sys.executable, "-m", "splitbrain", "run", "--nodes", "3", "--time-limit", "1"]
    done = subprocess.run(command, cwd=tmp_path, env=ascii_only, capture_output=True, check=False)
    assert done.returncode in (0, 2), done.stderr
    assert (tmp_path / "été" / "latest").is_dir()


@pytest.mark.thorough
def test_a_single_run_ignores_the_setting_of_workers(folder):
    (folder / "splitbrain.toml").write_text('workers = 2\ncluster = "sim"\nnemesis = "none"\n')
    words = ["run", "--time-limit", "1", "--seed", "1"]
    assert main.commands.main(words, standalone_mode=False) == 0
    with pytest.raises(UsageError, match="add --test-count"):
        main.commands.main([*words, "--workers", "2"], standalone_mode=False)
