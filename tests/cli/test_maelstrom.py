"""The options of Maelstrom, and the plans that they stand for."""

import importlib
import os
from pathlib import Path

import pytest
from command_line import run_cli

from splitbrain.cli.run_series import RunSeries
from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.headline import chosen_settings
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.system_under_test.maelstrom.controller import NODE_LOGS
from splitbrain.system_under_test.maelstrom.program import (
    copied_files,
    needed_files,
    needed_packages,
)
from splitbrain.system_under_test.maelstrom.system import Maelstrom


@pytest.fixture(autouse=True)
def node(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    Path("node").write_text("#!/bin/sh\n")
    Path("node").chmod(0o755)
    return tmp_path / "node"


@pytest.fixture
def plan_of(monkeypatch: pytest.MonkeyPatch):
    """Return the plan of a command, without starting hosts."""
    plans, command = [], importlib.import_module("splitbrain.cli.run")
    monkeypatch.setattr(command, "prepare_machine", lambda *_: None)
    monkeypatch.setattr(command, "enter_network", lambda *_: None)
    monkeypatch.setattr(RunSeries, "in_turn", lambda _, found, __: plans.extend(found) or 0)

    def plan_of(options: str) -> Plan:
        done = run_cli("maelstrom", "test", "--bin", "node", *options.split())
        assert done.returncode == 0, done.stderr
        return plans[-1]

    yield plan_of
    NODE_LOGS.setLevel(0)


@pytest.mark.parametrize("workload", ["echo", "kafka", "txn-list-append"])
def test_the_title_has_no_internal_options(plan_of, workload):
    shown = chosen_settings(plan_of(f"-w {workload} --latency 5"), UNICODE)
    assert {text.partition("=")[0] for text in shown} - {"consistency"} == {"bin", "latency_ms"}


def test_defaults_are_those_of_maelstrom(plan_of, node):
    plan = plan_of("")
    assert (plan.workload, plan.node_count, plan.concurrency) == ("lin-kv", 5, 5)
    assert (plan.time_limit_s, plan.rate_hz, plan.operation_timeout_s) == (60, 5, 1)
    assert (plan.options["bin"], plan.options["first_id"]) == (str(node), 1)
    assert not plan.nemeses


@pytest.mark.parametrize(
    ("options", "first", "count"),
    [("--nodes n1", 1, 1), ("--nodes n0,n1", 0, 2), ("--nodes n1 --node-count 25", 0, 25)],
)
def test_nodes_are_named_as_in_maelstrom(plan_of, options, first, count):
    plan = plan_of(options)
    assert (plan.options["first_id"], plan.node_count) == (first, count)


@pytest.mark.thorough(after=2)
@pytest.mark.parametrize(
    "options",
    [
        "-w echo --nodes n1 --time-limit 10 --log-stderr",
        "-w unique-ids --rate 1000 --node-count 3 --availability total --nemesis partition",
        "-w broadcast --node-count 25 --topology tree4 --latency 100 --latency-dist exponential",
        "-w g-set --log-net-send --log-net-recv",
        "-w g-counter --node-count 3 --rate 100 --time-limit 20 --nemesis partition",
        "-w pn-counter --availability 0.9",
        "-w kafka --node-count 2 --concurrency 2n --time-limit 20 --rate 1000",
        "-w lin-kv --node-count 3 --concurrency 2n --rate 0",
        "-w lin-kv --concurrency 10n --nemesis partition --nemesis-interval 3 --test-count 5",
        "-w txn-list-append --key-count 2 --max-txn-length 1 --max-writes-per-key 4",
        "-w txn-list-append --consistency-models read-committed,serializable",
        "-w txn-rw-register --consistency-models read-committed \N{EN DASH}-nemesis partition",
    ],
)
def test_commands_of_the_guide_and_the_exercises_can_be_prepared(plan_of, options):
    plan = plan_of(options)
    assert ("partition" in plan.nemeses) == ("nemesis" in options)
    assert ("availability" in {it.name for it in prepare(plan).checkers}) == ("avail" in options)


def test_arguments_reach_the_program_with_files_by_their_full_paths(plan_of, node):
    plan = plan_of("word --rate 1 -- --flag ./node")
    assert plan.options["args"] == ["word", "--flag", str(node)]


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--bin absent", "there is no program 'absent'"),
        ("--bin text", "run chmod +x on it"),
        ("--bin script", "begin it with a line such as #!"),
        ("--bin node --nodes 3", "--node-count 3"),
        ("--bin node --availability most", "`total` or a number"),
        (
            "--bin node -w txn-list-append --consistency-models read-atomic,monotonic-view",
            "implies",
        ),
    ],
)
def test_mistakes_are_one_line(options, words):
    Path("text").write_text("#!/bin/sh\n")
    Path("script").write_text("print()\n")
    Path("script").chmod(0o755)
    done = run_cli("maelstrom", "test", *options.split())
    assert (done.returncode, len(done.stderr.splitlines())) == (254, 1)
    assert words in done.stderr


def test_a_plan_cannot_name_a_program_by_a_word_which_would_need_no_trust():
    with pytest.raises(UsageError, match="is a path"):
        Maelstrom(bin="node")


def test_hosts_get_the_project_of_a_script(tmp_path, node):
    (tmp_path / "project/src").mkdir(parents=True)
    (tmp_path / "project/package.json").touch()
    script = node.rename(tmp_path / "project/src/node")
    assert needed_files([os.fspath(script)]) == [str(tmp_path / "project")]


def test_a_binary_comes_without_its_directory_unless_libraries_are_there(tmp_path, node):
    node.write_bytes(b"\x7fELF")
    assert needed_files([str(node)]) == [str(node)]
    Path("node.dll").touch()
    assert needed_files([str(node)]) == [str(tmp_path)]


def test_an_emulated_machine_gets_neither_the_store_nor_an_interpreter(tmp_path, node):
    node.write_text("#!/usr/bin/env ruby\n")
    for name in ("store", ".git", "lib"):
        Path(name).mkdir()
    assert copied_files([str(node)], Path("store")) == [tmp_path / "lib", node]
    assert needed_packages([str(node)]) == ["ruby"]


@pytest.mark.parametrize(
    "line",
    [
        "exec .venv/bin/python node.py",
        '"$(dirname "$0")/.venv/bin/python" node.py',
        '"$HERE/.venv/bin/python" node.py',
        ". ./.venv/bin/activate",
    ],
)
def test_hosts_get_the_python_that_a_wrapper_s_environment_links_to(tmp_path, monkeypatch, line):
    monkeypatch.setattr("splitbrain.system_under_test.maelstrom.program._HIDDEN", str(tmp_path))
    for folder in ("pyenv/bin", "pyenv/lib", "own/.venv/bin", "own/.venv/lib"):
        Path(folder).mkdir(parents=True)
    Path("pyenv/bin/python").touch(0o755)
    Path("own/.venv/bin/python").symlink_to(tmp_path / "pyenv/bin/python")
    Path("own/start").write_text(f"#!/bin/sh\n{line}\n")
    assert str(tmp_path / "pyenv") in needed_files([str(tmp_path / "own/start")])


def test_kafka_takes_the_options_for_keys(plan_of):
    plan = plan_of("-w kafka --node-count 1 --key-count 7 --max-writes-per-key 5")
    assert prepare(plan).experiment.load.params == {"concurrent_keys": 7, "ops_per_key": 10}
