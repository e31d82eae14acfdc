"""`--after-quick` runs what `--quick` leaves out or shortens."""

import pytest
from forked_python import run_module
from scaling import is_scaled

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
@pytest.mark.parametrize(
    ("option", "totals"),
    [("--quick", "4 passed, 1 skipped"), ("--after-quick", "4 failed, 6 passed")],
)
def test_only_shortened_tests_come_again(repository, tmp_path, option, totals):
    (tmp_path / "test_some.py").write_text(TESTS)
    words = ("pytest", "--disable-plugin-autoload", "-p", "conftest", option)
    path = f"{repository}/tests:{repository}/tests/support"
    done = run_module(*words, cwd=tmp_path, variables={"PYTHONPATH": path})
    assert f" {totals}, " in done.stdout.splitlines()[-1], done.stdout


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
