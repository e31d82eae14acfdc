"""The pages of docs/reference say what the program does."""

import contextlib
import importlib
import io
import json
import re
from dataclasses import fields
from pathlib import Path

import pytest
from page_generators import PAGES
from site_builder.api_reference import listed, public_names
from site_builder.listings import with_listings

import splitbrain
from splitbrain import catalog, generators
from splitbrain.catalog.builtins import PROTOCOLS
from splitbrain.cli import templates
from splitbrain.cli.main import run_command
from splitbrain.core import operation, system
from splitbrain.core.client import Ok
from splitbrain.core.plugin import members_of
from splitbrain.core.system import DaemonSpec
from splitbrain.core.workload import Load

LOAD = Load(seed=0, nodes=("n1",), concurrency=1, time_limit_s=1.0)


@pytest.fixture
def reference(repository: Path) -> Path:
    return repository / "docs" / "reference"


@pytest.mark.thorough(after=3)
@pytest.mark.parametrize("name", PAGES)
def test_generated_pages_are_up_to_date(repository: Path, name: str) -> None:
    assert (repository / "docs" / name).read_text() == PAGES[name](), "run `make pages`"


def test_every_public_name_is_documented() -> None:
    # `import *` must work without pytest, and the client libraries that the protocols need.
    protocols = {f"{name}Protocol" for name in PROTOCOLS}
    of_pytest = {"LiveCluster", "ActiveFault", "LiveClient", "PendingOperation"}
    of_pytest |= {"ArmedFault", "AsyncCluster", "Attempt", "LiveHost", "RunningCommand"}
    assert listed("splitbrain") == set(splitbrain.__all__) - {"__version__"} | protocols | of_pytest
    assert listed("splitbrain.generators") == set(generators.__all__)
    kinds = (operation.Function, operation.Vocabulary)
    constants = {name for name, value in vars(operation).items() if isinstance(value, kinds)}
    assert constants <= listed("splitbrain.core.operation")


@pytest.mark.thorough
def test_every_documented_name_can_be_imported(reference: Path) -> None:
    names = public_names((reference / "python-api.md").read_text())
    assert len(names) > 100
    for module, name in names:
        assert hasattr(importlib.import_module(module), name), f"{module}.{name}"


def test_examples_import_only_stable_names(repository: Path) -> None:
    pages = [page for page in (repository / "docs").rglob("*.md") if "claims" not in page.parts]
    pages += (repository / "examples").glob("*/*.py")
    text = "\n".join(
        file.read_text() for file in (*pages, *Path(templates.__path__[0]).glob("*.py"))
    )
    imports = re.findall(r"^ *from (splitbrain[\w.]*) import (\([^)]*\)|.*)", text, re.MULTILINE)
    named = {(module, name) for module, names in imports for name in re.findall(r"\w+", names)}
    assert len(named) > 30

    def is_stable(module: str, name: str) -> bool:
        return name in listed(module) or name in splitbrain.__all__

    assert sorted(pair for pair in named if not is_stable(*pair)) == []


def test_everything_that_a_system_can_have_is_documented(repository: Path) -> None:
    page = (repository / "docs/extend/system.md").read_text()
    members = {*members_of(system.System)}
    members |= {item.name for kind in (DaemonSpec, Ok) for item in fields(kind)}
    members = {name for name in members if not name.startswith("_")}
    named = set(re.findall(r"\w+", " ".join(re.findall(r"`([^`\n]+)`", page))))
    assert members - named == set()


@pytest.fixture(scope="module")
def stored(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, dict]:
    """Return the directory and the JSON output of a simulated run that fails."""
    store = tmp_path_factory.mktemp("store")
    words = ["--cluster", "sim", "--bug", "stale-read", "--seed", "3", "--messages", "--json"]
    output = io.StringIO()
    with contextlib.redirect_stdout(output):
        assert run_command(["run", *words, "--store", str(store)]) == 1
    found = json.loads(output.getvalue())
    return Path(found["path"]), found


def first_cells(page: str, heading: str) -> set[str]:
    """Return the code in the first column of the table below a heading."""
    part = re.split(r"^#", page.split(f"# {heading}\n", 1)[1], maxsplit=1, flags=re.MULTILINE)[0]
    rows = re.findall(r"^\| (`.*?) \|", part, re.MULTILINE)
    return {name for row in rows for name in re.findall(r"`([^`]+)`", row)}


