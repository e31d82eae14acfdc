"""The pages for contributors name only files, definitions and rings that exist."""

import re
from pathlib import Path

import pytest
from rings import MEMBERS, ring_of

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


def read_pictured_rings(page: str) -> dict[str, str]:
    """Return the ring of each module in the page's first picture, by the box around it."""
    pictured = {}
    for line in page.split("```")[1].splitlines():
        if title := re.search(r"┌─ ([\w-]+):", line):
            ring = title[1].replace("-", "")
            continue
        for package, members in re.findall(r"([\w/]+)(?:\{(.*?)\})?", line.rpartition(":")[2]):
            for member in members.split(","):  # "a/{b,c}" means "a/b" and "a/c"
                pictured[f"{package}{member}".replace("/", ".")] = ring
    return pictured


def test_the_picture_of_the_rings_agrees_with_the_contract(repository: Path) -> None:
    pictured = read_pictured_rings((repository / "docs/development/design.md").read_text())
    assert pictured == {name: ring_of(name) for name in pictured}

    listed = {name for names in MEMBERS.values() for name in names}
    assert pictured.keys() <= listed
    top_packages = {name for name in listed if "." not in name} - {"__main__", "version"}
    assert top_packages | {*MEMBERS["plugins"]} <= pictured.keys()
