"""The process of one cluster: its namespaces, and what it shares with its parent.

It imports little, since only a process with one thread can enter a user namespace.
"""

import ctypes
import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

from splitbrain.cluster.embedded.user_namespace import enter_as_root
from splitbrain.parallel.clusters.received_files import show_files
from splitbrain.util.process_tuning import tune_process

LINE_BYTES = 400


class StopRequest(NamedTuple):
    """Why a run is to stop; see `runs/deadline.py`. If neither field is set, the time is up."""

    is_cancelled: bool = False
    is_interrupted: bool = False


class Shared(ctypes.Structure):
    """Shared memory: the parent asks the run to stop, and the run says how far it is.

    The parent writes `stops`, and the fields of its `StopRequest`. The run writes `had_load` once
    it has reached its main phase, its progress in `line`, and in `setup_work` any slow preparation
    that it is busy with.
    """

    _fields_ = (
        ("stops", ctypes.c_bool),
        ("is_cancelled", ctypes.c_bool),
        ("is_interrupted", ctypes.c_bool),
        ("had_load", ctypes.c_bool),
        ("line", ctypes.c_char * LINE_BYTES),
        ("setup_work", ctypes.c_char * LINE_BYTES),
    )


@dataclass(slots=True)
class _ProcessState:
    """The state of this worker process, which `working` sets and `call.py` uses."""

    shared: Shared = field(default_factory=Shared)
    folder: Path | None = None
    """The directory with the user's files; None if the command runs on this machine."""
    obstacle: str | None = None
    """Why this process can perform no run."""
    kept: ExitStack = field(default_factory=ExitStack)
    """Removes the hosts that a run has left for the next one."""


OWN = _ProcessState()


@contextmanager
def working(shared: Shared, is_private: bool, folder: Path | None) -> Iterator[None]:
    """Set this process up for runs. is_private: whether they need a private network."""
    # Leave the terminal's session, so that Ctrl-C reaches only the parent.
    os.setsid()

    # The parent started us with these signals blocked, which daemons would inherit. Ignoring a
    # signal while it is unblocked discards any that is pending.
    for number in (signal.SIGINT, signal.SIGHUP):
        handler = signal.signal(number, signal.SIG_IGN)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {number})
        signal.signal(number, handler)

    tune_process()
    OWN.shared = shared
    OWN.folder = folder

    # Creating a network and mounting the user's files both need root, at least of a namespace.
    if is_private or (folder and os.geteuid()):
        enter_as_root()
    try:
        if folder is not None:
            show_files(folder)
    except OSError as error:
        OWN.obstacle = f"it needs root or a user namespace, see `splitbrain doctor`: {error}"
    with OWN.kept:
        yield
