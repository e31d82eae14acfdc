"""A step of the build that copies the manual into the wheel, for `splitbrain manual`.

The manual is README.md and every file that can be reached from it by links, also outside `docs`.
The copy has the layout of the repository, so that these links still work. An editable install gets
no copy, since the command reads the pages of the checkout.
"""

import re
import shutil
from collections.abc import Iterator
from pathlib import Path

from setuptools.command.build_py import build_py

REPOSITORY = Path(__file__).resolve().parents[1]
_LINK = re.compile(r"\]\(([^):#\s]+)(?:#[^)]*)?\)")
_FILE_NAME = re.compile(r"`([\w.][\w./-]*)`")


def manual_files() -> set[Path]:
    """Return the pages of the manual, and the files that they refer to."""
    waiting = [REPOSITORY / "README.md", *(REPOSITORY / "docs").rglob("*.md")]
    evidence = (REPOSITORY / "docs" / "claims").glob("*/*.*")  # logs, and scripts that repeat a bug
    found = {*waiting, *evidence}
    while waiting:
        new = set(_files_of(waiting.pop())) - found
        found |= new
        waiting += [file for file in new if file.suffix == ".md"]
    return found


def _files_of(page: Path) -> Iterator[Path]:
    """Yield the files that a page links to; an example's README only names its files."""
    text = page.read_text("utf-8")
    names = _LINK.findall(text)
    if page.is_relative_to(REPOSITORY / "examples"):
        names += _FILE_NAME.findall(text)
    files = ((page.parent / name).resolve() for name in names)
    return (file for file in files if file.is_file() and file.is_relative_to(REPOSITORY))


class BuildWithManual(build_py):
    """Builds the package, with the manual in its directory `manual_files`."""

    def run(self) -> None:
        super().run()
        if self.editable_mode:
            return
        target = Path(self.build_lib, "splitbrain", "manual_files")
        shutil.rmtree(target, ignore_errors=True)  # an earlier build may have had other pages
        for file in manual_files():
            copy = target / file.relative_to(REPOSITORY)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(file, copy)
