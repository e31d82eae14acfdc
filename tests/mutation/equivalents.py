"""Reads `equivalents.toml`, the mutants that no test can notice because they change nothing."""

import tomllib
from pathlib import Path
from typing import NamedTuple

from covering_tests import find_function

LIST = Path(__file__).with_suffix(".toml")


class Change(NamedTuple):
    """Names a mutant in a way that survives edits elsewhere in its file.

    function: the outermost one, or empty. old, new: the line without its indentation.
    """

    file: str
    function: str
    old: str
    new: str

    @classmethod
    def between(cls, path: Path, line: int, source: str) -> Change:
        """Return the change from a file to another source, which differs at a line."""
        original = path.read_text()
        before, after = original.splitlines(), source.splitlines()
        new = after[line - 1].strip() if len(after) == len(before) else "(removed)"
        return cls(str(path), _name_function(original, line), before[line - 1].strip(), new)

    def count_places(self, root: Path) -> int:
        """Return how many lines of the sources below a folder this change fits."""
        path = root / self.file
        source = path.read_text() if path.is_file() else ""
        return sum(
            text.strip() == self.old and _name_function(source, line) == self.function
            for line, text in enumerate(source.splitlines(), 1)
        )


def read_equivalents(path: Path = LIST) -> dict[Change, str]:
    """Return the listed changes, each with its reason."""
    return {
        Change(file, entry["function"], entry["old"], new): entry["reason"]
        for file, entries in tomllib.loads(path.read_text()).items()
        for entry in entries
        for new in entry["new"]
    }


def _name_function(source: str, line: int) -> str:
    return function.name if (function := find_function(source, line)) else ""
