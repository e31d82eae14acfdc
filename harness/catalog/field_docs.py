"""Reads the descriptions of a class's fields, for the tables of options and parameters.

A description is either a sentence "name: meaning." in the class's docstring, or a docstring right
after the field. Python discards the latter, so it is read from the source.
"""

import ast
import inspect
import re
import textwrap
from collections.abc import Callable, Mapping, Sequence
from itertools import pairwise

from splitbrain.core.plugin import read_signature


def described(item: Callable[..., object]) -> dict[str, str]:
    """Return what the docstring of a class says about its fields."""
    parameters = read_signature(item).parameters
    meanings = _parse_field_meanings(inspect.getdoc(item) or "", parameters)
    meanings |= _read_field_docstrings(item)
    return {name: " ".join(text.split()) for name, text in meanings.items()}


def _parse_field_meanings(text: str, fields: Mapping[str, object]) -> dict[str, str]:
    """Return the meanings of fields in a docstring: `name, name: meaning.`."""
    # A label is "name: " or "name, name: " at the start of a sentence. Without any fields, "(?!)"
    # makes the pattern match nothing.
    names = "|".join(map(re.escape, fields)) or "(?!)"
    label = re.compile(rf"(?:(?<=^)|(?<=\n)|(?<=[.)] ))((?:{names})(?:,\s+(?:{names}))*):\s")
    meanings: dict[str, str] = {}
    for paragraph in text.split("\n\n"):
        # Splitting gives the text before the first label, and then labels and meanings in turn.
        _, *pairs = label.split(" ".join(paragraph.split()))
        for label_names, meaning in zip(pairs[::2], pairs[1::2], strict=True):
            meanings |= dict.fromkeys(
                re.split(r",\s+", label_names), meaning[:1].upper() + meaning[1:]
            )
    return meanings


def _read_field_docstrings(item: object) -> dict[str, str]:
    """Return the docstrings that follow the fields of a class and of its bases."""
    docstrings: dict[str, str] = {}

    # Skip `object`, and begin with the bases, so that subclasses override them.
    for base in reversed(item.__mro__[:-1]) if inspect.isclass(item) else ():
        for statement, after in pairwise(_body(base)):
            match statement, after:
                case (
                    ast.AnnAssign(target=ast.Name(id=name))
                    | ast.Assign(targets=[ast.Name(id=name)]),
                    ast.Expr(value=ast.Constant(value=str(text))),
                ):
                    docstrings[name] = text
    return docstrings


def _body(kind: type) -> Sequence[ast.stmt]:
    """Return the statements of a class; none if its source cannot be read."""
    try:
        definition = ast.parse(textwrap.dedent(inspect.getsource(kind))).body[0]
    except OSError, TypeError, SyntaxError:
        return ()
    return definition.body if isinstance(definition, ast.ClassDef) else ()
