"""Lays out the sources of a commit, or of the working tree, as the package `splitbrain`.

The checkout cannot be imported as it is, since `harness` and its siblings form one package. So the
sources are copied into a folder that goes first on `PYTHONPATH`, which child processes inherit.
The dependencies stay those of the running Python. Since the working tree is copied too, you can go
on editing its sources during a comparison.

A folder is named by the hash of its sources. Files that are the same as in the previous folder are
linked with their bytecode, so that only changed modules are compiled.
"""

import hashlib
import io
import os
import shlex
import shutil
import subprocess
import sys
import tarfile
import tempfile
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from importlib.util import cache_from_source
from pathlib import Path

KEPT_FOLDERS = 12
COMMANDS = ("splitbrain", "pytest", "python")
"""The commands that use a side's sources even if their caller sets its own `PYTHONPATH`."""


class ComparisonError(Exception):
    """The comparison cannot be made. The message says what to do."""


@dataclass(frozen=True)
class Side:
    """One of the two versions that are compared."""

    commit: str | None
    """None for the working tree."""
    folder: Path
    """It contains the package `splitbrain`, and the `COMMANDS` in `bin`."""

    @property
    def label(self) -> str:
        return self.commit or "the working tree"

    def make_environment(self) -> dict[str, str]:
        """Return the environment in which programs and their children use this side's sources."""
        command_folders = (self.folder / "bin", Path(sys.executable).parent, *os.get_exec_path())
        return {
            **os.environ,
            "PATH": os.pathsep.join(map(str, command_folders)),
            "PYTHONPATH": str(self.folder),
            "OPENBLAS_NUM_THREADS": "1",
        }


def lay_out(repository: Path, revision: str | None, parent: Path) -> Side:
    """Return the side for a revision, or for the working tree if that is None."""
    commit = None
    if revision is not None:
        output = _run_git(repository, "rev-parse", "--short=8", "--verify", f"{revision}^0")
        commit = output.decode().strip()
    sources = _read_commit(repository, commit) if commit else _read_working_tree(repository)

    digest = hashlib.sha256(sys.executable.encode())
    for name, content in sorted(sources.items()):
        digest.update(name.encode() + hashlib.sha256(content).digest())
    folder = parent / digest.hexdigest()[:16]

    parent.mkdir(parents=True, exist_ok=True)
    latest_first = sorted(parent.glob("[!.]*"), key=os.path.getmtime, reverse=True)
    if not folder.exists():
        unfinished = Path(tempfile.mkdtemp(prefix=".", dir=parent))
        unfinished.chmod(0o755)
        _write_sources(sources, unfinished, latest_first[0] if latest_first else None)
        _write_commands(unfinished / "bin", folder)
        unfinished.rename(folder)
    folder.touch()
    for unused in set(latest_first[KEPT_FOLDERS:]) - {folder}:
        shutil.rmtree(unused)
    return Side(commit, folder)


def _read_commit(repository: Path, commit: str) -> dict[str, bytes]:
    packages = _list_packages(_run_git(repository, "show", f"{commit}:pyproject.toml"))
    archive_bytes = _run_git(repository, "archive", commit, *packages)
    with tarfile.open(fileobj=io.BytesIO(archive_bytes)) as archive:
        return {
            _find_installed_path(member.name, packages): file.read()
            for member in archive
            if (file := archive.extractfile(member))
        }


def _read_working_tree(repository: Path) -> dict[str, bytes]:
    packages = _list_packages((repository / "pyproject.toml").read_bytes())
    listing = _run_git(
        repository, "ls-files", "-z", "--cached", "--others", "--exclude-standard", *packages
    )
    return {
        _find_installed_path(name, packages): (repository / name).read_bytes()
        for name in listing.decode().split("\0")
        if (repository / name).is_file()
    }


def _list_packages(pyproject: bytes) -> dict[str, str]:
    """Return the installed path of each folder of sources, such as splitbrain for harness."""
    folders = tomllib.loads(pyproject.decode())["tool"]["setuptools"]["package-dir"]
    return {folder: package.replace(".", "/") for package, folder in folders.items()}


def _find_installed_path(name: str, packages: Mapping[str, str]) -> str:
    folder = next(folder for folder in packages if name.startswith(f"{folder}/"))
    return packages[folder] + name.removeprefix(folder)


def _write_sources(sources: Mapping[str, bytes], folder: Path, previous: Path | None) -> None:
    for name, content in sources.items():
        file = folder / name
        file.parent.mkdir(parents=True, exist_ok=True)
        if previous and (previous / name).is_file() and (previous / name).read_bytes() == content:
            _link_with_bytecode(previous / name, file)
        else:
            file.write_bytes(content)
            file.chmod(0o755 if content.startswith(b"#!") else 0o644)


def _link_with_bytecode(original: Path, link: Path) -> None:
    link.hardlink_to(original)
    bytecode = Path(cache_from_source(original))
    if original.suffix == ".py" and bytecode.exists():
        bytecode_link = Path(cache_from_source(link))
        bytecode_link.parent.mkdir(exist_ok=True)
        bytecode_link.hardlink_to(bytecode)


def _write_commands(folder: Path, import_folder: Path) -> None:
    folder.mkdir()
    for name in COMMANDS:
        program = Path(sys.executable).with_name(name)
        (folder / name).write_text(
            "#!/bin/sh\n"
            f'export PYTHONPATH={shlex.quote(str(import_folder))}"${{PYTHONPATH:+:$PYTHONPATH}}"\n'
            f'exec {shlex.quote(str(program))} "$@"\n'
        )
        (folder / name).chmod(0o755)


def _run_git(repository: Path, *arguments: str) -> bytes:
    process = subprocess.run(["git", *arguments], cwd=repository, capture_output=True, check=False)
    if process.returncode:
        raise ComparisonError(f"git {' '.join(arguments)}: {process.stderr.decode().strip()}")
    return process.stdout
