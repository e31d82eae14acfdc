"""The scripts of CI, in a repository of their own with a stand-in for make, and its skips."""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import case_summary
import pytest
from forked_python import run_module
from recorded_results import Results

from splitbrain.util.polling import wait_until

pytestmark = pytest.mark.linux

MAKE = """#!/bin/sh
echo "$1" >>calls
echo "output of $1"
if [ "$1" = "${HANGS:-}" ]; then
    trap 'touch cleaned; exit 1' INT
    touch hanging
    while :; do sleep 0.1; done
fi
case " ${FAILS:-} " in *" $1 "*) exit 2 ;; esac
"""

DATE = """#!/bin/sh
if grep -qsx "$SLOW" calls; then echo 9000; else echo 0; fi
"""
"""A clock that only moves while make builds the target $SLOW."""

SHARING = """
import pytest

@pytest.fixture(scope="module")
def cluster(): pass

def test_a(cluster): pass
def test_b(): assert False
"""


class Checkout:
    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def start(self, command: str, **variables: str) -> subprocess.Popen[str]:
        path = f"{self.folder}:{Path(sys.executable).parent}:{os.environ['PATH']}"
        return subprocess.Popen(
            command.split(),
            cwd=self.folder,
            env={"PATH": path, "HOME": str(Path.home()), **variables},
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            # pytest itself may have been started in the background.
            preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL),
        )

    def run(self, command: str, status: int = 0, **variables: str) -> str:
        process = self.start(command, **variables)
        output, _ = process.communicate()
        assert process.returncode == status, output
        return output

    def write(self, path: str, text: str = "") -> None:
        (self.folder / path).parent.mkdir(parents=True, exist_ok=True)
        (self.folder / path).write_text(text)

    @property
    def calls(self) -> list[str]:
        file = self.folder / "calls"
        return file.read_text().splitlines() if file.exists() else []


@pytest.fixture
def checkout(repository, tmp_path) -> Checkout:
    checkout = Checkout(tmp_path / "checkout")
    shutil.copytree(repository / ".ci", checkout.folder / ".ci")
    checkout.write(".ci/install", "make install\n")
    checkout.write("make", MAKE)
    (checkout.folder / "make").chmod(0o755)
    checkout.run("git init")
    return checkout


@pytest.mark.thorough
def test_every_part_runs_once(checkout, repository):
    assert checkout.run("sh .ci/run").splitlines()[-1].startswith("ci: passed in")
    targets = re.findall(r"^(ci-\S+):", (repository / ".ci/parts.mk").read_text(), re.MULTILINE)
    assert sorted(checkout.calls) == sorted(["install", "test", *targets])


@pytest.mark.thorough
@pytest.mark.parametrize(("slow", "is_over"), [("ci-demo", True), ("none", False)])
def test_a_run_over_its_budget_is_reported_and_still_passes(checkout, slow, is_over):
    checkout.write("date", DATE)
    (checkout.folder / "date").chmod(0o755)
    output = checkout.run("sh .ci/run test demo", SLOW=slow)
    assert re.search(r" 0 s  test +passed\n", output)
    assert ("ci: over its 45 minutes" in output) == is_over


@pytest.mark.parametrize("file", ["Makefile", ".ci/parts.mk"])
def test_no_makefile_names_a_test(repository, file):
    assert re.findall(r"test_\w+(?:\.py|\[)|::test_", (repository / file).read_text()) == []


def test_the_summary_has_the_slowest_cases_and_those_that_ever_failed(tmp_path, capsys):
    earlier, latest = Results(tmp_path / "1"), Results(tmp_path / "2")
    for results, outcomes in ((earlier, "failed passed"), (latest, "passed failed")):
        results.folder.mkdir()
        for case, outcome in zip(("flaky", "broken"), outcomes.split(), strict=True):
            results.append(case, outcome, seconds=len(case))
    case_summary.main(latest.folder)
    assert capsys.readouterr().out.splitlines()[1:] == [
        "     6 s  broken",
        "     5 s  flaky",
        "ci: failed earlier flaky (1 of 2 times here)",
        "ci: FAILED broken (1 of 2 times here)",
    ]


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_the_cases_of_workers_are_recorded_once(repository, tmp_path):
    project = Checkout(tmp_path)
    project.write("test_some.py", SHARING)
    project.run(
        "python -m pytest --disable-plugin-autoload -p conftest -p xdist -n 2 --dist loadgroup",
        status=1,
        PYTHONPATH=f"{repository}/tests:{repository}/tests/support",
        SPLITBRAIN_CI_RESULTS=str(tmp_path / "ci/1"),
    )
    recorded = sorted((case, it.outcome) for case, it in Results(tmp_path / "ci/1").read_all())
    assert recorded == [("test_some.py::test_a", "passed"), ("test_some.py::test_b", "failed")]


