"""Runs the tools that download or build releases."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from splitbrain.core.errors import SetupError

LIMIT_S = 1800.0
_COLOUR = re.compile(r"\x1b\[[0-9;]*m")
_PROGRESS = re.compile(r"go: (downloading|finding|extracting|added|upgraded|found) ")


def run_tool(
    argv: Sequence[str],
    *,
    missing: str,
    environment: Mapping[str, str] | None = None,
    folder: Path = Path("/"),
) -> str:
    """Run a tool and return its standard output.

    missing: what to do if the tool is not installed. folder: where it runs; by default outside of
    any project.
    Raises: SetupError with the tool's reason if it fails.
    """
    program = Path(argv[0]).name
    name = f"go {argv[1]}" if program == "go" else program
    try:
        done = subprocess.run(
            argv,
            capture_output=True,
            text=True,
            errors="replace",
            check=False,
            timeout=LIMIT_S,
            env={**os.environ, **(environment or {})},
            cwd=folder,
        )
    except FileNotFoundError as error:
        raise SetupError(f"this release needs the program {argv[0]}", advice=missing) from error
    except subprocess.TimeoutExpired as error:
        raise SetupError(f"{name} was not done within {LIMIT_S:g} s") from error
    if done.returncode:
        reason = _reason(done.stdout, done.stderr) or f"it ended with status {done.returncode}"
        raise SetupError(f"{name} failed: {reason}")
    return done.stdout


def _reason(stdout: str, stderr: str) -> str:
    """Return why a tool failed. Maven marks that on standard output; Go ends its log with it."""
    output, log = (_lines(text) for text in (stdout, stderr))
    marked = [line.removeprefix("[ERROR] ") for line in output if line.startswith("[ERROR] ")]
    if not marked:
        return " ".join((log or output)[-3:])
    # The cause may take several lines, and ends where Maven refers to its help.
    cause, has_help, _ = " ".join(marked).partition("-> [Help")
    return " ".join(cause.split()) if has_help else marked[0]


def _lines(text: str) -> Sequence[str]:
    lines = (line.strip() for line in _COLOUR.sub("", text).splitlines())
    return [line for line in lines if line and not _PROGRESS.match(line)]
