"""Nothing that a run from elsewhere names is used without a question."""

import dataclasses
import json
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.cli.trust import needing_trust, trust_plans
from splitbrain.core.errors import UsageError
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Inject, Scenario

STORED = Path(__file__).parents[1] / "releases" / "e26d206" / "runs" / "stale-read"
PLAIN = Plan(system="raft", workload="register")


@pytest.fixture
def theirs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    Path("code.py").write_text("open('sprung', 'w').close()\nclass S: pass\n")
    return Path(shutil.copytree(STORED, "theirs"))


def change(run: Path, **fields: object) -> None:
    plan = run / "plan.json"
    plan.write_text(json.dumps(json.loads(plan.read_text()) | fields))


@pytest.mark.thorough(after=5)
@pytest.mark.parametrize("command", ["run --replay", "run --system raft --replay", "shrink"])
@pytest.mark.parametrize(
    ("fields", "named"),
    [
        ({"system": "code.py:S", "cluster": "embedded", "release": "1"}, "code.py:S"),
        ({"cluster": "code.py"}, "code.py"),
        ({"cluster": "inventory", "cluster_options": {"source": "hosts"}}, "source=hosts"),
        ({"system": "etcd", "release": "/opt/theirs"}, "/opt/theirs"),
        ({"home": "theirs"}, "theirs"),
        ({"mounts": ["theirs"]}, "theirs"),
        ({"options": {"settings": ["archive_command=true"]}}, "archive_command=true"),
        ({"system": "\x1b[2Jcode.py"}, "code.py"),
    ],
)
def test_the_question_comes_first(theirs, capsys, monkeypatch, command, fields, named):
    monkeypatch.setattr("os.geteuid", lambda: 1000)  # who fetches releases before anything else
    change(theirs, **fields)
    assert run_command([*command.split(), "theirs"]) == 254
    error = capsys.readouterr().err
    assert named in error.partition(" uses ")[2]
    assert "--trust" in error
    assert "\x1b" not in error
    assert not Path("sprung").exists()


def test_a_new_field_needs_trust_once_it_is_set():
    @dataclasses.dataclass(frozen=True, kw_only=True)
    class Later(Plan):
        hook: str | None = None

    assert not [*needing_trust([Later(system="raft", workload="register")])]
    assert [*needing_trust([Later(system="raft", workload="register", hook="x")])] == ["x"]


def test_planted_bugs_and_usual_options_are_harmless():
    plans = [catalog.plan_of_bug(bug, seed=1) for bug in catalog.bugs()]
    options = {"settings": ["fsync=off"], "read": "QUORUM", "nodes": {"n1": {"lease_s": 0.5}}}
    plans.append(dataclasses.replace(PLAIN, options=options, release="3.5.0-rc1", overtime=True))
    assert not [*needing_trust(plans)]


@pytest.mark.parametrize(("kind", "asked"), [("kill", set()), ("code.py:S", {"code.py:S"})])
def test_a_run_of_a_hunt_needs_trust_only_for_code(kind, asked):
    scenario = Scenario("crash: leader, serving", (Inject("kill-1", kind, "leader"),))
    for fields in ({"scenarios": (scenario,)}, {"nemeses": (f"{kind}?",)}):
        assert {*needing_trust([dataclasses.replace(PLAIN, **fields)])} == asked


def test_an_answer_holds_for_this_process_alone(tmp_path, monkeypatch):
    """The command of an ordinary user is executed again, and must not ask twice."""
    monkeypatch.setenv("_SPLITBRAIN_ANSWERED", "")
    plans = [dataclasses.replace(PLAIN, home="theirs")]
    with monkeypatch.context() as terminal:
        terminal.setattr("splitbrain.cli.trust._confirm", lambda *_: None)
        trust_plans(tmp_path, plans, trust=False)
    trust_plans(tmp_path, plans, trust=False)
    with pytest.raises(UsageError, match="uses other"):
        trust_plans(tmp_path, [dataclasses.replace(PLAIN, home="other")], trust=False)
    monkeypatch.setattr("os.getpid", lambda: 1)
    with pytest.raises(UsageError, match="uses theirs"):
        trust_plans(tmp_path, plans, trust=False)


@pytest.mark.parametrize("release", ["/opt/theirs", "../../theirs", ".."])
def test_a_release_is_never_a_path(release):
    """Faults of the kind `upgrade` name releases too, and schedules are not asked about those."""
    from splitbrain.releases.cache import has_release

    with pytest.raises(UsageError, match="is not a version"):
        has_release(catalog.system("etcd", {}, seed=0).releases, release)


def test_checking_again_imports_no_model(theirs):
    recipes = [{"name": "linearizable", "parameters": {"model": "code.py:S"}}]
    (theirs / "checkers.json").write_text(json.dumps(recipes))
    for command in ("check", "check --checker linearizable", "show"):
        run_command([*command.split(), "theirs"])
        assert not Path("sprung").exists()


SEEN = """
from splitbrain.core.run import Plan
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.search.hunt.supported_workloads import supports
from splitbrain.system_under_test.reference.raft.system import RaftSystem

class Seen(RaftSystem):
    def client(self, vocabulary, topology):
        print(*topology.addresses.values())
        return super().client(vocabulary, topology)

if __name__ == "__main__":
    prepare(Plan(system="seen.py:Seen", workload="register"))
    supports("seen.py:Seen", "register", "replay")
"""


@pytest.mark.thorough
def test_outside_the_private_network_a_system_sees_only_loopback(tmp_path):
    (tmp_path / "seen.py").write_text(SEEN)
    seen = subprocess.check_output([sys.executable, "seen.py"], cwd=tmp_path, text=True).split()
    assert len(seen) >= 10
    assert all(address.startswith("127.") for address in seen)
