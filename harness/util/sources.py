"""A hash of the sources that a run depends on, to detect results of other versions."""

import hashlib
from collections.abc import Iterator
from functools import cache
from pathlib import Path

SUFFIXES = frozenset({".py", ".go", ".c", ".sh"})
APART = (
    "engine/report/",
    "gate/",
    "cli/",
    "demos/",
    "manual_files/",
    "cluster/vagrant/",
    "vagrant_files/",
)
"""Directories that simulated runs do not use."""


def sources_hash(package: Path | None = None) -> str:
    """Return the hash of the current sources, as 16 hex digits."""
    root = package or Path(__file__).parents[1]
    digest = hashlib.blake2b(digest_size=8)
    for name, path in sorted(_sources(root)):
        data = path.read_bytes()
        digest.update(f"\n{name} {len(data)}\n".encode())
        digest.update(data)
    return digest.hexdigest()


@cache
def is_in_sources(text: str) -> bool:
    """Return whether the sources have a text anywhere."""
    sought = text.encode()
    return any(sought in path.read_bytes() for _, path in _sources(Path(__file__).parents[1]))


def _sources(root: Path) -> Iterator[tuple[str, Path]]:
    for path in root.rglob("*"):
        name = path.relative_to(root).as_posix()
        if path.suffix in SUFFIXES and not name.startswith(APART):
            yield name, path
