"""Makes a pytest session run one test for a sweep, as often as asked, and report nothing."""

import ast
import linecache
import os
import shutil
import signal
import socket
import tempfile
import threading
import time
import traceback
from collections.abc import Generator
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import msgspec
import pytest
from _pytest.runner import runtestprotocol

from splitbrain.pytest_plugin.page_notes import list_own_frames
from splitbrain.pytest_plugin.runner import WITNESS
from splitbrain.pytest_plugin.sweeping.witness import Witness
from splitbrain.search.sweep.job import Job, Testimony
from splitbrain.search.sweep.server import serve

__tracebackhide__ = True


class Timeout(BaseException):
    """The test hangs. A retry loop must not catch this."""


def name_in_file(item: pytest.Item) -> str:
    """Return a test's id without its file. pytest's own id depends on the session's options."""
    classes = [node.name for node in item.listchain() if isinstance(node, pytest.Class)]
    return "::".join([*classes, item.name])


def name_function(item: pytest.Item) -> str:
    """Return a test's id without its file and parameters, which all its cases share."""
    return name_in_file(item).partition("[")[0]


def name_by_position(item: pytest.Item) -> str:
    """Return a name for a case whose id may change, as with a random parameter."""
    indices = item.callspec.indices if hasattr(item, "callspec") else {}
    return f"{name_function(item)} {sorted(indices.items())}"


def _read_statement(file: str, line: int) -> str:
    """Return the statement at a line, in a form that neither comments nor formatting change."""
    with suppress(SyntaxError, ValueError):  # no source, or no statement
        nodes = ast.walk(ast.parse("".join(linecache.getlines(file))))
        around = (it for it in nodes if isinstance(it, ast.stmt) and it.lineno <= line)
        innermost = max(
            (it for it in around if line <= (it.end_lineno or 0)),
            key=lambda it: (it.lineno, it.col_offset),
        )
        return ast.unparse(innermost).partition("\n")[0]
    return ""


class ServedTest:
    """The pytest plug-in. description: the value of `SERVED_TEST`."""

    def __init__(self, config: pytest.Config, description: str) -> None:
        self._config = config
        self._path, self._name, self._position, self._forks = msgspec.json.decode(description)
        self._calls = socket.socket(fileno=os.dup(0))
        self._calls.settimeout(None)
        with Path(os.devnull).open("rb") as nothing:
            os.dup2(nothing.fileno(), 0)
        config.option.usepdb = config.option.trace = config.option.splitbrain_debug = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_collection(self) -> None:
        """Import only the file of the test."""
        self._config.args = [self._path]
        self._config.option.pyargs = False

    def pytest_itemcollected(self, item: pytest.Item) -> None:
        """Find the test, whatever is deselected later."""
        is_stand_in = name_by_position(item) == self._position and not hasattr(self, "_item")
        if is_stand_in or name_in_file(item) == self._name:
            self._item = item

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> NoReturn:
        """Take jobs. The session never ends as usual, and so writes none of its files."""
        if not hasattr(self, "_item"):
            print(f"{self._name} was not collected again", flush=True)
            os._exit(1)
        serve(self._calls, self._perform, forks=self._forks)

    def _perform(self, job: Job, folder: Path) -> Testimony:
        config = self._config
        witness = self._witness = Witness(job)
        config.stash[WITNESS] = witness
        config.option.splitbrain_store = str(folder)
        temporary = Path(tempfile.mkdtemp(prefix="sweep-")).resolve()
        # pytest would empty the directory of the session that is sweeping.
        config._tmp_path_factory._basetemp = temporary  # type: ignore[attr-defined]  # noqa: SLF001
        self._watch_for_hang(job.patience_s)
        try:
            config.hook.pytest_runtest_protocol(item=self._item, nextitem=None)
            if witness.begin_second_round():
                print("\n--- the test again, on the same cluster ---", flush=True)
                config.hook.pytest_runtest_protocol(item=self._item, nextitem=None)
            try:
                witness.release()
            except (Exception, pytest.fail.Exception) as error:  # noqa: BLE001 - the run's verdict
                traceback.print_exc()
                witness.note_error(error, is_late=True)
            return replace(witness.testify(), has_other_id=name_in_file(self._item) != self._name)
        finally:
            witness.stop()
            shutil.rmtree(temporary, ignore_errors=True)

    def _watch_for_hang(self, patience_s: float) -> None:
        def interrupt(*_signal: object) -> NoReturn:
            raise Timeout(f"the test hung for {patience_s:.0f} s")

        def watch() -> None:
            step_count, since_s = 0, time.monotonic()
            while True:
                time.sleep(1)
                if self._witness.step_count != step_count:
                    step_count, since_s = self._witness.step_count, time.monotonic()
                elif time.monotonic() - since_s > patience_s:
                    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
                    since_s = time.monotonic()

        signal.signal(signal.SIGUSR1, interrupt)
        threading.Thread(target=watch, name="notice a hang", daemon=True).start()

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_protocol(self, item: pytest.Item) -> bool:
        """Run the test once, even if another plug-in would retry it."""
        for report in runtestprotocol(item, log=False, nextitem=None):
            if report.longrepr is not None:
                print(report.longreprtext, flush=True)
            if report.longrepr is not None and (log := report.caplog):
                print("--- log ---", log, sep="\n", flush=True)
        return True

    @pytest.hookimpl(wrapper=True, trylast=True)
    def pytest_runtest_call(self) -> Generator[None]:
        self._witness.begin_call()
        try:
            return (yield)
        finally:
            self._witness.end_call()

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_makereport(
        self, item: pytest.Item, call: pytest.CallInfo[None]
    ) -> Generator[None, pytest.TestReport, pytest.TestReport]:
        """Pass an exception on. Only afterwards has unittest set it."""
        report = yield
        if call.excinfo is not None:
            frames = list_own_frames(item, call.excinfo.value)
            line = "".join(f"{Path(code.co_filename).name}:{at}" for code, at in frames[-1:])
            # With the callers, since the assertion may be in a helper that the test calls twice.
            statement = " > ".join(_read_statement(code.co_filename, at) for code, at in frames)
            is_late = call.when == "teardown"
            self._witness.note_error(call.excinfo.value, line, statement, is_late=is_late)
        return report
