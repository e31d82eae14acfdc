"""Defaults for the options of `run` and `hunt`, from environment variables and a file.

An option on the command line has precedence over its variable, then the file in the working
directory, then the built-in default.

A source with precedence is called stronger. An option also cancels related settings from weaker
sources: `--system` on the command line drops the file's `workload`, which was meant for another
system.
"""

import inspect
import json
import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

import click
from click.core import ParameterSource

from splitbrain.cli.grouped_help import write_options
from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.util.text_files import decoded, parsed_toml, read_settings

OWN_FILE = "splitbrain.toml"
SHARED_FILE = "pyproject.toml"
TABLE = "tool.splitbrain"
COMMANDS = ("run", "hunt")
"""The commands that the file applies to. A table with such a name applies only to that one."""
STRICT = "strict"
"""The setting that applies only to pytest, like `--splitbrain-strict`."""
_FILE_READ = "splitbrain.cli.settings"
"""The key in click's `Context.meta` for the name of the settings file."""

_WHOLE_PLANS = ("replay", "bug", "finding")
"""The options that load a complete plan. They also cancel weaker settings of the options that set
single fields of a plan, such as the time limit; see `PlanFlag`."""
_WHAT_IS_TESTED = ("system", "workload", "nemesis", "schedule", "resolved", "options", "parameters")
_OVERRULED_BY: Mapping[str, Sequence[str]] = {
    "replay": (
        *_WHAT_IS_TESTED,
        "bug",
        "cluster",
        "disk",
        "messages",
        "checkers",
        "objectives",
        "seed",
    ),
    "bug": _WHAT_IS_TESTED,
    "finding": (*_WHAT_IS_TESTED, "bug"),
    "system": ("bug", "workload", "options", "parameters"),
    "workload": ("parameters",),
    "cluster": ("disk", "messages"),
    "nemesis": ("schedule", "resolved"),
    "schedule": ("resolved", "drawing"),
    "resolved": ("schedule", "drawing"),
}
"""For each option, the other options that it determines or makes meaningless. Their values are
ignored if they come from a weaker source than that option does."""


class PlanFlag(click.Option):
    """An option that sets one field of `Plan`.

    always_applies: whether its variable or setting also changes the plan of a stored run, a planted
    bug or a finding.
    """

    def __init__(
        self,
        names: Sequence[str],
        *,
        field: str,
        always_applies: bool = False,
        **attributes: Any,  # noqa: ANN401 - click's own
    ) -> None:
        super().__init__(names, **attributes)
        self.field = field
        self.always_applies = always_applies


def plan_flags(command: click.Command) -> Mapping[str, PlanFlag]:
    """Return the options of a command that set a field of `Plan`, by the name of their argument."""
    return {str(option.name): option for option in command.params if isinstance(option, PlanFlag)}


