"""Finds out which tests run which lines, so that a mutant meets only tests that can notice it."""

import ast
import os
import sys
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cache
from pathlib import Path
from types import CodeType

COLLECTION = ""
"""In place of a test: what runs while pytest imports the tests."""
_HOOKS = ("sys.setprofile(", "sys.addaudithook(")


class LineLog:
    """Notes the lines of some files that run in this process, each once for each test."""

    def __init__(self, sources: Sequence[Path]) -> None:
        self.by_line: dict[Path, dict[int, list[str]]] = {it: defaultdict(list) for it in sources}
        self._by_real = {str(path.resolve()): lines for path, lines in self.by_line.items()}
        self._by_name: dict[str, dict[int, list[str]] | None] = {}
        self._test = COLLECTION
        self._tool = sys.monitoring.COVERAGE_ID
        sys.monitoring.use_tool_id(self._tool, "mutate")
        sys.monitoring.register_callback(self._tool, sys.monitoring.events.LINE, self._note)

    def begin(self, test: str) -> None:
        self._test = test
        sys.monitoring.set_events(self._tool, sys.monitoring.events.LINE)
        sys.monitoring.restart_events()

    def pause(self) -> None:
        sys.monitoring.set_events(self._tool, sys.monitoring.events.NO_EVENTS)

    def _note(self, code: CodeType, line: int) -> object:
        name = code.co_filename
        if name not in self._by_name:
            self._by_name[name] = self._by_real.get(os.path.realpath(name))
        if (lines := self._by_name[name]) is not None:
            lines[line].append(self._test)
        return sys.monitoring.DISABLE


@dataclass(frozen=True)
class CoveringTests:
    """by_line: the tests that run each line of each file. cost_s: the processor time of each."""

    by_line: dict[Path, dict[int, list[str]]]
    cost_s: dict[str, float]

    def of(self, path: Path, line: int) -> dict[str, float]:
        """Return the tests that run the statement at a line, each with its processor time.

        A line that runs on import, such as a constant, concerns every test that uses its file.
        So does one that no test seems to run in a file with hooks, which Python does not trace.
        """
        source = path.read_text()
        names = self._running(path, *_statement_lines(source, line))
        if self.runs_on_import(path, line) or (not names and any(it in source for it in _HOOKS)):
            names = self._running(path, 1, sys.maxsize)
        return {name: self.cost_s[name] for name in names - {COLLECTION}}

    def runs_on_import(self, path: Path, line: int) -> bool:
        """Return whether a line is outside all functions, or in one that collection has called."""
        function = find_function(path.read_text(), line)
        if function is None or line < function.body[0].lineno:
            return True
        return COLLECTION in self._running(path, function.body[0].lineno, function.end_lineno)

    def _running(self, path: Path, first: int, last: int) -> set[str]:
        lines = self.by_line[path].items()
        return {name for number, names in lines if first <= number <= last for name in names}


def find_function(source: str, line: int) -> ast.FunctionDef | ast.AsyncFunctionDef | None:
    """Return the outermost function that has a line."""
    kinds = (ast.FunctionDef, ast.AsyncFunctionDef)
    return next((node for node in _statements(source, line) if isinstance(node, kinds)), None)


def _statement_lines(source: str, line: int) -> tuple[int, int]:
    around = _statements(source, line)
    return (around[-1].lineno, around[-1].end_lineno) if around else (line, line)


def _statements(source: str, line: int) -> list[ast.stmt]:
    """Return the statements that have a line, the outermost first."""
    statements = (node for node in _parse(source) if isinstance(node, ast.stmt))
    return [node for node in statements if node.lineno <= line <= node.end_lineno]


@cache
def _parse(source: str) -> list[ast.AST]:
    return list(ast.walk(ast.parse(source)))
