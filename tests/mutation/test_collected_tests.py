"""A mutant reaches tests that are already collected, and leaves nothing for the next mutant."""

import subprocess
import sys
from pathlib import Path

import pytest

CODE = """LIMIT = 2

class Meter:
    @staticmethod
    def double(n):
        return n * 2

def on_import():
    return 1

ONE = on_import()
"""
TESTS = """
from meter import Meter, ONE

def test_double(): assert Meter.double(3) == 6
def test_other(): assert ONE == 1
"""
RUN = """
from pathlib import Path
from collected_tests import arrange, collect

path = Path("meter.py")
with collect([path], ["--disable-plugin-autoload", "--rootdir=.", "test_it.py"]) as collected:
    covering = collected.measure()
    tests = covering.of(path, 6)
    print(*tests)
    print(*(covering.runs_on_import(path, line) for line in (1, 5, 6, 9)))
    for new in ("n + 2", "n + n"):
        source = path.read_text().replace("n * 2", new)
        print(collected.tests_pass(path, 6, source, arrange(tests, covering)))
"""


def run_tool(folder: Path, tests: str) -> subprocess.CompletedProcess[str]:
    (folder / "meter.py").write_text(CODE)
    (folder / "test_it.py").write_text(tests)
    program = f"import sys; sys.path.append({str(Path(__file__).parent)!r})\n{RUN}"
    return subprocess.run(
        [sys.executable, "-c", program], cwd=folder, capture_output=True, text=True, check=False
    )


@pytest.mark.thorough
def test_the_covering_tests_judge_each_mutant_by_itself(tmp_path: Path) -> None:
    done = run_tool(tmp_path, TESTS)
    covering, on_import, *passes = done.stdout.splitlines()
    assert covering == "test_it.py::test_double"
    assert on_import == "True True False True"
    assert passes == ["False", "True"]


@pytest.mark.thorough
@pytest.mark.parametrize("mistake", ["def test_wrong(): assert ONE == 2", "import wrong"])
def test_tests_that_fail_without_a_mutant_give_no_score(tmp_path: Path, mistake: str) -> None:
    done = run_tool(tmp_path, TESTS + mistake)
    assert (done.returncode, done.stdout) == (1, "")
    assert "wrong" in done.stderr
    assert "the tests must pass on the unchanged code" in done.stderr
