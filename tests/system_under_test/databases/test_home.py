"""Databases that the user provides with `--home`, instead of installed ones."""

import json
import shutil
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import pytest

from splitbrain import catalog
from splitbrain.cli.main import run_command
from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.run import Plan
from splitbrain.releases.cache import fetch_release, has_release, release_path
from splitbrain.runs.preparation.local_files import with_fetched_release
from splitbrain.runs.preparation.plan import PlanOptions, make_plan
from splitbrain.system_under_test.client.home import program, program_directory
from splitbrain.system_under_test.databases.etcd.system import Etcd


def put(path: Path, mode: int = 0o755) -> str:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.touch()
    path.chmod(mode)
    return str(path)


def test_program_is_found_in_home(tmp_path: Path) -> None:
    server = put(tmp_path / "bin/valkey-server")
    names = ("redis-server", "valkey-server")
    assert program(None, names, "/usr/bin/redis-server") == "/usr/bin/redis-server"
    assert program(str(tmp_path), names, "") == server
    assert program(server, names, "") == server


def test_a_home_without_the_program_is_refused(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match=r"has no program etcd; name the directory that contains"):
        program(str(tmp_path), ("etcd",), "")
    with pytest.raises(UsageError, match="cannot be executed; chmod"):
        program(put(tmp_path / "etcd", mode=0o644), ("etcd",), "")


def test_programs_that_belong_together_are_in_one_directory(tmp_path: Path) -> None:
    server = put(tmp_path / "bin/postgres")
    put(tmp_path / "sbin/initdb")
    with pytest.raises(UsageError, match="has no program initdb"):
        program_directory(str(tmp_path), ("postgres", "initdb"))
    with pytest.raises(UsageError, match="is a single program, which needs others"):
        program_directory(server, ("postgres", "initdb"))
    put(tmp_path / "bin/initdb")
    assert program_directory(str(tmp_path), ("postgres", "initdb")) == str(tmp_path / "bin")


@pytest.mark.linux
@pytest.mark.parametrize(
    ("options", "reason"),
    [
        (["--system", "raft", "--home", "/usr/bin/env"], "cannot run other programs than its own"),
        (["--cluster", "sim", "--mount", "/usr/bin/env"], "has no hosts that could have files"),
        (["--mount", "/usr"], "hosts cannot have /usr of this machine"),
        (["--mount", "/proc/self"], "hosts cannot have /proc"),
        (["--system", "postgres", "--home", "/usr/bin/env"], "is a single program"),
    ],
)
def test_invalid_programs_are_refused_before_hosts_start(
    options: list[str], reason: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_command(["run", *options, "--store", str(tmp_path)]) == 254
    assert reason in " ".join(capsys.readouterr().err.split())


class LocalReleases:
    """Has two releases, each with one program."""

    program, origin = "mydb", "a local directory"

    def __init__(self) -> None:
        self.fetched: list[str] = []

    def versions(self) -> Sequence[str]:
        return ("1.0", "1.1", "2.0")

    def size_bytes(self, version: str) -> int | None:
        return len(version)

    def fetch(self, version: str, target: Path) -> None:
        self.fetched.append(version)
        put(target / "bin/mydb")
        if version == "2.0":
            raise SetupError("the download failed")


def test_a_release_is_fetched_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    releases = LocalReleases()
    for _ in range(2):
        fetch_release(releases, "1.1")
        assert has_release(releases, "1.1")
    assert releases.fetched == ["1.1"]
    assert (release_path(releases, "1.1") / "bin/mydb").exists()


def test_an_interrupted_release_is_not_used(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with pytest.raises(SetupError, match="the download failed"):
        fetch_release(LocalReleases(), "2.0")
    assert not has_release(LocalReleases(), "2.0")


@pytest.mark.parametrize(
    ("version", "reason"),
    [
        ("1.9", "a local directory has no mydb 1.9; there are 1.1, 1.0"),
        ("1", "there are 1.1, 1.0"),
        ("3", "there are 2.0, 1.1, 1.0"),
        ("../1.0", "is not a version"),
    ],
)
def test_an_unknown_release_names_the_nearest(
    version: str, reason: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    with pytest.raises(UsageError, match=reason):
        fetch_release(LocalReleases(), version)


class Unpackaged(Etcd):
    """Is in no package of Debian."""

    releases = LocalReleases()
    default_release = "1.1"


def test_a_system_with_a_default_release_runs_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path))
    plan = Plan(system="mydb", workload="set")
    found = with_fetched_release(plan, Unpackaged())
    assert (found.release, found.home) == ("1.1", str(release_path(Unpackaged.releases, "1.1")))
    assert with_fetched_release(replace(plan, release="1.0"), Unpackaged()).release == "1.0"
    attached = replace(plan, cluster="ssh:db1", cluster_options={"attach": True})
    without_programs = [replace(plan, cluster=name) for name in ("sim", "compose.yaml")]
    for other in (replace(plan, home="/opt/mydb"), attached, *without_programs):
        assert with_fetched_release(other, Unpackaged()) == other


class MyEtcd(Etcd):
    """etcd with changes of the user."""


def test_a_finding_is_tried_on_a_subclass_of_its_system(tmp_path: Path) -> None:
    finding = next(item for item in catalog.findings() if item.system == "etcd")
    base = catalog.plan_of_finding(finding, seed=1)
    mine = f"{__file__}:MyEtcd"
    options = PlanOptions(cluster="embedded", system=mine, home=tmp_path)
    plan = make_plan(options, base)
    assert (plan.system, plan.workload, plan.home) == (mine, base.workload, str(tmp_path))
    with pytest.raises(UsageError, match="or name a subclass of etcd"):
        make_plan(PlanOptions(cluster="embedded", system="redis"), base)


class Sized(Etcd):
    """Has an option that must be given."""

    default_workload = "set"

    def __init__(self, *, size: int) -> None:
        super().__init__(lease_s=size)


def test_the_default_workload_of_a_system_with_a_required_option() -> None:
    options = PlanOptions(cluster="embedded", system=f"{__file__}:Sized", options={"size": 3})
    assert make_plan(options).workload == "set"


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_a_program_in_a_temporary_directory_is_tested(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    installed = shutil.which("etcd")
    if installed is None:
        pytest.skip("splitbrain doctor --fix --system etcd")
    (tmp_path / "my build").mkdir()
    home = shutil.copy(installed, tmp_path / "my build" / "etcd-dev")
    options = ["--system", "etcd", "--home", home, "--nodes", "1", "--nemesis", "reboot"]
    quick = ["--time-limit", "6", "--json", "--store", str(tmp_path / "store")]
    code = run_command(["run", *options, *quick])
    output = capsys.readouterr()
    assert code == 0, output
    assert json.loads(output.out)["version"].startswith("etcd 3.")
