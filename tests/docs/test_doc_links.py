"""Links between the pages of the manual lead to files and headings that exist."""

import re
from pathlib import Path

import pytest
from site_builder.menu import CONTENTS, SUBPAGES

PAGES = (
    "*.md",
    "docs/**/*.md",
    "decisions/*.md",
    "examples/README.md",
    "examples/*/README.md",
    "vagrant/*.md",
    "benchmarks/*.md",
    "benchmarks/*/README.md",
    "system_under_test/**/*.md",
)
SOURCES = ("harness", "checkers", "nemeses", "workloads", "system_under_test", "tools", "vagrant")


def text_of(page: Path) -> str:
    """Return a page without its code blocks."""
    return re.sub(r"^```.*?^```", "", page.read_text(), flags=re.DOTALL | re.MULTILINE)


def anchor(heading: str) -> str:
    """Return the anchor that GitHub gives a heading."""
    plain = re.sub(r"\[([^\]]*)\]\([^)]*\)", r"\1", heading).strip().lower()
    return re.sub(r"[^\w\- ]", "", plain).replace(" ", "-")


def anchors(page: Path) -> set[str]:
    text = text_of(page)
    headings = {anchor(heading) for heading in re.findall(r"^#+ (.*)$", text, re.MULTILINE)}
    return headings | set(re.findall(r'<a id="([^"]+)"', text))


def test_links_lead_to_files_and_headings(repository: Path) -> None:
    broken = []
    for page in (page for pattern in PAGES for page in repository.glob(pattern)):
        for link in re.findall(r"\]\(([^)\s]+)\)", text_of(page)):
            if re.match(r"\w+:", link):
                continue
            path, _, heading = link.partition("#")
            target = page.parent / path if path else page
            if not target.is_file() or (heading and heading not in anchors(target)):
                broken.append(f"{page.relative_to(repository)}: {link}")
    assert broken == []


def test_every_page_is_in_the_menu(repository: Path) -> None:
    docs = repository / "docs"
    listed = {docs / link for link in re.findall(r"\]\((.*?)\)", CONTENTS.read_text())}
    for page, patterns in SUBPAGES.items():
        for pattern in patterns:
            listed.update((repository / page).parent.glob(f"{pattern}.md"))
    assert set(docs.rglob("*.md")) - listed == {docs / "README.md"}, "add it to docs/README.md"


@pytest.mark.thorough
def test_pages_that_the_source_names_exist(repository: Path) -> None:
    files = [file for top in SOURCES for file in (repository / top).rglob("*.py")]
    named = {
        path
        for file in files
        for path in re.findall(r"(?<![\w/])docs/[\w/-]+\.md", file.read_text())
    }
    assert named
    assert [path for path in sorted(named) if not (repository / path).exists()] == []
