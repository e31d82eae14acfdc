"""The command `shell`: enters a node of held hosts, or of an emulated run at some time."""

import os
import sys
from functools import partial
from pathlib import Path

import click

from splitbrain.cli import completion
from splitbrain.cli.examples import examples
from splitbrain.cli.options import STORE, TRUST, seconds_of
from splitbrain.cli.output import say
from splitbrain.core.errors import UsageError
from splitbrain.core.facets import CLIENTS


class _Command(click.Command):
    """Inserts "--" before COMMAND, so that in `shell n1 ls -l` the `-l` is not taken for ours."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        # The indexes of words that are neither options nor their values: NODE, and then COMMAND.
        positionals = [
            index
            for index, word in enumerate(args)
            if word[:1] != "-"
            and (index == 0 or args[index - 1] not in ("--run", "--at", "--store"))
        ]
        if len(positionals) > 1 and "--" not in args[: positionals[1]]:
            args = [*args[: positionals[1]], "--", *args[positionals[1] :]]
        return super().parse_args(ctx, args)


@click.command(cls=_Command, epilog=examples("shell n1", "shell n1 ps ax"))
@click.argument("node", default=CLIENTS)
@click.argument("command", nargs=-1)
@click.option(
    "--run",
    metavar="RUN",
    shell_complete=completion.runs,
    help="The run to enter.  [default: the newest whose hosts are held, else the latest]",
)
@click.option(
    "--at",
    metavar="TIME",
    help="Repeat a run in an emulated machine up to this time of its report, such as 3.224s.  "
    "[default: its end]",
)
@STORE
@TRUST
def shell(
    node: str,
    command: tuple[str, ...],
    run: str | None,
    at: str | None,
    store: Path,
    *,
    trust: bool,
) -> int:
    """Open a shell on a node of an invalid run, or run a command there.

    The hosts are those that `run --keep` holds, or those of a run in an emulated machine, with all
    processes stopped. Without a NODE, or with `clients`, it is the network of the clients. A
    COMMAND of one word is a line for sh. The exit code is that of the command.
    """
    from splitbrain.cli.trust import trust_machine  # noqa: PLC0415
    from splitbrain.cluster.shell import Request, attach  # noqa: PLC0415
    from splitbrain.engine.findings.by_name import resolve_run_argument  # noqa: PLC0415
    from splitbrain.engine.store.run_directory import OWN_MACHINE  # noqa: PLC0415
    from splitbrain.runs.hosts.held import connect_to_holders  # noqa: PLC0415

    at_s = None if at is None else seconds_of(at)
    if at_s is not None and not 0 <= at_s < 10**9:
        raise UsageError(f"--at {at!r} is not a time such as 3.224s or 410ms")
    terminal = None
    if sys.stdin.isatty() and sys.stdout.isatty():
        columns, rows = os.get_terminal_size()
        terminal = rows, columns, os.environ.get("TERM", "dumb")

    # Prefer hosts that `run --keep` has left running, and use the first process that holds some.
    if at is None:
        for connection, _ in connect_to_holders(
            None if run is None else resolve_run_argument(store, run)
        ):
            return attach(
                connection, Request(node, command, terminal, str(Path.cwd()), {**os.environ})
            )
        if run is None and not (store / "latest" / OWN_MACHINE).exists():
            raise UsageError(
                "no hosts are held", advice="`run --keep` holds those of an invalid run"
            )

    # Otherwise replay the run in its saved emulated machine, up to the requested time.
    path = resolve_run_argument(store, run)
    if not (path / OWN_MACHINE).exists():
        problem = (
            "its hosts are not held" if at is None else "only such a run can be stopped at a time"
        )
        message = f"{path} has no emulated machine, and {problem}"
        raise UsageError(message, advice="run it with --keep, or with --cluster replay")
    trust_machine(path, trust=trust)
    from splitbrain.cli.time_travel import replay_until  # noqa: PLC0415 - slow to import

    with replay_until(path, node, at_s, partial(say, code=0)) as connection:
        return attach(connection, Request(node, command, terminal))
