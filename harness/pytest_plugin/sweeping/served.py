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
from contextlib import AbstractContextManager, suppress
from dataclasses import replace
from pathlib import Path
from typing import NoReturn

import msgspec
import pytest
from _pytest.runner import runtestprotocol

from splitbrain.engine.controller.background import repeating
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


def _noticing_hang(witness: Witness) -> AbstractContextManager[None]:
    """Return a context that raises `Timeout` if the test takes no step for too long."""
    patience_s = witness.job.patience_s
    step_count, since_s = witness.step_count, time.monotonic()

    def interrupt(*_signal: object) -> NoReturn:
        raise Timeout(f"the test hung for {patience_s:.0f} s")

    def look() -> None:
        nonlocal step_count, since_s
        if witness.step_count != step_count:
            step_count, since_s = witness.step_count, time.monotonic()
        elif time.monotonic() - since_s > patience_s:
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)
            since_s = time.monotonic()

    signal.signal(signal.SIGUSR1, interrupt)
    return repeating(look, 1, name="notice a hang")


class ServedTest:
    """The pytest plug-in. description: the value of `SERVED_TEST`."""

    _witness: Witness
    """That of the latest job."""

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
        serve(self._calls, self, forks=self._forks)

    def perform(self, job: Job | None, folder: Path) -> Testimony:
        """Perform a job. None asks for the end of the kept cluster, and the verdict of its run."""
        config = self._config
        if job is None:
            self._release()
            return self._witness.testify()
        used = self._witness.kept if hasattr(self, "_witness") else None
        witness = config.stash[WITNESS] = self._witness = Witness(job, used)
        config.option.splitbrain_store = str(folder)
        if used is None:
            self._temporary = Path(tempfile.mkdtemp(prefix="sweep-")).resolve()
            # pytest would empty the directory of the session that is sweeping.
            config._tmp_path_factory._basetemp = self._temporary  # type: ignore[attr-defined]  # noqa: SLF001
        with _noticing_hang(witness):
            if used is not None:
                used.begin_try()
            config.hook.pytest_runtest_protocol(item=self._item, nextitem=None)
            if witness.begin_second_round():
                print("\n--- the test again, on the same cluster ---", flush=True)
                config.hook.pytest_runtest_protocol(item=self._item, nextitem=None)
            if (testimony := witness.keep()) is None:
                self._release()
                testimony = witness.testify()
        return replace(testimony, has_other_id=name_in_file(self._item) != self._name)

    def _release(self) -> None:
        try:
            self._witness.release()
        except (Exception, pytest.fail.Exception) as error:  # noqa: BLE001 - the run's verdict
            traceback.print_exc()
            self._witness.note_error(error, is_late=True)

    def stop(self) -> None:
        """End the cluster without judging it, if it is still up."""
        if hasattr(self, "_temporary"):
            if self._witness.kept is not None:
                self._witness.kept.stop()
            shutil.rmtree(self._temporary, ignore_errors=True)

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
