"""Options shared by several commands, and the types of their values."""

import json
import math
import os
import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import TYPE_CHECKING, Any, get_type_hints

import click
from click.core import ParameterSource

from splitbrain.cli import completion
from splitbrain.cli.settings import PlanFlag
from splitbrain.core.builds import Build
from splitbrain.core.errors import UsageError
from splitbrain.core.names import listed_kinds, listed_names
from splitbrain.core.objectives import add_objective_values, parse_objectives
from splitbrain.core.real_dates import using_real_dates
from splitbrain.core.roles import split_aim
from splitbrain.core.run import LIMITS, Plan
from splitbrain.core.value import Value, require_value

if TYPE_CHECKING:
    from splitbrain.runs.preparation.plan import PlanOptions

Decorator = Callable[[Callable[..., int]], Callable[..., int]]

_SIZE = re.compile(r"(\d+(?:\.\d+)?)\s*([kmgt]?)i?b?", re.IGNORECASE)
_MEGABYTES = {"k": 1 / 1024, "": 1, "m": 1, "g": 1024, "t": 1024**2}

_SECONDS = {
    "ms": 0.001,
    **dict.fromkeys(("s", "sec", "second", "seconds"), 1),
    **dict.fromkeys(("m", "min", "minute", "minutes"), 60),
    **dict.fromkeys(("h", "hr", "hour", "hours"), 3600),
    **dict.fromkeys(("d", "day", "days"), 86400),
}
_DURATION_PART = re.compile(rf"(\d+(?:\.\d+)?) *({'|'.join(_SECONDS)})(?![a-z]) *")


def adding(*options: Decorator) -> Decorator:
    """Return a decorator that adds several options to a command."""

    def add(command: Callable[..., int]) -> Callable[..., int]:
        for option in reversed(options):
            command = option(command)
        return command

    return add


def file_option(name: str, metavar: str, text: str) -> Decorator:
    """Return an option that takes the path of a file to write."""
    kind = click.Path(path_type=Path, dir_okay=False)
    return click.option(f"--{name}", type=kind, metavar=metavar, help=text)


def yes_option(text: str) -> Decorator:
    """Return the option `--yes`, which answers the question that its help text names."""
    return click.option(
        "--yes",
        is_flag=True,
        expose_value=False,  # no part of a plan: consent is not stored with a run
        callback=lambda _context, _option, yes: yes and os.environ.update(SPLITBRAIN_YES="1"),
        help=text,
    )


CI_FILES = adding(
    file_option(
        "summary",
        "FILE.md",
        "Write a Markdown summary of the failures, for the summary page of a CI system.",
    ),
    file_option("junit", "FILE.xml", "Write the results as a JUnit XML file."),
)
ACCEPTED_FILE = Path("accepted-findings.toml")
ACCEPTED = file_option(
    "accepted", "FILE.toml", f"The file of accepted findings.  [default: {ACCEPTED_FILE}]"
)
VERBOSE = click.option(
    "--verbose",
    is_flag=True,
    help="Print the full report: every anomaly, fault and figure, and logs.",
)
STORE = click.option(
    "--store",
    type=click.Path(path_type=Path),
    envvar="SPLITBRAIN_STORE",
    default=Path("store"),
    show_default=True,
    help="Directory in which runs are stored.",
)
DISK = click.option(
    "--disk",
    type=click.Choice(["memory", "ext4"]),
    help="File system of embedded hosts; ext4 can lose unsynced data in a power cut.  "
    "[default: memory]",
)
ATTACH = click.option(
    "--attach",
    is_flag=True,
    help="Test a system that already runs on the hosts of --cluster; install and start nothing.",
)
PROGRAMS = adding(
    click.option(
        "--home",
        type=click.Path(path_type=Path, exists=True),
        metavar="PATH",
        help="Test this build of the database instead of the installed one: a binary, or a "
        "directory that contains bin/ (`splitbrain manual databases`).",
    ),
    click.option(
        "--release",
        metavar="VERSION",
        help="Fetch this release of the database, and test it (`splitbrain list releases`).",
    ),
    click.option(
        "--upgrade-to",
        multiple=True,
        metavar="BUILD",
        help="Test a rolling upgrade, and its rollback, to a release, the path of a build, or an "
        "option as NAME=JSON (`splitbrain manual deployments`).",
    ),
    click.option(
        "--mount",
        "mounts",
        type=click.Path(path_type=Path, exists=True),
        multiple=True,
        metavar="PATH",
        help="Let hosts read a file or directory of this machine, at the same path.",
    ),
)
"""Options that choose which programs the hosts run. The decorated command receives the arguments
`home`, `release`, `upgrade_to` and `mounts`."""
COMMANDS = click.option(
    "--commands",
    type=click.Path(path_type=Path, resolve_path=True),
    metavar="DIR",
    help="Run your own executables in DIR as the workload (`splitbrain manual extend/commands`); "
    "by default, each may take 60 s.",
)
TRUST = adding(
    click.option(
        "--trust",
        is_flag=True,
        help="Do not ask before using the code, files and hosts named in someone else's run "
        "or schedule.",
    ),
    yes_option("Do not ask before faults hit the pods of a Kubernetes cluster."),
)
"""Options that skip confirmation prompts. The decorated command receives the argument `trust`,
while `--yes` only sets an environment variable."""


