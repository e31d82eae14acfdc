"""Reads the descriptions of a class's fields, for the tables of options and parameters."""

from __future__ import annotations

import ast
import inspect
import re
import textwrap
from collections.abc import Mapping
from itertools import pairwise


def described(item: type) -> dict[str, str]:
    """Return what the docstring of a class says about its fields."""
    found = _documented(
        inspect.getdoc(item) or "", inspect.signature(item).parameters
    ) | _beside_fields(item)
    return {name: _cell(text) for name, text in found.items()}


def _documented(text: str, fields: Mapping[str, object]) -> dict[str, str]:
    """Return the meanings of fields in a docstring: `name, name: meaning.`."""
    names = "|".join(map(re.escape, fields)) or "(?!)"
    begins = re.compile(rf"(?:(?<=^)|(?<=\n)|(?<=[.)] ))((?:{names})(?:,\s+(?:{names}))*):\s")
    meanings: dict[str, str] = {}
    for paragraph in text.split("\n\n"):
        _, *pairs = begins.split(" ".join(paragraph.split()))
        for named, meaning in zip(pairs[::2], pairs[1::2], strict=True):
            meanings |= dict.fromkeys(re.split(r",\s+", named), meaning[:1].upper() + meaning[1:])
    return meanings


def _beside_fields(item: object) -> dict[str, str]:
    """Return the docstrings that follow the fields of a class and of its bases."""
    found: dict[str, str] = {}
    for base in reversed(item.__mro__[:-1]) if inspect.isclass(item) else ():
        if base.__module__.startswith("splitbrain"):
            body = ast.parse(textwrap.dedent(inspect.getsource(base))).body[0].body  # type: ignore[attr-defined]
            for statement, after in pairwise(body):
                match statement, after:
                    case (
                        ast.AnnAssign(target=ast.Name(id=name))
                        | ast.Assign(targets=[ast.Name(id=name)]),
                        ast.Expr(value=ast.Constant(value=str(text))),
                    ):
                        found[name] = text
    return found


def _cell(text: str) -> str:
    return " ".join(text.split()).replace("|", "\\|")
