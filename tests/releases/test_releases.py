"""What people stored with earlier releases works in this one.

Each release has a folder, named after its commit. Its `runs` were stored with
`splitbrain run --cluster sim`, and lack only their HTML pages:

    valid       --nemesis partition,kill --nodes 3 --time-limit 6 --rate 50 --seed 5
    stale-read  --bug stale-read --rate 30 --seed 3
    store       --system store --workload quorum-register --nemesis partition --nodes 3
                --time-limit 5 --rate 50 --seed 1

Since 0.7.0, values have sizes, and a result records the rules that applied. These runs show that,
each with `--time-limit 5 --rate 50 --seed 1`:

    cut-value   --bug cut-value --nodes 3
    excused     --nemesis kill --nodes 1
    warned      --nemesis none --nodes 1 --concurrency 1
    no-leader   --bug votes-never-enough --nodes 3

0.9.0 added objectives, tests with steps, and upgrades, which need real hosts:

    missed-objective  --nemesis kill --nodes 1 --objective max_outage_s=0.5
                      --time-limit 5 --rate 50 --seed 1
    steps             the test of a deposed leader in that release's guide to writing tests, with
                      `rate=50, seed=1`, and then a block with `cluster.require(max_failed=0)`
    upgrade           --cluster embedded --upgrade-to pre_vote=false --test-count 1 --nemesis none
                      --nodes 3 --time-limit 1 --rate 15 --seed 1

0.10.0 added tests with their own driver. A replay cannot repeat the driver's calls:

    own-driver  on one embedded Redis, a file is put and a command run; 60 writes and reads are
                recorded, with a pause among them; then the daemon gets SIGHUP

0.11.0 is the last release for Python 3.11, and its runs were written with that.
"""

import json
import re
import shutil
from pathlib import Path

import pytest

from splitbrain import fault_lives
from splitbrain.cli.main import run_command
from splitbrain.formats.checking.check import CheckOptions, check_path, show_path
from splitbrain.runs.simulate import simulate
from splitbrain.version import __version__

HERE = Path(__file__).parent
EXIT_CODES = {
    "valid": 0,
    "store": 0,
    "stale-read": 1,
    "cut-value": 1,
    "excused": 0,
    "warned": 0,
    "no-leader": 1,
    "no-failover": 1,
    "chain": 0,
    "missed-objective": 1,
    "steps": 0,
    "upgrade": 0,
    "own-driver": 0,
}
RUNS = [(path.parts[-3], path.name) for path in sorted(HERE.glob("*/runs/*"))]
ON_HOSTS = (
    pytest.mark.embedded,
    pytest.mark.slow("CI replays the other stored runs, and has upgrades on hosts"),
)
REPLAYS = [
    pytest.param(release, run, marks=ON_HOSTS if run == "upgrade" else ())
    for release, run in RUNS
    if run != "own-driver"
]
RULES = {
    "excused": "nothing-could-serve",
    "warned": "uncontended-load",
    "no-leader": "failing-operation",
}
"""A rule that applies to each of these runs."""


@pytest.fixture
def stored(tmp_path: Path, release: str, run: str) -> Path:
    return Path(shutil.copytree(HERE / release / "runs" / run, tmp_path / "store" / run))


def command(text: str) -> int:
    return run_command([*text.split(), "--store", "store"])


def test_every_release_of_the_changelog_has_stored_runs(repository: Path):
    dated = re.findall(r"^## (\S+) \(", (repository / "CHANGELOG.md").read_text(), re.MULTILINE)
    results = HERE.glob("*/runs/valid/result.json")
    versions = {json.loads(file.read_text())["version"] for file in results}
    assert "0.1.0" in dated
    assert set(dated) - versions <= {__version__}  # its folder is named after the final commit


@pytest.mark.thorough(after=1)
@pytest.mark.parametrize(("release", "run"), RUNS)
def test_stored_runs_open_whole(stored: Path, run: str, capsys: pytest.CaptureFixture[str]):
    before = json.loads((stored / "result.json").read_text())
    assert run_command(["check", str(stored), "--json"]) == EXIT_CODES[run]
    after = json.loads(capsys.readouterr().out)
    assert after["verdict"] == before["status"]
    operations = after["checkers"]["stats"]["stats"]["operations"]
    assert operations == before["verdicts"]["stats"]["stats"]["operations"] > 100
    assert run_command(["show", str(stored)]) == 0
    assert run_command(["export", str(stored), "--to", str(stored / "history.jsonl")]) == 0


@pytest.mark.thorough
@pytest.mark.parametrize(("release", "run"), REPLAYS)
def test_stored_runs_are_replayed_without_an_accusation(
    stored: Path, run: str, capsys: pytest.CaptureFixture[str]
):
    again = ["run", "--replay", str(stored), "--store", str(stored.parent)]
    assert run_command(again) == EXIT_CODES[run]
    assert "the repeated run differs" not in capsys.readouterr().out


@pytest.mark.parametrize(("release", "run"), [("e392f52f", run) for run in RULES])
def test_stored_rules_are_shown_and_apply_again(stored: Path, run: str):
    assert RULES[run] in {record.rule for record in show_path(stored).rules}
    assert RULES[run] in {record.rule for record in check_path(stored, CheckOptions()).rules}


@pytest.mark.thorough
@pytest.mark.parametrize(("release", "run"), [("e392f52f", "cut-value")])
def test_a_replay_writes_values_of_the_same_sizes(stored: Path):
    def explanations(result):
        return [anomaly.explanation for anomaly in result.verdicts["values"].anomalies]

    original = show_path(stored)
    assert "cut off after" in explanations(original)[0]
    assert explanations(simulate(original.plan))[0].startswith(explanations(original)[0])


@pytest.mark.thorough
@pytest.mark.parametrize(("release", "run"), [("11249527", "steps")])
def test_a_replay_takes_the_steps_and_judges_their_objective(stored: Path):
    again = simulate(show_path(stored).plan)
    assert [life.kind for life in fault_lives(again.evidence.faults)] == ["partition"]
    first = next(operation for operation in again.evidence.history if operation.key == "k")
    assert (first.f, first.argument) == ("write", 1)
    assert again.verdicts["availability"].valid


@pytest.mark.thorough
def test_a_run_from_before_there_were_seals_is_asked_about_once(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
):
    (tmp_path / "mine.py").write_text("from splitbrain.workloads.register import Register\n")
    run = Path(shutil.copytree(HERE / "e8085e7" / "runs" / "valid", tmp_path / "run"))
    plan = json.loads((run / "plan.json").read_text())
    (run / "plan.json").write_text(json.dumps({**plan, "workload": "mine.py:Register"}))
    monkeypatch.chdir(tmp_path)
    assert command("run --replay run") == 254
    assert "has no seal" in capsys.readouterr().err
    assert command("run --replay run --trust") == 0
    assert command("run --replay run") == 0


def test_records_of_stored_traces_are_joined_like_tuples():
    from splitbrain.engine.store.run_directory import load_run

    traces = load_run(HERE / "e26d206" / "runs" / "valid").evidence.traces
    one, other = traces["n1"].records, traces["n2"].records
    assert one + other == tuple(one) + other == one + tuple(other) == (*one, *other)
