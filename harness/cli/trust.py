"""Asks before a run or schedule from elsewhere makes this program run code or log in to hosts.

Commands ask as soon as they have read the file, before anything in it is looked up or fetched.

Each field of a plan is searched for text that could be a path, a host or a command. If there is any
that the user has not given on the command line too, the user must confirm it. A sealed run needs no
confirmation: its seal (`store/seal.py`) shows that this user has made or trusted it here.
"""

import hashlib
import os
import re
import shlex
import sys
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import fields
from pathlib import Path
from types import NoneType
from typing import Any, Literal, Union, get_args, get_origin, get_type_hints

import click

from splitbrain.core.builds import Build
from splitbrain.core.crash_states import RestoreImage
from splitbrain.core.errors import UsageError
from splitbrain.core.fault import Fault
from splitbrain.core.operating import PutFile, StartNodes
from splitbrain.core.run import Plan
from splitbrain.core.scenario import Inject
from splitbrain.core.script import Script
from splitbrain.core.spec_changes import describe_changes
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.store.run_directory import read_resolved, read_schedule
from splitbrain.engine.store.seal import is_sealed, is_unsealed_run, seal

_HARMLESS_TEXT = re.compile(r"[\w-]*|[\w.-]+=(on|off|\d+)|v?\d+(\.\d[\w+-]*)+", re.ASCII)
"""A name in the catalogue, a switch such as fsync=off, or a version: no path, host or command."""
_CHARACTERS_SHOWN = 500
_REVIEW = "review it, then add --trust to use it"
_ANSWERS_VARIABLE = "_SPLITBRAIN_ANSWERED"
"""The variable that keeps answers when the command is executed again, as root of a namespace."""


def _list_risky_texts(value: object) -> Iterator[str]:
    """Yield the texts anywhere in a value that do not match `_HARMLESS_TEXT`."""
    if isinstance(value, Mapping):
        yield from _list_risky_texts([*value, *value.values()])
    elif isinstance(value, (list, tuple)):
        for item in value:
            yield from _list_risky_texts(item)
    elif isinstance(value, (int, float, NoneType)):
        return
    elif not _HARMLESS_TEXT.fullmatch(str(value)):
        yield str(value)


def _list_all_texts(value: object) -> Iterable[str]:
    """Return every text of a field that is set, including those that look harmless.

    This is for fields that may hold a path, where even a plain word can name a file in the working
    directory.
    """
    return map(str, value if isinstance(value, tuple) else (value,)) if value else ()


def _list_risky_cluster_options(options: Mapping[str, object]) -> Iterator[str]:
    """Yield each option as "name=value"; of the known harmless options, only their risky texts."""
    for name, value in options.items():
        is_harmless = name in ("disk", "messages", "swarm")
        yield from _list_risky_texts(value) if is_harmless else [f"{name}={value}"]


def _list_code_in_build(build: Build | None) -> Iterator[str]:
    if build is not None:
        yield from _list_all_texts(build.home)
        yield from _list_risky_texts([build.release, build.options])


def _list_code_in_faults(faults: Iterable[Fault | Inject] | None) -> Iterator[str]:
    """Yield the files of nemeses, and the programs and options that upgrades would run."""
    for fault in faults or ():
        yield from _list_risky_texts(fault.kind)
        if fault.kind == "upgrade":
            yield from _list_all_texts(fault.params.get("home"))
            yield from _list_risky_texts(fault.params.get("options"))


def _list_code_in_script(script: Script | None) -> Iterator[str]:
    """Yield the files of nemeses that a test's steps load, and what they run or write on nodes."""
    if script is not None:
        yield from _list_code_in_faults(script.injects)
        yield from (f"the command {shlex.join(step.argv)}" for step in script.commands)
        changes = [*(script.changes or {}).values()]
        for step in (call.step for call in script.calls):
            if isinstance(step, PutFile):
                yield f"the file {step.path} for {step.node}"
            elif isinstance(step, StartNodes):
                changes += step.nodes.values()
            elif isinstance(step, RestoreImage):
                # Data directories hold settings too, such as PostgreSQL's archive_command.
                yield "the files of a crash image"
                yield from (f"the file {file.path} for {file.node}" for file in step.layout.files)
                changes += step.layout.changes.values()
        yield from (f"the daemon {describe_changes(change)}" for change in changes if change)


def _is_number_or_choice(kind: object) -> bool:
    """Return whether a type allows only numbers, booleans, None or fixed literals."""
    if get_origin(kind) is Union:
        return all(map(_is_number_or_choice, get_args(kind)))
    return kind in (bool, int, float, NoneType) or get_origin(kind) is Literal


