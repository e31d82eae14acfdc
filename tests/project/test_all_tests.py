"""`make test-all`, in a small repository with a stand-in for make."""

import math
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import all_tests
import pytest
from recorded_results import Results

MAKE = f"""#!/bin/sh
echo "$1" >>calls
[ "$1" != test-replay ] || exec {sys.executable} -m pytest ${{2#PYTEST_ARGS=}}
"""
TESTS = """
import os, pathlib, signal, time
import pytest

IS_BROKEN = os.path.exists("broken")

@pytest.fixture
def leaking():
    yield
    assert not IS_BROKEN

def test_runs_once(): pathlib.Path("ran").touch(exist_ok=False)
def test_fails(): assert not IS_BROKEN
def test_leaks(leaking): pass
def test_is_interrupted():
    if IS_BROKEN:
        os.killpg(0, signal.SIGINT)
        time.sleep(60)
"""
COMMIT = "git -c user.name=t -c user.email=t@t -c commit.gpgsign=false commit --allow-empty -nm c"


@pytest.fixture
def run(repository, tmp_path, monkeypatch):
    """Runs it; returns the status, the cases that passed, failed, skipped or did not run."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    monkeypatch.setenv("PYTHONPATH", str(repository / "tests/support"))
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
    for folder in ("tests", "system_under_test/suites"):
        Path(folder).mkdir(parents=True)
    shutil.copy(repository / "tests/conftest.py", ".")
    Path("tests/test_some.py").write_text(TESTS)
    Path("make").write_text(MAKE)
    Path("make").chmod(0o755)
    subprocess.run(f"git init && {COMMIT}", shell=True, check=True)

    def run(*options):
        command = (sys.executable, all_tests.__file__, *options)
        done = subprocess.run(
            command, stdout=subprocess.PIPE, text=True, check=False, start_new_session=True
        )
        print(done.stdout)
        return done.returncode, [*map(int, re.search("all cases(.*)", done.stdout)[1].split()[:4])]

    return run


@pytest.mark.slow("other cases in CI take nearly all its branches")
def test_it_resumes_and_keeps_the_results_of_commits_apart(run, capsys):
    Path("broken").touch()
    assert run() == (1, [1, 2, 0, 1])
    assert Path("calls").read_text().split()[-1] in ("pytest", "test-replay")
    Path("broken").unlink()
    assert run() == (0, [4, 0, 0, 0])
    assert Path("calls").read_text().split().count("lint") == 1
    (earlier,) = all_tests.FOLDER.iterdir()
    failures = (earlier / "failures.log").read_text()
    assert re.findall("FAILED .*::(.*)", failures) == ["test_fails", "test_leaks"]
    assert "assert not IS_BROKEN" in failures
    subprocess.run(COMMIT.split(), check=True)
    assert run("--minutes", "0") == (1, [0, 0, 0, 4])
    (later,) = set(all_tests.FOLDER.iterdir()) - {earlier}
    Path("tests/test_new.py").write_text("def test_new(): pass")
    assert run("--resume", earlier.name) == (0, [5, 0, 0, 0])
    commits = re.findall("all cases(.*)", capsys.readouterr().out)[-1].split()[5:]
    assert set(commits) == {earlier.name, later.name}
    subprocess.run(COMMIT.split(), check=True)
    assert run("--table", "--resume", earlier.name) == (0, [5, 0, 0, 0])


def results_of(commit: str) -> Results:
    (all_tests.FOLDER / commit).mkdir(parents=True)
    return Results(all_tests.FOLDER / commit)


@pytest.mark.usefixtures("run")
def test_the_chosen_parts_run_with_the_stalest_first(monkeypatch):
    monkeypatch.setattr(all_tests.signal, "signal", lambda *_: None)
    old = results_of("old")
    old.append("site", "passed", 1)
    old.append("lint", "passed", 1)
    all_tests.run_parts(results_of("new"), ["lint", "site", "demo"], math.inf)
    assert Path("calls").read_text().split() == ["test-packages", "demo", "site", "lint"]


@pytest.mark.thorough
@pytest.mark.usefixtures("run")
def test_a_session_begins_with_the_stalest_file_and_stops_when_its_time_is_up():
    Path("test_a.py").write_text("def test_it(): pass")
    Path("test_b.py").write_text("import time\ndef test_it(): time.time = lambda: 9e9")
    results_of("old").append("test_a.py::test_it", "passed", 1)
    new = results_of("new")
    arguments = (f"--results={new.folder}", "--resume", "--stop-at=8e9", "test_a.py", "test_b.py")
    subprocess.run((sys.executable, "-m", "pytest", *arguments), check=True)
    assert set(new.latest()) == {"test_b.py::test_it"}


def test_the_latest_result_of_any_machine_counts(tmp_path):
    (tmp_path / "results-a.jsonl").write_text('["x", "passed", 1, 1]\n["y", "passed", 1, 4]')
    (tmp_path / "results-b.jsonl").write_text('["x", "failed", 1, 2]\n["y", "failed", 1, 3]')
    assert Results(tmp_path).passed() == {"y"}


def test_a_line_that_was_cut_short_spoils_no_other(tmp_path):
    results = Results(tmp_path)
    results.append("first", "passed", 1.0)
    (file,) = tmp_path.iterdir()
    file.write_text(file.read_text() + '\n["second", "pas')
    results.append("third", "passed", 1.0)
    assert results.passed() == {"first", "third"}


def test_the_makefile_has_the_targets_and_variables_of_all_parts(repository):
    makefile = (repository / "Makefile").read_text()
    assert set(all_tests.SESSIONS) <= set(all_tests.PARTS)
    for _, target, *arguments in map(all_tests.command_of, all_tests.PARTS):
        assert f"\n{target}:" in makefile
        for variable in re.findall(r"\$\((\w+)\)", " ".join(arguments)):
            assert f"\n{variable} :=" in makefile
