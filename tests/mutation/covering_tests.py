"""Finds out which tests run which lines, so that a mutant meets only tests that can notice it."""

import ast
import json
import sys
import tempfile
import time
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from pathlib import Path

import coverage
import pytest
from mutant_runs import OPTIONS, in_child

_HOOKS = ("sys.setprofile(", "sys.addaudithook(")


@dataclass(frozen=True)
class CoveringTests:
    """by_line: the tests that run each line of each file. cost_s: the processor time of each."""

    by_line: dict[str, dict[str, list[str]]]
    cost_s: dict[str, float]

    @classmethod
    def measure(
        cls, sources: Sequence[Path], tests: Sequence[Path], *options: str
    ) -> CoveringTests:
        """Run pytest on the unchanged sources. Raises: SystemExit if one fails."""
        with tempfile.TemporaryDirectory() as folder:
            result = Path(folder, "covering.json")
            if in_child(lambda: _measure(sources, [*options, *map(str, tests)], result)):
                sys.exit("mutate: the tests must pass on the unchanged code")
            return cls(**json.loads(result.read_text()))

    def of(self, path: Path, line: int) -> dict[str, float]:
        """Return the tests that run the statement at a line, each with its processor time.

        A line outside all functions, such as a constant, concerns every test that uses its file.
        So does one that no test seems to run in a file with hooks, which Python does not trace.
        """
        source = path.read_text()
        statements = [
            node
            for node in ast.walk(ast.parse(source))
            if isinstance(node, ast.stmt) and node.lineno <= line <= node.end_lineno
        ]
        lines = self.by_line[str(path)]
        if any(isinstance(node, ast.FunctionDef) for node in statements):
            innermost = statements[-1]
            within = range(innermost.lineno, innermost.end_lineno + 1)
            traced = {number: names for number, names in lines.items() if int(number) in within}
            if traced or not any(hook in source for hook in _HOOKS):
                lines = traced
        return {name: self.cost_s[name] for names in lines.values() for name in names if name}


def _measure(sources: Sequence[Path], arguments: Sequence[str], result: Path) -> int:
    real = {str(path): str(path.resolve()) for path in sources}
    tracer = coverage.Coverage(data_file=None, config_file=False, include=[*real.values()])
    tracer.set_option("run:core", "ctrace")  # the other cores cannot tell tests apart
    cost_s = {}

    class Contexts:
        @pytest.hookimpl(wrapper=True)
        def pytest_runtest_protocol(self, item: pytest.Item) -> Generator[None, object, object]:
            tracer.switch_context(item.nodeid)
            began_s = time.process_time()
            outcome = yield
            cost_s[item.nodeid] = time.process_time() - began_s
            return outcome

    with tracer.collect():
        code = pytest.main([*OPTIONS, *arguments], plugins=[Contexts()])
    data = tracer.get_data()
    by_line = {name: data.contexts_by_lineno(file) for name, file in real.items()}
    result.write_text(json.dumps({"by_line": by_line, "cost_s": cost_s}))
    sys.stdout.flush()
    return code