_NUMBERS_AND_CHOICES = [
    name for name, hint in get_type_hints(Plan).items() if _is_number_or_choice(hint)
]
_RISK_FINDERS: Mapping[str, Callable[[Any], Iterable[str]]] = {
    **dict.fromkeys(_NUMBERS_AND_CHOICES, _list_risky_texts),
    **dict.fromkeys(("drawing", "bug", "release", "data_dirs"), _list_risky_texts),
    **dict.fromkeys(("system", "workload", "checkers", "cluster"), _list_risky_texts),
    "nemeses": lambda names: _list_risky_texts([name.removesuffix("?") for name in names]),
    # A setting of a database can be a command, such as PostgreSQL's archive_command.
    **dict.fromkeys(("options", "parameters"), _list_risky_texts),
    "cluster_options": _list_risky_cluster_options,
    "test": lambda _: (),  # it is only displayed
    "schedule": _list_code_in_faults,
    "upgrade_to": _list_code_in_build,
    "resolved": lambda items: _list_code_in_faults(item.fault for item in items or ()),
    "scenarios": lambda scenarios: _list_code_in_faults(
        step for scenario in scenarios for step in scenario.injects
    ),
    "script": _list_code_in_script,
    "objectives": lambda _: (),  # numbers, and the name of an operation
    "operations": lambda _: (),  # clients send them to the system under test, as data
}
"""The fields of a plan that can be harmless, each with a function that lists its risky texts.

Any other field needs trust as soon as it is set.
"""


def needing_trust(plans: Iterable[Plan]) -> Iterator[str]:
    """Yield what some plans hold that is not known to be harmless."""
    for plan in plans:
        for field in fields(plan):
            find_risks = _RISK_FINDERS.get(field.name, _list_all_texts)
            yield from find_risks(getattr(plan, field.name))


def trust_plans(
    source: Path, plans: Iterable[Plan], own: Iterable[Plan] = (), *, trust: bool
) -> None:
    """Check that stored plans may be used; ask on a terminal.

    source: where they were read; a run that this user made here is trusted. own: plans that the
    user gave, whose names need no question. trust: the user gave `--trust`.
    Raises: UsageError if the user declines, or if there is no terminal.
    """
    _require_trust(source, needing_trust(plans), set(needing_trust(own)), trust=trust)


def trust_machine(source: Path, *, trust: bool) -> None:
    """Like `trust_plans`, for the emulated machine that was saved with a run."""
    _require_trust(source, ["an emulated machine with its programs"], (), trust=trust)


def trust_faults(schedule: object, resolved: object, own: Collection[str], *, trust: bool) -> None:
    """Like `trust_plans`, for the files of `--schedule` and `--resolved`.

    own: the nemeses that the user has named with `--nemesis`, which need no question.
    """
    # If both options are given, there is nothing to ask: creating the plan will raise an error.
    if isinstance(schedule, Path) and resolved is None:
        risks = _RISK_FINDERS["schedule"](read_schedule(schedule))
        _require_trust(schedule, risks, own, trust=trust)
    if isinstance(resolved, Path) and schedule is None:
        risks = _RISK_FINDERS["resolved"](read_resolved(resolved))
        _require_trust(resolved, risks, own, trust=trust)


def _require_trust(source: Path, used: Iterable[str], own: Collection[str], *, trust: bool) -> None:
    """Ask about the risky texts that a source uses, except those that are the user's own."""
    foreign = [item for item in dict.fromkeys(used) if item not in own]
    if not foreign or is_sealed(source):
        return
    if not trust:
        _confirm_once(source, foreign)

    # `is_unsealed_run` means that the run has no seal at all, as in earlier releases, and not that
    # its seal is someone else's. Seal such a run now, so that the user is not asked again.
    if is_unsealed_run(source):
        seal(source)


def _confirm_once(source: Path, foreign: Collection[str]) -> None:
    """Ask the user, unless this process has had their consent already.

    A command may restart itself with `exec` to become root of a namespace. That keeps its process
    id and its environment. So the answer is noted in a variable, and holds only for that id.
    """
    question_hash = hashlib.sha256(ascii((os.getpid(), source, foreign)).encode()).hexdigest()
    answered = os.environ.get(_ANSWERS_VARIABLE, "")
    if question_hash not in answered:
        _confirm(source, foreign)
        os.environ[_ANSWERS_VARIABLE] = f"{answered} {question_hash}"


def _confirm(source: Path, foreign: Collection[str]) -> None:
    if source.is_file():
        # Only run directories have seals, so a single file may well be the user's own.
        reason = "cannot show who wrote it,"
    elif is_unsealed_run(source):
        reason = "has no seal (an earlier release or someone else created it)"
    else:
        reason = "was not created here by you,"
    used = ", ".join(UNICODE.text(item, _CHARACTERS_SHOWN) for item in foreign)
    message = f"{source} {reason} and uses {used}"
    if sys.stdin.isatty() and sys.stderr.isatty():
        click.echo(f"{message}, which would run with your permissions.", err=True)
        if click.confirm("Go on?", default=False, err=True):
            return
    advice = "if it is yours or you have reviewed it, add --trust"
    raise UsageError(message, advice=advice if source.is_file() else _REVIEW)
