"""The command `list`."""

import json
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import fields
from pathlib import Path

import click

from splitbrain import catalog
from splitbrain.catalog.lookup import system_factory
from splitbrain.cli.examples import examples
from splitbrain.cli.options import STORE, named_values, values_option
from splitbrain.cli.output import console, ignoring_closed_pipe
from splitbrain.cluster.embedded.network_namespace import machine_network
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.exit_code import VALID
from splitbrain.core.value import Value
from splitbrain.engine.report.terminal.listing import show_listing
from splitbrain.engine.store.run_directory import COVERAGE, is_under_way
from splitbrain.releases.cache import has_release
from splitbrain.runs.preparation.local_files import require_release_source

# The lists of plug-ins. Each maps to the catalog's name for that kind of plug-in.
_ROLES = {
    "systems": "system",
    "workloads": "workload",
    "nemeses": "nemesis",
    "checkers": "checker",
    "models": "model",
    "clusters": "cluster",
}
_OTHER_LISTS = ("bugs", "findings", "options", "parameters", "releases", "runs")
_REQUIRED_FLAG = {"options": "--system", "parameters": "--workload", "releases": "--system"}
"""The flag that each list requires."""
_ACCEPTED_FLAG = _REQUIRED_FLAG | {"findings": "--system", "runs": "--system"}
"""The flag that each list accepts."""


class _Lists(click.Choice[str]):
    """The names of lists; `bug` is understood as `bugs`."""

    def convert(
        self, value: object, param: click.Parameter | None, ctx: click.Context | None
    ) -> str:
        plurals = {role: name for name, role in _ROLES.items()}
        plural = plurals.get(str(value), f"{value}s")
        return super().convert(plural if plural in self.choices else value, param, ctx)


@click.command(
    "list",
    epilog=examples("list nemeses", "list options --system etcd", "list runs verdict:invalid"),
)
@click.argument("what", type=_Lists([*_ROLES, *_OTHER_LISTS]))
@click.argument("search", nargs=-1)
@STORE
@click.option(
    "--system",
    metavar="NAME",
    help="For `options`, `findings`, `releases` and `runs`: those of this system.",
)
@click.option("--workload", metavar="NAME", help="For `parameters`: those of this workload.")
@values_option("option", "For `releases`: an option of the system, such as server=valkey.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per line.")
def list_names(
    what: str,
    search: tuple[str, ...],
    *,
    store: Path,
    system: str | None,
    workload: str | None,
    options: tuple[str, ...],
    as_json: bool,
) -> int:
    """List stored runs, and the available systems, workloads, nemeses and so on.

    SEARCH selects runs by words, as in verdict:invalid, and by what happened in them, as in
    saw:"trace lead" not:"client write ok" (`splitbrain manual reports`).
    """
    rows: list[dict[str, Value]]
    _require_flags(what, {"--system": system, "--workload": workload})
    if what == "runs":
        return _list_runs(store, [*search, *([f"system:{system}"] if system else ())], as_json)
    if search:
        message = f"only `splitbrain list runs` takes a search, not `splitbrain list {what}`"
        raise UsageError(message)
    if what == "bugs":
        rows = _list_bugs()
    elif what == "findings":
        rows = _list_findings(system)
    elif what in ("options", "parameters"):
        rows = _list_options(system, workload)
    elif what == "releases":
        rows = _list_releases(str(system), named_values("--option", options))
    else:
        names = catalog.names(_ROLES[what])
        rows = [{"name": name, "summary": summary} for name, summary in names.items()]
    with ignoring_closed_pipe():
        if as_json:
            for row in rows:
                click.echo(json.dumps(row))
        else:
            show_listing(console(), what, {str(row["name"]): _describe_row(row) for row in rows})
    return VALID


def _require_flags(what: str, values: Mapping[str, str | None]) -> None:
    """Raises: UsageError if a list lacks the flag that it needs, or gets one that it ignores."""
    for flag, value in values.items():
        if value is None and _REQUIRED_FLAG.get(what) == flag:
            message = f"`splitbrain list {what}` needs {flag} NAME"
            raise UsageError(message)
    for flag, value in values.items():
        if value is not None and _ACCEPTED_FLAG.get(what) != flag:
            message = f"`splitbrain list {what}` does not take {flag}"
            raise UsageError(message, advice="leave it out")


