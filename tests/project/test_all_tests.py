"""`make test-all`, in a small repository with a stand-in for make."""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import all_tests
import pytest
from recorded_results import append_result, passed_cases

MAKE = f"""#!/bin/sh
echo "$1" >>calls
[ "$1" != test-replay ] || exec {sys.executable} -m pytest "${{2#PYTEST_ARGS=}}"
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


@pytest.mark.thorough
def test_it_resumes_and_keeps_the_results_of_commits_apart(run):
    Path("broken").touch()
    assert run() == (1, [1, 2, 0, 1])
    assert Path("calls").read_text().split()[-1] in all_tests.SESSIONS[0]
    Path("broken").unlink()
    assert run() == (0, [4, 0, 0, 0])
    assert Path("calls").read_text().split().count("lint") == 1
    (earlier,) = all_tests.FOLDER.iterdir()
    subprocess.run(COMMIT.split(), check=True)
    assert run("--table") == (1, [0, 0, 0, 4])
    assert run("--resume", earlier.name) == (0, [4, 0, 0, 0])


def test_a_line_that_was_cut_short_spoils_no_other(tmp_path):
    file = tmp_path / "results"
    file.write_text('["first", "passed", 1]\n["second", "pas')
    append_result(file, "third", "passed", 1.0)
    assert passed_cases(file) == {"first", "third"}


def test_its_targets_exist(repository):
    for command in all_tests.COMMANDS:
        assert f"\n{command.split()[1]}:" in (repository / "Makefile").read_text()
