"""The commands. `entry` converts every result and error to an exit code.

Exit codes: 0 valid, 1 invalid, 2 unknown, 254 usage error, 255 the harness itself failed. If there
are several, the worst counts, in the order 255, 254, 1, 2, 0.
"""

import signal
import sys
from collections.abc import Iterator, Mapping, Sequence
from importlib import import_module
from pathlib import Path
from typing import NoReturn

import click

from splitbrain.cli import settings
from splitbrain.cli.examples import examples
from splitbrain.cli.output import (
    OWN_PROCESS,
    close_output,
    fill_closed_streams,
    ignoring_closed_pipe,
    say,
    store_traceback,
)
from splitbrain.cluster.embedded.network_namespace import enter_program_network
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.exit_code import BAD_USAGE, FAILED, UNKNOWN, VALID
from splitbrain.user_code.heartbeat import HEARTBEAT
from splitbrain.util.signals import end_despite_threads, is_interruption, note_interruptions
from splitbrain.version import __version__


def entry() -> NoReturn:
    """Run the command line and exit with its exit code."""
    fill_closed_streams()
    note_interruptions()
    HEARTBEAT.enable()

    # Enter the network namespace for embedded hosts before any thread exists. Commands that need
    # the machine's network leave it again.
    enter_program_network(for_good=False)
    # `OWN_PROCESS` tells the command that it has this process to itself, and so may fork.
    code = run_command(sys.argv[1:], context=OWN_PROCESS)
    signal.signal(signal.SIGINT, signal.SIG_DFL)  # a late Ctrl-C may end the process at once
    end_despite_threads(code)
    sys.exit(code)


def run_command(arguments: Sequence[str], context: object = None) -> int:
    """Run a command and return its exit code; never raises. context: its `click.Context.obj`."""
    try:
        code = commands.main(
            list(arguments), prog_name="splitbrain", standalone_mode=False, obj=context
        )
        with ignoring_closed_pipe():
            sys.stdout.flush()
    except click.exceptions.Exit as exit_request:
        code = exit_request.exit_code
    except BrokenPipeError:
        close_output()
        code = VALID  # the reader of a listing stopped early
    except (KeyboardInterrupt, Exception) as error:  # noqa: BLE001 - the last handler
        code = _report_error(error)
    return code if isinstance(code, int) else VALID


def _report_error(error: BaseException) -> int:
    """Print in one line what ended a command, and return its exit code."""
    if is_interruption(error) or isinstance(error, click.Abort):
        return say("interrupted", UNKNOWN)
    if isinstance(error, click.ClickException):
        return say(usage_line(error), BAD_USAGE)
    if isinstance(error, HarnessError):
        return say(str(error), BAD_USAGE if isinstance(error, UsageError) else FAILED)
    from splitbrain.user_code.calls import as_plugin_error  # noqa: PLC0415 - slow to import

    if (mistake := as_plugin_error(error)) is not None:
        return say(str(mistake), BAD_USAGE)
    return say(store_traceback(error), FAILED)


def usage_line(error: click.ClickException) -> str:
    """Return an error of the command line in one line."""
    suggestions = getattr(error, "possibilities", None)  # of an unknown option or command
    message = (
        f"{error.message} Did you mean {suggestions[0]}?" if suggestions else error.format_message()
    )
    return " ".join(message.split())


SUMMARIES = {
    "accept": "Accept a finding of a hunt or sweep, so that later ones count it without failing.",
    "check": "Check stored runs, or histories from Jepsen, JSON, CSV and other files; - reads "
    "stdin.",
    "cleanup": "End held hosts, and remove what killed runs left behind; active runs are not "
    "touched.",
    "cluster": "Manage the virtual machines of --cluster vagrant.",
    "doctor": "Check which kinds of cluster work on this machine, and say how to fix the others.",
    "export": "Convert the history of a stored run or a file, for other checkers and tools.",
    "hunt": "Search for failures with many random runs, and shrink each one found.",
    "list": "List stored runs, and the available systems, workloads, nemeses and so on.",
    "maelstrom": "Test a node that is written for Maelstrom, with the options of Maelstrom.",
    "manual": "Show a page of the manual, or list the pages.",
    "new": "Create a working example of a system, workload, nemesis or checker, with a test.",
    "run": "Start a cluster, run clients while faults are injected, and check the history.",
    "serve": "Serve the store as web pages: all runs, active runs live, and two runs compared.",
    "shell": "Open a shell on a node of an invalid run, or run a command there.",
    "show": "Show a stored run: the latest, or the RUN or finding that you name.",
    "shrink": "Reduce a failing run to the fewest faults, operations and nodes that still fail.",
}
"""The first sentence of each command's help, so that `splitbrain --help` imports none of them."""

