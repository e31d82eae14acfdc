"""The command `maelstrom`: translates the options of Maelstrom to those of `run` and `hunt`.

Maelstrom is Jepsen's workbench for toy distributed systems. Each command here declares Maelstrom's
options, with its defaults, and inherits the others from `run` or `hunt`. `_invoke` turns the former
into options of the system `maelstrom` and parameters of the workload.
"""

import json
import logging
from collections.abc import Mapping, Sequence
from typing import Any

import click

from splitbrain.catalog.builtins import MAELSTROM_WORKLOADS
from splitbrain.cli.examples import examples
from splitbrain.cli.hunt import hunt
from splitbrain.cli.machine import kind_of
from splitbrain.cli.options import Decorator, Number, adding, plan_option
from splitbrain.cli.run import run
from splitbrain.cli.serve import serve
from splitbrain.cli.settings import PlanFlag
from splitbrain.core.errors import UsageError
from splitbrain.core.names import listed_names
from splitbrain.core.run import LIMITS

_MODELS = {
    "strong-serializable": "strict-serializable",
    "repeatable-read": "serializable",
    "monotonic-atomic-view": "read-committed",
    "cursor-stability": "read-committed",
}
"""Maps consistency models of Elle, Jepsen's transaction checker, to the isolation levels that we
check in their place. Other model names are passed on unchanged."""
_REPLACED = frozenset(
    {"system", "bug", "finding", "replay", "attach", "home", "release", "upgrade_to"}
    | {"messages", "dask", "commands"}
)
"""The options of `run` and `hunt` that these commands set, or that have no meaning here."""


def _count_option(name: str, default: int, text: str) -> Decorator:
    kind = click.IntRange(min=1)
    text = f"{text}  [default: {default}]"
    return click.option(f"--{name}", type=kind, default=default, metavar="NUMBER", help=text)


_OPTIONS = adding(
    click.argument("args", nargs=-1),
    click.option(
        "--bin", required=True, metavar="FILE", help="The program of a node; it gets ARGS."
    ),
    click.option(
        "-w",
        "--workload",
        type=click.Choice(MAELSTROM_WORKLOADS),
        default="lin-kv",
        metavar="NAME",
        help=f"One of {', '.join(MAELSTROM_WORKLOADS)}.  [default: lin-kv]",
    ),
    plan_option("node-count", "node_count", "Number of nodes, from n0 on.  [default: n1 to n5]"),
    click.option(
        "--nodes", metavar="NAME,NAME", help="Node names instead of a count, such as n1,n2."
    ),
    click.option(
        "--latency", type=click.FloatRange(min=0), metavar="MS", help="Mean delay between nodes."
    ),
    click.option(
        "--latency-dist",
        type=click.Choice(["constant", "uniform", "exponential"]),
        help="Distribution of that delay.  [default: constant]",
    ),
    click.option(
        "--topology",
        metavar="NAME",
        help="Neighbours for broadcast: grid, line, total, tree, tree2 to tree4.  [default: grid]",
    ),
    click.option(
        "--availability", metavar="SHARE|total", help="Share of operations that must succeed."
    ),
    click.option(
        "--consistency-models",
        default="strict-serializable",
        show_default=True,
        metavar="NAME,NAME",
        help="What transactions are checked for.",
    ),
    _count_option("key-count", 4, "Keys of transactions or kafka at a time."),
    _count_option("max-txn-length", 4, "Operations in a transaction."),
    click.option(
        "--max-writes-per-key",
        type=click.IntRange(min=1),
        metavar="NUMBER",
        help="Mean writes before a key retires.  [default: 16; for kafka 250]",
    ),
    click.option("--log-stderr", is_flag=True, help="Show what nodes write to standard error."),
    click.option("--log-net-send", is_flag=True, help="Show standard error and each message sent."),
    click.option(
        "--log-net-recv", is_flag=True, help="Show standard error and each message received."
    ),
)


class _Command(click.Command):
    """A command that also has those options of `run` or `hunt` that it does not replace."""

    def inherit(self, other: click.Command) -> None:
        taken = {*_REPLACED, *(option.name for option in self.params)}
        self.params += [option for option in other.params if option.name not in taken]

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        # One Maelstrom exercise's web page has an en dash in --nemesis, and people paste that.
        return super().parse_args(ctx, [word.replace("\N{EN DASH}-", "--", 1) for word in args])


