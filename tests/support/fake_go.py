"""Programs that pose as a release of Go."""

from pathlib import Path


def fake_go(folder: Path, release: str, otherwise: str = "exit 1") -> Path:
    """Write a `go` that tells its release. otherwise: the shell code for all other commands."""
    folder.mkdir(parents=True, exist_ok=True)
    program = folder / "go"
    version = f"echo go version {release} linux/amd64"
    program.write_text(f'#!/bin/sh\nif [ "$1" = version ]; then {version}; else {otherwise}; fi\n')
    program.chmod(0o755)
    return program
