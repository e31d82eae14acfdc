"""What must work with any allowed version of a dependency; see `lowest_versions.sh`."""

import importlib
import pkgutil
from pathlib import Path

import pytest

import splitbrain
from splitbrain.cli.main import run_command

pytestmark = pytest.mark.filterwarnings("ignore::DeprecationWarning")


@pytest.mark.thorough
def test_every_module_can_be_imported():
    names = [item.name for item in pkgutil.walk_packages(splitbrain.__path__, "splitbrain.")]
    assert "splitbrain.system_under_test.databases.zookeeper.client" in names
    for name in names:
        if ".templates." not in name and not name.endswith("__main__"):
            importlib.import_module(name)


@pytest.mark.thorough
def test_a_run_is_stored_judged_again_and_drawn(tmp_path: Path):
    run = ["run", "--cluster", "sim", "--seed", "1", "--time-limit", "5", "--nemesis", "none"]
    assert run_command([*run, "--store", str(tmp_path)]) == 0
    assert run_command(["check", str(tmp_path / "latest")]) == 0
    assert run_command(["show", str(tmp_path / "latest"), "--plot", str(tmp_path / "run.png")]) == 0
    assert (tmp_path / "run.png").read_bytes().startswith(b"\x89PNG")
