"""The projects in examples/ work outside the checkout, against the installed wheel."""

import json
import re
import shlex
from xml.etree import ElementTree as ET

import pytest
from output_samples import read_samples, require_sample


@pytest.mark.slow("CI has other examples of a system of one's own")
@pytest.mark.wheel
@pytest.mark.embedded
def test_dqlite(example):
    project = example("dqlite")
    project.run("pytest", "--splitbrain-store", "store")
    checkers = json.loads(project.run("splitbrain", "show", "--json").stdout)["checkers"]
    assert checkers["linearizable"]["verdict"] == "valid"
    (kill,) = checkers["faults"]["stats"]["faults"]
    assert not kill["missed"]


@pytest.mark.slow("CI has the examples with a plug-in and with a driver")
@pytest.mark.wheel
@pytest.mark.embedded
def test_orders(example):
    project = example("orders")
    plugins = (project.folder / "orders.py").read_text()
    assert len(plugins.splitlines()) <= 110
    assert "splitbrain." not in plugins
    assert "2 passed" in project.run("pytest").stdout
    project.run("python", "-m", "mypy", "--strict", ".")


@pytest.mark.wheel
@pytest.mark.embedded
def test_own_driver(example):
    project = example("own_driver")
    source = (project.folder / "test_replica.py").read_text()
    assert len(source.splitlines()) < 40
    output = project.run("pytest").stdout
    assert "1 passed" in output
    assert "no history" in output


@pytest.mark.wheel
@pytest.mark.embedded
def test_sweep(example, repository):
    project = example("sweep")
    guide = (repository / "docs/guides/sweeps.md").read_text()
    assert (project.folder / "test_wallet.py").read_text() in guide

    output = project.run("pytest", "--splitbrain-sweep=reply-lost", status=1).stdout
    assert "1 fails in 1 window" in output
    assert "assert 20 == 10 (test_wallet.py:11), 3 of 3 times" in output
    repeat = "pytest test_wallet.py::test_top_up --splitbrain-sweep=reply-lost@clients/n1/RPUSH"
    assert repeat in output
    assert repeat in guide
    for page in ("README.md", "docs/start/tutorial.md"):
        (sample,) = re.findall(r"^assert 20 [^`]*", (repository / page).read_text(), re.MULTILINE)
        require_sample(sample, output)

    (project.folder / "fixed_wallet.py").replace(project.folder / "wallet.py")
    output = project.run("pytest", "--splitbrain-sweep=reply-lost@clients/n1/HSET").stdout
    assert "1 trial: 1 survives" in output


@pytest.mark.slow("CI has the example of a sweep with one service")
@pytest.mark.wheel
@pytest.mark.embedded
def test_tickets(example):
    project = example("tickets")
    sweep = ("pytest", "--splitbrain-sweep=reply-lost@api/db/update.shows.set")
    assert "assert (9 + 0) == 10" in project.run(*sweep, status=1).stdout

    service = project.folder / "tickets.py"
    service.write_text(service.read_text().replace(", autocommit=True", ""))
    assert "1 trial: 1 " in project.run(*sweep).stdout


@pytest.mark.slow("CI has tests with real drivers, and the examples that take seconds")
@pytest.mark.wheel
@pytest.mark.embedded
@pytest.mark.packages("etcd-client")
def test_real_suites(example):
    # The upgrade would first build two releases of etcd.
    output = example("real_suites").run("pytest", "-k", "not upgraded").stdout
    assert "17 passed, 1 deselected, 1 xfailed" in output


@pytest.mark.slow("CI has the README's failover of Redis, with its driver")
@pytest.mark.wheel
@pytest.mark.embedded
def test_failover(example):
    assert "5 passed" in example("failover").run("pytest").stdout


@pytest.mark.wheel
def test_plugin(example):
    project = example("plugin")
    assert "deaf" not in project.run("splitbrain", "list", "nemeses").stdout
    commands = (project.folder / "README.md").read_text().split("```")[1].strip().splitlines()
    install, listing, run, tests = map(shlex.split, commands)
    project.run(*install, "--no-build-isolation", "--no-index")
    assert "deaf" in project.run(*listing).stdout
    report = project.run(*run).stdout
    assert "deaf" in report
    assert "deaf-1" in project.run("splitbrain", "show", "--verbose").stdout
    assert "write-outage" in report
    assert "3 passed" in project.run(*tests).stdout


@pytest.mark.slow("CI has hunts on hosts, and the files that they write for CI")
@pytest.mark.wheel
@pytest.mark.embedded
def test_nightly(example):
    project = example("nightly")
    hunt = ("./hunt.sh", "--for", "20s", "--workers", "1", "--no-shrink", "--seed", "1", "--trust")

    def findings(outcome):
        cases = ET.parse(project.folder / "junit.xml").findall(f"testcase[{outcome}]")
        return [case.get("name") for case in cases]

    (project.folder / "none.toml").touch()
    project.run(*hunt, "--fail-fast", "--accepted", "none.toml", status=1)
    assert any(name.startswith("lost-element") for name in findings("failure"))
    assert any(project.folder.glob("store/known/*.json"))

    project.run(*hunt)
    assert (findings("failure"), findings("skipped")) == ([], ["lost-element-full-crash"])
    assert "those users log in again" in (project.folder / "summary.md").read_text()


@pytest.mark.slow(
    "CI has the rollback of this example, and upgrades of its own",
    but=["rollback-logged: TypeError-2"],
)
@pytest.mark.wheel
@pytest.mark.embedded
@pytest.mark.parametrize("version", ["2", "2.1"])
@pytest.mark.parametrize(
    ("test", "symptom"),
    [
        ("rollback", "logged: TypeError"),
        ("deployment", "invalid: failed-requests"),
        ("slow_server", None),
        ("caches", "invalid: "),
    ],
)
def test_release(example, version, test, symptom):
    project = example("release")
    assert len((project.folder / "test_release.py").read_text().splitlines()) < 100

    is_rejected = version == "2" and symptom is not None
    output = project.run("pytest", f"--candidate={version}", "-k", test, status=int(is_rejected))
    assert (symptom if is_rejected else "1 passed") in output.stdout


@pytest.mark.slow("CI has the guide on Hypothesis and its smallest failing input")
@pytest.mark.wheel
def test_hypothesis(example):
    project = example("hypothesis")
    output = project.run("pytest", "--splitbrain-store", "store", status=1).stdout

    assert "1 failed, 1 passed" in output
    require_sample(*read_samples("docs/guides/hypothesis.md"), output)
    steps = [line.removeprefix("state.") for line in output.splitlines() if line[:6] == "state."]
    assert steps == [
        "depose_leader(kind='partition')",
        "write_then_read(reader='old leader')",
        "teardown()",
    ]
