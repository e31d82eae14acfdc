"""Lets a call run on a Dask worker as it would on the machine that sent it.

The origin of a call is the sender's versions of splitbrain and Python, and the user's plug-in
files. A worker refuses the call if its versions differ. Otherwise it writes the files into a
temporary directory, and works there.
"""

import os
import pickle
import platform
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from splitbrain.core.errors import HarnessError
from splitbrain.user_code.portable_files import Files, files_of, plugin_files, write_files
from splitbrain.util.sources import sources_hash
from splitbrain.version import __version__


@dataclass(frozen=True, slots=True)
class Installed:
    """The software on one machine.

    python: major and minor version. sources: a hash of splitbrain's sources.
    """

    version: str
    python: str
    sources: str

    def __str__(self) -> str:
        return f"splitbrain {self.version} with Python {self.python}"


def installed() -> Installed:
    """Return the versions installed here."""
    python = ".".join(platform.python_version_tuple()[:2])
    return Installed(__version__, python, sources_hash())


def difference(subject: str, other: Installed) -> str | None:
    """Return how an installation differs from the one here, in one line; None if it does not."""
    here = installed()
    if other == here:
        return None
    if str(other) == str(here):
        return f"{subject} has other sources of {other}: install the same sources there"
    return f"{subject} has {other}, and here is {here}: install the same version there"


@dataclass(frozen=True, slots=True)
class Origin:
    """The environment of calls."""

    installed: Installed
    files: Files
    """Plug-ins, by path relative to the working directory."""


def origin_of(names: Iterable[str]) -> Origin:
    """Return the environment for calls that look up these names.

    For `file.py:Name` it includes all Python files in the same directory and in the working
    directory, which the file may import.
    Raises: UsageError for a file that would have another path on a worker.
    """
    return Origin(installed(), files_of(plugin_files(names)))


def execute_in(origin: bytes, folder: str, call: bytes) -> object:
    """Execute a packed call from another machine, and return its result.

    origin: packed too, and the same for all calls of a process. folder: a directory for its files,
    and for everything that the process leaves behind.
    Raises: HarnessError if another version is installed here, and what the call raises.
    """
    # Only the first call of a process has to set up the directory.
    if not Path.cwd().samefile(folder):
        _enter(pickle.loads(origin), folder)
    function, arguments = pickle.loads(call)
    result: object = function(*arguments)
    return result


def _enter(origin: Origin, folder: str) -> None:
    why = difference("the sender", origin.installed)
    if why is not None:
        raise HarnessError(f"a worker on {os.uname().nodename} refuses: {why}")
    write_files(origin.files, Path(folder))
    os.chdir(folder)
    os.environ["TMPDIR"] = folder
    tempfile.tempdir = None  # so that the new TMPDIR is used
