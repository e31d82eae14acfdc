"""Docstrings begin with a verb that says what a function does."""

import ast
import re
from collections.abc import Iterator
from pathlib import Path

import pytest

FOLDERS = ("harness", "checkers", "nemeses", "workloads", "system_under_test", "tools")
VAGUE = re.compile(
    r"(?:Give|Tell|Say|Find out) (?:what|whether|who|why|how|where|which|when|if)\b"
    r"|Give (?:the|a|an|all|each|it|its)\b"
)
"""Beginnings that hide what happens: write Return, Check or Report."""


def functions(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the docstring of each function."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield node.lineno, ast.get_docstring(node) or ""


def vague(source: str) -> list[int]:
    if not VAGUE.search(source):  # most files need not be parsed
        return []
    return [line for line, text in functions(source) if VAGUE.match(text)]


def test_a_vague_docstring_is_found():
    assert vague(
        'def f():\n    """Give what there is."""\n\n\ndef g():\n    """Return it."""\n'
    ) == [1]


@pytest.mark.thorough
@pytest.mark.parametrize("folder", FOLDERS)
def test_docstrings_begin_with_a_clear_verb(repository: Path, folder: str):
    found = [
        f"{path.relative_to(repository)}:{line}"
        for path in sorted((repository / folder).rglob("*.py"))
        for line in vague(path.read_text(encoding="utf-8"))
    ]
    assert found == []
