"""Scale the number of examples and seeds: `pytest --quick` tries a tenth.

Tests that assert what their examples included need all of them, and use a plain number.
"""

from __future__ import annotations

import ast
from functools import cache
from pathlib import Path

from hypothesis import settings

EXAMPLES = 60  # default
SCALING = {"scaled", "given", "RuleBasedStateMachine"}


def scaled(count: int) -> int:
    """Return the count, or a tenth of it with `--quick`."""
    return max(1, count * settings.default.max_examples // EXAMPLES)


def is_scaled(path: Path, test: str) -> bool:
    """Return whether `--quick` may shorten a test: it scales, or a helper in its file does."""
    return any(name == test or not name.startswith("test_") for name in _scaling_parts(path))


@cache
def _scaling_parts(path: Path) -> set[str]:
    return {
        getattr(part, "name", "")
        for part in ast.parse(path.read_bytes()).body
        for node in ast.walk(part)
        if getattr(node, "id", getattr(node, "attr", None)) in SCALING
    }
