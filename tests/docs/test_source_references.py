"""The pages for contributors name only files and definitions that exist."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

PAGES = ("CONTRIBUTING.md", "docs/development/design.md")
FOLDERS = (
    *(".ci", "benchmarks", "checkers", "docs", "harness", "nemeses", "system_under_test"),
    *("tests", "tools", "vagrant", "workloads"),
)
PLACEHOLDER = re.compile(r"/(COMMIT|NAME|SYSTEM)\b.*")


@pytest.fixture(scope="module")
def paths() -> list[str]:
    repository = Path(__file__).parents[2]
    return [str(path) for folder in FOLDERS for path in (repository / folder).rglob("*")]


def matching(name: str, paths: list[str]) -> list[Path]:
    """Return the paths that end with a name, since pages often leave out the first folders."""
    ending = f"/{name}"
    return [Path(path) for path in paths if path.endswith(ending)]


@pytest.mark.parametrize("page", PAGES)
def test_named_files_and_folders_exist(repository: Path, paths: list[str], page: str) -> None:
    names = {
        PLACEHOLDER.sub("", word)
        for word in re.findall(r"`([\w./-]+)`", (repository / page).read_text())
        if word.partition("/")[0] in FOLDERS or word.endswith((".py", ".js", ".md", ".sh"))
    }
    assert names
    assert {it for it in names if not ((repository / it).exists() or matching(it, paths))} == set()


@pytest.mark.parametrize("page", PAGES)
def test_names_are_defined_where_a_page_says(repository: Path, paths: list[str], page: str) -> None:
    references = re.findall(r"`(\w+)` (?:in|of) `([\w/]+\.py)`", (repository / page).read_text())
    assert references
    missing = []
    for name, file in references:
        definition = re.compile(rf"^ *((def|class) {name}\b|{name}(:| =))", re.MULTILINE)
        if not any(definition.search(path.read_text()) for path in matching(file, paths)):
            missing.append(f"{name} in {file}")
    assert missing == []
