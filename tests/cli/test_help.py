"""The help of commands is grouped, and complete."""

import fnmatch
import re
import shlex

import click
import pytest

from splitbrain import catalog
from splitbrain.cli.main import SUMMARIES, commands, run_command

SUBCOMMANDS = [
    f"{name} {part}"
    for name in ("cluster", "maelstrom")
    for part in commands.commands[name].commands
]


def parse(words: list[str]) -> list[click.Command]:
    """Parse a command line without running it; return its command, after the groups above it."""
    path = [commands]
    while isinstance(path[-1], click.Group):
        path.append(path[-1].commands[words.pop(0)])
    path[-1].make_context("example", [word for word in words if word != "--help"])
    return path


def test_the_commands_are_listed_by_task_and_run_comes_first(capsys):
    assert run_command(["--help"]) == 0
    listing = capsys.readouterr().out.partition("\nTest a system:\n")[2].partition("\nOptions:")[0]
    shown = re.findall(r"^  (\w+) ", listing, re.MULTILINE)
    assert shown[0] == "run"
    assert sorted(shown) == sorted(SUMMARIES)


@pytest.mark.parametrize("name", ["", *SUMMARIES, *SUBCOMMANDS])
def test_the_help_has_examples_of_the_command_that_parse(name, capsys):
    assert run_command([*name.split(), "--help"]) == 0
    lines = re.split(r"\n *Examples?:\n", capsys.readouterr().out)[1].split("\n\n")[0].splitlines()
    command = commands
    for part in name.split():
        command = command.commands[part]
    assert lines
    for line in lines:
        program, *words = shlex.split(line)
        assert program == "splitbrain"
        assert command in parse(words), line


@pytest.mark.parametrize("name", ["run", "hunt"])
def test_each_option_is_in_one_group_and_the_common_ones_come_first(name, capsys):
    assert run_command([name, "--help"]) == 0
    text = capsys.readouterr().out
    shown = re.findall(r"^  (?!--help)(--[\w-]+)", text, re.MULTILINE)
    options = [item.opts[0] for item in commands.commands[name].params if not item.hidden]
    assert sorted(shown) == sorted(options)
    _usage, _summary, examples, common, *_ = text.split("\n\n")
    assert examples.startswith("Examples:")
    assert len(re.findall("^  --", common, re.MULTILINE)) == {"run": 11, "hunt": 10}[name]
    assert name == "hunt" or "--checker" in common
    assert "kill@worker" in common
    assert not re.search("x[<>]=", text)


@pytest.mark.parametrize("name", ["run", "hunt"])
def test_the_help_shows_the_defaults_that_apply(name, capsys, monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("SPLITBRAIN_NODES", "7")
    settings = 'system = "jobs.py"\nnemesis = ["kill", "dns"]\noption = {password = "hunter2"}'
    (tmp_path / "splitbrain.toml").write_text(settings)
    assert run_command([name, "--help"]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert {"jobs.py", "kill,dns", "7"} <= {*re.findall(r"\[default: (.*?)\]", text)}
    assert "[default: raft]" not in text
    assert "hunter2" not in text


@pytest.mark.parametrize("name", ["run", "hunt", "doctor", "cleanup"])
def test_the_help_of_cluster_has_an_example_of_each_kind(name, capsys):
    assert run_command([name, "--help"]) == 0
    examples = re.findall(r"`(\S+)`\s+(?:\(|or\s)", capsys.readouterr().out)
    for kind in catalog.CLUSTERS:
        patterns = catalog.cluster_kind(kind).patterns or [kind]
        assert any(fnmatch.filter(examples, pattern) for pattern in patterns), kind


def test_the_help_leads_to_pytest(capsys):
    assert run_command(["--help"]) == 0
    text = " ".join(capsys.readouterr().out.split())
    assert run_command(re.search(r"pytest cases.*?`splitbrain (manual \S+)`", text)[1].split()) == 0
