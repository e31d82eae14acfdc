"""Keeps fetched releases in the user's cache."""

import fcntl
import logging
import shutil
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import platformdirs

from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.system import ReleaseSource
from splitbrain.releases.architecture import architecture, is_native

progress = logging.getLogger("splitbrain.progress")

COMPLETE = ".complete"
"""The file that marks a release as completely fetched. For a compiled program it contains the
processor architecture, and otherwise it is empty."""
# How many versions an error message suggests.
SHOWN = 5


def release_path(source: ReleaseSource, version: str) -> Path:
    """Return the directory of a release in the cache, whether or not it is there.

    Raises: UsageError for a path in place of a version, which would select any program.
    """
    if version == ".." or "\0" in version or Path(version).name != version:
        message = f"{version!r} is not a version"
        raise UsageError(message, advice="splitbrain list releases --system NAME shows them")
    # Programs for another platform than this machine's get a folder of their own.
    is_foreign = _is_compiled(source) and not is_native()
    name = f"{source.program}-linux-{architecture()}" if is_foreign else source.program
    return platformdirs.user_cache_path("splitbrain") / "releases" / name / version


def _is_compiled(source: ReleaseSource) -> bool:
    return getattr(source, "is_compiled", False)


def architecture_of(home: str) -> str | None:
    """Return the architecture of the release in `home`; None if it is portable or unknown."""
    try:
        return Path(home, COMPLETE).read_text(encoding="utf-8", errors="replace") or None
    except OSError:
        return None


def has_release(source: ReleaseSource, version: str) -> bool:
    """Return whether the cache has a release."""
    return (release_path(source, version) / COMPLETE).exists()


def fetched_versions(source: ReleaseSource) -> Sequence[str]:
    """Return the versions of a program that the cache has, in no certain order."""
    return [path.parent.name for path in release_path(source, "*").parent.glob(f"*/{COMPLETE}")]


def fetch_release(
    source: ReleaseSource, version: str, say: Callable[[str], None] = progress.info
) -> None:
    """Fetch a release into the cache, unless it is there.

    The release is fetched straight into its final directory. It could not be moved there later,
    because the installed programs contain their own path.

    say: receives one line before the download.

    Raises: UsageError for an unknown version, SetupError when it cannot be fetched.
    """
    home = release_path(source, version)
    with _locked(home):
        if not (home / COMPLETE).exists():
            _fetch(source, version, home, say)


def _fetch(source: ReleaseSource, version: str, home: Path, say: Callable[[str], None]) -> None:
    available = source.versions()
    if version not in available:
        message = f"{source.origin} has no {source.program} {version}"
        others = ", ".join(_suggest_versions(version, available)) or f"none for {architecture()}"
        raise UsageError(message, advice=f"there are {others}")

    size = source.size_bytes(version)
    size_text = "" if size is None else f", {size / 1e6:.0f} MB"
    say(f"fetching {source.program} {version} from {source.origin}{size_text}, into {home}")
    shutil.rmtree(home, ignore_errors=True)  # what an interrupted attempt left
    try:
        home.mkdir(parents=True)
        source.fetch(version, home)
        (home / COMPLETE).write_text(architecture() if _is_compiled(source) else "")
    except OSError as error:
        raise SetupError(f"cannot write {home}: {error.strerror}") from error


def _suggest_versions(version: str, available: Sequence[str]) -> Sequence[str]:
    """Return the newest versions that begin like this one: 18.x for 18.99."""
    parts = version.split(".")
    for count in range(len(parts), 0, -1):
        start = ".".join(parts[:count]) + "."
        if alike := [candidate for candidate in available if candidate.startswith(start)]:
            return alike[::-1][:SHOWN]
    return available[::-1][:SHOWN]


@contextmanager
def _locked(home: Path) -> Iterator[None]:
    """Allow only one process at a time to fetch a release."""
    try:
        home.parent.mkdir(parents=True, exist_ok=True)
        file = home.with_name(f".{home.name}.lock").open("w")
    except OSError as error:
        raise SetupError(f"cannot write {home.parent}: {error.strerror}") from error
    with file:
        fcntl.flock(file, fcntl.LOCK_EX)
        yield
