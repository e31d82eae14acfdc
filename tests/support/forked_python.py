"""Runs `python -m pytest` or `python -m splitbrain` in a fork of a process that has imported both.

A new interpreter spends longer on its imports than most sessions spend on their tests. The fork is
a process of its own, with its own folder, variables, streams, process group and exit code. A test
that is about what is imported, or when, must use `subprocess` instead.
"""

import atexit
import importlib
import json
import os
import runpy
import socket
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from functools import cache
from pathlib import Path

from splitbrain.parallel import forking
from splitbrain.util.linux import IS_LINUX

PLUGIN = "splitbrain.pytest_plugin"
MODULES_OF_SESSIONS = (
    "pdb",
    "pytest",
    PLUGIN,
    "splitbrain.checkers.every_run.availability",
    "splitbrain.checkers.every_run.recovery",
    "splitbrain.checkers.registers.linearizability.anomaly",
    "splitbrain.cli.from_python",
    "splitbrain.cluster.sim.simulator",
    "splitbrain.engine.report.terminal.brief",
    "splitbrain.engine.report.terminal.suite_table",
    "splitbrain.pytest_plugin.failure",
    "splitbrain.pytest_plugin.shared_clusters",
    "splitbrain.pytest_plugin.steps.block",
    "splitbrain.pytest_plugin.suite_entries",
    "splitbrain.pytest_plugin.suite_report",
    "splitbrain.system_under_test.reference.node.raft.protocol",
)


def run_pytest_in(
    folder: Path, *options: str, typed: str = "", **variables: str
) -> subprocess.CompletedProcess[str]:
    """Run a session that has our plug-in, and only those others that `options` name."""
    words = ("pytest", "--disable-plugin-autoload", "-p", PLUGIN, *options)
    return run_module(*words, cwd=folder, variables=variables, typed=typed)


def run_module(
    *words: str, cwd: Path, variables: Mapping[str, str] | None = None, typed: str = ""
) -> subprocess.CompletedProcess[str]:
    """Return the output and exit code of `python -m WORDS`. variables: added to the environment."""
    command = (sys.executable, "-m", *words)
    environment = {**os.environ, **(variables or {})}
    if not IS_LINUX:  # on macOS, a fork is unsafe once some of the system's libraries are loaded
        return subprocess.run(
            command,
            cwd=cwd,
            env=environment,
            input=typed,
            capture_output=True,
            text=True,
            start_new_session=True,
        )

    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        (folder / "call").write_text(json.dumps([words, str(cwd.absolute()), environment]))
        (folder / "stdin").write_text(typed)
        child = _start_server().send(folder)
        assert child is not None, "the server has ended; see its standard error"
        try:
            child.wait()
        finally:
            child.stop(is_urgent=lambda: True)
        assert isinstance(child.status, int), "the server's keeper has died"
        out, err = ((folder / stream).read_text() for stream in ("stdout", "stderr"))
    return subprocess.CompletedProcess(command, child.status, out, err)


@cache
def _start_server() -> forking.ForkServer:
    command = (sys.executable, "-P", __file__)
    server = forking.ForkServer(
        lambda calls: subprocess.Popen(command, stdin=calls, stdout=subprocess.DEVNULL)
    )
    atexit.register(server.close)
    return server


def _serve() -> Path:
    """Import, and then fork for each call. Return only in each child, with its call's folder."""
    from splitbrain.parallel.clusters import preloaded

    preloaded.preload((*preloaded.MODULES, *preloaded.MODULES_OF_TESTS, *MODULES_OF_SESSIONS))
    # Otherwise pytest warns that it is too late to rewrite the plug-in's assertions.
    sys.modules[PLUGIN].__doc__ = "PYTEST_DONT_REWRITE"

    with socket.socket(fileno=os.dup(0)) as calls:
        folder, line, _ = forking.fork_keepers(calls)
    if (status := forking.fork_child(line)) is not None:
        forking.end_keeper(line, status)
    os.close(line)
    return folder


def _perform_call(folder: Path) -> None:
    """Become what `python -m` would have been, and run the module."""
    os.setsid()
    for number, (stream, mode) in enumerate([("stdin", "r"), ("stdout", "a"), ("stderr", "a")]):
        with (folder / stream).open(mode) as file:
            os.dup2(file.fileno(), number)

    words, cwd, environment = json.loads((folder / "call").read_text())
    os.environ.clear()
    os.environ.update(environment)
    os.chdir(cwd)
    sys.path[:0] = [cwd, *filter(None, environment.get("PYTHONPATH", "").split(os.pathsep))]
    sys.argv, sys.orig_argv = [*words], [sys.executable, "-m", *words]
    importlib.invalidate_caches()
    tempfile.tempdir = None
    runpy.run_module(words[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    _perform_call(_serve())
