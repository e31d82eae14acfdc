"""Which Go is chosen, and what users are told if none fits."""

import re
import subprocess
import sys
from pathlib import Path

import pytest
from fake_go import fake_go

from splitbrain.core.errors import SetupError
from splitbrain.releases.go_module import GoModule
from splitbrain.releases.go_toolchain import OLDEST, find_go


@pytest.fixture(autouse=True)
def folders(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", f"{tmp_path}/first:{tmp_path}/second")
    monkeypatch.setattr(sys, "executable", str(tmp_path / "venv/python"))


@pytest.mark.parametrize("release", ["go1.27.0", "go1.27rc1", "go1.100.2", "devel go1.28-0a1b2c"])
def test_an_old_go_is_passed_over(tmp_path: Path, release: str) -> None:
    fake_go(tmp_path / "venv", "go1.26.9")
    fake_go(tmp_path / "first", "go1.9")
    recent = fake_go(tmp_path / "second", release)
    assert find_go() == recent


def test_the_go_beside_python_comes_first(tmp_path: Path) -> None:
    fake_go(tmp_path / "first", "go1.28.0")
    packaged = fake_go(tmp_path / "venv", "go1.27.0")
    assert find_go() == packaged


def test_a_relative_folder_of_the_path_works_from_elsewhere(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", "first")
    recent = fake_go(tmp_path / "first", "go1.27.0")
    assert find_go() == recent


@pytest.mark.parametrize(
    ("release", "reason"), [("go1.19.8", "is only Go 1.19"), ("?", "does not tell its version")]
)
def test_without_a_recent_go_one_line_says_what_to_do(
    tmp_path: Path, release: str, reason: str
) -> None:
    old = fake_go(tmp_path / "first", release)
    with pytest.raises(SetupError) as raised:
        GoModule("mydb", "example.test/mydb").versions()
    advice = 'install Go 1.27 or later, or `pip install "splitbrain[go]"`'
    assert str(raised.value) == f"{old} {reason}; {advice}"


def test_every_module_requires_the_oldest_go_that_is_accepted(repository: Path) -> None:
    folders = ("benchmarks", "checkers", "tests")
    modules = [path for folder in folders for path in (repository / folder).rglob("go.mod")]
    required = {re.findall(r"(?m)^go (\S+)", path.read_text())[0] for path in modules}
    assert required == {OLDEST}


@pytest.mark.thorough
def test_scripts_get_the_path_or_the_advice(tmp_path: Path) -> None:
    code = (
        f"import runpy, sys; sys.executable = {sys.executable!r}\n"
        "runpy.run_module('splitbrain.releases.go_toolchain', run_name='__main__')"
    )

    def ask() -> tuple[int, str]:
        command = (Path(sys.prefix, "bin/python"), "-c", code)
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout or done.stderr

    old = fake_go(tmp_path / "first", "go1.26.0")
    status, output = ask()
    assert status == 1
    assert re.fullmatch(rf"{old} is only Go 1\.26; install .*\n", output)
    recent = fake_go(tmp_path / "second", "go1.27.0")
    assert ask() == (0, f"{recent}\n")
