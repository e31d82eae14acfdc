"""Which settings of a project reach the runs of its tests."""

import re
from pathlib import Path

import pytest

from splitbrain.cli.hunt import hunt
from splitbrain.cli.keywords import check_keywords, options_by_name
from splitbrain.cli.project_settings import SETTINGS, with_project_settings
from splitbrain.cli.run import run
from splitbrain.core.errors import UsageError
from splitbrain.pytest_plugin import Runner

MANUAL = Path(__file__).parents[2] / "docs/reference/settings.md"
FILE = """
cluster = "ssh:db1,db2,db3"
nemesis = ["partition", "kill"]
store = "runs"
rate = 30
interval = 1
plugin-timeout = 99
accepted = "known.toml"

[run]
time-limit = 2

[option]
heartbeat_ms = 20
"""
RAFT = f'system = "raft"\nnodes = 3\n{FILE}'
LOAD = {"--plugin-timeout", "--rate"}
SYSTEM = {"--system", "--nodes", "--option"}
FAULTS = {"--nemesis", "--interval", "--time-limit"}


@pytest.fixture(autouse=True)
def _in_project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def apply(text, command=run, *, has_steps=False, **arguments) -> dict[str, object]:
    """Return the options that a file adds to the arguments of a test, by flag."""
    Path("splitbrain.toml").write_text(text)
    options = options_by_name(command)
    merged = with_project_settings(command.name, options, arguments, (), has_steps=has_steps)
    added = {name: merged[name] for name in merged if name not in arguments}
    return check_keywords(command, added, str)[1]


def test_every_setting_has_one_scope():
    """A new option of `run` or `hunt` needs a place in `SETTINGS`, and in the manual."""
    flags = {option.opts[0][2:] for command in (run, hunt) for option in command.params}
    decided = [name for names in SETTINGS.values() for name in names]
    assert sorted(decided) == sorted(flags - {"trust"})


def test_the_manual_has_a_row_for_each_scope():
    section = MANUAL.read_text().partition("## In pytest")[2].partition("\n## ")[0]
    cells = re.findall(r"(?m)^\| (`.*?) \|", section)
    assert [tuple(re.findall("`(.*?)`", cell)) for cell in cells] == [*SETTINGS.values()]


@pytest.mark.parametrize(
    ("text", "call", "flags"),
    [
        (RAFT, {}, LOAD | SYSTEM | FAULTS),
        (RAFT, {"has_steps": True}, LOAD | SYSTEM),
        (RAFT, {"schedule": "faults.json"}, LOAD | SYSTEM),
        (RAFT, {"nemeses": [], "rate_hz": 5}, (LOAD | SYSTEM | FAULTS) - {"--nemesis", "--rate"}),
        (RAFT, {"command": hunt}, LOAD | SYSTEM | {"--nemesis", "--accepted"}),
        (RAFT, {"system": "etcd"}, {"--plugin-timeout"}),
        (RAFT, {"system": "etcd", "has_steps": True}, {"--plugin-timeout"}),
        (FILE, {"system": "etcd"}, LOAD | FAULTS),
        (FILE, {"system": "etcd", "has_steps": True}, LOAD),
        (FILE, {"bug": "stale-read"}, {"--plugin-timeout"}),
        ('disk = "ext4"', {"cluster": "embedded"}, {"--disk"}),
        ('disk = "ext4"', {"cluster": "sim"}, set()),
    ],
)
def test_a_test_gets_the_settings_that_suit_it(text, call, flags):
    assert apply(text, **call).keys() == flags


def test_a_misspelt_setting_is_refused():
    with pytest.raises(UsageError, match=r"no setting 'time_limit'.*time-limit"):
        apply("time_limit = 5", system="raft")


def test_a_test_may_leave_the_folder_of_the_file(tmp_path, monkeypatch):
    Path("splitbrain.toml").write_text(FILE)
    Path("tests").mkdir()
    Path("tests/splitbrain.toml").write_text("strict = true")
    monkeypatch.chdir("tests")
    folders = (tmp_path / "tests", tmp_path)
    merged = with_project_settings("hunt", options_by_name(hunt), {"system": "raft"}, folders)
    assert (merged["rate"], merged["accepted"]) == (30, tmp_path / "known.toml")


@pytest.mark.thorough
def test_the_settings_reach_the_plan(tmp_path):
    Path("splitbrain.toml").write_text(RAFT.replace('["partition", "kill"]', '"partition,kill"'))
    runner = Runner(cluster="sim", store=tmp_path / "store", seed=1)
    checked = runner.run()
    assert checked.verdicts["linearizable"].status == "valid"
    plan = checked.result.plan
    assert (plan.nemeses, plan.time_limit_s, plan.rate_hz) == (("partition", "kill"), 2, 30)

    with runner.start(load=False) as cluster:
        assert cluster.client(cluster.leader()).write("k", 1)
    plan = runner.outcomes[0].result.plan
    assert (plan.cluster, plan.rate_hz, plan.node_count) == ("sim", 30, 3)
    assert plan.time_limit_s != 2
