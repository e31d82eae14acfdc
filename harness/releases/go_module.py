"""Releases that are built from source by Go."""

import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from splitbrain.releases.architecture import architecture
from splitbrain.releases.build_tool import run_tool
from splitbrain.releases.go_toolchain import ADVICE, find_go

_MAIN = """package main

import (
	"os"

	program "{package}"
)

func main() {{ program.Main(os.Args) }}
"""


@dataclass(frozen=True, slots=True)
class GoModule:
    """The releases of a Go module."""

    program: str
    """The name of the program that is built."""
    module: str
    package: str | None = None
    """A package of the module with a function `Main` that takes the arguments, if the root of the
    module is not a program."""
    origin = "the Go module proxy"
    is_compiled = True

    def versions(self) -> Sequence[str]:
        listed = _go(("list", "-m", "-versions", self.module))
        # The first word is the module's name.
        return [version.removeprefix("v") for version in listed.split()[1:]]

    def size_bytes(self, version: str) -> int | None:
        return None

    def fetch(self, version: str, target: Path) -> None:
        """Build a release for the hosts, in a temporary module that depends on it."""
        processor = {"x86_64": "amd64", "aarch64": "arm64"}.get(architecture(), "")
        target_platform = {"GOOS": "linux", "GOARCH": processor}
        with tempfile.TemporaryDirectory(prefix="splitbrain-go-") as name:
            folder = Path(name)
            if self.package is not None:
                (folder / "main.go").write_text(_MAIN.format(package=self.package))
            _go(("mod", "init", f"splitbrain.invalid/{self.program}"), folder=folder)
            _go(("get", f"{self.module}@v{version}"), folder=folder)
            main = self.module if self.package is None else "."
            _go(("build", "-o", str(target / "bin" / self.program), main), target_platform, folder)


def _go(
    arguments: Sequence[str],
    environment: Mapping[str, str] | None = None,
    folder: Path = Path("/"),
) -> str:
    variables = {
        "GOFLAGS": "-mod=mod",
        "GO111MODULE": "on",
        "CGO_ENABLED": "0",
        **(environment or {}),
    }
    argv = (str(find_go()), *arguments)
    return run_tool(argv, missing=ADVICE, environment=variables, folder=folder)