def _list_bugs() -> list[dict[str, Value]]:
    """Return all fields of each planted bug, with the promise that it breaks as its summary."""
    rows = []
    for bug in catalog.bugs():
        row: dict[str, Value] = {field.name: getattr(bug, field.name) for field in fields(bug)}
        row["summary"] = row.pop("promise")
        row["schedule"] = bug.schedule.to_value()
        rows.append(row)
    return rows


def _list_findings(system: str | None) -> list[dict[str, Value]]:
    """Return the known findings of a system, or of all."""
    if system is not None:
        # This raises for a misspelt name, which would otherwise give an empty list.
        system_factory(system)
    return [
        {"name": item.name, "summary": item.summary, "source": item.source}
        for item in catalog.findings()
        if system in (None, item.system)
    ]


def _list_options(system: str | None, workload: str | None) -> list[dict[str, Value]]:
    """Return the options of a system, or else the parameters of a workload."""
    from splitbrain.catalog.options import system_options, workload_parameters  # noqa: PLC0415

    options = workload_parameters(str(workload)) if system is None else system_options(system)
    return [
        {"name": option.name, "summary": option.meaning, "default": option.default}
        for option in options
    ]


def _list_runs(store: Path, terms: Sequence[str], as_json: bool) -> int:
    """List the runs that match a search.

    A search for what happened in a run needs its coverage file. Runs of earlier releases have none,
    so it is written first, and the search is repeated.
    """
    from splitbrain.cli.web.listing import Listing  # noqa: PLC0415
    from splitbrain.cli.web.search import quoted  # noqa: PLC0415
    from splitbrain.engine.report.terminal.listing import show_runs  # noqa: PLC0415

    search = " ".join(map(quoted, terms))
    listing = Listing(store)
    rows = listing.rows(search)
    # The listing also includes runs for which it cannot tell whether they match the search.
    undecided_runs = [
        store / row["family"] / row["name"] for row in rows if row["matches"] == "unknown"
    ]
    without_coverage = [run for run in undecided_runs if not (run / COVERAGE).exists()]
    if without_coverage:
        _add_coverage(without_coverage)
        rows = listing.rows(search)
    with ignoring_closed_pipe():
        if as_json:
            for row in rows:
                click.echo(json.dumps(row))
        else:
            show_runs(console(), rows)
    return VALID


def _add_coverage(runs: Sequence[Path]) -> None:
    """Write the coverage files of those runs that have ended."""
    from splitbrain.formats.checking.check import show_path  # noqa: PLC0415 - slow to import
    from splitbrain.runs.execute import write_coverage  # noqa: PLC0415

    click.echo(f"reading what happened in {len(runs):,} runs, once for each", err=True)
    for run in runs:
        if not is_under_way(run):
            with suppress(HarnessError):  # the answer for this run stays unknown
                write_coverage(show_path(run))


def _list_releases(name: str, options: Mapping[str, Value]) -> list[dict[str, Value]]:
    """Return the releases that `--release` accepts, the newest first."""
    source = require_release_source(catalog.system(name, options, seed=0))
    with machine_network():
        versions = source.versions()
    fetched = {True: ", fetched", False: ""}
    return [
        {"name": version, "summary": f"{source.origin}{fetched[has_release(source, version)]}"}
        for version in reversed(versions)
    ]


def _describe_row(row: Mapping[str, Value]) -> str:
    """Return the description of a name, with its default, its source, or how a bug is found.

    The keys show what the row describes: an option or parameter has a "default", a known finding
    has a "source", and a planted bug has a "checker".
    """
    if "default" in row:
        default = "required" if row["default"] is None else f"default: {row['default']}"
        return f"{row['summary']} [{default}]".lstrip()
    if "source" in row:
        return f"{row['summary']} ({row['source']})"
    if "checker" not in row:
        return str(row["summary"])
    found_as = f"found as {row['anomaly']} by {row['checker']}"
    return f"makes {row['system']} break the promise that {row['summary']}; {found_as}"
