"""Runs a session of pytest on the file `test_it.py` of a folder, with the simulator."""

import io
import os
import subprocess
import sys
import warnings
from contextlib import redirect_stderr, redirect_stdout
from pathlib import Path

import pytest

_OPTIONS = ("-v", "--disable-plugin-autoload", "-p", "splitbrain.pytest_plugin", "--cluster=sim")
_NESTED = (
    *("--import-mode=importlib", "--assert=plain", "--capture=sys"),
    *("-pno:faulthandler", "-pno:unraisableexception"),  # the outer session has them
)
_COLUMNS = "200"
_SUPPORT = Path(__file__).parents[1] / "support"


def run_here(folder: Path, source: str, *options: str) -> str:
    """Return the output of a session in this process, which has already imported splitbrain."""
    (folder / "test_it.py").write_text(source)
    output = io.StringIO()
    with (
        pytest.MonkeyPatch.context() as patch,
        warnings.catch_warnings(),
        redirect_stdout(output),
        redirect_stderr(output),
    ):
        patch.chdir(folder)
        patch.setenv("COLUMNS", _COLUMNS)
        patch.delenv("PYTEST_ADDOPTS", raising=False)
        patch.delitem(sys.modules, "test_it", raising=False)
        warnings.resetwarnings()
        try:
            pytest.main([*_OPTIONS, *_NESTED, *options])
        finally:
            sys.modules.pop("test_it", None)
    return output.getvalue()


def run_apart(folder: Path, source: str, *options: str) -> str:
    """Return the output of a session in a process of its own."""
    (folder / "test_it.py").write_text(source)
    done = subprocess.run(
        [sys.executable, "-m", "pytest", *_OPTIONS, *options],
        cwd=folder,
        env={**os.environ, "COLUMNS": _COLUMNS, "PYTHONPATH": str(_SUPPORT)},
        capture_output=True,
        text=True,
        check=False,
    )
    return done.stdout + done.stderr
