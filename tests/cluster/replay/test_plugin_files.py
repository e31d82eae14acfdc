"""Which files of this machine a system from a file of one's own has in the emulated machine."""

from pathlib import Path
from typing import Any

import pytest

from splitbrain import catalog
from splitbrain.catalog.plugins import load_reference
from splitbrain.cluster.replay.guest_files import files_of_plugin
from splitbrain.user_code.portable_files import plugin_files

_SYSTEM = """
from pathlib import Path

PROGRAM = Path({program!r})
HELPER = Path(__file__).with_name("helper.py")


class Store:
    name = "store"

    def install(self, host, topology):
        host.put(Path(__file__).with_name("store.conf").read_bytes(), "/etc/store.conf")
"""


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return the working directory, with a system and files beside it."""
    path = tmp_path / "project"
    path.mkdir()
    program = tmp_path / "server"
    for file in (program, path / "store.conf", path / "notes.txt", path / "helper.py"):
        file.write_text("")
    (path / "store.py").write_text(_SYSTEM.format(program=str(program)))
    monkeypatch.chdir(path)
    return path


def test_files_that_the_module_names_are_copied(folder: Path):
    build: Any = load_reference("store.py:Store")
    expected = [str(folder / "store.conf"), str(folder.parent / "server")]
    assert files_of_plugin(build()) == expected


def test_python_files_are_sent_with_each_run(folder: Path):
    assert sorted(map(str, plugin_files(["store.py:Store"]))) == ["helper.py", "store.py"]
    names = [str(folder / "store.py")]
    assert {path.name for path in plugin_files(names)} == {"helper.py", "store.py"}


def test_shipped_systems_need_no_such_files():
    assert files_of_plugin(catalog.system("redis", {}, seed=0)) == ()
