"""Compiles the agent once, into the cache, instead of on each host of each run.

A new host would spend three quarters of the agent's start on compiling it. This machine's system
Python, which embedded hosts share, does that here. Hosts get the result together with the sources.
A host's Python uses a file of bytecode only if it is of its own version, and has the hash of the
source beside it. So with any other bytecode, or with none, the agent merely starts more slowly.
"""

import contextlib
import functools
import hashlib
import json
import os
import stat
import subprocess
import sys
import tempfile
import threading
import zipfile
from collections.abc import Mapping
from pathlib import Path

import platformdirs

from splitbrain.cluster.agent_client import FOLDER, PYTHON, agent_files
from splitbrain.cluster.programs import run_tool

_COMPILE = """
import importlib.util as util, json, marshal, sys, zipfile
folder, target = sys.argv[1:]
CHECKED_HASH = (0b11).to_bytes(4, "little")  # see PEP 552
with zipfile.ZipFile(target, "w") as archive:
    for name, text in json.load(sys.stdin).items():
        source = text.encode()
        code = compile(source, folder + "/" + name, "exec", dont_inherit=True)
        header = util.MAGIC_NUMBER + CHECKED_HASH + util.source_hash(source)
        archive.writestr(util.cache_from_source(name), header + marshal.dumps(code))
"""
_COMPILE_LIMIT_S = 60.0
_KEPT = 4
"""For how many versions of the agent the cache keeps bytecode."""
_COMPILING = threading.Lock()


def agent_bytecode(version: str | None = None) -> Mapping[str, bytes]:
    """Return the agent's bytecode by its path under `FOLDER`; nothing if there is none to be had.

    version: that of the host's Python, such as "3.11", unless the host shares this machine's.
    """
    with _COMPILING:
        files = _load_or_compile()
    suffix = ".pyc" if version is None else f".cpython-{version.replace('.', '')}.pyc"
    return {name: data for name, data in files.items() if name.endswith(suffix)}


@functools.cache
def _load_or_compile() -> Mapping[str, bytes]:
    # On macOS, that Python may be a stub which opens a dialogue. An emulated machine, where
    # compiling is slow, has the bytecode in its image.
    if sys.platform != "linux" or os.path.isdir(f"{FOLDER}/agent/__pycache__"):  # noqa: PTH112
        return {}
    sources = json.dumps({name: data.decode() for name, data in agent_files().items()})
    with contextlib.suppress(OSError, subprocess.SubprocessError, zipfile.BadZipFile):
        python = Path(PYTHON).stat()
        inputs = f"{python.st_size} {python.st_mtime_ns} {FOLDER} {_COMPILE} {sources}"
        folder = platformdirs.user_cache_path("splitbrain") / "agent_bytecode"
        folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        if _is_private(folder.lstat()):
            file = folder / f"{hashlib.sha256(inputs.encode()).hexdigest()[:32]}.zip"
            with contextlib.suppress(OSError, EOFError, zipfile.BadZipFile):
                return _read(file)
            _compile(sources, file)
            return _read(file)
    return {}


def _is_private(about: os.stat_result) -> bool:
    """Return whether no other user can write to a file or folder. Hosts run its code as root."""
    return about.st_uid == os.geteuid() and not about.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def _read(file: Path) -> Mapping[str, bytes]:
    """Return the files of an archive. Raises: BadZipFile if it is damaged, OSError."""
    with file.open("rb") as stream:
        # The open file is checked too, since whoever owns a parent could replace the folder.
        if not _is_private(os.fstat(stream.fileno())):
            raise PermissionError(file)
        with zipfile.ZipFile(stream) as archive:
            return {name: archive.read(name) for name in archive.namelist()}


def _compile(sources: str, file: Path) -> None:
    """Write the archive atomically, and remove the oldest ones."""
    descriptor, fresh = tempfile.mkstemp(dir=file.parent, prefix="making-")
    os.close(descriptor)
    try:
        argv = (PYTHON, "-ISc", _COMPILE, FOLDER, fresh)
        run_tool(argv, stdin=sources, limit_s=_COMPILE_LIMIT_S).check_returncode()
        Path(fresh).replace(file)
    finally:
        Path(fresh).unlink(missing_ok=True)
    with contextlib.suppress(OSError):  # another process is removing them
        for old in sorted(file.parent.glob("*.zip"), key=os.path.getmtime)[:-_KEPT]:
            old.unlink()