class SettableCommand(click.Command):
    """A command whose options can be set by environment variables and in the settings file."""

    allow_extra_args = True  # `parse_args` refuses them, with advice

    def __init__(self, name: str | None, **attributes: Any) -> None:  # noqa: ANN401 - click's own
        super().__init__(name, **attributes)
        for option in _list_settable_options(self):
            option.envvar = variable_of(option)

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        """Parse the arguments; errors name the variable or file that an invalid value comes from.

        Raises: UsageError for a value of a variable or of the file, and for an argument that is not
        an option.
        """
        try:
            rest = super().parse_args(ctx, args)
        except click.BadParameter as error:
            origin = None if error.param is None else _origin(ctx, error.param)
            if origin is None:
                raise
            raise UsageError(f"{origin}: {error.format_message()}") from error
        if ctx.args and not ctx.resilient_parsing:
            message = f"unexpected argument {ctx.args[0]!r}"
            raise UsageError(message, advice=f"name the system with --system {ctx.args[0]}")
        _drop_overruled(ctx)
        return rest

    def format_help(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """Show the examples first, then the options, and last where defaults come from."""
        summary, _, details = inspect.cleandoc(self.help or "").partition("\n\n")
        self.format_usage(ctx, formatter)
        formatter.write_paragraph()
        with formatter.indentation():
            formatter.write_text(summary)
        formatter.write_paragraph()
        formatter.write_text(self.epilog or "")
        defaults, names_by_source = _read_changed_defaults(ctx)
        write_options(ctx, formatter, defaults)
        origins = [
            f"Set by {source}: {', '.join(names)}" for source, names in names_by_source.items()
        ]
        sources = (
            "Defaults: each option has a variable, such as SPLITBRAIN_TIME_LIMIT, and a setting, "
            f"such as time-limit = 60, in {OWN_FILE} or under [{TABLE}] in {SHARED_FILE}."
        )
        for line in filter(None, (details, sources, *origins)):
            formatter.write_paragraph()
            formatter.write_text(line)


def variable_of(option: click.Option) -> str:
    """Return the name of the environment variable for an option."""
    return f"SPLITBRAIN_{_setting_name(option).replace('-', '_').upper()}"


def use_file(context: click.Context, folder: Path) -> None:
    """Apply a directory's settings file to `COMMANDS`, and its `store` to every command.

    Raises: UsageError for a file that cannot be read, and for an unknown setting.
    """
    group = context.command
    assert isinstance(group, click.Group)
    file, settings = _read(folder)
    context.meta[_FILE_READ] = file
    if not settings:
        return

    options_by_command = {name: _index_options(group.commands[name]) for name in COMMANDS}
    tables = {name: section for name in COMMANDS if isinstance(section := settings.get(name), dict)}
    top_level = {name: value for name, value in settings.items() if name not in tables}

    # A setting at the top level may belong to either command, one in a table only to that command.
    all_names = [name for options in options_by_command.values() for name in options]
    require_known(file, top_level, [*all_names, STRICT])
    for command, table in tables.items():
        require_known(f"{file} [{command}]", table, options_by_command[command])

    only_store = _to_click_defaults(top_level, {"store": options_by_command["run"]["store"]})
    defaults_by_command = dict.fromkeys(group.commands, only_store)
    for command, options in options_by_command.items():
        command_settings = {**top_level, **tables.get(command, {})}
        defaults_by_command[command] = _to_click_defaults(command_settings, options)
    context.default_map = defaults_by_command


def _index_options(command: click.Command) -> dict[str, click.Option]:
    """Return the options of a command by their names in the settings file."""
    return {_setting_name(option): option for option in _list_settable_options(command)}


def settings_of(command: str, folder: Path) -> tuple[str, Mapping[str, object]]:
    """Return the settings file of a directory, and what it sets for a command."""
    file, settings = _read(folder)
    table = settings.get(command)
    return file, {**settings, **(table if isinstance(table, dict) else {})}


def read_strictness(folder: Path) -> bool | None:
    """Return whether a directory's settings make guards fail tests; None if they do not say."""
    file, settings = _read(folder)
    is_strict = settings.get(STRICT)
    if not (is_strict is None or isinstance(is_strict, bool)):
        raise UsageError(f"{file}: {STRICT} is {is_strict!r}", advice="write true or false")
    return is_strict


def find_sources(context: click.Context) -> dict[str, str]:
    """Return the flags whose values come from "the environment" or a file, each with its source."""
    return {
        option.opts[0]: "the environment" if origin == variable_of(option) else origin
        for option in _list_settable_options(context.command)
        if (origin := _origin(context, option))
    }


def require_known(file: str, settings: Iterable[str], known: Collection[str]) -> None:
    """Refuse a setting whose name is not among the known ones."""
    for name in settings:
        if name not in known:
            raise UsageError(f"{file}: there is no setting {name!r}; {did_you_mean(name, known)}")


def _to_click_defaults(
    settings: Mapping[str, object], options: Mapping[str, click.Option]
) -> dict[str, object]:
    """Return the settings that are among some options, in the form that click takes."""
    defaults: dict[str, object] = {}
    for name in settings.keys() & options.keys():
        option = options[name]
        texts = _to_arguments(settings[name])
        if isinstance(option.type, click.Path):
            # Use the path's UTF-8 bytes, since the locale's encoding may lack its characters.
            texts = tuple(os.fsdecode(text.encode()) for text in texts)
        defaults[str(option.name)] = texts if option.multiple else ",".join(texts)
    return defaults


def _read(folder: Path) -> tuple[str, Mapping[str, object]]:
    """Return a directory's settings and their file; splitbrain.toml has precedence.

    If it has only `strict`, as `splitbrain new` writes it, it hides nothing in pyproject.toml.
    """
    own = _parse_file(folder / OWN_FILE) if (folder / OWN_FILE).exists() else None
    if own is not None and own.keys() != {STRICT}:
        return OWN_FILE, own
    file, shared = _read_shared(folder)
    return (OWN_FILE, own) if own and not shared else (file, {**shared, **(own or {})})


def _read_shared(folder: Path) -> tuple[str, Mapping[str, object]]:
    table: object = _parse_file(folder / SHARED_FILE) if (folder / SHARED_FILE).exists() else {}
    for name in TABLE.split("."):
        table = table.get(name, {}) if isinstance(table, dict) else {}
    if not isinstance(table, dict):
        raise UsageError(f"{SHARED_FILE}: {TABLE} is not a table")
    return f"{SHARED_FILE} [{TABLE}]", table


def _parse_file(file: Path) -> Mapping[str, object]:
    try:
        return parsed_toml(decoded(read_settings(file)))
    except OSError as error:
        raise UsageError(f"{file.name} cannot be read: {error.strerror}") from error
    except (ValueError, RecursionError) as error:
        raise UsageError(f"{file.name} is not valid TOML: {error}") from error


def _to_arguments(value: object) -> tuple[str, ...]:
    """Return a setting as command-line arguments; a table as NAME=JSON for each entry."""
    if isinstance(value, dict):
        return tuple(f"{name}={json.dumps(item, default=str)}" for name, item in value.items())
    if isinstance(value, list):
        return tuple(map(str, value))
    return (str(value),)


def _list_settable_options(command: click.Command) -> Iterable[click.Option]:
    """Return the options that can be set; `--trust` must be given each time."""
    options = (option for option in command.params if isinstance(option, click.Option))
    return [option for option in options if option.name != "trust"]


def _setting_name(option: click.Option) -> str:
    return option.opts[0].removeprefix("--")


def _origin(context: click.Context, option: click.Parameter) -> str | None:
    """Return the variable or file that a value comes from; None if it is neither."""
    source = context.get_parameter_source(str(option.name))
    if source is ParameterSource.ENVIRONMENT and isinstance(option, click.Option):
        return variable_of(option)
    return str(context.meta[_FILE_READ]) if source is ParameterSource.DEFAULT_MAP else None


def _drop_overruled(context: click.Context) -> None:
    """Reset the settings that are cancelled by an option from a stronger source.

    For example, a planted bug has its own schedule, so `--bug` on the command line cancels a
    `schedule` in the settings file.
    """
    for name in _OVERRULED_BY:
        if not context.params.get(name):
            continue
        for dependent in _list_dependent_options(context.command, name):
            if _is_set_more_weakly(context, dependent, than=name):
                _unset(context, dependent)


def _list_dependent_options(command: click.Command, name: str) -> list[str]:
    """Return the options that this one determines or makes meaningless."""
    dependents = list(_OVERRULED_BY[name])
    if name in _WHOLE_PLANS:
        flags = plan_flags(command)
        dependents += [flag_name for flag_name, flag in flags.items() if not flag.always_applies]
    return dependents


def _is_set_more_weakly(context: click.Context, name: str, *, than: str) -> bool:
    """Return whether an option is set, but by a weaker source than another option."""
    source = context.get_parameter_source(name)
    other_source = context.get_parameter_source(than)
    if source is None or source is ParameterSource.DEFAULT or other_source is None:
        return False

    # Click numbers the sources from strong to weak.
    return source > other_source


def _unset(context: click.Context, name: str) -> None:
    is_repeatable = isinstance(context.params[name], tuple)
    context.params[name] = () if is_repeatable else None
    context.set_parameter_source(name, ParameterSource.DEFAULT)


def _read_changed_defaults(context: click.Context) -> tuple[dict[str, str], dict[str, list[str]]]:
    """Return what variables or the file set: each option's value, and each source's names."""
    defaults = {}
    names_by_source: dict[str, list[str]] = {}
    for option in _list_settable_options(context.command):
        name = _setting_name(option)
        value, source = option.consume_value(context, {})
        if source is ParameterSource.ENVIRONMENT:
            names_by_source.setdefault("the environment", []).append(variable_of(option))
        elif source is ParameterSource.DEFAULT_MAP:
            names_by_source.setdefault(str(context.meta[_FILE_READ]), []).append(name)
        else:
            continue
        defaults[name] = ",".join(value) if isinstance(value, tuple) else str(value)
    return defaults, names_by_source
