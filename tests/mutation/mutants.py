"""Draws mutants at random from all that Cosmic Ray can make of some files."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from cosmic_ray import plugins
from cosmic_ray.ast import ast_nodes, get_ast
from cosmic_ray.mutating import mutate_code
from cosmic_ray.operators.operator import Operator
from equivalents import Change
from normal_form import find_mask_names, normalize

_PUNCTUATION = frozenset("()[]{},.:=")
_DECLARING = ("checkers", "harness")
"""The folders that declare the fields and functions which the mutated code uses."""


@dataclass(frozen=True)
class Mutant:
    """The source of a file with one small mistake. kind: the sort of mistake."""

    path: Path
    line: int
    kind: str
    source: str

    @property
    def change(self) -> Change:
        return Change.between(self.path, self.line, self.source)

    def __str__(self) -> str:
        _, function, old, new = self.change
        return f"{self.path}:{self.line} {function}\n    - {old}\n    + {new}"


def drawn(paths: Sequence[Path], seed: int) -> Iterator[Mutant]:
    """Yield mutants in random order, except those that do not compile or keep the normal form."""
    classes = map(plugins.get_operator, sorted(plugins.operator_names()))
    operators = [operator() for operator in classes if not operator.arguments()]
    places = [(path, *place) for path in paths for place in _places(path, operators)]
    random.Random(seed).shuffle(places)
    sources = (path for folder in _DECLARING for path in Path(folder).rglob("*.py"))
    mask_names = find_mask_names(map(Path.read_text, sources))
    unchanged: dict[Path, str | None] = {}
    for path, operator, occurrence, line in places:
        original = path.read_text()
        source = mutate_code(original, operator, occurrence)
        if path not in unchanged:
            unchanged[path] = normalize(original, mask_names)
        if source is not None and normalize(source, mask_names) not in (None, unchanged[path]):
            yield Mutant(path, line, _kind(operator), source)


def _kind(operator: Operator) -> str:
    return type(operator).__name__.partition("_")[0]


def _places(path: Path, operators: Sequence[Operator]) -> Iterator[tuple[Operator, int, int]]:
    """Yield each possible mutation: its operator, its number among that one's, and its line."""
    tree = get_ast(path.read_text())
    nodes = [node for node in ast_nodes(tree) if node.type not in ("name", "string", "newline")]
    nodes = [node for node in nodes if getattr(node, "value", None) not in _PUNCTUATION]
    # Nine in ten operators are of these kinds, and each would visit every node.
    by_kind = {
        "ReplaceBinaryOperator": [node for node in nodes if node.type == "operator"],
        "ReplaceComparisonOperator": [node for node in nodes if node.type == "comparison"],
    }
    for operator in operators:
        suitable = by_kind.get(_kind(operator), nodes)
        starts = (start for node in suitable for start, _ in operator.mutation_positions(node))
        for occurrence, (line, _) in enumerate(starts):
            yield operator, occurrence, line
