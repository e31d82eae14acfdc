"""Runs tests against a changed module, without writing that module anywhere.

Each run is a forked process, which inherits pytest and the libraries, but imports splitbrain anew.
Its importer reads the changed text instead of the file. So a mutant cannot be left in the checkout,
however the process ends, and it does not matter that the installed package consists of links.
"""

import os
import resource
import signal
import sys
import tempfile
from collections.abc import Callable, Mapping, Sequence
from importlib.machinery import SourceFileLoader
from itertools import groupby
from pathlib import Path
from types import CodeType

import pytest
from hypothesis import Phase, settings
from hypothesis.internal.conjecture import providers

OPTIONS = (
    *("-q", "--tb=short", "--assert=plain", "--disable-plugin-autoload", "-p", "no:cacheprovider"),
    *("-p", "timeout", "-p", "hypothesispytest", "-m", "not embedded and not slow"),
)
_MEMORY_BYTES = 4 << 30
_SPARE_S = 10
"""Processor time beyond that of the tests, after which a mutant is taken to loop for ever."""
_CRASHED = 70


def start_child(act: Callable[[], int]) -> int:
    """Return the id of a forked process that calls a function, and exits with its result."""
    sys.stdout.flush()
    if (child := os.fork()) == 0:
        code = _CRASHED
        try:
            code = int(act())
        finally:
            os._exit(code)
    return child


def in_child(act: Callable[[], int]) -> int:
    """Return the exit code of a forked process that calls a function; negative for a signal."""
    child = start_child(act)
    try:
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    except KeyboardInterrupt:
        os.kill(child, signal.SIGKILL)
        raise


def tests_pass(path: Path, source: str, tests: Mapping[str, float], *options: str) -> bool:
    """Return whether tests pass if a file has another source. They stop at the first failure.

    tests: the processor time of each, by its node id. options: for pytest.
    """

    def run(folder: str) -> int:
        limit_s = _SPARE_S + int(3 * sum(tests.values()))
        resource.setrlimit(resource.RLIMIT_CPU, (limit_s, limit_s))
        limit_memory()
        for stream in (1, 2):
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream)
        replace_source(path, source)
        for file, names in _by_file(tests):
            arguments = [*options, "-x", f"--basetemp={folder}/tests", file]
            if code := pytest.main(arguments, plugins=[FewExamples(), _Selection(names)]):
                return code
        return 0

    with tempfile.TemporaryDirectory(prefix="mutant-") as folder:
        return in_child(lambda: run(folder)) == 0


def limit_memory() -> None:
    resource.setrlimit(resource.RLIMIT_AS, (_MEMORY_BYTES, _MEMORY_BYTES))


def replace_source(path: Path, source: str) -> None:
    """Make later imports of a file read another source."""
    real, original = str(path.resolve()), SourceFileLoader.get_code

    def get_code(loader: SourceFileLoader, name: str) -> CodeType | None:
        if os.path.realpath(loader.path) == real:
            return compile(source, loader.path, "exec", dont_inherit=True)
        return original(loader, name)

    SourceFileLoader.get_code = get_code


def _by_file(tests: Mapping[str, float]) -> list[tuple[str, list[str]]]:
    """Return the tests of each file, the quickest first, and first the files that have most."""
    files = groupby(sorted(tests), key=lambda name: name.partition("::")[0])
    grouped = [(file, sorted(names, key=tests.__getitem__)) for file, names in files]
    return sorted(grouped, key=lambda item: -len(item[1]))


class FewExamples:
    """A plug-in of pytest that stops Hypothesis at a failure, and gives it the same examples."""

    def pytest_addoption(self, parser: pytest.Parser) -> None:
        parser.addoption("--examples", type=int, help="in place of EXAMPLES of scaling.py")

    def pytest_sessionstart(self, session: pytest.Session) -> None:
        # Hypothesis would parse all our sources for each mutant, to use their constants.
        providers.is_local_module_file = lambda _path: False
        examples = session.config.getoption("--examples") or settings.default.max_examples
        phases = (Phase.explicit, Phase.generate)
        settings.register_profile(
            "mutants",
            settings.default,
            max_examples=examples,
            phases=phases,
            derandomize=True,
            database=None,
        )
        settings.load_profile("mutants")


class _Selection:
    """A plug-in of pytest that runs the given tests, in their order."""

    def __init__(self, names: Sequence[str]) -> None:
        self._names = names

    @pytest.hookimpl(trylast=True)
    def pytest_collection_modifyitems(self, items: list[pytest.Item]) -> None:
        named = {item.nodeid: item for item in items}
        items[:] = [named[name] for name in self._names if name in named]

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:  # that is no failed test
            session.exitstatus = pytest.ExitCode.OK
