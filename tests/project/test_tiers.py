"""Each test belongs to `make test`, to `make test-rest`, or to a tier that CI or a target runs."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys

import pytest
from scaling import is_scaled
from tiers import EVERY_RUN, MANUAL, MARKS, TIERS, TURNS, matches, may_contain

TESTS = """
import pytest
from scaling import scaled

def test_plain(): pytest.skip()

@pytest.mark.thorough
def test_thorough(): assert False

@pytest.mark.thorough(after=2)
@pytest.mark.parametrize("case", range(5))
def test_cases(case): assert case < 2

@pytest.mark.parametrize("seed", range(scaled(20)))
def test_seeds(seed): pass
"""


@pytest.mark.thorough
@pytest.mark.parametrize(("option", "totals"), [("--quick", "4 0 1"), ("--after-quick", "6 4 0")])
def test_only_shortened_tests_come_again(repository, tmp_path, option, totals):
    (tmp_path / "test_some.py").write_text(TESTS)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "conftest", option, "--totals=totals"],
        cwd=tmp_path,
        env=os.environ | {"PYTHONPATH": f"{repository}/tests:{repository}/tests/support"},
        capture_output=True,
        check=False,
    )
    assert (tmp_path / "totals").read_text().strip() == totals, done.stdout


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("@given(x)\ndef test_a(): ...", True),
        ("@hypothesis.given(x)\ndef test_a(): ...", True),
        ("@given(x)\ndef test_b(): ...", False),
        ("@settings(max_examples=9)\n@given(x)\ndef test_a(): ...", False),
        ("@settings(max_examples=scaled(90))\n@given(x)\ndef test_a(): ...", True),
        ("class Machine(RuleBasedStateMachine): ...", True),
        ("def options(**given): return given", False),
        ("SEEDS = scaled(10)", True),
        ("def seeds(): return scaled(10)", True),
    ],
)
def test_a_test_is_scaled_by_itself_or_by_a_helper(tmp_path, source, expected):
    (tmp_path / "test_some.py").write_text(source)
    assert is_scaled(tmp_path / "test_some.py", "test_a") is expected


LISTER = """
import json, pathlib

def pytest_collection_finish(session):
    cases = {{item.nodeid: [mark.name for mark in item.iter_markers()] for item in session.items}}
    pathlib.Path({file!r}).write_text(json.dumps(cases))
"""


@pytest.mark.thorough
def test_every_long_case_has_a_tier_that_is_run(repository, tmp_path):
    (tmp_path / "lister.py").write_text(LISTER.format(file=str(tmp_path / "cases")))
    subprocess.run(
        [sys.executable, "-m", "pytest", "-p", "lister", "--collect-only", "-qqq"],
        cwd=repository,
        env=os.environ | {"PYTHONPATH": str(tmp_path)},
        check=True,
    )
    scripts = "".join(path.read_text() for path in (repository / ".ci").iterdir())
    selecting = {tier: mark for mark, tier in re.findall(r"test-(\w+) TIER=([\w-]+)", scripts)}
    used = set()
    for case, marks in json.loads((tmp_path / "cases").read_text()).items():
        if MARKS.intersection(marks):
            tier, entry = next(matches(case, marks), (None, None))
            assert tier, f"add {case} to tests/tiers.py"
            assert may_contain(tier, case.partition("::")[0])
            assert tier in MANUAL or selecting[tier] in marks, f"the target of {tier} omits {case}"
            used.add((tier, entry))
    assert used == {(tier, entry) for tier, entries in TIERS.items() for entry in entries}


@pytest.mark.parametrize(("script", "tiers"), [("run", EVERY_RUN), ("turn", TURNS)])
def test_ci_runs_each_tier_once(repository, script, tiers):
    named = re.findall(r"TIER=([\w-]+)", (repository / ".ci" / script).read_text())
    assert sorted(named) == sorted(tiers)
