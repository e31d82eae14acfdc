"""The Porcupine helper: a small Go program, compiled on first use and kept in a cache.

Porcupine is a linearizability checker written in Go. The helper's sources are in this package,
and its path in the cache contains their hash, so that changed sources are compiled again.
"""

import contextlib
import functools
import hashlib
import importlib.resources
import logging
import os
import subprocess
import sys
import tempfile
from collections.abc import Mapping
from pathlib import Path

from splitbrain.core.errors import CheckerError, SetupError
from splitbrain.releases.go_toolchain import find_go

VARIABLE = "SPLITBRAIN_PORCUPINE"
"""Environment variable with the path of a helper that is already compiled."""

ADVICE = 'run `splitbrain doctor --fix`, or `pip install "splitbrain[go]"`'

_SUFFIXES = (".go", ".mod", ".sum")
_BUILD = ("build", "-trimpath", "-buildvcs=false", "-o")
_BUILD_TIMEOUT_S = 300.0

_failed_builds: dict[Path, str] = {}
"""The error of each failed build, by the path of the program. A failed build is not retried in this
process, because without a network each attempt may take minutes."""


def ensure_helper() -> Path:
    """Return the path of the helper; compile it if necessary (about 10 seconds, once).

    Raises: CheckerError, in one line that says how to fix it.
    """
    override = os.environ.get(VARIABLE)
    if override:
        return _require_executable(Path(override))
    sources = _read_sources()
    program = _get_cached_path(sources)
    if not program.is_file():
        _compile(sources, program)
    return program


def helper_status() -> str | None:
    """Return None if the helper is ready or a recent Go can compile it; else how to fix it."""
    try:
        override = os.environ.get(VARIABLE)
        if override:
            _require_executable(Path(override))
        elif not _get_cached_path(_read_sources()).is_file():
            _find_go()
    except CheckerError as error:
        return str(error)
    return None


def _require_executable(program: Path) -> Path:
    if not (program.is_file() and os.access(program, os.X_OK)):
        message = f"{VARIABLE} is {program}, which is not an executable file"
        raise CheckerError(message, advice=f"unset {VARIABLE} to use the built-in helper")
    return program


@functools.cache
def _read_sources() -> Mapping[str, bytes]:
    folder = importlib.resources.files("splitbrain.checkers.registers") / "porcupine"
    return {
        file.name: file.read_bytes()
        for file in sorted(folder.iterdir(), key=lambda entry: entry.name)
        if file.name.endswith(_SUFFIXES)
    }


def _get_cached_path(sources: Mapping[str, bytes]) -> Path:
    digest = hashlib.sha256()
    for name, content in sources.items():
        digest.update(f"{name} {len(content)}\n".encode())
        digest.update(content)
    return _cache() / "porcupine" / digest.hexdigest()[:32] / "porcupine"


def _cache() -> Path:
    import platformdirs  # noqa: PLC0415 - slow to import

    return Path(platformdirs.user_cache_dir("splitbrain"))


def _find_go() -> Path:
    try:
        return find_go()
    except SetupError as error:
        raise CheckerError(f"the Porcupine helper is not compiled, and {error}") from error


def _compile(sources: Mapping[str, bytes], program: Path) -> None:
    if program in _failed_builds:
        raise CheckerError(_failed_builds[program], advice=ADVICE)

    go = _find_go()
    _report_progress("compiling the Porcupine helper; this happens once, and may take a minute")
    try:
        program.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(prefix="build-", dir=program.parent) as folder:
            work = Path(folder)
            for name, content in sources.items():
                (work / name).write_bytes(content)

            # Build under a unique name and rename it: no process may run an incomplete program.
            new_program = work / "porcupine.new"
            problem = _run([str(go), *_BUILD, str(new_program), "."], work, _BUILD_TIMEOUT_S)
            if problem is not None:
                message = f"{go} cannot compile the Porcupine helper: {problem}"
                _failed_builds[program] = message
                raise CheckerError(message, advice=ADVICE)
            new_program.replace(program)
    except OSError as error:
        message = f"the Porcupine helper cannot be put into {program.parent}: {error.strerror}"
        raise CheckerError(message) from error


def _report_progress(line: str) -> None:
    """Show a line among the progress of a run, or else on standard error."""
    progress = logging.getLogger("splitbrain.progress")
    if progress.handlers:
        progress.info(line)
    else:
        with contextlib.suppress(OSError):
            sys.stderr.write(f"splitbrain: {line}\n")


def _run(argv: list[str], folder: Path, timeout_s: float) -> str | None:
    """Run a Go command; return None, or the line that says why it failed."""
    try:
        process = subprocess.run(
            argv,
            cwd=folder,
            env=_environment(),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=timeout_s,
            check=False,
        )
    except subprocess.TimeoutExpired:
        return f"not done within {timeout_s:.0f} s"
    except OSError as error:
        return str(error.strerror)

    if process.returncode == 0:
        return None
    lines = process.stderr.decode(errors="replace").strip().splitlines()
    return lines[-1][:300] if lines else f"exit status {process.returncode}"


def _environment() -> Mapping[str, str]:
    """Return the user's own Go settings, with those that a reproducible build needs."""
    environment = dict(os.environ) | {"CGO_ENABLED": "0", "GOWORK": "off"}
    # Go keeps its caches under HOME by default, so without HOME it needs other directories.
    if not environment.get("HOME"):
        environment.setdefault("GOCACHE", str(_cache() / "go-build"))
        environment.setdefault("GOPATH", str(_cache() / "go"))
    return environment