def seconds_of(text: str) -> float:
    """Return a duration such as 90, 90s, 10m or 1h30m in seconds; NaN for anything else."""
    with suppress(ValueError):
        return float(text)

    parts = _DURATION_PART.findall(text)
    if parts and not _DURATION_PART.sub("", text):
        return round(math.fsum(float(number) * _SECONDS[unit] for number, unit in parts), 6)

    with using_real_dates():
        import pandas as pd  # noqa: PLC0415 - heavy, and only for rare forms such as PT3M or 00:03:00

    try:
        return float(pd.Timedelta(text).total_seconds())
    except ValueError:
        return math.nan


def megabytes_of(text: str) -> float:
    """Return a size such as 512MB or 2GB in megabytes; NaN for anything else."""
    match = _SIZE.fullmatch(text)
    return math.nan if match is None else round(float(match[1]) * _MEGABYTES[match[2].lower()])


class Quantity(click.ParamType[float]):
    """A positive number that may have a unit.

    form: how errors describe a valid value, as in "a size such as 2GB". Its second word is the name
    of the type.
    """

    def __init__(
        self, parse: Callable[[str], float], form: str, unit: str, least: float, most: float
    ) -> None:
        self.name = form.split()[1]
        self._parse = parse
        self._form = form
        self._unit = unit
        self._least = least
        self._most = most

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        text = str(value).strip()
        number = self._parse(text)
        if not 0 < number < math.inf:
            self.fail(f"{text!r} is not {self._form}.", param, ctx)
        if not self._least <= number <= self._most:
            limits = f"from {self._least:.9g} to {self._most:.9g} {self._unit}"
            self.fail(f"{text} is not {limits}.", param, ctx)
        return number


def duration(least: float = 0.0, most: float = math.inf) -> Quantity:
    """Return the type of a duration; a plain number is in seconds."""
    return Quantity(seconds_of, "a duration such as 90s, 10m or 1h30m", "seconds", least, most)


class Number(click.ParamType[float]):
    """A number within bounds. plan_field: the plan's field whose limits apply."""

    name = "number"

    def __init__(self, plan_field: str) -> None:
        self._field = plan_field
        self._is_time = plan_field.endswith("_s")
        self._least, self._most = LIMITS[plan_field]

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> float:
        """Parse the number; NaN is invalid. A duration may have a unit."""
        is_whole = get_type_hints(Plan)[self._field] in (int, int | None)
        try:
            number = int(str(value)) if is_whole else float(str(value))
        except ValueError:
            number = seconds_of(str(value)) if self._is_time else math.nan
        if not self._least <= number <= self._most:
            kind = "a whole number" if is_whole else "a number"
            self.fail(f"{value} is not {kind} from {self._least:g} to {self._most:g}.", param, ctx)
        return number


class Names(click.Option):
    """An option that takes a list of names: comma-separated, repeated, or both."""

    def value_from_envvar(self, ctx: click.Context) -> str | None:
        """Return the variable's text unsplit; the names in it are separated by commas."""
        return self.resolve_envvar_value(ctx)

    def type_cast_value(self, ctx: click.Context, value: object) -> object:
        """Accept a single string, as settings have it, as well as several."""
        return super().type_cast_value(ctx, (value,) if isinstance(value, str) else value)


def catalog_option(role: str, text: str, *, several: bool = False) -> Decorator:
    """Return an option that takes the name of a system, workload and so on, or several names."""
    return click.option(
        f"--{role}",
        "checkers" if role == "checker" and several else role,
        cls=Names if several else click.Option,
        multiple=several,
        metavar="NAME,NAME" if several else "NAME",
        shell_complete=completion.names_of(role),
        help=text,
    )


