"""Which Python `make install` takes, with stand-ins for Python and uv."""

import os
import shutil
import subprocess
from pathlib import Path

import pytest

pytestmark = pytest.mark.linux

PYTHON = """#!/bin/sh
case "$*" in
    --version) echo "Python 3.{minor}.0" ;;
    *version_info*) [ {minor} -ge 14 ] ;;
    *realpath*) echo "$0" ;;
    "-m venv "*) mkdir -p "$3/bin" && cp "$0" "$3/bin/python" ;;
    "-I tools/fetch_python.py 3.14 "*) mkdir -p "$4/bin" && cp fetchable "$4/bin/python3" ;;
esac
"""


def write_program(path: Path, text: str) -> None:
    path.write_text(text)
    path.chmod(0o755)


@pytest.fixture(autouse=True)
def _checkout(repository, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    shutil.copy(repository / "tools/make_environment.sh", ".")
    Path(".python-version").write_text("3.14\n")
    os.utime(".python-version", (1, 1))
    Path("bin").mkdir()
    write_program(Path("bin/uv"), "#!/bin/sh\n")
    for name, minor in (("python3", 15), ("python3.11", 11), ("python3.14", 14)):
        write_program(Path("bin", name), PYTHON.format(minor=minor))


def make(python: str = "") -> str:
    """Return the version of the environment, or else the error."""
    variables = {"PATH": f"{Path.cwd()}/bin:/usr/bin:/bin", "HOME": str(Path.cwd())}
    done = subprocess.run(
        ("sh", "make_environment.sh", "venv"),
        env={**variables, "PYTHON": python},
        capture_output=True,
        text=True,
        check=False,
    )
    if done.returncode:
        return done.stderr
    Path("venv/.complete").touch()
    return subprocess.check_output(("venv/bin/python", "--version"), text=True).split()[1]


def test_the_file_decides_and_not_the_default_python():
    assert make() == "3.14.0"


def test_a_chosen_python_stays_until_the_file_changes():
    assert [make(), make("python3"), make()] == ["3.14.0", "3.15.0", "3.15.0"]
    os.utime("venv/.complete", (0, 0))
    assert make() == "3.14.0"


def test_the_environment_of_an_earlier_release_is_made_anew():
    subprocess.run(("bin/python3.11", "-m", "venv", "venv"), check=True)
    Path("venv/.complete").touch()
    assert make() == "3.14.0"


def test_an_old_python_is_refused_and_the_environment_stays():
    make()
    assert "needs Python 3.14 or newer" in make("python3.11")
    assert Path("venv/.complete").exists()


def test_a_version_that_does_not_run_is_fetched_once():
    shutil.move("bin/python3.14", "fetched")
    write_program(Path("bin/python3.14"), "#!/bin/sh\nexit 127\n")  # as with pyenv
    assert "cannot fetch it; install Python 3.14" in make()
    shutil.move("fetched", "fetchable")
    assert make() == "3.14.0"
    shutil.rmtree("venv")
    Path("fetchable").unlink()
    assert make() == "3.14.0"
