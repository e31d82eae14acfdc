"""A run can be handed over as a ZIP file or a folder, and the command on its page works."""

import html
import re
import shlex
import shutil
import zipfile
from pathlib import Path

import pytest
from command_line import run_cli

from splitbrain.engine.store import run_archive
from splitbrain.engine.store.run_archive import is_run_archive, pack_run, unpack_run
from splitbrain.engine.store.run_copy import RunCopy
from splitbrain.engine.store.seal import is_sealed
from splitbrain.pytest_plugin import Runner

ODD = "Ann's <runs>"


@pytest.fixture(scope="module")
def run(tmp_path_factory) -> Path:
    runner = Runner("sim", tmp_path_factory.mktemp("store") / ODD, seed=1, test="t.py::test_it")
    return runner.run(nemeses=[], nodes=3, time_limit=2).result.path


def write_zip(path: Path, *names: str) -> Path:
    with zipfile.ZipFile(path, "w") as archive:
        for name in names:
            archive.writestr(name, "content")
    return path


@pytest.mark.thorough
def test_commands_open_an_archive(run, tmp_path):
    with (tmp_path / "run.zip").open("wb") as file:
        pack_run(run, file)

    for command in ("show", "check", "run --replay"):
        done = run_cli(*command.split(), "run.zip", cwd=tmp_path)
        assert (done.returncode, " VALID " in done.stdout) == (0, True), done.stderr

    (unpacked,) = (tmp_path / "store/unpacked").iterdir()
    assert not is_sealed(unpacked)


@pytest.mark.thorough
def test_the_command_on_a_page_replays_its_run_in_any_store(run, tmp_path):
    for directory in (run, RunCopy.of(run).write_to(tmp_path / ODD)):
        page = (directory / "report.html").read_text()
        words = shlex.split(html.unescape(re.search('<code id="replay">(.*?)<', page)[1]))
        assert Path(words[-1]) == directory
        assert "the same run as" in run_cli(*words[1:], cwd=tmp_path).stdout


@pytest.mark.browser
def test_a_moved_page_names_its_new_directory(run, tmp_path, browser):
    moved = shutil.copytree(run, tmp_path / ODD / run.name)
    browser.open((moved / "report.html").as_uri())
    command = browser.run("return document.getElementById('replay').textContent")
    assert shlex.split(command) == ["splitbrain", "run", "--replay", str(moved)]


@pytest.mark.parametrize("command", ["show", "check"])
@pytest.mark.parametrize(
    ("names", "damage", "message"),
    [
        (["history.edn"], bytes, "with no runs"),
        (["a/journal", "b/journal"], bytes, "with 2 runs"),
        (["a/journal", "a/b", "a/c"], bytes, "too large"),
        (["a/journal"], lambda data: data[:40], "cannot be unpacked"),
        (["a/journal"], lambda data: data.replace(b"content", b"changed"), "cannot be unpacked"),
    ],
)
def test_an_unusable_archive_gets_one_line(tmp_path, monkeypatch, command, names, damage, message):
    monkeypatch.setattr(run_archive, "SIZE_LIMIT_BYTES", 20)
    file = write_zip(tmp_path / "run.zip", *names)
    file.write_bytes(damage(file.read_bytes()))

    done = run_cli(command, "run.zip", cwd=tmp_path)

    (line,) = done.stderr.splitlines()
    assert message in line
    assert done.returncode != 0
    assert not list(tmp_path.glob("store/*/*"))


def test_only_the_files_of_the_run_are_unpacked(tmp_path):
    outside = ("../../outside", str(tmp_path / "absolute"))
    file = write_zip(tmp_path / "download", "journal", "data/n1/journal", "report.html", *outside)
    assert is_run_archive(file)

    unpacked = unpack_run(file, tmp_path / "store")

    files = {path for path in tmp_path.rglob("*") if path.is_file()}
    assert files == {file, unpacked / "journal", unpacked / "data/n1/journal"}


def test_a_workbook_is_no_archive(tmp_path):
    assert not is_run_archive(write_zip(tmp_path / "table.zip", "[Content_Types].xml"))
