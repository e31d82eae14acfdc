"""Calls the command `run` from Python: keyword arguments are its options, and results are returned.

The arguments are turned into a command line, so that they are checked exactly like typed ones.

Embedded hosts are in a private network namespace, which a process must enter before it imports the
user's modules. For most callers, such as pytest, that is too late. The run then takes place in a
child process, the "separate program". It writes its exit code and the paths of its runs to an
answer file, and the caller reads the results from the store.
"""

from __future__ import annotations

import contextlib
import copy
import json
import os
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import click
import msgspec

from splitbrain import catalog
from splitbrain.cli.main import usage_line
from splitbrain.cli.output import Collected
from splitbrain.cli.project_system import with_project_system
from splitbrain.cli.run import run
from splitbrain.cli.settings import PlanFlag
from splitbrain.cluster.embedded.network_namespace import is_program_private
from splitbrain.controller.script.live_test import SCRIPT, follow_test
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.fault import Schedule
from splitbrain.core.names import did_you_mean
from splitbrain.core.objectives import Objectives
from splitbrain.core.script import Script
from splitbrain.findings.by_name import resolve_run_argument
from splitbrain.plugins.references import passing
from splitbrain.runs.deadline import interrupting_runs_when, is_interrupted
from splitbrain.runs.replay import load_replay
from splitbrain.store.run_archive import is_run_archive
from splitbrain.util.interruptions import interrupt_at_hangup
from splitbrain.util.signals import collected_interrupts, end_despite_threads, note_interruptions
from splitbrain.verdicts.check import show_path

_PLUGIN_OPTIONS = ("--system", "--workload", "--nemesis", "--checker", "--cluster")
_HEALING_S = 60
"""How long the separate program may take to end after Ctrl-C. The third one kills it."""
_POLL_S = 0.1


def run_with(
    arguments: Mapping[str, object],
    folders: Sequence[Path] = (),
    steps_folder: Path | None = None,
    test: str = "",
) -> tuple[int, Collected]:
    """Execute `splitbrain run`, and return its exit code and the result of each run.

    steps_folder: the folder through which a test sends its steps to the run.
    test: pytest's id of the calling test.
    Raises: UsageError for arguments that cannot be used, HarnessError when there is no result.
    """
    arguments = with_project_system("run", options_by_name(run), arguments, folders)
    # A command line holds only text. `name_of` gives each plug-in object a name by which this
    # process and its children can find the object until the block ends.
    with tempfile.TemporaryDirectory(prefix="splitbrain-") as folder, passing() as name_of:
        arguments = with_names(run, arguments, name_of)
        words = list(command_words(run, arguments, Path(folder)))
        if needs_own_program(_find_cluster(arguments)):
            return _run_separately(words, test, steps_folder, Path(folder, "answer.json"))
        return _run_here(words, test, steps_folder)


def needs_own_program(cluster: str) -> bool:
    """Return whether runs on a cluster need a child process.

    They do if the cluster may need a namespace, unless this process has already entered a private
    network namespace (`is_program_private`).
    """
    return not is_program_private() and _may_need_namespace(cluster)


def _may_need_namespace(cluster: str) -> bool:
    """Return whether a run on a cluster may restart the Python program inside a namespace."""
    kind = catalog.cluster_kind(cluster)
    return kind.network == "private" or kind.become_root is not None


def _find_cluster(arguments: Mapping[str, object]) -> str:
    """Return the name of the cluster that a run with these arguments will use."""
    if arguments.get("cluster") is None and arguments.get("replay") is not None:
        source = Path(str(arguments["replay"]))
        if source.is_file() and not is_run_archive(source):
            return "replay"  # the file is an exported emulated machine
        stored = resolve_run_argument(Path(str(arguments["store"])), str(arguments["replay"]))
        return load_replay(stored).plan.cluster
    return str(arguments.get("cluster") or "embedded")


def options_by_name(command: click.Command = run) -> dict[str, click.Option]:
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


def with_names(
    command: click.Command, arguments: Mapping[str, object], name_of: Callable[[object], str]
) -> Mapping[str, object]:
    """Return the arguments with each plug-in's class or instance replaced by its name.

    A mapping aims nemeses at roles: `{MyNemesis: "db"}` becomes `["file.py:MyNemesis@db"]`.
    """

    def name_plugins(value: object) -> object:
        match value:
            case None | int() | float():
                return value
            case Mapping():
                return [
                    name_of(plugin) + (f"@{role}" if role else "") for plugin, role in value.items()
                ]
            case list() | tuple() | set() | frozenset():
                return [*map(name_of, value)]
            case _:
                return name_of(value)

    options = options_by_name(command).items()
    plugins = {name for name, option in options if option.opts[0] in _PLUGIN_OPTIONS}
    return {
        name: name_plugins(value) if name in plugins else value for name, value in arguments.items()
    }