def cluster_values() -> str:
    """Return the built-in clusters with their meanings, for the help of `--cluster`."""
    return (
        "`embedded` (Linux namespaces on this machine), `sim` (the simulator), `replay` (an "
        "emulated machine that repeats a seed exactly), `vagrant` (virtual machines), "
        "`vagrant:DIR` (those of your Vagrantfile), `HOSTS.toml` or `ssh:HOST,HOST` (your own "
        "hosts), `FILE.yaml` (the containers of a Compose file), or "
        "`kubernetes:NAMESPACE/SELECTOR` (pods)"
    )


def values_option(name: str, text: str) -> Decorator:
    """Return an option that takes NAME=JSON, and may be repeated."""
    return click.option(f"--{name}", f"{name}s", multiple=True, metavar="NAME=JSON", help=text)


OBJECTIVE = values_option(
    "objective",
    "Require a limit, such as max_failed=0, max_outage_s=5 or p99_ms=200. The checker "
    "`availability` judges it, and counts an unknown outcome as failed.",
)


def plan_option(name: str, field: str, text: str, **attributes: Any) -> Decorator:  # noqa: ANN401
    """Return an option that sets a field of `Plan`; without it, the plan keeps its own value.

    attributes: those of `PlanFlag` and `click.Option`. A number with limits needs no `type`.
    """
    if field in LIMITS:
        attributes.setdefault("type", Number(field))
    return click.option(
        f"--{name}", cls=PlanFlag, field=field, default=None, help=text, **attributes
    )


PLUGIN_TIMEOUT = plan_option(
    "plugin-timeout",
    "plugin_timeout_s",
    "Timeout for each call into your own system, nemesis, workload or checker.  "
    "[default: 60; 1800 for install, and while a call waits for a long command]",
    metavar="SECONDS",
    # A timeout from the environment or the settings also overrides the plan of a stored run.
    always_applies=True,
)


def plan_options(cluster: str, given: Mapping[str, Any]) -> PlanOptions:
    """Return the options of a plan. given: a request's `planned`.

    Arguments that need parsing are taken out of `values` one by one. Of the rest, those that
    `PlanOptions` declares are passed on by name, and the others set fields of `Plan` directly.
    """
    from splitbrain.runs.preparation.plan import PlanOptions  # noqa: PLC0415 - slow to import

    values = dict(given)
    nemesis = values.pop("nemesis")
    cluster_options = {name: values.pop(name, None) for name in ("disk", "messages", "attach")}
    parameters = named_values("--parameter", values.pop("parameters"))
    if objectives := _read_objectives(values.pop("objectives", ()), given.get("replay")):
        values["objectives"] = parse_objectives(objectives)
    if (commands := values.pop("commands", None)) is not None:
        parameters["directory"] = str(commands)
        values |= _for_commands(cluster, commands, values)

    undeclared = values.keys() - PlanOptions.__annotations__.keys()
    plan_fields = {name: values.pop(name) for name in undeclared}
    return PlanOptions(
        other_fields={name: value for name, value in plan_fields.items() if value is not None},
        cluster=cluster,
        nemeses=listed_kinds(nemesis, "--nemesis") if nemesis else None,
        checkers=listed_names(values.pop("checkers"), "--checker"),
        options=named_values("--option", values.pop("options")),
        parameters=parameters,
        upgrade_to=parse_build(values.pop("upgrade_to", None) or ()),
        cluster_options={name: value for name, value in cluster_options.items() if value},
        **values,
    )


def parse_build(words: Sequence[str]) -> Build | None:
    """Return the build that the values of `--upgrade-to` describe together; None without any.

    Each is a release ("3.6.1"), the path of a build ("./bin"), or an option ("fsync=false").
    Raises: UsageError if they describe more than one build.
    """
    if not words:
        return None

    programs = []
    options = []
    roles = set()
    for word in words:
        # A word may end with @ROLE, unless it is the path of an existing file.
        text, role = (word, None) if os.path.lexists(word) else split_aim(word)
        if role is not None:
            roles.add(role)
        if re.match(r"\w+=", text):
            options.append(text)
        else:
            programs.append(text)
    if len(programs) > 1 or len(roles) > 1 or "" in programs:
        message = "--upgrade-to describes one build"
        raise UsageError(message, advice="give it one release or path, and at most one role")

    release = programs[0] if programs else None
    home = None
    if release is not None and ("/" in release or os.path.lexists(release)):
        home = str(Path(release).resolve())
        release = None
    return Build(
        release=release,
        home=home,
        options=named_values("--upgrade-to", tuple(options)),
        role=min(roles, default=None),  # the set has at most one role
    )


