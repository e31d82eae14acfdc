"""The layout of `run --help` and `hunt --help`, which have too many options for one list."""

import re
from collections.abc import Iterable, Mapping

import click

COMMON = {
    "run": "system workload nemesis checker cluster nodes time-limit rate seed test-count replay",
    "hunt": "system for workload nemesis cluster nodes option fail-fast known workers",
}
"""For each command, the options that most people need."""

_GROUPS = {
    "System": "option release home mount attach disk bug",
    "Load and checks": "commands parameter time-limit rate concurrency operation-timeout "
    "plugin-timeout checker goal stop-on-violation",
    "Faults": "interval schedule",
    "Many runs": "require no-shrink accepted branches workers",
    "Repeating": "seed repetitions new-machine trust",
    "Debugging": "debug messages keep",
    "Results": "verbose coverage json summary store keep-valid",
    "Other options": "yes help",
}
"""The options under each title. An option that is not listed here is shown after the nearest listed
one that the command declares before it."""
_DEFAULT = re.compile(r"\[default: .*\]$")


def write_options(
    context: click.Context, formatter: click.HelpFormatter, defaults: Mapping[str, str]
) -> None:
    """List a command's options in groups, the common ones first.

    defaults: the defaults that the user has changed, by the name of the option.
    """
    rows = {}
    for option in context.command.get_params(context):
        if isinstance(option, click.Option) and (record := option.get_help_record(context)):
            name = max(option.opts, key=len).removeprefix("--")
            rows[name] = record[0], _describe_option(option, defaults.get(name))
    groups = {"Common options": COMMON[str(context.command.name)].split(), **_group_options(rows)}
    for title, names in groups.items():
        # `pop` shows each option only once, so common ones are not repeated in their groups.
        if group := [rows.pop(name) for name in names if name in rows]:
            with formatter.section(title):
                formatter.write_dl(group, col_max=22)


def _group_options(declared: Iterable[str]) -> Mapping[str, list[str]]:
    """Return the names of options by the title of their group. declared: in the command's order."""
    # A block is a listed option, followed by the unlisted ones that are declared right after it.
    blocks: dict[str, list[str]] = {name: [] for name in " ".join(_GROUPS.values()).split()}
    block = blocks["help"]  # for options that are declared before any listed one
    for name in declared:
        block = blocks.get(name, block)
        block.append(name)
    return {
        title: [name for first in listed.split() for name in blocks[first]]
        for title, listed in _GROUPS.items()
    }


def _describe_option(option: click.Option, changed_default: str | None) -> str:
    """Return an option's help with the default that applies, and without click's `[x>=0]`."""
    text = option.help or ""
    if option.show_default:
        text += f"  [default: {option.default}]"
    if changed_default is None:
        return text
    return _DEFAULT.sub(lambda _: f"[default: {changed_default}]", text)
