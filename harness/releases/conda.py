"""Releases from conda-forge, with all libraries that they need.

The library py-rattler resolves and installs the packages, so conda itself is not needed.
"""

import asyncio
import os
import re
from collections.abc import Coroutine, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any

from splitbrain.core.errors import SetupError
from splitbrain.releases.architecture import architecture, is_native

if TYPE_CHECKING:
    from rattler import RepoDataRecord

CHANNEL = "conda-forge"
_SETTINGS = (
    *("~/.condarc", "~/.conda/.condarc", "~/.conda/condarc", "~/.config/conda/.condarc"),
    *("~/.config/conda/condarc", "/etc/conda/.condarc", "/etc/conda/condarc"),
)
"""The files in which conda looks for settings; the first one that has a setting decides."""
_ALIAS = re.compile(r"""^channel_alias:[ \t]*["']?([^\s"'#]+)""", re.MULTILINE)
_DEBIAN_12 = {"__unix": "0", "__linux": "6.1", "__glibc": "2.36"}
"""The kernel and C library that are assumed for hosts of another platform, where they cannot be
detected. conda calls such properties of a host "virtual packages"."""


@dataclass(frozen=True, slots=True)
class CondaPackage:
    """The releases of one package of conda-forge."""

    program: str
    origin = CHANNEL
    is_compiled = True

    def versions(self) -> Sequence[str]:
        rattler = _rattler()
        gateway = rattler.Gateway()
        records_by_platform = _run_request(
            gateway.query([_channel()], _platforms(), [self.program], recursive=False)
        )
        versions = {str(record.version) for records in records_by_platform for record in records}
        return sorted(versions, key=rattler.Version)

    def size_bytes(self, version: str) -> int | None:
        return sum(record.size or 0 for record in self._records(version))

    def fetch(self, version: str, target: Path) -> None:
        records = self._records(version)
        platform = _platforms()[0]
        _run_request(_rattler().install(records, target, platform=platform, show_progress=False))

    def _records(self, version: str) -> Sequence[RepoDataRecord]:
        """Return the package and everything that it depends on."""
        rattler = _rattler()
        wanted = f"{self.program} =={version}"
        hosts = {"platforms": _platforms(), "virtual_packages": _virtual_packages()}
        records: Sequence[RepoDataRecord] = _run_request(
            rattler.solve([_channel()], [wanted], **hosts)
        )
        return records


def _channel() -> str:
    """Return conda-forge's name, or its URL at the mirror that conda is told to use."""
    alias = os.environ.get("CONDA_CHANNEL_ALIAS")
    for name in (os.environ.get("CONDARC", ""), *_SETTINGS):
        with suppress(OSError):
            match = _ALIAS.search(Path(name).expanduser().read_text("utf-8", errors="replace"))
            if match and not alias:
                alias = os.path.expandvars(match[1])
    return f"{alias.rstrip('/')}/{CHANNEL}" if alias else CHANNEL


def _platforms() -> Sequence[Any]:
    rattler = _rattler()
    # conda names the platforms linux-64 and linux-aarch64.
    return [
        rattler.Subdir(f"linux-{architecture().removeprefix('x86_')}"),
        rattler.Subdir("noarch"),
    ]


def _virtual_packages() -> Sequence[Any]:
    """Return what the hosts provide: the kernel and the C library."""
    rattler = _rattler()
    if is_native():
        return [*rattler.VirtualPackage.detect()]
    build = rattler.BuildString("0")
    return [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), build)
        for name, version in _DEBIAN_12.items()
    ]


def _rattler() -> Any:  # noqa: ANN401 - an optional package, which may be missing
    try:
        import rattler  # noqa: PLC0415 - large, and rarely needed
    except ModuleNotFoundError as error:
        message = f"releases from {CHANNEL} need the Python package py-rattler"
        raise SetupError(message, advice="pip install 'splitbrain[releases]'") from error
    return rattler


def _run_request[T](request: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine of rattler to its end. Raises: SetupError for any failure."""

    async def perform() -> T:
        return await request

    try:
        return asyncio.run(perform())
    except Exception as error:
        lines = str(error).strip().splitlines() or [type(error).__name__]
        message = f"{CHANNEL}: {lines[0]}"
        advice = "check the network, set CONDA_CHANNEL_ALIAS to a mirror, or use --home"
        raise SetupError(message, advice=advice) from error
