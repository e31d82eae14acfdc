"""Makes a request of the keyword arguments with which Python code calls `run` or `hunt`.

Each keyword is an option of the command, whose type checks the value exactly like a typed one.
Environment variables do not apply: they must not change what a test runs. `project_settings.py`
decides which entries of the settings file do.
"""

import json
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

import click
import msgspec

from splitbrain.cli.main import usage_line
from splitbrain.cli.settings import PlanFlag
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import Schedule
from splitbrain.core.names import did_you_mean
from splitbrain.core.objectives import Objectives
from splitbrain.util.untrusted_files import named

_PLUGIN_FLAGS = ("--system", "--workload", "--nemesis", "--checker", "--cluster")


def options_by_name(command: click.Command) -> dict[str, click.Option]:
    """Return the options of a command by every keyword that Python code may use for them.

    For example, `--rate` is both `rate`, after its flag, and `rate_hz`, after its field in `Plan`.
    """
    options: dict[str, click.Option] = {}
    for option in command.params:
        assert isinstance(option, click.Option)
        name = str(option.name)
        flag = option.opts[0].removeprefix("--").replace("-", "_")
        if name not in ("as_json", "verbose"):  # they only change what the command prints
            field = option.field if isinstance(option, PlanFlag) else name
            options |= dict.fromkeys((flag, name, field), option)
    return options | {"nemeses": options["nemesis"]}


def check_keywords(
    command: click.Command, keywords: Mapping[str, object], name_of: Callable[[object], str]
) -> tuple[dict[str, Any], dict[str, object]]:
    """Return the values of all options by name, and of those that are given by flag.

    name_of: returns the name by which a plan refers to a plug-in's class or instance.
    Raises: UsageError for an unknown keyword, and for a value that its option refuses.
    """
    options = options_by_name(command)
    items: dict[click.Parameter, list[object]] = {}
    for name, value in keywords.items():
        if name not in options:
            advice = did_you_mean(name, options)
            raise UsageError(f"{command.name}() has no argument {name!r}; {advice}")
        if value is None or value is False:
            continue
        if options[name].is_flag != (value is True):
            wanted = "True or False" if options[name].is_flag else "a value"
            raise UsageError(f"{command.name}() takes {wanted} for {name}=, not {value!r}")
        items.setdefault(options[name], []).extend(_list_items(options[name], value, name_of))

    values = {str(option.name): _check(option, items.get(option)) for option in command.params}
    given = [option for option in command.params if items.get(option)]
    return values, {option.opts[0]: values[str(option.name)] for option in given}


def _list_items(
    option: click.Option, value: object, name_of: Callable[[object], str]
) -> list[object]:
    """Return what an option's type is to check: one item for each time that it would be typed."""
    flag = option.opts[0]
    is_plugin = flag in _PLUGIN_FLAGS and not isinstance(value, int | float)
    as_text = name_of if is_plugin else str
    match value:
        case Schedule() if flag == "--schedule":
            return [value]
        case Objectives():
            return _list_items(option, msgspec.to_builtins(value), name_of)
        case Mapping() if is_plugin:  # aims nemeses at roles, as in `{MyNemesis: "db"}`
            texts = [as_text(key) + (f"@{role}" if role else "") for key, role in value.items()]
        case Mapping():
            texts = [f"{key}={json.dumps(item, default=str)}" for key, item in value.items()]
        case list() | tuple() | set() | frozenset():
            texts = [*map(as_text, value)]
        case _:
            texts = [as_text(value)]
    # An empty list means no faults, whereas omitting the keyword means the default ones.
    return [*texts] if texts or flag != "--nemesis" else ["none"]


def _check(option: click.Parameter, items: list[object] | None) -> object:
    """Return the value of an option. Unless it may be repeated, its last item counts."""
    if not items:
        value = option.to_info_dict()["default"]
    elif isinstance(items[-1], Schedule):
        with named(Path("schedule")):  # reading it back checks it like a file
            return Schedule.from_value(json.loads(json.dumps(items[-1].to_value())))
    else:
        value = items if option.multiple else items[-1]
    try:
        return option.type_cast_value(click.Context(click.Command(None)), value)
    except click.ClickException as error:
        raise UsageError(usage_line(error)) from error
