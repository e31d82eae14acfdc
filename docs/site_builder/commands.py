"""The sections on all commands and their options, generated from the click commands."""

import os
import re
from collections.abc import Iterator, Sequence

import click

from splitbrain.cli.main import TASKS, commands
from splitbrain.cli.manual import find_page, folder
from splitbrain.cli.settings import PlanFlag
from splitbrain.core.run import LIMITS

DEFAULT = re.compile(r"\s*\[default: (.*)\]$")


def sections() -> str:
    """Return the sections in Markdown."""
    names = [name for task in TASKS.values() for name in task]
    found = [it for name in names for it in _leaves(commands.commands[name], f"splitbrain {name}")]
    first_in: dict[str, str] = {}
    return "\n".join(_section(name, item, first_in) for name, item in found)


def _leaves(command: click.Command, name: str) -> Iterator[tuple[str, click.Command]]:
    """Yield each command with its full name, and groups before their commands."""
    yield name, command
    if isinstance(command, click.Group):
        for part, item in command.commands.items():
            yield from _leaves(item, f"{name} {part}")


def _section(name: str, command: click.Command, first_in: dict[str, str]) -> str:
    """Return a command's section. first_in: for each row so far, the command that has it."""
    context = click.Context(command, info_name=name)
    usage = " ".join([name, *command.collect_usage_pieces(context)])
    text = "\n\n".join(" ".join(part.split()) for part in (command.help or "").split("\n\n"))
    lines = [f"## {name}", ""]
    if usage != f"{name} [OPTIONS]":
        lines += [f"`{usage}`", ""]
    lines.append(_cell(text))
    by_command: dict[str, list[click.Option]] = {}
    for item in command.params:
        if isinstance(item, click.Option):
            by_command.setdefault(first_in.setdefault(_row(item), name), []).append(item)
    if own := by_command.pop(name, None):
        lines += ["", "| option | default | meaning |", "|---|---|---|", *map(_row, own)]
    for other, options in by_command.items():
        flags = ", ".join(f"`{flag}`" for item in options for flag in item.opts)
        lines += ["", f"As for [`{other}`](#{_anchor(other)}): {flags}."]
    return _lines(*lines)


def _row(option: click.Option) -> str:
    text = option.help or ""
    found = DEFAULT.search(text)
    default = found[1] if found else ""
    if option.show_default and not option.is_flag:
        default = f"{option.default}"
    if option.required:
        default = "required"
    names = ", ".join(f"`{name}`" for name in [*option.opts, *option.secondary_opts])
    usage = f"{names} {_value(option)}".strip()
    return f"| {usage} | {_cell(default)} | {_cell(DEFAULT.sub('', text))} |"


def _value(option: click.Option) -> str:
    """Return what an option takes, with its bounds; nothing for a flag."""
    kind = option.type
    if option.is_flag:
        return ""
    if isinstance(kind, click.Choice):
        return ", ".join(f"`{item}`" for item in kind.choices)
    shown = f"`{option.metavar or _kind(kind)}`"
    return " ".join([shown, *_bounds(option)]).replace("|", "\\|")


def _kind(kind: click.ParamType) -> str:
    if isinstance(kind, click.Path):
        return "PATH"
    return "NAME" if isinstance(kind, click.types.StringParamType) else "NUMBER"


def _bounds(option: click.Option) -> Sequence[str]:
    kind = option.type
    if isinstance(kind, (click.IntRange, click.FloatRange)):
        least, most = kind.min, kind.max
    elif isinstance(option, PlanFlag) and option.field in LIMITS:
        least, most = LIMITS[option.field]
    else:
        return []
    if most is None:
        return [] if least is None else [f"from {least:g}"]
    return [f"{_plain(least)} to {_plain(most)}"]


def _plain(number: float) -> str:
    return str(int(number)) if number == int(number) else str(number)


def _cell(text: str) -> str:
    """Return a text for Markdown: links to pages of the manual are links here."""
    text = text.replace("|", "\\|")
    return re.sub(r"`splitbrain manual ([\w/-]+)`", _link, text)


def _link(cited: re.Match[str]) -> str:
    path = os.path.relpath(find_page(cited[1]), folder() / "reference")
    return f"[{cited[1].rpartition('/')[2]}]({path})"


def _anchor(name: str) -> str:
    return name.replace(" ", "-")


def _lines(*lines: str) -> str:
    return "".join(f"{line}\n" for line in lines)
