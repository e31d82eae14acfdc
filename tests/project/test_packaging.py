"""The wheel contains every package and data file, and works beside a user's own checkers/."""

import tomllib
import zipfile
from pathlib import Path

import pytest

SOURCES = {
    "harness": "splitbrain",
    "checkers": "splitbrain.checkers",
    "nemeses": "splitbrain.nemeses",
    "system_under_test": "splitbrain.system_under_test",
    "tools/demos": "splitbrain.demos",
    "tools/gate": "splitbrain.gate",
    "workloads": "splitbrain.workloads",
}
DATA = {"vagrant": "splitbrain.vagrant_files"}
NOT_SHIPPED = {"tools/compare_verdicts"}  # it needs the checkout and its tests
CHECKER_OF_A_USER = '''
from splitbrain import Anomaly
from splitbrain.core.evidence import Need
from splitbrain.core.verdict import invalid, valid


class NoSevens:
    """Reading 7 is an anomaly."""

    name = "no-sevens"
    needs = frozenset({Need.HISTORY})

    def check(self, evidence):
        found = [op for op in evidence.history if op.f == "read" and op.result == 7]
        if found:
            why = "7 was read"
            return invalid([Anomaly(name="seven", explanation=why, operations=tuple(found))])
        return valid()
'''
HISTORY = """\
{"process":0,"type":"invoke","f":"write","key":null,"value":7,"time":1}
{"process":0,"type":"ok","f":"write","key":null,"value":7,"time":2}
{"process":1,"type":"invoke","f":"read","key":null,"value":null,"time":3}
{"process":1,"type":"ok","f":"read","key":null,"value":7,"time":4}
"""


def test_every_folder_with_modules_is_a_package_that_is_shipped(repository: Path) -> None:
    project = tomllib.loads((repository / "pyproject.toml").read_text())
    shipped = set(project["tool"]["setuptools"]["package-dir"].values())
    packages = [*repository.glob("*/__init__.py"), *repository.glob("tools/*/__init__.py")]
    found = {init.parent.relative_to(repository).as_posix() for init in packages}
    assert found - NOT_SHIPPED == shipped - set(DATA) == set(SOURCES)


def test_constraints_contain_only_versions(repository: Path) -> None:
    text = (repository / "constraints.txt").read_text()
    assert "://" not in text
    assert all("==" in line for line in text.splitlines() if line.strip())


@pytest.mark.wheel
def test_the_wheel_holds_every_source_file(wheel: Path, repository: Path) -> None:
    with zipfile.ZipFile(wheel) as archive:
        shipped = set(archive.namelist())
    for folder, package in SOURCES.items():
        for file in (repository / folder).rglob("*"):
            if "__pycache__" in file.parts or not file.is_file():
                continue
            if file.suffix in {".py", ".sh", ".c", ".go", ".html", ".css", ".js"} or file.name in {
                "go.mod",
                "go.sum",
            }:
                inside = file.relative_to(repository / folder).as_posix()
                assert f"{package.replace('.', '/')}/{inside}" in shipped
    for folder, package in DATA.items():
        for file in (repository / folder).rglob("*"):
            inside = file.relative_to(repository / folder).as_posix()
            assert file.is_dir() or f"{package.replace('.', '/')}/{inside}" in shipped


@pytest.mark.wheel
def test_the_installed_wheel_shows_the_manual_with_its_examples(
    wheel_project, repository: Path
) -> None:
    docs = Path(wheel_project.run("splitbrain", "manual", "--path").stdout.strip())
    assert docs.is_relative_to(wheel_project.environment.resolve())
    assert {page.relative_to(docs) for page in docs.rglob("*.md")} == {
        page.relative_to(repository / "docs") for page in (repository / "docs").rglob("*.md")
    }
    script = (repository / "examples/nightly/hunt.sh").read_text()
    assert script in wheel_project.run("splitbrain", "manual", "guides/ci").stdout
    assert (docs.parent / "examples/nightly/sessions.py").is_file()


@pytest.mark.wheel
def test_a_project_with_its_own_checkers_folder_uses_the_installed_wheel(wheel_project) -> None:
    project = wheel_project.folder
    (project / "checkers").mkdir()
    (project / "checkers" / "__init__.py").write_text("")
    (project / "checkers" / "sevens.py").write_text(CHECKER_OF_A_USER)
    (project / "history.jsonl").write_text(HISTORY)
    done = wheel_project.run(
        *("python", "-m", "splitbrain.cli.main", "check", "history.jsonl", "--json"),
        *("--checker", "checkers.sevens:NoSevens", "--checker", "linearizable"),
        status=1,
        PYTHONPATH=str(project),
    )
    assert '"seven"' in done.stdout
    assert '"linearizable": {"verdict": "valid"' in done.stdout
    where = wheel_project.run("python", "-c", "import splitbrain; print(splitbrain.__file__)")
    assert where.stdout.startswith(str(wheel_project.environment))