def _for_commands(cluster: str, directory: Path, values: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the options of a plan that `--commands` stands for."""
    from splitbrain import catalog  # noqa: PLC0415

    if values.get("workload") not in (None, "commands"):
        raise UsageError("--commands is the workload: leave out --workload")
    kind = catalog.cluster_kind(cluster)

    # Containers bring their own programs, so they need no system. "raft" counts as none, since it
    # is the default of --system.
    uses_containers = kind.has_programs and values["system"] in (None, "raft")

    # In an emulated machine the commands run inside it, so it needs their directory.
    mounts = tuple(values["mounts"])
    if kind.emulated:
        mounts += (directory,)
    return {
        "workload": "commands",
        "system": "containers" if uses_containers else values["system"],
        "operation_timeout_s": values.get("operation_timeout_s") or 60.0,
        "mounts": mounts,
    }


limited = adding(
    click.option(
        "--time-limit",
        "time_s",
        type=duration(0.1, 1e6),
        metavar="S",
        help="Timeout for reading a file and for each checker.  [default: 60 for searches, "
        "otherwise 600, or 600 for each GB of a stored run]",
    ),
    click.option(
        "--memory-limit",
        "memory_mb",
        type=Quantity(megabytes_of, "a size such as 512MB or 2GB", "MB", 16, 10**7),
        metavar="MB",
        help="Memory limit for reading a file and for each checker.  [default: 2048 for searches, "
        "otherwise 4096]",
    ),
)
"""Options that limit time and memory. The decorated command receives `time_s` and `memory_mb`."""


def parallel_options(default: str) -> Decorator:
    """Return the options for parallel execution: the arguments workers and dask.

    default: the default number of processes, for the help text.
    """
    return adding(
        click.option(
            "--workers",
            type=click.IntRange(1, 1024),
            metavar="NUMBER",
            help=f"Number of parallel processes on this machine.  [default: {default}]",
        ),
        click.option(
            "--dask",
            metavar="ADDRESS",
            help="Use the workers of this Dask scheduler (`splitbrain manual many-machines`).",
        ),
    )


def json_or_text(text: str, word: str) -> Value:
    """Parse a value; text that is not JSON is a string.

    word: the option that was given the value, such as "--parameter".
    Raises: UsageError naming the option for an invalid value, such as NaN.
    """
    try:
        value = json.loads(text)
    except ValueError:
        return text
    except RecursionError as error:
        raise UsageError(f"{word}: it is nested too deep") from error
    try:
        return require_value(value)
    except ValueError as error:
        raise UsageError(f"{word}: {error}") from error


def _read_objectives(items: tuple[str, ...], replay: object) -> dict[str, Value]:
    """Return the fields of `--objective`, added to those of the settings file and the environment.

    replay: the stored run that is repeated, if any. It has its own objectives, and takes none of
    these defaults.
    """
    sources = [items]
    context = click.get_current_context(silent=True)
    if items and context is not None and not replay:
        option = next(option for option in context.command.params if option.name == "objectives")
        defaults = [context.lookup_default("objectives")]
        if context.get_parameter_source("objectives") is ParameterSource.COMMANDLINE:
            defaults.append(option.value_from_envvar(context))
        sources[:0] = [tuple(texts) for texts in defaults if isinstance(texts, tuple | list)]

    values: dict[str, Value] = {}
    for source in sources:
        for name, count in Counter(item.partition("=")[0] for item in set(source)).items():
            if count > 1:
                advice = "declare the other as the system's `objectives`, or use `require`"
                warning = f"--objective {name} is given twice, and only the last counts: {advice}"
                click.echo(f"warning: {warning}", err=True)
        values = add_objective_values(values, named_values("--objective", source))
    return values


def named_values(word: str, given: object) -> dict[str, Value]:
    """Parse NAME=VALUE arguments; a value that is not JSON is a string.

    word: the option's name for error messages, such as "--parameter".
    given: the tuple of strings that click has collected for that option.
    """
    values: dict[str, Value] = {}
    assert isinstance(given, tuple)
    for item in given:
        name, equals, text = str(item).partition("=")
        if not equals or not name:
            raise UsageError(f"{word} {item!r} is not NAME=VALUE")
        values[name] = json_or_text(text, word)
    return values
