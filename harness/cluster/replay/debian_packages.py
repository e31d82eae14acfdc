"""The files of installed Debian packages and of what they depend on."""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from splitbrain.cluster.programs import try_tool
from splitbrain.core.errors import SetupError

_LIMIT_S = 60.0
_FIELDS = ("Package", "Version", "Essential", "Pre-Depends", "Depends", "Provides")
_FORMAT = "\\t".join(f"${{{name}}}" for name in _FIELDS) + "\\t${db:Status-Status}\\n"
_STATUS = Path("/var/lib/dpkg/status")
_WITHOUT_FILES = ("not-installed", "config-files", "half-installed")
"""The states in which the files of a package are missing. Every other state counts as installed.
Requiring "installed" would be too strict: libc-bin leaves that state whenever apt installs a
library."""
_MERGED = ("bin", "sbin", "lib", "lib64")
"""Top-level directories that may be links into /usr. Some packages still list a file as /bin/sh
although it is stored as /usr/bin/sh."""


@dataclass(frozen=True, slots=True)
class _Package:
    version: str
    is_essential: bool
    needs: tuple[tuple[str, ...], ...]
    """The dependencies, each as a tuple of alternatives."""


def with_dependencies(names: Iterable[str]) -> Sequence[str]:
    """Return the named packages, Debian's essential ones, and all their dependencies, sorted.

    Raises: SetupError if one is not installed, or the machine does not use Debian packages.
    """
    packages, provided = _list_installed()
    pending = [*names, *(name for name, package in packages.items() if package.is_essential)]
    required: set[str] = set()
    while pending:
        name = pending.pop()
        if name not in packages:
            message = f"the Debian package {name} is not installed"
            raise SetupError(message, advice=f"apt-get install {name}")
        if name in required:
            continue
        required.add(name)
        for choices in packages[name].needs:
            # Take the first alternative that is installed, or else a package that provides one.
            chosen = next((choice for choice in choices if choice in packages), None)
            chosen = chosen or next(
                (provided[choice] for choice in choices if choice in provided), None
            )
            if chosen is not None:
                pending.append(chosen)
    return sorted(required)


def versions(names: Iterable[str]) -> Sequence[str]:
    """Return `name version` for each of these packages."""
    packages, _ = _list_installed()
    return [f"{name} {packages[name].version}" for name in names]


def files_of(names: Sequence[str]) -> Sequence[str]:
    """Return all files and directories of packages, with links such as /bin resolved to /usr."""
    paths = _output("dpkg", "-L", *names)
    return sorted(
        {_resolve_merged_usr(path) for path in paths if path.startswith("/") and path != "/."}
    )


def status_of(names: Iterable[str]) -> str:
    """Return the part of dpkg's status file about these packages."""
    wanted = {f"Package: {name}" for name in names}
    entries = _STATUS.read_text(encoding="utf-8").split("\n\n")
    return "\n\n".join(entry for entry in entries if entry.partition("\n")[0] in wanted) + "\n"


def shipped_settings() -> Mapping[str, str]:
    """Return the MD5 hash of each configuration file, as its package has it."""
    lines = _output("dpkg-query", "-W", "-f", "${Conffiles}\\n")
    return {words[0]: words[1] for words in map(str.split, lines) if len(words) > 1}


def _resolve_merged_usr(path: str) -> str:
    top = path.split("/")[1]
    return f"/usr{path}" if top in _MERGED and Path("/", top).is_symlink() else path


def _list_installed() -> tuple[dict[str, _Package], dict[str, str]]:
    """Return the installed packages by name, and the provider of each virtual package."""
    packages: dict[str, _Package] = {}
    provided: dict[str, str] = {}
    for line in _output("dpkg-query", "-W", "-f", _FORMAT):
        name, version, essential, pre_depends, depends, provides, status = line.split("\t")
        if status in _WITHOUT_FILES:
            continue
        clauses = [*pre_depends.split(","), *depends.split(",")]
        choices = tuple(tuple(map(_name, clause.split("|"))) for clause in clauses if clause)
        packages[name] = _Package(version, essential == "yes", choices)
        provided |= dict.fromkeys(map(_name, provides.split(",")), name)
    return packages, provided


def _name(text: str) -> str:
    """Return the name in a dependency such as "libc6 (>= 2.34)" or "python3:any"."""
    return re.split(r"[ (:]", text.strip(), maxsplit=1)[0]


def _output(*command: str) -> Sequence[str]:
    done = try_tool(command, limit_s=_LIMIT_S)
    if done is None or done.returncode != 0:
        message = f"{command[0]} failed: the emulated machine is made of Debian packages"
        raise SetupError(message, advice="use a Debian machine")
    return done.stdout.splitlines()
