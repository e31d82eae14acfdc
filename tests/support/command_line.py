"""Run a command in this process, since starting Python takes longer than most tests."""

import contextlib
import io
import subprocess
from pathlib import Path

from splitbrain.cli.main import run_command


def run_cli(*arguments: str, cwd: Path | str = ".") -> subprocess.CompletedProcess[str]:
    """Return the output and exit code of `splitbrain ARGUMENTS`."""
    out, err = io.StringIO(), io.StringIO()
    with contextlib.chdir(cwd), contextlib.redirect_stdout(out), contextlib.redirect_stderr(err):
        code = run_command(arguments)
    return subprocess.CompletedProcess(arguments, code, out.getvalue(), err.getvalue())
