"""Scale the number of examples and seeds: `pytest --quick` tries a tenth, `--after-quick` a third.

Tests that assert what their examples included need all of them, and use a plain number.
"""

import ast
from functools import cache
from pathlib import Path

from hypothesis import settings

EXAMPLES = 60  # default
HYPOTHESIS = {"given", "RuleBasedStateMachine"}


def scaled(count: int) -> int:
    """Return the count, or the share of it that the options of pytest ask for."""
    return max(1, count * settings.default.max_examples // EXAMPLES)


def is_scaled(path: Path, test: str) -> bool:
    """Return whether `--quick` may shorten a test: it scales, or a helper in its file does."""
    return any(name == test or not name.startswith("test_") for name in _scaling_parts(path))


@cache
def _scaling_parts(path: Path) -> set[str]:
    parts = ast.parse(path.read_bytes()).body
    return {getattr(part, "name", "") for part in parts if _scales(part)}


def _scales(part: ast.stmt) -> bool:
    """Return whether it calls `scaled`, or leaves the number of examples to the profile."""
    nodes = list(ast.walk(part))
    used = [node.func for node in nodes if isinstance(node, ast.Call)]
    used += [base for node in nodes if isinstance(node, ast.ClassDef) for base in node.bases]
    names = [getattr(node, "id", getattr(node, "attr", None)) for node in used]
    numbered = sum(isinstance(node, ast.keyword) and node.arg == "max_examples" for node in nodes)
    return "scaled" in names or sum(name in HYPOTHESIS for name in names) > numbered