def test_a_command_beside_a_load_is_repeated_and_any_failure_counts(repository, tmp_path):
    project = Checkout(tmp_path)
    project.write("once", "echo run >>calls; test $(wc -l <calls) != 2")
    # The output ends only when the busy loops have, which share it.
    project.run(f"sh {repository}/tests/support/beside_load.sh 3 sh once", status=1)
    assert project.calls == ["run"] * 3


@pytest.mark.thorough
@pytest.mark.parametrize("shell", ["sh", "bash"])
@pytest.mark.parametrize("part", ["lint", "new-python"])
def test_a_failure_ends_it_and_is_not_retried(checkout, shell, part):
    output = checkout.run(f"{shell} .ci/run demo lint new-python", status=1, FAILS=f"ci-{part}")
    assert sorted(checkout.calls) == ["ci-lint", "ci-new-python"]
    assert f"output of ci-{part}" in output
    assert "ci: not run: demo" in output


@pytest.mark.thorough
def test_a_failure_ends_its_lane(checkout):
    output = checkout.run("sh .ci/run replay suites", status=1, FAILS="ci-replay")
    assert "ci: not run: suites" in output


@pytest.mark.thorough
def test_it_can_go_on_and_name_all_failures(checkout):
    command = "bash .ci/run --keep-going --without kubernetes"
    output = checkout.run(command, status=1, FAILS="test ci-demo")
    assert output.endswith(".ci/run test demo\n")
    assert "ci: not run: kubernetes\n" in output
    assert checkout.calls[-1] == "ci-vagrant"


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("words", "status"),
    [("--list", 0), ("--help", 0), ("demo tset", 2), ("demo --without demo", 2)],
)
def test_questions_and_mistakes_run_nothing(checkout, words, status):
    assert checkout.run(f"bash .ci/run {words}", status)
    assert not checkout.calls


@pytest.mark.thorough
def test_a_part_ends_at_its_deadline(checkout):
    output = checkout.run("bash .ci/run demo", status=1, HANGS="ci-demo", DEADLINE_FACTOR="0.001")
    assert "FAILED: not done after" in output


@pytest.mark.thorough
@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGTERM])
def test_an_interrupted_part_cleans_up(checkout, number, tmp_path):
    process = checkout.start(
        "bash .ci/run -k hosts alone vagrant", HANGS="ci-hosts", TMPDIR=str(tmp_path)
    )

    def not_started():
        is_known = any(file.read_text() for file in tmp_path.glob("*/hosts.pid"))
        return None if is_known and (checkout.folder / "hanging").exists() else "not yet"

    assert wait_until(not_started, 60) is None
    process.send_signal(number)
    process.communicate()
    assert (process.returncode, checkout.calls) == (130, ["ci-hosts"])
    assert (checkout.folder / "cleaned").exists()


@pytest.mark.thorough
@pytest.mark.skipif(shutil.which("shellcheck") is None, reason="apt-get install shellcheck")
def test_only_new_scripts_are_linted(checkout):
    checkout.write(".ci/unlinted", ".ci/eslint.config.cjs\n.ci/run\nold.sh\n")
    for name in ("old.sh", "new.sh", "bin/tool"):
        checkout.write(name, "#!/bin/sh\nls $1\n")
    output = checkout.run(".ci/lint", status=1)
    assert "In new.sh" in output
    assert "In bin/tool" in output
    assert "old.sh" not in output


SKIPS = """
import pytest
from public_histories import MISSING

def test_listed(): pytest.skip("this kernel runs no programs of 32 bits")
def test_probe(): pytest.skip("no FUSE")
def test_histories(): pytest.skip(MISSING)

@pytest.mark.parametrize("case", [])
def test_no_cases(case): pass
"""


@pytest.mark.thorough
def test_a_skip_that_is_not_listed_fails_in_ci(repository, tmp_path, monkeypatch):
    project = Checkout(tmp_path)
    project.write("test_some.py", SKIPS)
    project.write("test_file.py", "import pytest\npytest.importorskip('no_such_module')\n")
    for name in ("SPLITBRAIN_CI", "SPLITBRAIN_CI_SKIPS"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setenv("SPLITBRAIN_DATA", "mistyped")

    def run_pytest(words, status=0, **variables):
        command = f"pytest --disable-plugin-autoload -p conftest {words}"
        variables["PYTHONPATH"] = f"{repository}/tests:{repository}/tests/support"
        done = run_module(*command.split(), cwd=tmp_path, variables=variables)
        assert done.returncode == status, done.stdout + done.stderr
        return done.stdout + done.stderr

    run_pytest("")
    run_pytest("test_some.py::test_listed", SPLITBRAIN_CI="1")
    for workers in ("", "-p xdist -n 2"):
        output = run_pytest(workers, status=1, SPLITBRAIN_CI="1")
        assert "FAILED test_some.py::test_probe: no FUSE" in output
        assert "FAILED test_file.py: could not import" in output
        assert output.count("FAILED") == 4
