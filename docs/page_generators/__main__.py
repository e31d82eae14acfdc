"""Writes the generated pages: `make pages`."""

from pathlib import Path

from page_generators import PAGES

folder = Path(__file__).parents[2] / "docs"
for name, page in PAGES.items():
    (folder / name).write_text(page())
    print(f"docs/{name} written")
