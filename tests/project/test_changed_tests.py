"""`make test-changed`, in a small repository whose package is a link, as ours is."""

import subprocess
import sys
from pathlib import Path

import changed_tests
import pytest
from nearest_tests import nearest_tests

COMMIT = "git add . && git -c user.name=t -c user.email=t@t -c commit.gpgsign=false commit -nm c"
SOURCE = "def one():\n    return 1\n\ndef two():\n    return 2\n"
TESTS = """
from splitbrain.numbers import one, two
def test_one(): assert one() == 1
def test_two(): assert two() == 2
"""
CONFTEST = """
def pytest_addoption(parser):
    parser.addoption("--quick", action="store_true")
    parser.addoption("--stop-at")
"""


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(files: dict[str, str]) -> list[Path]:
    for name, text in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(text)
    return [*map(Path, files)]


@pytest.mark.parametrize(
    ("changed", "text"),
    [
        ("harness/core/run.py", "from splitbrain.core.run import Plan"),
        ("harness/core/run.py", "from splitbrain.core import (\n    host,\n    run,\n)"),
        ("tools/gate/__init__.py", 'run([python, "-m", "splitbrain.gate"])'),
        ("nemeses/kill.py", 'load("splitbrain.nemeses.kill:Kill")'),
        ("tests/support/helper.py", "import helper"),
        ("docs/start/first-run.md", 'read("docs/start/first-run.md")'),
        ("Makefile", 'repository / "Makefile"'),
    ],
)
def test_a_test_that_names_a_file_is_found(changed, text):
    files = write({"tests/test_a.py": "import splitbrain.core.runner", "tests/test_b.py": text})
    assert nearest_tests([Path(changed)], files) == [Path("tests/test_b.py")]


def test_namesakes_come_before_direct_and_indirect_users():
    _, *tests = files = write(
        {
            "harness/user.py": "import splitbrain.wire",
            "tests/test_a.py": "import splitbrain.user",
            "tests/test_b.py": "import splitbrain.wire",
            "tests/test_wire.py": "import splitbrain.user",
        }
    )
    assert nearest_tests([Path("harness/wire.py")], files) == tests[::-1]


def test_changes_are_the_uncommitted_ones_or_else_the_last_commit():
    first = write({"deleted": "1", "edited": "2", "same": "3"})
    subprocess.run(f"git init && {COMMIT}", shell=True, check=True)
    assert changed_tests.changed_files() == first
    first[0].unlink()
    written = write({"edited": "4", "new one": "5"})
    assert changed_tests.changed_files() == [first[0], *written]


@pytest.mark.thorough
def test_further_tests_run_again_only_if_their_code_has_changed(monkeypatch, capfd):
    write({"harness/__init__.py": "", "harness/numbers.py": SOURCE})
    write({"tests/test_it.py": TESTS, "conftest.py": CONFTEST, "pytest.ini": ""})
    Path("splitbrain").symlink_to("harness")
    subprocess.run(f"git init && {COMMIT}", shell=True, check=True)
    command = [sys.executable, "-m", "pytest", "--disable-plugin-autoload"]
    monkeypatch.setattr(sys, "argv", ["", "--files", "harness/numbers.py", "--", *command])
    monkeypatch.setattr(changed_tests, "NEAREST", 0)
    assert changed_tests.main() == 0
    assert "2 passed" in capfd.readouterr().out
    write({"harness/numbers.py": SOURCE.replace("2", "22")})
    assert changed_tests.main() == 1
    assert "1 failed, 1 deselected" in capfd.readouterr().out