@click.group(epilog=examples("maelstrom test -w echo --bin ./echo.py"))
@click.pass_context
def maelstrom(context: click.Context) -> None:
    """Test a node that is written for Maelstrom, with the options of Maelstrom."""
    # Click looks the settings of a subcommand up by its name, so pass ours on to each.
    context.default_map = dict.fromkeys(("test", "hunt", "serve"), context.default_map)


@maelstrom.command(
    "test",
    cls=_Command,
    epilog=examples("maelstrom test -w lin-kv --bin ./node.py --nemesis partition"),
)
@_OPTIONS
@plan_option(
    "time-limit", "time_limit_s", "Duration of the load.  [default: 60]", metavar="SECONDS"
)
@click.option(
    "--rate",
    type=click.FloatRange(0, LIMITS["rate_hz"][1]),
    default=5,
    metavar="HZ",
    help="Operations per second in total; 0 to watch idle nodes.  [default: 5]",
)
@click.option("--concurrency", default="1n", metavar="NUMBER", help="Clients.  [default: 1n]")
@click.option(
    "--nemesis",
    multiple=True,
    metavar="NAME,NAME",
    help="Kinds of fault: partition, or any other of splitbrain.  [default: none]",
)
@click.option(
    "--nemesis-interval",
    "interval",
    cls=PlanFlag,
    field="interval_s",
    type=Number("interval_s"),
    help="Approximate time between the start and the end of faults.  [default: a few seconds]",
    metavar="SECONDS",
)
def run_test(**arguments: Any) -> int:  # noqa: ANN401
    """Run one test, like `maelstrom test`; the further options of `run` apply too."""
    if arguments["time_limit"] is None:
        arguments["time_limit"] = 60.0
    if arguments["operation_timeout"] is None:
        arguments["operation_timeout"] = _choose_timeout_s(
            arguments["workload"], arguments["latency"] or 0
        )

    lowest_rate_hz, _ = LIMITS["rate_hz"]
    arguments["rate"] = max(arguments["rate"], lowest_rate_hz)

    has_schedule = arguments["schedule"] or arguments["resolved"]
    if not arguments["nemesis"]:
        arguments["nemesis"] = () if has_schedule else ("none",)

    # Maelstrom's interval is from a fault's start to its end, and ours from start to start.
    if arguments["interval"]:
        arguments["interval"] *= 2
    return _invoke(run, arguments)


@maelstrom.command(
    "hunt", cls=_Command, epilog=examples("maelstrom hunt -w lin-kv --bin ./node.py --for 5m")
)
@_OPTIONS
@plan_option("rate", "rate_hz", "Operations per second in all.  [default: 100]", metavar="HZ")
def run_hunt(**arguments: Any) -> int:  # noqa: ANN401
    """Search for failures of a node with many runs, and all kinds of fault, like `hunt`."""
    # The usual rate in Maelstrom's exercises; a higher one only causes backlogs.
    arguments["rate"] = arguments["rate"] or 100.0
    return _invoke(hunt, arguments)


def _choose_timeout_s(workload: str, latency_ms: float) -> float:
    """Return the default timeout: 5 s, or for lin-kv ten times the latency, but at least 1 s."""
    return max(1.0, latency_ms / 100) if workload == "lin-kv" else 5.0


def _invoke(command: click.Command, arguments: dict[str, Any]) -> int:
    """Invoke `run` or `hunt`, after replacing Maelstrom's options in `arguments` by its own."""
    from splitbrain.system_under_test.maelstrom import program  # noqa: PLC0415 - slow
    from splitbrain.system_under_test.maelstrom.controller import NODE_LOGS  # noqa: PLC0415

    argv = program.command_of(arguments.pop("bin"), arguments.pop("args"))
    first_id, node_count = _parse_numbering(arguments.pop("node_count"), arguments["nodes"])
    options: dict[str, object] = {"bin": argv[0], "args": argv[1:], "first_id": first_id}
    if arguments["cluster"] and kind_of(arguments["cluster"]).emulated:
        options["emulated"] = True
        arguments["mounts"] += tuple(program.copied_files(argv, arguments["store"]))
    options |= _pop_system_options(arguments)
    parameters = _pop_workload_parameters(arguments)

    if arguments.pop("log_stderr") or options["log_net_send"] or options["log_net_recv"]:
        NODE_LOGS.setLevel(logging.DEBUG)

    workload = arguments["workload"]
    arguments |= {
        "system": "maelstrom",
        "workload": (workload,) if command is hunt else workload,
        "nodes": node_count,
        "options": (*_assignments(options), *arguments["options"]),
        "parameters": (*_assignments(parameters), *arguments["parameters"]),
    }
    code: int = click.get_current_context().invoke(command, **arguments)
    return code


