"""Gives a test that names no system the one in its project's settings file.

Only the settings that say what is tested apply. Faults, times and the cluster are the test's own.
"""

from collections.abc import Mapping, Sequence
from pathlib import Path

import click
import msgspec

from splitbrain.cli.settings import settings_of
from splitbrain.core.errors import UsageError
from splitbrain.core.objectives import Objectives, add_objective_values

_CHOOSING = frozenset({"system", "bug", "finding", "replay"})
"""The options with which a test chooses its own system."""
_APPLIED = (
    *("system", "option", "nodes", "home", "release", "mount"),
    *("workload", "parameter", "commands", "checker", "objective"),
)
"""The settings that say what is tested."""
_REPLACES = {
    "workload": ("parameter", "commands"),
    "commands": ("parameter", "workload"),
    "home": ("release",),
    "release": ("home",),
}
"""The settings that an argument replaces, beside that of its own name."""


def with_project_system(
    command: str,
    options: Mapping[str, click.Option],
    arguments: Mapping[str, object],
    folders: Sequence[Path],
) -> Mapping[str, object]:
    """Return the arguments of a command with the project's system, unless they choose one.

    options: by the names of their arguments. folders: searched before the working directory.
    """
    # Settings are named like flags without "--", but a test may use another keyword, such as
    # `node_count` for `nodes`. Map the former to the latter.
    keywords = {options[name].opts[0][2:]: name for name in arguments if name in options}
    if _CHOOSING & keywords.keys():
        return arguments
    replaced = {other for name in keywords for other in _REPLACES.get(name, ())}
    merged = dict(arguments)
    for name, value in _settings(command, folders).items():
        if name not in _APPLIED or name in replaced:
            continue

        # The test's argument wins. If both are tables, they are merged key by key.
        argument = merged.setdefault(keywords.get(name, name), value)
        if isinstance(argument, Objectives):
            argument = msgspec.to_builtins(argument)
        if name in keywords and isinstance(argument, Mapping) and isinstance(value, Mapping):
            is_objective = name == "objective"
            merged[keywords[name]] = (
                add_objective_values(value, argument) if is_objective else {**value, **argument}
            )
    return merged


def _settings(command: str, folders: Sequence[Path]) -> Mapping[str, object]:
    """Return the first settings that name a system.

    Raises: UsageError unless they are in the working directory, where their paths begin.
    """
    for folder in (*folders, Path.cwd()):
        file, settings = settings_of(command, folder)
        if settings.keys() & {"system", "commands"}:
            if not folder.samefile(Path.cwd()):
                message = f"{folder / file} names the system, and is not in the working directory"
                raise UsageError(message, advice="run pytest there, or pass system=")
            return settings
    return {}
