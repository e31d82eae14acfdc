"""A module defines each of its names once: the second value would count for all of its code."""

import ast
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
FOLDERS = (
    "harness",
    "checkers",
    "nemeses",
    "workloads",
    "system_under_test",
    "tools",
    "benchmarks",
)


def repeated(code: str) -> list[str]:
    """Return the names that the top level of a module assigns more than once."""

    def assigned() -> Iterator[str]:
        for statement in ast.parse(code).body:
            match statement:
                case (
                    ast.Assign(targets=[ast.Name(id=name)])
                    | ast.AnnAssign(target=ast.Name(id=name))
                ):
                    yield name

    return [name for name, count in Counter(assigned()).items() if count > 1]


def test_repeated_names_are_found() -> None:
    assert repeated("LIMIT_S = 1.0\nOTHER = 2\nLIMIT_S: float = 3.0") == ["LIMIT_S"]


@pytest.mark.thorough
@pytest.mark.parametrize("folder", FOLDERS)
def test_a_module_assigns_each_name_once(folder: str) -> None:
    files = list((ROOT / folder).rglob("*.py"))
    assert files
    found = {str(path.relative_to(ROOT)): repeated(path.read_text()) for path in files}
    assert {path: names for path, names in found.items() if names} == {}
