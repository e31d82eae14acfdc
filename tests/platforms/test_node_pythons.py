"""What runs on nodes loads with the oldest Python that pyproject.toml names for it."""

import subprocess
import tomllib
from pathlib import Path

import pytest
from oldest_node_python import PYTHON, VERSION

from splitbrain.releases.cache import fetch_release, release_path

REPOSITORY = Path(__file__).parents[2]
SETTINGS = tomllib.loads((REPOSITORY / "pyproject.toml").read_text())
TARGETS = SETTINGS["tool"]["ruff"]["per-file-target-version"]
RELEASES = {"py39": VERSION, "py311": "3.11.13"}

# A script starts to work when it is imported, so it is only compiled. Tests on hosts run it.
LOAD = """
import ast, importlib, pathlib, sys

for file in map(pathlib.Path, sys.argv[1:]):
    tree = ast.parse(file.read_text(), str(file))
    compile(tree, str(file), "exec")
    if "/agent/" in str(file) or "/reference/node/" in str(file):
        top = next(folder for folder in file.parents if folder.name in ("agent", "node"))
        sys.path.insert(0, str(top.parent))
        importlib.import_module(".".join(file.relative_to(top.parent).with_suffix("").parts))
        del sys.path[0]
"""


def list_files(pattern: str) -> list[Path]:
    return sorted(path for path in REPOSITORY.glob(pattern) if path.suffix == ".py")


def test_each_pattern_names_files():
    assert [pattern for pattern in TARGETS if not list_files(pattern)] == []


def test_each_script_with_the_python_of_its_node_is_listed():
    listed = {file for pattern in TARGETS for file in list_files(pattern)}
    scripts = {
        file
        for folder in ("examples", "harness/cli/templates", "system_under_test")
        for file in list_files(f"{folder}/**")
        if file.read_text().startswith("#!")
    }
    assert scripts
    assert scripts <= listed


@pytest.mark.thorough
@pytest.mark.linux
@pytest.mark.parametrize("target", sorted({*TARGETS.values()}))
def test_the_files_load(target):
    fetch_release(PYTHON, RELEASES[target], print)
    python = release_path(PYTHON, RELEASES[target]) / "bin/python3"
    files = [file for key, value in TARGETS.items() if value == target for file in list_files(key)]
    subprocess.run((python, "-IB", "-W", "error", "-c", LOAD, *files), check=True)
