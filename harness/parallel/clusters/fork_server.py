"""Lets the processes of clusters share one import of splitbrain.

Importing what a run needs takes a second or two of processor time, and a hunt starts up to five
processes for each processor. The fork server of `multiprocessing` imports it once (`preloaded.py`),
and forks a process for each cluster.

A program has only one fork server, whose children inherit what the program had when the server
started. A program that has changed since, for example its environment variables between two tests,
therefore starts new interpreters instead.
"""

import os
from contextlib import suppress
from dataclasses import dataclass
from functools import cache
from multiprocessing import forkserver
from pathlib import Path

from splitbrain.parallel.calls.local_executor import StartMethod
from splitbrain.util.linux import IS_LINUX, identify_outputs_and_namespaces
from splitbrain.util.process_tuning import hiding_working_directory
from splitbrain.util.signals import interrupts_blocked


@dataclass(frozen=True, slots=True)
class _Inheritance:
    """What a new process inherits from the thread that starts it."""

    parent_pid: int
    environment: dict[str, str]
    outputs_and_namespaces: dict[str, Path]


def choose_start_method() -> StartMethod:
    """Return how to start the process of a cluster. The first call starts the fork server."""
    # On macOS, a fork is unsafe once some of the system's libraries are loaded.
    if not IS_LINUX:
        return "spawn"

    # The server cannot start if TMPDIR is too long for the path of a socket, for example.
    with suppress(OSError):
        if _start_server_once() == _read_inheritance():
            return "forkserver"
    return "spawn"


@cache
def _start_server_once() -> _Inheritance | None:
    """Start the fork server, and return what it inherited; None if the user's code started it."""
    # `multiprocessing` has no public way to ask this.
    if getattr(forkserver._forkserver, "_forkserver_pid", None) is not None:  # noqa: SLF001
        return None

    inheritance = _read_inheritance()
    forkserver.set_forkserver_preload([f"{__package__}.preloaded"])
    with hiding_working_directory(), interrupts_blocked():
        forkserver.ensure_running()
    return inheritance


def _read_inheritance() -> _Inheritance:
    return _Inheritance(os.getpid(), dict(os.environ), identify_outputs_and_namespaces())