def _pop_system_options(arguments: dict[str, Any]) -> dict[str, object]:
    """Remove the arguments that are options of the system `maelstrom`, and return those."""
    options: dict[str, object] = {
        "latency_ms": arguments.pop("latency"),
        "availability": _parse_share(arguments.pop("availability")),
    }
    for name in ("latency_dist", "topology", "log_net_send", "log_net_recv"):
        options[name] = arguments.pop(name)
    return options


def _pop_workload_parameters(arguments: dict[str, Any]) -> dict[str, object]:
    """Remove the arguments that configure the workload, and return them as its parameters.

    Maelstrom retires a key after a number of writes. Our workloads count operations or transactions
    instead, and half of the operations are writes.
    """
    workload = arguments["workload"]
    key_count = arguments.pop("key_count")
    max_length = arguments.pop("max_txn_length")
    writes_per_key = arguments.pop("max_writes_per_key")
    models = arguments.pop("consistency_models")

    if workload == "kafka":
        operations_per_key = None if writes_per_key is None else 2 * writes_per_key
        return {"concurrent_keys": key_count, "ops_per_key": operations_per_key}
    if not workload.startswith("txn-"):
        return {}

    operations_on_all_keys = 2 * (writes_per_key or 16) * key_count
    # Divide by the mean length of a transaction, which is (1 + max_length) / 2 operations.
    transactions = 2 * operations_on_all_keys // (1 + max_length)
    return {
        "keys": key_count,
        "length": max_length,
        "txns_per_set": max(1, transactions),
        "consistency": _choose_level(listed_names(models, "--consistency-models"), workload),
    }


def _parse_numbering(count: int | None, names: str | None) -> tuple[int, int | None]:
    """Return the number in the name of the first node, and the number of nodes."""
    if count is not None:
        return 0, count  # with --node-count the names begin at n0
    if names is None:
        return 1, None  # by default they begin at n1

    node_names = listed_names(names, "--nodes")
    for first in (0, 1):
        if {*node_names} == {f"n{first + number}" for number in range(len(node_names))}:
            return first, len(node_names)
    message = f"--nodes takes names from n0 or n1 on, not {names!r}"
    raise UsageError(message, advice="write --nodes n1,n2,n3 or --node-count 3")


def _assignments(values: Mapping[str, object]) -> list[str]:
    return [f"{name}={json.dumps(value)}" for name, value in values.items() if value is not None]


def _parse_share(text: str | None) -> float | None:
    try:
        return None if text is None else 1.0 if text == "total" else float(text)
    except ValueError:
        message = f"--availability is `total` or a number such as 0.9, not {text!r}"
        raise UsageError(message) from None


def _choose_level(models: Sequence[str], workload: str) -> str:
    """Return the isolation level that implies all the models. Raises: UsageError if none does."""
    from splitbrain.checkers.transactions.levels import LEVELS, REGISTER_LEVELS  # noqa: PLC0415 - slow

    # Both tables map an isolation level to the anomalies that it forbids: `LEVELS` for transactions
    # on lists, and `REGISTER_LEVELS` for transactions on registers.
    forbidden_by = LEVELS if workload == "txn-list-append" else REGISTER_LEVELS
    levels = [_MODELS.get(model, model) for model in models]
    for level in levels:
        if level not in forbidden_by:
            return level  # the checker will report that it does not know this name

        # A level implies another if it forbids all anomalies that the other forbids. If `other` is
        # not a known level, it is treated as the name of one anomaly that must be forbidden.
        if all(forbidden_by[level] >= forbidden_by.get(other, {other}) for other in levels):
            return level
    message = f"none of the models {', '.join(models)} implies the others"
    raise UsageError(message, advice="test them one after the other")


for _command, _original in ((run_test, run), (run_hunt, hunt)):
    assert isinstance(_command, _Command)
    _command.inherit(_original)
maelstrom.add_command(serve)
