"""The table of endings in docs/guides/ci.md holds, wherever the run takes place.

`ENDINGS` has the expectations for the tests of `testdata/endings_suite.py`. Tests that let pytest
go on share one session, and each of the others gets its own.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree as ET

import pytest
from forked_python import run_module

from splitbrain import fault_lives
from splitbrain.cluster.embedded import state
from splitbrain.core.script import End
from splitbrain.formats.checking.check import show_path
from splitbrain.pytest_plugin.suite_page import write_suite_page
from splitbrain.util.polling import wait_until

SUITE = Path(__file__).parents[1] / "testdata" / "endings_suite.py"
DEADLINE_S = 300
"""For each test of a session."""


class Ending(NamedTuple):
    """How a test is reported: in the table, below its row, on the page, and in JUnit."""

    test: str
    verdict: str
    reason: str
    section: str = "Failed"
    junit: str | None = "failure"
    is_stopped: bool | None = False
    """Whether its run has stopped without a final phase; None if there is no run."""


def with_anomaly(ending: Ending) -> list[Ending]:
    """Return an ending without an anomaly, and with one, which fails the test."""
    is_interrupted = ending.section == "Interrupted"
    return [
        ending._replace(test=f"{ending.test}[clean]"),
        ending._replace(
            test=f"{ending.test}[anomaly]",
            verdict="INVALID",
            reason="",
            section=ending.section if is_interrupted else "Failed",
            junit=ending.junit if ending.junit == "error" else "failure",
        ),
    ]


TIMEOUT = Ending("", "FAILED", "Timeout", is_stopped=True)
CTRL_C = Ending("", "INTERRUPTED", "the test was interrupted", "Interrupted", is_stopped=True)
ENDINGS = [
    *with_anomaly(Ending("normally", "VALID", "", "Passed", None)),
    *with_anomaly(Ending("assert", "FAILED", ': assert "<b>n9</b>" in cluster.nodes')),
    *with_anomaly(Ending("exception", "FAILED", "KeyError: 'apples'")),
    *with_anomaly(Ending("system_exit", "FAILED", "sys.exit(3)", is_stopped=True)),
    *with_anomaly(Ending("skip", "SKIPPED", "no apples", "Skipped", "skipped")),
    Ending("skip_mark", "SKIPPED", "no pears", "Skipped", "skipped", is_stopped=None),
    *with_anomaly(Ending("xfail", "XFAILED", "no apples yet", "Failed as expected", "skipped")),
    *with_anomaly(Ending("skiptest", "SKIPPED", "no apples", "Skipped", "skipped")),
    *with_anomaly(Ending("assume", "VALID", "", "Passed", None)),
    *with_anomaly(TIMEOUT._replace(test="timeout_in_step")),
    *with_anomaly(TIMEOUT._replace(test="timeout_between_steps")),
    *with_anomaly(TIMEOUT._replace(test="timeout_in_run")),
    Ending("never_entered", "FAILED", "was never entered", is_stopped=None),
    *with_anomaly(Ending("never_left", "FAILED", "never left", junit="error", is_stopped=True)),
    Ending("thread_left", "FAILED", "ended before its run", junit="error", is_stopped=True),
]
INTERRUPTIONS = [
    with_anomaly(CTRL_C._replace(test="ctrl_c_in_step"))[1],
    with_anomaly(CTRL_C._replace(test="ctrl_c_in_run"))[0],
]


class Place(NamedTuple):
    """Where runs take place. The simulator is quick, and can be made to use a separate process."""

    name: str
    options: tuple[str, ...]
    is_separate: bool


SIMULATED = Place("sim", ("--cluster=sim",), is_separate=False)
SIMULATED_SEPARATELY = Place("sim-separate", ("--cluster=sim",), is_separate=True)
SIMULATED_IN_CI = pytest.mark.slow("CI ends sessions in the simulator, and runs on hosts")
ON_HOSTS = [
    pytest.param(place, id=place.name, marks=[SIMULATED_IN_CI, pytest.mark.embedded])
    for place in (
        Place("embedded", ("--cluster=embedded",), is_separate=False),
        Place("embedded-separate", (), is_separate=True),
    )
]
PLACES = [pytest.param(SIMULATED, id="sim"), pytest.param(SIMULATED_SEPARATELY, id="separate")]
pytestmark = pytest.mark.thorough


def run_session(folder: Path, place: Place, tests: list[str], *options: str) -> tuple[int, str]:
    """Run tests in a store that has a green index; return the exit code and the output."""
    shutil.copy(SUITE, folder / "test_suite.py")
    (folder / "pytest.ini").touch()
    (folder / "store").mkdir()
    index = write_suite_page(folder / "store", "earlier", [])
    index.write_text(index.read_text().replace(">empty<", ">passed<"))

    plugins = ("--disable-plugin-autoload", "-p", "splitbrain.pytest_plugin", "-p", "timeout")
    files = ("--splitbrain-store=store", "--junitxml=junit.xml", "--basetemp=tmp")
    cases = (f"test_suite.py::test_{test}" for test in tests)
    words = ("pytest", "-v", *plugins, *files, *place.options, *options, *cases)
    variables = {"COLUMNS": "200"}
    if place is SIMULATED_SEPARATELY:
        variables["SIMULATE_SEPARATELY"] = "1"
    if place in (SIMULATED, SIMULATED_SEPARATELY):
        forked = run_module(*words, cwd=folder, variables=variables)
        return forked.returncode, forked.stdout + forked.stderr

    with (folder / "output").open("w") as output:
        session = subprocess.run(
            (sys.executable, "-m", *words),
            cwd=folder,
            env=os.environ | variables,
            stdout=output,
            stderr=output,
            start_new_session=True,
            timeout=DEADLINE_S * max(1, len(tests)),
            check=False,
        )
    return session.returncode, (folder / "output").read_text()


def read_badge(folder: Path) -> str:
    return re.findall(r'class="badge">(\w+)', (folder / "store/index.html").read_text())[0]


def require_stored(run: Path, *, is_stopped: bool) -> None:
    result = show_path(run)
    if (script := result.plan.script) is None:
        assert result.interrupted == is_stopped
    else:  # only a block that was left in an orderly way tells its run so
        assert isinstance(script.calls[-1].step, End) != is_stopped
    assert result.evidence.logs
    assert (run / "report.html").is_file()
    assert {life.is_healed for life in fault_lives(result.evidence.faults) if life.window} == {True}


def require_reported(folder: Path, output: str, ending: Ending) -> None:
    name = f"test_{ending.test}"
    table = output.partition("= splitbrain =")[2]
    row = re.search(rf"^. {re.escape(name)} +(\w+).*((?:\n  .*)*)", table, re.MULTILINE)
    assert row is not None, output
    assert (name, row[1]) == (name, ending.verdict), output
    assert ending.reason in row[2]

    cases = ET.parse(folder / "junit.xml").findall(f".//testcase[@name='{name}']")
    tags = [element.tag for case in cases for element in case]
    assert (name, tags) == (name, [ending.junit] if ending.junit else [])

    page = (folder / "store/index.html").read_text().replace("<wbr>", "")
    before, _, after = page.partition(f"<b>{name}</b>")
    assert (name, re.findall(r"<h2>(.*?) <", before)[-1]) == (name, ending.section)
    links = re.findall(r'<a href="(.*?)"', after.partition("</tbody>")[0])
    assert bool(links) == (ending.is_stopped is not None), name
    for link in links:
        run_page = folder / "store" / link
        require_stored(run_page.parent, is_stopped=bool(ending.is_stopped))
        assert run_page.read_text().count('href="../../index.html"') == 1


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("place", [*PLACES, *ON_HOSTS])
def test_endings_after_which_pytest_goes_on(tmp_path, place):
    endings = ENDINGS
    if place is SIMULATED_SEPARATELY:  # a process takes seconds to start; hosts get all endings
        endings = [ending for ending in ENDINGS if ending.test == "timeout_in_run[anomaly]"]

    code, output = run_session(tmp_path, place, [ending.test for ending in endings])

    assert (code, read_badge(tmp_path)) == (pytest.ExitCode.TESTS_FAILED, "failed"), output
    for ending in endings:
        require_reported(tmp_path, output, ending)
    assert "<b>n9" not in (tmp_path / "store/index.html").read_text()


@pytest.mark.parametrize("place", [PLACES[0], *ON_HOSTS])
@pytest.mark.parametrize("ending", INTERRUPTIONS, ids=lambda ending: ending.test)
def test_ctrl_c(tmp_path, place, ending):
    code, output = run_session(tmp_path, place, [ending.test, "normally[clean]"])

    assert (code, read_badge(tmp_path)) == (pytest.ExitCode.INTERRUPTED, "interrupted"), output
    require_reported(tmp_path, output, ending)
    assert "test_normally" not in output


def require_what_survives_pytest(folder: Path, place: Place) -> None:
    """A separate process stops and stores its run. Otherwise only the journal is left."""
    hosts = f"{(folder / 'injected').read_text()}-*"  # named after the process of the run
    assert not wait_until(lambda: "hosts" if any(state.parent().glob(hosts)) else None, DEADLINE_S)

    run = folder / "store/latest"
    if not place.is_separate:
        assert (run / "journal").exists()
        return
    last_file = run / "coverage.json"
    assert not wait_until(lambda: None if last_file.exists() else "the run goes on", DEADLINE_S)
    require_stored(run, is_stopped=True)


@pytest.mark.parametrize("place", [PLACES[1], *ON_HOSTS])
def test_sigkill(tmp_path, place):
    code, output = run_session(tmp_path, place, ["sigkill_in_run"])

    assert (code, read_badge(tmp_path)) == (-signal.SIGKILL, "unfinished"), output
    require_what_survives_pytest(tmp_path, place)


@pytest.mark.parametrize("place", [PLACES[0], *ON_HOSTS])
def test_a_crashed_worker(tmp_path, place):
    options = ("-p", "xdist", "-n1", "--max-worker-restart=0")
    code, output = run_session(tmp_path, place, ["sigkill_in_step"], *options)

    assert (code, read_badge(tmp_path)) == (pytest.ExitCode.TESTS_FAILED, "failed"), output
    crash = Ending("sigkill_in_step", "FAILED", "crashed", junit="error", is_stopped=None)
    require_reported(tmp_path, output, crash)
    require_what_survives_pytest(tmp_path, place)


@pytest.mark.parametrize(
    ("file", "options", "code", "badge"),
    [
        ("test_broken.py", ("test_broken.py",), 2, "failed"),
        ("test_broken.py", ("test_broken.py", "--continue-on-collection-errors"), 1, "failed"),
        ("conftest.py", (), 4, "unfinished"),
    ],
)
def test_a_collection_error(tmp_path, file, options, code, badge):
    (tmp_path / file).write_text("import apples")
    actual_code, output = run_session(tmp_path, SIMULATED, ["skip_mark"], *options)

    assert (actual_code, read_badge(tmp_path)) == (code, badge), output
    if options:
        assert re.search(r"✗ test_broken.py +FAILED\n +ModuleNotFoundError", output)
        assert "import apples" in (tmp_path / "store/index.html").read_text()
        assert ET.parse(tmp_path / "junit.xml").find(".//error") is not None


ROLLING = """
import os, signal, threading, pytest

@pytest.mark.timeout(10_000)
def test_it(splitbrain):
    build = {{"options": {{"heartbeat_ms": 40}}}} if "{fault}" == "upgrade" else {{}}
    with splitbrain.start(system="raft", nodes=3, rate=20) as cluster:
        cluster.wait_for_operations(5)
        threading.Timer(3, os.kill, (os.getpid(), signal.SIGALRM)).start()
        cluster.{fault}(min_ready_s=600, **build)
"""


@pytest.mark.parametrize("place", ON_HOSTS)
@pytest.mark.parametrize("fault", ["upgrade", "rolling_restart"])
def test_a_fault_that_goes_from_node_to_node_is_given_up(tmp_path, place, fault):
    (tmp_path / "test_rolling.py").write_text(ROLLING.format(fault=fault))
    _, output = run_session(tmp_path, place, [], "test_rolling.py")

    assert "Timeout" in output
    result = show_path(tmp_path / "store/latest")
    assert (result.interrupted, result.failure, bool(result.evidence.logs)) == (True, None, True)
    assert [event.error for _, event in result.evidence.faults][-1] == "the run was interrupted"
