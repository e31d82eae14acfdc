"""Applies a project's settings file to the runs and hunts of its tests.

The file is written for the commands, and mostly for one system. A test may start another system,
or inject its own faults, and then many settings would be wrong for it. So each setting has a
`Scope`, which says which tests get it. An argument of the test always wins.
"""

from collections.abc import Collection, Mapping, Sequence
from enum import Enum, auto
from pathlib import Path

import click
import msgspec

from splitbrain.cli.settings import COMMANDS, STRICT, require_known, settings_of
from splitbrain.core.errors import UsageError
from splitbrain.core.objectives import Objectives, add_objective_values


class Scope(Enum):
    """Which tests a setting applies to."""

    EVERY_TEST = auto()
    SYSTEM = auto()
    """It says what is tested: for tests that leave the choice of the system to the file."""
    LOAD = auto()
    """For all tests, except those that replace the file's system, or load a whole plan."""
    RANDOM_FAULTS = auto()
    """Like `LOAD`, but not if the test has steps or a schedule, which decide the faults."""
    SESSION = auto()
    """pytest has an option of its own for it. Tests must not, for example, inject faults into the
    hosts that the file names without being asked to."""
    COMMAND = auto()
    """Only for the commands: it repeats a run, makes several, waits, or writes a report."""


SETTINGS: Mapping[Scope, tuple[str, ...]] = {
    Scope.EVERY_TEST: ("plugin-timeout", "keep-data"),
    Scope.SYSTEM: (
        *("system", "option", "nodes", "home", "release", "mount"),
        *("workload", "parameter", "commands", "checker", "objective"),
    ),
    Scope.LOAD: ("rate", "concurrency", "operation-timeout", "integer-values", "disk", "messages"),
    Scope.RANDOM_FAULTS: (
        *("nemesis", "interval", "drawing", "time-limit", "client-processes", "goal", "accepted"),
    ),
    Scope.SESSION: ("cluster", "attach", "store", "seed", "debug"),
    Scope.COMMAND: (
        *("bug", "finding", "replay", "new-machine", "schedule", "resolved", "upgrade-to"),
        *("test-count", "repetitions", "require", "stop-on-violation", "workers", "dask"),
        *("for", "branches", "known", "fail-fast", "no-shrink", "keep-valid"),
        *("keep", "keep-for", "yes", "summary", "junit", "verbose", "coverage", "json"),
    ),
}
"""Every setting is in exactly one scope."""
_SCOPE_BY_SETTING = {name: scope for scope, names in SETTINGS.items() for name in names}

_WHOLE_PLANS = frozenset({"bug", "finding", "replay"})
_CHOOSING = _WHOLE_PLANS | {"system"}
"""The options with which a test chooses its own system."""
_OWN_FAULTS = frozenset({"schedule", "resolved", "upgrade-to"})
"""The options with which a test says what happens in its run."""
_OF_CLUSTER = ("disk", "messages")
"""The settings that are meant only for the cluster of the file."""
_REPLACES = {
    "workload": ("parameter", "commands"),
    "commands": ("parameter", "workload"),
    "home": ("release",),
    "release": ("home",),
}
"""The settings that an argument replaces, beside that of its own name."""


def with_project_settings(
    command: str,
    options: Mapping[str, click.Option],
    arguments: Mapping[str, object],
    folders: Sequence[Path],
    *,
    has_steps: bool = False,
) -> Mapping[str, object]:
    """Return the arguments of a command with those of the project's settings that apply to them.

    options: by the names of their arguments. folders: searched before the working directory.
    Raises: UsageError for an unknown setting, and if the file's system is needed but the file is
    not in the working directory, where its paths begin.
    """
    # Settings are named like flags without "--", but a test may use another keyword, such as
    # `node_count` for `nodes`. Map the former to the latter.
    keywords = {options[name].opts[0][2:]: name for name in arguments if name in options}
    folder, file, settings = _find_settings(command, folders)
    require_known(file, settings, [*_SCOPE_BY_SETTING, *COMMANDS, STRICT])
    scopes = _choose_scopes(keywords, settings, has_steps=has_steps)
    if Scope.SYSTEM in scopes and not folder.samefile(Path.cwd()):
        message = f"{folder / file} names the system, and is not in the working directory"
        raise UsageError(message, advice="run pytest there, or pass system=")

    replaced = {other for name in keywords for other in _REPLACES.get(name, ())}
    if arguments.get("cluster") != settings.get("cluster", "embedded"):
        replaced.update(_OF_CLUSTER)
    merged = dict(arguments)
    for name, setting in settings.items():
        keyword = name.replace("-", "_")
        # A setting at the top of the file may be an option of the other command only.
        if _SCOPE_BY_SETTING.get(name) not in scopes or name in replaced or keyword not in options:
            continue
        value = folder / str(setting) if name == "accepted" else setting

        # The test's argument wins. If both are tables, they are merged key by key.
        argument = merged.setdefault(keywords.get(name, keyword), value)
        if isinstance(argument, Objectives):
            argument = msgspec.to_builtins(argument)
        if name in keywords and isinstance(argument, Mapping) and isinstance(value, Mapping):
            is_objective = name == "objective"
            merged[keywords[name]] = (
                add_objective_values(value, argument) if is_objective else {**value, **argument}
            )
    return merged


def _choose_scopes(
    given: Collection[str], settings: Mapping[str, object], *, has_steps: bool
) -> set[Scope]:
    """Return which settings apply to a call that has the `given` options."""
    scopes = {Scope.EVERY_TEST}
    has_own_system = not _CHOOSING.isdisjoint(given)
    if not _WHOLE_PLANS.isdisjoint(given) or (has_own_system and _names_system(settings)):
        return scopes
    scopes.add(Scope.LOAD)
    if _names_system(settings):
        scopes.add(Scope.SYSTEM)
    if not has_steps and _OWN_FAULTS.isdisjoint(given):
        scopes.add(Scope.RANDOM_FAULTS)
    return scopes


def _names_system(settings: Mapping[str, object]) -> bool:
    return bool(settings.keys() & {"system", "commands"})


def _find_settings(command: str, folders: Sequence[Path]) -> tuple[Path, str, Mapping[str, object]]:
    """Return the first settings that name a system, or else any; with their folder and file."""
    found = [(folder, *settings_of(command, folder)) for folder in (*folders, Path.cwd())]
    return max(found, key=lambda it: (_names_system(it[2]), bool(it[2].keys() - {STRICT})))
