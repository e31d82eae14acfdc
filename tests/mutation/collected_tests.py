"""Runs tests against changed functions, in forks of a process that has collected the tests.

The problem: starting pytest and importing splitbrain take far longer than the test that notices a
typical mutant. The method: one process collects the tests and runs none. For each mutant it forks,
and the fork gives the changed function its new code. That is too late for code which has already
run on import; `mutant_runs.py` starts anew for such mutants.
"""

import gc
import os
import pickle
import signal
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from itertools import pairwise
from multiprocessing.connection import Connection, Pipe
from pathlib import Path
from types import CodeType, FunctionType

import pytest
from covering_tests import COLLECTION, CoveringTests, LineLog, find_function
from mutant_runs import FewExamples, in_child, limit_memory, replace_source, start_child

_SPARE_S = 3
"""Processor time beyond that of a test, after which a mutant is taken to loop for ever."""
_PRICE_CLASSES_S = (0.01, 0.05, 0.25)


class CollectedTests:
    """The process that has collected the tests. Each method raises EOFError if it has ended."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def measure(self) -> CoveringTests:
        """Run all tests on the unchanged sources. The process ends if one fails."""
        self._connection.send(("measure",))
        return self._connection.recv()

    def tests_pass(
        self, path: Path, line: int, source: str, tests: Sequence[tuple[str, float]]
    ) -> bool:
        """Return whether tests pass if the function at a line is as in another source of its file.

        tests: what `arrange` returns.
        """
        self._connection.send(("tests_pass", path, line, source, tests))
        return self._connection.recv()


@contextmanager
def collect(sources: Sequence[Path], arguments: Sequence[str]) -> Iterator[CollectedTests]:
    """Start pytest with these arguments. Raises: SystemExit with its output if it ends early."""
    ours, theirs = Pipe()
    with tempfile.TemporaryDirectory(prefix="mutant-") as folder:
        output = Path(folder, "output")

        def serve() -> int:
            ours.close()
            for stream in (1, 2):
                os.dup2(os.open(output, os.O_WRONLY | os.O_CREAT | os.O_APPEND), stream)
            plugins = [FewExamples(), _Server(theirs, sources, Path(folder))]
            code = pytest.main([*arguments, f"--basetemp={folder}/tests"], plugins=plugins)
            sys.stdout.flush()
            return code

        child = start_child(serve)
        theirs.close()
        try:
            yield CollectedTests(ours)
        except EOFError, ConnectionError:
            sys.exit(f"{output.read_text()}\nmutate: the tests must pass on the unchanged code")
        finally:
            ours.close()
            os.waitpid(child, 0)


def arrange(tests: Mapping[str, float], covering: CoveringTests) -> list[tuple[str, float]]:
    """Return tests with their limits of processor time, the cheap ones first.

    Those of one file and about one price stay together, since they may share a costly fixture.
    Any of them may have to set it up, so the file's slowest test decides the limit.
    """
    slowest_s: dict[str, float] = defaultdict(float)
    for name, cost_s in covering.cost_s.items():
        slowest_s[_file(name)] = max(slowest_s[_file(name)], cost_s)

    def rank(name: str) -> tuple[int, str, float]:
        return sum(tests[name] > it for it in _PRICE_CLASSES_S), _file(name), tests[name]

    return [(name, _SPARE_S + 3 * slowest_s[_file(name)]) for name in sorted(tests, key=rank)]


def _file(test: str) -> str:
    return test.partition("::")[0]


class _Server:
    """A plug-in of pytest that answers `CollectedTests` in place of running the tests."""

    def __init__(self, connection: Connection, sources: Sequence[Path], folder: Path) -> None:
        self._connection = connection
        self._result = folder / "covering"
        self._items: dict[str, pytest.Item] = {}
        self._functions: dict[str, list[FunctionType]] = defaultdict(list)
        self._has_failed = False
        self._log = LineLog(sources)
        self._log.begin(COLLECTION)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        self._log.pause()
        if session.testsfailed or not session.items:
            return True
        self._items = {item.nodeid: item for item in session.items}
        gc.unfreeze()  # the collector does not list frozen objects
        for function in (it for it in gc.get_objects() if type(it) is FunctionType):
            self._functions[function.__code__.co_name].append(function)
        gc.freeze()
        while True:
            try:
                method, *arguments = self._connection.recv()
            except EOFError:
                return True
            if (answer := getattr(self, f"_{method}")(*arguments)) is None:
                return True
            self._connection.send(answer)

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        if report.failed:
            self._has_failed = True
            print(report.nodeid, report.longreprtext, flush=True)

    def _measure(self) -> CoveringTests | None:
        def run() -> int:
            cost_s = {}
            for item, following in pairwise([*self._items.values(), None]):
                self._log.begin(item.nodeid)
                began_s = time.process_time()
                item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
                cost_s[item.nodeid] = time.process_time() - began_s
            self._log.pause()
            self._result.write_bytes(pickle.dumps(CoveringTests(self._log.by_line, cost_s)))
            return self._has_failed

        return None if in_child(run) else pickle.loads(self._result.read_bytes())

    def _tests_pass(
        self, path: Path, line: int, source: str, tests: Sequence[tuple[str, float]]
    ) -> bool:
        def run() -> int:
            limit_memory()
            replace_source(path, source)  # for a module that only a test imports
            self._replace_function(path, line, source)
            items = [self._items[name] for name, _ in tests]
            for (item, following), (_, limit_s) in zip(
                pairwise([*items, None]), tests, strict=True
            ):
                signal.setitimer(signal.ITIMER_PROF, limit_s)
                item.ihook.pytest_runtest_protocol(item=item, nextitem=following)
                if self._has_failed:
                    break
            return self._has_failed

        return in_child(run) == 0

    def _replace_function(self, path: Path, line: int, source: str) -> None:
        node = find_function(path.read_text(), line)
        first_line = min(it.lineno for it in (node, *node.decorator_list))
        for function in self._functions[node.name]:
            old = function.__code__
            if (
                old.co_firstlineno == first_line
                and Path(old.co_filename).resolve() == path.resolve()
            ):
                module = compile(source, old.co_filename, "exec", dont_inherit=True)
                function.__code__ = next(
                    code
                    for code in _nested_code(module)
                    if (code.co_qualname, code.co_firstlineno) == (old.co_qualname, first_line)
                )


def _nested_code(code: CodeType) -> Iterator[CodeType]:
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield constant
            yield from _nested_code(constant)
