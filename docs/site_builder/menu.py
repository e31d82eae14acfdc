"""Makes the site's menu from the table of contents in docs/README.md."""

import posixpath
import re
from pathlib import Path

CONTENTS = Path(__file__).parents[1] / "README.md"

SUBPAGES = {
    "benchmarks/README": ("*", "*/*"),
    "decisions/README": ("*",),
    "docs/databases/README": ("*", "../../system_under_test/databases/*/errors"),
    "docs/findings": ("claims/*/README",),
    "docs/reference/anomalies": ("checkers/*",),
    "examples/README": ("*/README",),
    "system_under_test/reference/README": ("*/README",),
}
"""Pages that the table leaves out, by the page that leads to them. Any other fails the build."""


def menu_of(page: str) -> str:
    """Return the directives that put other pages below this one in the menu."""
    if page in SUBPAGES:
        return _toctree(":glob:", *SUBPAGES[page])
    if page != "README":
        return ""
    menu = _toctree("All pages <docs/README>", "CHANGELOG")
    for purpose, links in re.findall(r"^\| (.*?) \| (\[.*)", CONTENTS.read_text(), re.MULTILINE):
        entries = [
            f"{title} <{posixpath.normpath(f'docs/{path}')}>"
            for title, path in re.findall(r"\[(.*?)\]\((.*?)\.md\)", links)
        ]
        menu += _toctree(f":caption: {purpose}", *entries)
    return menu


def _toctree(*lines: str) -> str:
    return "\n".join(["", "```{toctree}", ":hidden:", *lines, "```", ""])
