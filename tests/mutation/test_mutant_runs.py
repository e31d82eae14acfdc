"""A mutant reaches the tests through a link, and never the file."""

import subprocess
import sys
from pathlib import Path

import pytest

RUN = """
from pathlib import Path
from mutant_runs import tests_pass

options = ("--disable-plugin-autoload", "--rootdir=.", "-o", "pythonpath=linked")
for source, test in [(2, "two"), (3, "two"), (3, "positive")]:
    print(tests_pass(Path("real.py"), f"N = {source}", {f"test_it.py::test_{test}": 0}, *options))
"""
TESTS = """
from number import N

def test_two(): assert N == 2
def test_positive(): assert N > 0
"""


@pytest.mark.thorough
def test_only_the_selected_tests_judge_a_mutant_and_the_file_stays(tmp_path: Path) -> None:
    (tmp_path / "real.py").write_text("N = 0")
    (tmp_path / "linked").mkdir()
    (tmp_path / "linked/number.py").symlink_to(tmp_path / "real.py")
    (tmp_path / "test_it.py").write_text(TESTS)
    program = f"import sys; sys.path.append({str(Path(__file__).parent)!r})\n{RUN}"
    done = subprocess.run(
        [sys.executable, "-c", program], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert done.stdout.split() == ["True", "False", "True"]
    assert (tmp_path / "real.py").read_text() == "N = 0"
    assert not [*tmp_path.rglob("number*.pyc")]
