"""Reads the versions of databases, for their rules about upgrades."""

import re
import subprocess

_VERSION = re.compile(r"(\d+)\.(\d+)(?:\.(\d+))?")
_ANSWER_LIMIT_S = 10.0


def parse_version(text: str) -> tuple[int, int, int]:
    """Return the major, minor and patch number of a version; zeros if the text has none."""
    match = _VERSION.search(text)
    major, minor, patch = match.groups("0") if match else "000"
    return int(major), int(minor), int(patch)


def parse_series(text: str) -> tuple[int, int]:
    """Return the major and minor number of a version, which its patch releases share."""
    return parse_version(text)[:2]


def find_version(text: str) -> str | None:
    """Return the first version in a text, such as the name of a file."""
    match = _VERSION.search(text)
    return match[0] if match else None


def ask_version(program: str) -> str | None:
    """Return the version that a program of this machine prints. Raises: if it cannot be run."""
    answer = subprocess.run(
        [program, "--version"], capture_output=True, text=True, timeout=_ANSWER_LIMIT_S, check=True
    )
    return find_version(answer.stdout.replace(program, ""))  # its path may contain a version too