def test_the_listed_fields_of_an_operation_are_those_of_the_class(repository: Path) -> None:
    page = (repository / "docs/extend/checker.md").read_text()
    cells = first_cells(page, "Fields of an operation") - {"Operation."}
    public = {name for name in dir(operation.Operation) if not name.startswith("_")}
    assert {cell.partition("(")[0] for cell in cells} == public


@pytest.mark.thorough
def test_the_listed_files_are_those_of_a_run(reference: Path, stored: tuple[Path, dict]) -> None:
    listed = first_cells((reference / "run-directory.md").read_text(), "Files of a run")
    run, _ = stored
    files = {path.relative_to(run).as_posix() for path in run.rglob("*") if path.is_file()}
    named = {re.sub(r"n\d", "NODE", name).replace("/raft.", "/DAEMON.") for name in files}
    assert named == listed - {
        "tracebacks.txt",
        "image/NODE.tar.gz",
        "after-finish/",
        "minimal.CHECKER.jsonl",
        "data/NODE/PATH",
        "machine.json",
        "needs.json",
        "code-coverage.json",
        "other-runs.json",
        "tests.jsonl",
    }


@pytest.mark.thorough
def test_the_listed_fields_are_those_of_the_output(
    reference: Path, stored: tuple[Path, dict]
) -> None:
    page = with_listings("run-directory", (reference / "run-directory.md").read_text())
    assert "| `faults[].healed_s` | number or null |" in page
    page = re.sub(r"^\| `\S*\..*\n", "", page, flags=re.MULTILINE)  # without nested fields
    _, found = stored
    verdict = found["checkers"]["linearizable"]
    anomaly = verdict["anomalies"][0]
    optional = {"version", "ready_s", "minimal", "failure", "error", "interrupted"}
    optional |= {"rules", "warnings", "notes", "repetitions", "known_findings"}
    optional |= {"builds"}
    assert first_cells(page, "result") == {*found, *optional, "shrunk"}
    assert first_cells(page, "verdict") == set(verdict)
    assert first_cells(page, "anomaly") == {*anomaly, "cycle", "order", "remarks"}
    assert first_cells(page, "operation") == set(anomaly["operations"][0])


def test_the_operations_of_workloads_are_those_of_their_vocabularies(reference: Path) -> None:
    page = (reference / "workloads.md").read_text()

    def rows(heading: str) -> list[list[str]]:
        lines = page.split(f"## {heading}", 1)[1].split("\n\n")[2].splitlines()[2:]
        return [[cell.strip() for cell in line.strip("|").split("|")] for line in lines]

    found: dict[str, dict[str, str]] = {}
    names: list[str] = []
    for workloads, operations, *_ in rows("Operations"):
        names = re.findall(r"`([^`]+)`", workloads) or names
        note = "optional" if "optional" in operations else ""
        notes = dict.fromkeys(re.findall(r"`([^`]+)`", operations), note)
        for name in names:
            found.setdefault(name, {}).update(notes)
    levels = {name.strip("`"): level for name, _, level, _ in rows("Levels and checkers")}
    assert set(found) == set(levels) == set(catalog.names("workload"))
    for name, operations in found.items():
        workload = catalog.workload(name)
        assert set(operations) == set(workload.vocabulary.functions), name
        optional = {f for f, note in operations.items() if note}
        assert optional == set(getattr(workload, "optional", ())), name
        if (parameter := workload.level_parameter) is not None:
            default = workload.read_parameters(LOAD).__getattribute__(parameter)
            default = default or {"queue": "total-queue", "mutex": "fenced"}[name]
            assert levels[name].startswith(f"`{parameter}`: `{default}`"), name


def test_each_planted_bug_is_listed_with_its_checker(repository: Path) -> None:
    page = (repository / "docs/development/planted-bugs.md").read_text()
    page = with_listings("planted-bugs", page)
    rows = [re.findall(r"`(.*?)`", line) for line in page.splitlines() if line.startswith("| `")]
    checkers = {bug: checker for checker, *bugs in rows for bug in bugs}
    assert checkers == {bug.name: bug.checker for bug in catalog.bugs()}
