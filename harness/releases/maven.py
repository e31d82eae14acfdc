"""Releases of Java programs from Maven Central, with all libraries that they need."""

import re
from collections.abc import Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path

import platformdirs

from splitbrain.core.errors import SetupError
from splitbrain.releases.build_tool import run_tool

_VERSION = re.compile(r"<version>([^<]+)</version>")
_OPTIONS = ("--batch-mode", "--quiet", "--strict-checksums", "--update-snapshots")
"""By default Maven accepts damaged files, and for a day repeats old lists and failures."""
_PLUGIN = "org.apache.maven.plugins:maven-dependency-plugin:3.11.0"
"""Without the full name and version, Maven reports any failed download as an unknown plug-in."""


@dataclass(frozen=True, slots=True)
class MavenProject:
    """The releases of a Java program.

    group, program: the names of its artifact.
    """

    group: str
    program: str
    pom: str
    """The file of this package that names the artifact in the version `release`, and the libraries
    that are missing in its own dependencies."""
    origin = "Maven Central"

    def versions(self) -> Sequence[str]:
        # To resolve a range, Maven downloads the list of versions, and the description of each one
        # in the range. With none in it, Maven fails as soon as it has the list.
        metadata_folder = self._repository() / self.group.replace(".", "/") / self.program
        failure = None
        try:
            self._maven(f"{_PLUGIN}:resolve", release="[999999999,)")
        except SetupError as error:
            failure = error
        lists = [
            path.read_text(encoding="utf-8")
            for path in metadata_folder.glob("maven-metadata-*.xml")
        ]
        if lists:  # one for each repository or mirror that was ever asked
            return max(map(_VERSION.findall, lists), key=len)
        raise failure or SetupError(f"{self.origin} lists no versions of {self.program}")

    def size_bytes(self, version: str) -> int | None:
        return None

    def fetch(self, version: str, target: Path) -> None:
        folder = str(target / "lib")
        scope = "runtime"
        self._maven(
            f"{_PLUGIN}:copy-dependencies",
            release=version,
            includeScope=scope,
            outputDirectory=folder,
        )

    def _maven(self, goal: str, **properties: str) -> None:
        folder = self._repository()
        folder.mkdir(parents=True, exist_ok=True)
        pom = folder / self.pom
        pom.write_bytes((resources.files(__package__) / self.pom).read_bytes())
        words = [f"-D{name}={value}" for name, value in properties.items()]
        argv = ("mvn", *_OPTIONS, f"-Dmaven.repo.local={folder}", "-f", str(pom), *words, goal)
        run_tool(argv, missing="install Maven: apt-get install maven")

    @staticmethod
    def _repository() -> Path:
        """Return the directory of what Maven downloads: its usual one may belong to a project."""
        return platformdirs.user_cache_path("splitbrain") / "maven"