def command_words(
    command: click.Command, arguments: Mapping[str, object], folder: Path
) -> Iterator[str]:
    """Yield the command line. folder: for values that the command reads from files."""
    options = options_by_name(command)
    for name, value in arguments.items():
        if name not in options:
            advice = did_you_mean(name, options)
            raise UsageError(f"{command.name}() has no argument {name!r}; {advice}")
        flag = options[name].opts[0]
        match value:
            case None:
                pass
            case True:
                yield flag
            case False:
                negative_flags = options[name].secondary_opts
                yield from negative_flags[:1]
            case Objectives():
                yield from command_words(command, {name: msgspec.to_builtins(value)}, folder)
            case Schedule():
                file = folder / f"{name}.json"
                file.write_text(json.dumps(value.to_value()))
                yield f"{flag}={file}"
            case Mapping():
                yield from (f"{flag}={k}={json.dumps(v, default=str)}" for k, v in value.items())
            case list() | tuple() | set() | frozenset():
                # An empty list means no faults, whereas omitting the flag means the default ones.
                none = ["none"] if flag == "--nemesis" else []
                yield from (f"{flag}={item}" for item in value or none)
            case _:
                yield f"{flag}={value}"


def _run_here(words: Sequence[str], test: str, steps_folder: Path | None) -> tuple[int, Collected]:
    """Run the command in this process. steps_folder: None unless the test sends steps."""
    results = Collected()
    if steps_folder is None:
        return invoke(run, words, results, test=test), results

    script = msgspec.json.decode((steps_folder / SCRIPT).read_bytes(), type=Script)
    with follow_test(steps_folder) as live_test, interrupting_runs_when(live_test.is_gone):
        return invoke(run, words, results, script=script, test=test), results


def invoke(
    command: click.Command, words: Sequence[str], collector: object, **fields: object
) -> int:
    """Run a command with `--json` in this process.

    collector: receives the results that the command would print.
    fields: values for fields of the plan that no option sets.
    """
    # Use a copy of the command that ignores SPLITBRAIN_* variables: they must not change what a
    # test runs. `project_system.py` decides which entries of the settings file apply.
    options = [copy.copy(option) for option in command.params]
    for option in options:
        option.envvar = None
    plain = click.Command(command.name, params=options, callback=command.callback)
    try:
        with plain.make_context(command.name, [*words, "--json"], obj=collector) as context:
            context.params |= fields
            return int(plain.invoke(context))
    except click.ClickException as error:
        raise UsageError(usage_line(error)) from error


def call_main(module: str, file: Path, words: Sequence[str]) -> None:
    """Run the `main` of a module as a separate program, which must write its answer to a file.

    If this process is interrupted or dies, the program stops as after Ctrl-C, and still answers.
    """
    child_end, own_end = os.pipe()
    # The child enters the private network before it imports `module`. With `for_good=False` it can
    # still return to the machine's network, if the command needs that.
    lines = (
        f"import sys; sys.path[:] = {sys.path!r}",
        f"from {is_program_private.__module__} import enter_program_network",
        "enter_program_network(for_good=False)",
        f"from {module} import main",
        f"from {interrupt_at_hangup.__module__} import interrupt_at_hangup",
        f"interrupt_at_hangup({child_end})",
        "main()",
        f"from {end_despite_threads.__module__} import end_despite_threads",
        "end_despite_threads(0)",
    )
    command = (sys.executable, "-c", "\n".join(lines), str(file), *words)
    with collected_interrupts() as pressed, os.fdopen(own_end, "wb") as pipe:
        try:
            child = subprocess.Popen(command, pass_fds=[child_end])
        finally:
            os.close(child_end)
        try:
            _await_child(child, until=lambda: bool(pressed) or is_interrupted())
        finally:
            pipe.close()
            deadline_s = time.monotonic() + _HEALING_S
            _await_child(child, until=lambda: len(pressed) > 2 or time.monotonic() > deadline_s)
            child.kill()
            status = child.wait()

    if pressed and not file.exists():
        raise KeyboardInterrupt
    if not file.exists():
        raise HarnessError(f"the run ended with status {status}; see its standard error")


def _await_child(child: subprocess.Popen[bytes], until: Callable[[], bool]) -> None:
    """Wait until a process has ended, or a condition holds."""
    while child.returncode is None and not until():
        with contextlib.suppress(subprocess.TimeoutExpired):
            child.wait(_POLL_S)


def _run_separately(
    words: Sequence[str], test: str, steps_folder: Path | None, answer_file: Path
) -> tuple[int, Collected]:
    """Like `_run_here`, in a child process that executes `main` below."""
    call_main(__name__, answer_file, [test, str(steps_folder or ""), *words])
    answer = json.loads(answer_file.read_text())
    if "error" in answer:
        raise HarnessError(answer["error"])
    return answer["code"], Collected(show_path(Path(path)) for path in answer["paths"])


def main() -> None:
    """Run the command in the child process that `_run_separately` has started."""
    note_interruptions()
    answer_file, test, steps_folder, *words = sys.argv[1:]
    answer: dict[str, object]
    try:
        code, results = _run_here(words, test, Path(steps_folder) if steps_folder else None)
        answer = {"code": code, "paths": [str(result.path) for result in results]}
    except HarnessError as error:
        answer = {"error": str(error)}
    Path(answer_file).write_text(json.dumps(answer))