TASKS = {
    "Test a system": ("run", "hunt", "maelstrom", "check"),
    "Study a result": ("show", "shrink", "shell", "serve", "export", "accept"),
    "Learn, and write your own": ("manual", "list", "new"),
    "Set up and clean up": ("doctor", "cluster", "cleanup"),
}
"""The commands as `splitbrain --help` lists them."""

_FUNCTIONS = {
    "cleanup": "doctor:cleanup",
    "export": "check:export",
    "list": "listing:list_names",
    "show": "check:show",
}
"""The "module:function" of each command NAME that is not the function NAME in `cli/NAME.py`."""


class _Commands(Mapping[str, click.Command]):
    """The commands by name; each is imported when it is looked up."""

    def __getitem__(self, name: str) -> click.Command:
        if name not in SUMMARIES:
            raise KeyError(name)
        module, function = _FUNCTIONS.get(name, f"{name}:{name}").split(":")
        command = getattr(import_module(f"splitbrain.cli.{module}"), function)
        assert isinstance(command, click.Command)
        return command

    def __iter__(self) -> Iterator[str]:
        return iter(SUMMARIES)

    def __len__(self) -> int:
        return len(SUMMARIES)


class _Group(click.Group):
    """The group of all commands; a file in the working directory may set their defaults."""

    def make_context(
        self,
        info_name: str | None,
        args: list[str],
        parent: click.Context | None = None,
        **extra: object,
    ) -> click.Context:
        """Read the settings file; errors in it are ignored during shell completion."""
        context = super().make_context(info_name, args, parent, **extra)
        try:
            settings.use_file(context, Path.cwd())
        except UsageError, OSError:
            if not context.resilient_parsing:
                raise
        return context

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        """Add to the error of an unknown command where the commands are listed."""
        try:
            return super().resolve_command(ctx, args)
        except click.UsageError as error:
            # Keep click's error if it suggests a similar command, except for "help", where it would
            # suggest "shell".
            if getattr(error, "possibilities", None) and args[0] != "help":
                raise
            message = f"{error.message} `splitbrain --help` lists the commands."
            raise click.UsageError(message, ctx) from error

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands by task, without importing them."""
        width = max(map(len, SUMMARIES))
        for task, names in TASKS.items():
            with formatter.section(task):
                formatter.write_dl([(name.ljust(width), SUMMARIES[name]) for name in names])

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        """List the commands before the options."""
        self.format_commands(ctx, formatter)
        click.Command.format_options(self, ctx, formatter)


@click.group(
    cls=_Group,
    commands=_Commands(),
    context_settings={"help_option_names": ["-h", "--help"], "max_content_width": 100},
    invoke_without_command=True,
    epilog=examples("run --bug stale-read", "run --help", "manual tutorial"),
)
@click.version_option(__version__, prog_name="splitbrain")
@click.pass_context
def commands(context: click.Context) -> int:
    """Test distributed systems: inject faults and check the recorded history.

    Tests can also be pytest cases (`splitbrain manual writing-tests`). They use the fixture
    `splitbrain`, and run with `pytest` or `pytest --cluster sim`.

    Exit codes: 0 valid, 1 invalid, 2 unknown, 254 wrong usage, 255 the harness itself failed.
    """
    if context.invoked_subcommand is None:
        click.echo(context.get_help())
        return BAD_USAGE
    return VALID


if __name__ == "__main__":
    entry()
