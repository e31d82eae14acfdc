"""Pages are written by hand; `make docs` replaces only what stands between their markers."""

from pathlib import Path

DOCS = Path(__file__).parents[1]
END = "<!-- to here -->"


def filled(page: str, **parts: str) -> str:
    """Return a page of the manual with these generated parts."""
    text = (DOCS / page).read_text()
    for name, part in parts.items():
        begin = f"<!-- `make docs`: {name} -->"
        before, found, rest = text.partition(begin)
        assert found, f"docs/{page} lacks the lines {begin} and {END}"
        text = f"{before}{begin}\n\n{part.strip()}\n\n{rest[rest.index(END) :]}"
    return text
