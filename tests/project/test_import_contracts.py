"""Each import contract is seen to fail once: a gate that never closes is none."""

import os
import re
import shutil
import subprocess
import sys
import tempfile
import tomllib
from functools import cache
from pathlib import Path

import pytest
from rings import MEMBERS

pytestmark = pytest.mark.thorough

BROKEN = {
    "rings": [
        ("runs/execute.py", "import splitbrain.formats.read"),
        ("runs/execute.py", "import splitbrain.nemeses.partition"),
        ("cluster/vagrant/kind.py", "import splitbrain.search.hunt.hunt"),
    ],
    "layers": [
        ("core/value.py", "import splitbrain.engine.store.run_directory"),
        ("generators/__init__.py", "import splitbrain.engine.report"),
        ("engine/controller/control.py", "import splitbrain.cluster"),
        ("nemeses/partition.py", "import splitbrain.checkers"),
        ("checkers/every_run/stats.py", "import splitbrain.workloads"),
        ("engine/report/terminal/console.py", "import splitbrain.runs"),
        ("catalog/plugins.py", "import splitbrain.cli.main"),
        ("runs/emulator/guest.py", "import splitbrain.parallel.calls.job"),
    ],
    "engine-layers": [("engine/controller/control.py", "import splitbrain.engine.report")],
    "search-layers": [("search/sweep/kind.py", "import splitbrain.search.hunt")],
    "terminal-is-only-layout": [
        ("engine/report/page/document.py", "import splitbrain.engine.report.terminal.screen"),
    ],
    "sweep-is-an-application": [("cli/hunt.py", "import splitbrain.search.sweep.kind")],
    "no-circles": [
        ("formats/field_names.py", "import splitbrain.formats.read"),
        ("core/rules.py", "if TYPE_CHECKING: import splitbrain.core.verdict"),
        ("analysis/recovery/legacy.py", "def later(): import splitbrain.analysis.recovery.model"),
        ("cli/debugging.py", "if TYPE_CHECKING: import splitbrain.cli.run"),
        ("pytest_plugin/sweeping/served.py", "import splitbrain.pytest_plugin.sweeping.hooks"),
    ],
    "node-imports-nobody": [
        ("system_under_test/reference/node/wire.py", "import splitbrain.core.value"),
    ],
    "node-imported-by-systems": [
        ("checkers/protocols/raft.py", "import splitbrain.system_under_test.reference.node.trace"),
    ],
}
CASES = [(contract, *case) for contract, cases in BROKEN.items() for case in cases]
FOLDERS = ("checkers", "nemeses", "system_under_test", "workloads")
INSTALLED_TOOLS = ("demos", "gate")


def _lay_out(repository: Path, target: Path) -> Path:
    """Lay the sources out as they are imported, each file a copy of its own."""
    top = target / "splitbrain"
    for folder, place in [
        ("harness", top),
        *((f"tools/{name}", top / name) for name in INSTALLED_TOOLS),
        *((name, top / name) for name in FOLDERS),
    ]:
        for file in (repository / folder).rglob("*.py"):
            copy = place / file.relative_to(repository / folder)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_text(file.read_text())
            os.utime(copy, (0, 0))  # the linter's cache notices an edit by this time
    (target / "tools").mkdir()
    for name in ("pyproject.toml", "tools/import_rings.py"):
        (target / name).write_text((repository / name).read_text())
    return target


def _run_linter(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    code = (
        f"import sys; sys.path.insert(0, {str(folder)!r}); "
        "from importlinter.cli import lint_imports_command; lint_imports_command()"
    )
    return subprocess.run(
        [sys.executable, "-c", code, "--config", "pyproject.toml", *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )


def _lint(folder: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    """Lint with a copy of the cache of the unchanged sources, so only edited files are parsed."""
    with tempfile.TemporaryDirectory() as cache:
        shutil.copytree(folder / "cache", cache, dirs_exist_ok=True)
        return _run_linter(folder, "--cache-dir", cache, *arguments)


@pytest.fixture(scope="module")
def tree(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = _lay_out(Path(__file__).parents[2], tmp_path_factory.mktemp("tree"))
    _run_linter(folder, "--cache-dir", "cache", "--contract", "search-layers")  # a quick one
    return folder


def test_the_contracts_hold(tree: Path) -> None:
    done = _lint(tree)
    assert done.returncode == 0, done.stdout


@cache
def _lint_broken(tree: Path, contract: str) -> subprocess.CompletedProcess[str]:
    """Check one contract, with all of its forbidden imports added."""
    lines = [(tree / "splitbrain" / file, line) for file, line in BROKEN[contract]]
    sound = {file: file.read_text() for file, _ in lines}
    try:
        for file, line in lines:
            file.write_text(f"{file.read_text()}\n\n{line}\n")
        return _lint(tree, "--contract", contract)
    finally:
        for file, text in sound.items():
            file.write_text(text)
            os.utime(file, (0, 0))


@pytest.mark.parametrize(("contract", "file", "line"), CASES)
def test_a_forbidden_import_is_refused(tree: Path, contract: str, file: str, line: str) -> None:
    done = _lint_broken(tree, contract)
    assert done.returncode == 1, done.stdout
    assert "BROKEN" in done.stdout

    importer = f"splitbrain/{file}".removesuffix(".py").removesuffix("/__init__").replace("/", ".")
    if contract == "no-circles":  # the linter names the package, and any import of the circle
        complaint = rf"No cycles are allowed in {importer.rpartition('.')[0]}\. "
    else:
        complaint = rf"{importer} (->|\(\w+\) must not import) {line.rsplit(maxsplit=1)[-1]} "
    assert re.search(complaint, " ".join(done.stdout.split())), done.stdout


def test_a_new_package_must_be_given_a_ring(tree: Path) -> None:
    new = tree / "splitbrain/new.py"
    new.touch()
    try:
        done = _lint(tree, "--contract", "rings")
    finally:
        new.unlink()
    assert done.returncode == 1, done.stdout
    assert "splitbrain.new is in no ring" in done.stdout


def test_the_rings_name_whole_packages(tree: Path) -> None:
    names = {name for members in MEMBERS.values() for name in members}
    modules = {it for it in names if not (tree / "splitbrain" / it.replace(".", "/")).is_dir()}
    assert modules == {"__main__", "version"}


def test_every_contract_is_tried(repository: Path) -> None:
    project = tomllib.loads((repository / "pyproject.toml").read_text())
    named = {contract["id"] for contract in project["tool"]["importlinter"]["contracts"]}
    assert named == set(BROKEN)
