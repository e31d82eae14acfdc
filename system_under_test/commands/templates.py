"""Finds test templates: directories of executables whose names say when each of them runs.

The layout is that of Antithesis. Each executable is a *command*, and the prefix of its name, as in
`parallel_driver_write`, is its *kind*. Commands outside any template belong to all templates.
"""

import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from splitbrain.core.errors import UsageError
from splitbrain.core.host import Container

IN_CONTAINERS = "/opt/antithesis/test/v1"
LOAD = ("parallel_driver", "serial_driver", "singleton_driver", "anytime")
"""The kinds of command that run during faults."""
KINDS = ("first", *LOAD, "finally", "eventually")


@dataclass(frozen=True, slots=True)
class Command:
    """An executable. template: empty if it is directly in the user's directory."""

    kind: str
    template: str
    path: Path
    container: str | None = None

    @property
    def name(self) -> str:
        """The command's name in the history."""
        name = f"{self.template}/{self.path.name}" if self.template else self.path.name
        return name if self.container is None else f"{self.container}:{name}"


def find_commands(directory: str | None, containers: Mapping[str, Container]) -> Sequence[Command]:
    """Return the commands in containers, and those of a directory that no container has too.

    Raises: UsageError for one that is not executable.
    """
    in_containers = [
        replace(command, path=Path("/", command.path.relative_to(container.root)), container=name)
        for name, container in containers.items()
        for command in _commands_in(container.root / IN_CONTAINERS.lstrip("/"))
    ]
    taken = {command.path.name for command in in_containers}
    in_directory = _commands_in(Path(directory)) if directory else ()
    return [
        *in_containers,
        *(command for command in in_directory if command.path.name not in taken),
    ]


def _commands_in(directory: Path) -> Iterator[Command]:
    for path in sorted((*directory.glob("*"), *directory.glob("[!._]*/*"))):
        template = "" if path.parent == directory else path.parent.name
        kind = next((kind for kind in KINDS if path.name.startswith(f"{kind}_")), None)
        if kind is None or path.is_dir() or template.startswith("helper_"):
            continue
        if not (os.access(path, os.X_OK) or path.is_symlink()):
            raise UsageError(f"{path} is not executable", advice="run `chmod +x` on it")
        yield Command(kind, template, path)


def templates_of(commands: Sequence[Command], where: str) -> Mapping[str, Sequence[Command]]:
    """Return the commands of each template. Raises: UsageError if one has nothing to run."""
    names = sorted({command.template for command in commands} - {""}) or [""]
    templates = {
        name: [command for command in commands if command.template in (name, "")] for name in names
    }
    for name, template_commands in templates.items():
        if not any(command.kind in LOAD for command in template_commands):
            message = f"{f'the template {name}' if name else where} has no command to run"
            raise UsageError(message, advice=f"its name begins with {'_ or '.join(LOAD)}_")
    return templates
