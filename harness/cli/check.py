"""The commands that work on recorded histories: `check`, `export` and `show`."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any

import click
from click.core import ParameterSource

from splitbrain.cli import completion
from splitbrain.cli.examples import examples
from splitbrain.cli.options import (
    CI_FILES,
    STORE,
    VERBOSE,
    catalog_option,
    file_option,
    json_or_text,
    limited,
    named_values,
    parallel_options,
    values_option,
)
from splitbrain.cli.output import (
    Results,
    console,
    ignoring_closed_pipe,
    print_as_json,
    print_json,
    say,
    store_traceback,
)
from splitbrain.cluster.embedded.network_namespace import leave_program_network
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.exit_code import VALID, choose_exit_code
from splitbrain.core.names import listed_names
from splitbrain.engine.report.page import PAGE

if TYPE_CHECKING:
    from splitbrain.core.run import RunResult
    from splitbrain.engine.findings.by_name import StoredFinding
    from splitbrain.util.resource_limits import Limits


_OPTIONS_NOT_REPEATED = frozenset(
    {"store", "workers", "dask", "summary", "junit", "as_json", "merge", "minimize", "verbose"}
)
"""A report suggests further commands, which repeat the options that the user gave to `check`. These
options are left out of them."""
_FAILED_CAS = click.option(
    "--failed-cas",
    type=click.Choice(["observed", "dropped"]),
    help="What a failed compare-and-set means: `observed` if the key held a different value, "
    "`dropped` to ignore it.  [default: observed for Jepsen's logs, otherwise dropped]",
)


@click.command(
    epilog=examples("check history.edn", "check store/latest --checker mychecker.py:MyChecker")
)
@click.argument("paths", nargs=-1, required=True, type=click.Path(path_type=Path))
@catalog_option("checker", "Use only these checkers: names, or file.py:Name.", several=True)
@click.option(
    "--model",
    metavar="NAME",
    help="Model of one object: a name from `splitbrain list models`, or file.py:Name; for queues "
    "total-queue, unordered-queue or fifo-queue; for the checker causal ccv, cc or cm.  "
    "[default: chosen by the operations]",
)
@click.option(
    "--consistency",
    metavar="LEVEL",
    help="Consistency level to check transactions for: read-committed, snapshot-isolation, "
    "serializable and so on.  [default: what jepsen.log beside the file names, or "
    "strict-serializable]",
)
@click.option(
    "--initial",
    metavar="JSON",
    help="Value of every key before the first operation, such as 0 or '\"\"'.  [default: null, or "
    "what the first reads show]",
)
@click.option(
    "--preloaded/--not-preloaded",
    default=None,
    help="Infer the initial value of each key: the value that was read but never written.",
)
@click.option(
    "--missing",
    metavar="JSON",
    help="What a read returns for a missing key, or a dequeue for an empty queue, such as "
    "NotFound.  [default: null]",
)
@click.option(
    "--field",
    "fields",
    multiple=True,
    metavar="NAME=MEANING",
    help="Meaning of a field or column that is not read otherwise: `key`, `value`, `ok` (false if "
    "the operation failed), `acknowledged` (false if its outcome is unknown) or `ignored`.",
)
@click.option(
    "--written",
    type=click.Choice(["invoked", "completed", "swapped"]),
    help="Which value a write stored if its invocation and completion differ. `swapped`: it "
    "stored the invoked value and returned the previous one.  [default: invoked]",
)
@click.option(
    "--deleted",
    type=click.Choice(["previous", "found", "ignored"]),
    help="What a delete returns: the value that it removed, or whether the key existed.  "
    "[default: ignored]",
)
@click.option(
    "--errors",
    type=click.Choice(["observed", "dropped"]),
    help='Whether the errors "key does not exist" and "precondition failed" say what a key held.  '
    "[default: dropped]",
)
@click.option(
    "--final-reads",
    type=click.Choice(["last", "none"]),
    help="Which reads of sets and counters must be up to date: with `last`, each process's last "
    "reads; with `none`, every read.  [default: as the file marks them]",
)
@_FAILED_CAS
@click.option(
    "--minimize",
    is_flag=True,
    help="Reduce an invalid history to the fewest operations, and store them next to the input.",
)
@values_option(
    "parameter", "Set a parameter of a checker, such as negative_balances=true for bank."
)
@click.option(
    "--merge/--no-merge",
    default=None,
    help="Merge the files, one log per client, into one history ordered by time.  [default: merge "
    "if the names and processes of the files suggest it]",
)
@STORE
@limited
@parallel_options("1")
@CI_FILES
@VERBOSE
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object per path.")
def check(
    paths: tuple[Path, ...],
    checkers: tuple[str, ...],
    *,
    store: Path,
    initial: str | None,
    missing: str | None,
    fields: tuple[str, ...],
    merge: bool | None,
    time_s: float | None,
    memory_mb: int | None,
    parameters: tuple[str, ...],
    workers: int | None,
    dask: str | None,
    summary: Path | None,
    junit: Path | None,
    verbose: bool,
    as_json: bool,
    **plain_options: Any,  # noqa: ANN401 - fields of `CheckOptions` that need no parsing
) -> int:
    """Check stored runs, or histories from Jepsen, JSON, CSV and other files; - reads stdin."""
    from splitbrain.catalog import resolve_checker  # noqa: PLC0415
    from splitbrain.core.value import canonical  # noqa: PLC0415
    from splitbrain.engine.verdicts.options import CheckOptions  # noqa: PLC0415
    from splitbrain.formats.checking.check import require_options  # noqa: PLC0415
    from splitbrain.parallel.check_many import check_paths  # noqa: PLC0415
    from splitbrain.util.resource_limits import Limits  # noqa: PLC0415

    if dask is not None:
        # The program may have started in a private network, which has no route to the scheduler.
        leave_program_network()
    options = CheckOptions(
        checkers=tuple(map(resolve_checker, listed_names(checkers, "--checker"))),
        missing=None if missing is None else canonical(json_or_text(missing, "--missing")),
        fields={name: str(meaning) for name, meaning in named_values("--field", fields).items()},
        parameters=named_values("--parameter", parameters),
        facts={} if initial is None else {"initial": json_or_text(initial, "--initial")},
        limits=Limits(time_s=time_s, memory_mb=memory_mb),
        **plain_options,
    )
    require_options(options)
    results = Results(as_json=as_json, summary=summary, junit=junit, verbose=verbose)
    sources = []
    for path in paths:
        try:
            sources.append(_resolve_source(store, path))
        except UsageError as error:
            if merge:  # the other files are only a part of the history
                raise
            results.add_printed(_report_unchecked(path, error, as_json=as_json))
    if not sources:
        return results.finish()

    for path, get_result in check_paths(sources, options, workers=workers, dask=dask, merge=merge):
        try:
            with _confine_errors(path):
                result = get_result()
        except HarnessError as error:
            results.add_printed(_report_unchecked(path, error, as_json=as_json))
        else:
            results.add(replace(result, check_options=_list_options_to_repeat()))
    return results.finish()


@click.command(epilog=examples("export latest --to history.edn"))
@click.argument("source", metavar="RUN|FILE", type=click.Path(path_type=Path))
@click.option(
    "--to",
    "target",
    required=True,
    metavar="FILE",
    type=click.Path(path_type=Path, dir_okay=False),
    help="File to write: FILE.edn for Jepsen, Knossos and Elle, FILE.jsonl, or FILE.parquet.",
)
@click.option(
    "--key",
    metavar="KEY",
    help="Write only the operations on this key, without the key, for tools that have no keys.",
)
@click.option(
    "--with-machine",
    is_flag=True,
    help="Write a run of --cluster replay with its emulated machine, for `run --replay FILE`.",
)
@_FAILED_CAS
@STORE
@limited
def export(
    source: Path,
    target: Path,
    key: str | None,
    failed_cas: str | None,
    *,
    store: Path,
    with_machine: bool,
    time_s: float | None,
    memory_mb: int | None,
) -> int:
    """Convert the history of a stored run or a file, for other checkers and tools."""
    from splitbrain.formats.checking.check import export_history  # noqa: PLC0415
    from splitbrain.util.resource_limits import Limits  # noqa: PLC0415

    source = _resolve_source(store, source)
    if with_machine:
        from splitbrain.runs.emulator.machine_export import export_machine  # noqa: PLC0415

        if key is not None:
            raise click.UsageError("--with-machine writes the whole run: leave out --key")
        click.echo(export_machine(source.resolve(), target), nl=False)
        return VALID
    limits = Limits(time_s=time_s, memory_mb=memory_mb)
    count, notes = export_history(source, target, key=key, failed_cas=failed_cas, limits=limits)
    click.echo(f"{count} operations written to {target}")
    for note in notes:
        click.echo(f"note: {note}", err=True)
    return VALID


@click.command(epilog=examples("show", "show latest --verbose", "show history.edn --html"))
@click.argument("run", metavar="[RUN|FILE]", required=False, shell_complete=completion.runs)
@STORE
@VERBOSE
@click.option(
    "--diagram",
    is_flag=False,
    flag_value="-",
    metavar="[FILE.svg]",
    help="Draw the messages around the anomaly, in the terminal or into a file. Put it after RUN.",
)
@file_option("trace", "FILE.json", "Write a trace for Perfetto and speedscope.")
@file_option("plot", "FILE.svg", "Plot latencies and rates over time, as SVG, PDF or PNG.")
@click.option(
    "--html",
    is_flag=True,
    help="Write an HTML report, and print its path.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
@limited
def show(
    run: str | None,
    store: Path,
    time_s: float | None,
    memory_mb: int | None,
    *,
    verbose: bool,
    diagram: str | None,
    trace: Path | None,
    plot: Path | None,
    html: bool,
    as_json: bool,
) -> int:
    """Show a stored run: the latest, or the RUN or finding that you name.

    RUN is a path, a name below the store, or a ZIP file from `splitbrain serve`.

    The history in a FILE is checked first, as by `splitbrain check`. The summary of a hunt is shown
    with its tables.
    """
    from splitbrain.engine.findings.by_name import resolve_finding_argument, resolve_run_argument  # noqa: PLC0415
    from splitbrain.engine.report.terminal.console import show_result  # noqa: PLC0415
    from splitbrain.engine.verdicts.options import CheckOptions  # noqa: PLC0415
    from splitbrain.formats.checking.check import check_path, show_path  # noqa: PLC0415
    from splitbrain.util.resource_limits import Limits  # noqa: PLC0415

    drawing_count = sum(file is not None for file in (diagram, trace, plot))
    format_count = int(as_json) + int(html) + drawing_count
    if format_count > 1:
        raise UsageError("--json, --html, --diagram, --trace and --plot cannot be combined")
    limits = Limits(time_s=time_s, memory_mb=memory_mb)

    # The argument may name the summary of many runs, a finding, a history file or a stored run.
    is_history = run is not None and _is_plain_file(Path(run))
    summary_file = _find_summary_file(store, run)
    if summary_file is not None:
        if drawing_count:
            raise UsageError("--diagram, --trace and --plot show one run", advice="name a run")
        return _show_summary(summary_file, html=html, as_json=as_json)

    finding = resolve_finding_argument(store, run)
    if finding is not None and format_count == 0:
        return _show_finding(finding, limits, verbose=verbose)

    if is_history:
        result = check_path(Path(str(run)), CheckOptions(limits=limits))
    else:
        result = show_path(resolve_run_argument(store, run), limits)

    if html:
        from splitbrain.engine.report.page.document import write_page  # noqa: PLC0415

        target = result.path.with_suffix(".html") if is_history else result.path / PAGE
        write_page(result, target)
        click.echo(target)
        return VALID
    if drawing_count:
        _draw(result, finding, diagram=diagram, trace=trace, plot=plot)
        return VALID
    with ignoring_closed_pipe():
        if as_json:
            print_json(result, result.path)
        else:
            show_result(console(), result, verbose=verbose)
    return VALID


def _is_plain_file(path: Path) -> bool:
    """Return whether a path is a file other than the ZIP archive of a run."""
    from splitbrain.engine.store.run_archive import is_run_archive  # noqa: PLC0415
    from splitbrain.util.untrusted_files import is_file  # noqa: PLC0415

    return is_file(path) and not is_run_archive(path)


def _find_summary_file(store: Path, name: str | None) -> Path | None:
    """Return the summary of many runs that a name means, as a path or below the store, if any."""
    from splitbrain.util.untrusted_files import is_file  # noqa: PLC0415

    path = Path(name or "")
    files = [candidate for candidate in (path, store / path) if is_file(candidate)]
    return files[0] if files and files[0].match("seeds-*.json") else None


def _draw(
    result: RunResult,
    finding: StoredFinding | None,
    *,
    diagram: str | None,
    trace: Path | None,
    plot: Path | None,
) -> None:
    """Write the requested trace, plot or diagram. finding: the one that the user has named."""
    if trace is not None:
        from splitbrain.engine.report.exports.trace_file import write_trace  # noqa: PLC0415

        write_trace(result, trace)
    if plot is not None:
        from splitbrain.engine.report.exports.plot import write_plot  # noqa: PLC0415

        write_plot(result, plot)
    if diagram is not None:
        from splitbrain.engine.report.messages.text import write_diagram  # noqa: PLC0415
        from splitbrain.shrinking.stored_run import preserved_anomaly  # noqa: PLC0415

        anomaly = finding.anomaly_in(result) if finding else preserved_anomaly(result)
        with ignoring_closed_pipe():
            write_diagram(console(), result, anomaly, None if diagram == "-" else Path(diagram))


def _resolve_source(store: Path, path: Path) -> Path:
    """Return a path as it is, unless it names a run in the store, a finding, or a run's archive."""
    from splitbrain.engine.store.run_archive import is_run_archive, unpack_run  # noqa: PLC0415

    if is_run_archive(path):
        return unpack_run(path, store)
    if os.path.lexists(path) or path == Path("-"):
        return path
    if os.path.lexists(store / path / "journal"):
        return store / path
    from splitbrain.engine.findings.by_name import run_of_finding  # noqa: PLC0415

    return run_of_finding(store, str(path)) or path


def _show_finding(stored: StoredFinding, limits: Limits, *, verbose: bool) -> int:
    """Show what a hunt knows about a finding, and then its run if that is stored."""
    from splitbrain.engine.report.findings import entry_of, next_steps  # noqa: PLC0415
    from splitbrain.engine.report.known_findings import describe_cause  # noqa: PLC0415
    from splitbrain.engine.report.terminal.console import show_result  # noqa: PLC0415
    from splitbrain.engine.report.terminal.finding_entry import show_entry  # noqa: PLC0415
    from splitbrain.formats.checking.check import show_path  # noqa: PLC0415

    entry = replace(entry_of(stored.finding, stored.hunt.runs), command=None)
    result = None if stored.run is None else show_path(stored.run, limits)
    with ignoring_closed_pipe():
        if result is None:
            show_entry(console(), entry)
        else:
            steps = next_steps(stored.finding, stored.store)
            anomaly = stored.anomaly_in(result)

            # Do not repeat what the run's report says: the explanation, which is the entry's first
            # line, the faults that the finding needs, and known causes.
            in_report = {str(stored.finding.needs), *map(describe_cause, result.known_findings)}
            notes = [line for line in entry.lines[1:] if line not in in_report]
            show_result(
                console(),
                result,
                verbose=verbose,
                subject=anomaly,
                commands=steps,
                remarks=[entry.title, *notes],
            )
    return VALID


def _list_options_to_repeat() -> tuple[str, ...]:
    """Return the user's options that the commands suggested in the report must repeat.

    They are words of a command line, such as `("--initial", "0")`.
    """
    context = click.get_current_context()
    words = list[str]()
    for option in context.command.params:
        is_given = context.get_parameter_source(option.name or "") is ParameterSource.COMMANDLINE
        if (
            not is_given
            or not isinstance(option, click.Option)
            or option.name in _OPTIONS_NOT_REPEATED
        ):
            continue
        value = context.params[option.name or ""]
        if option.is_flag:
            words.append(option.opts[0] if value else option.secondary_opts[0])
        else:
            for item in value if option.multiple else [value]:
                words += [option.opts[0], str(item)]
    return tuple(words)


@contextmanager
def _confine_errors(path: Path) -> Iterator[None]:
    """Turn an unexpected exception into a HarnessError that names the path.

    The caller reports that error and goes on to check the other paths. The traceback is stored.
    """
    try:
        yield
    except HarnessError:
        raise
    except Exception as error:
        raise HarnessError(f"{path}: {store_traceback(error)}") from error


def _report_unchecked(path: Path, error: HarnessError, *, as_json: bool) -> RunResult:
    """Report why a path was not checked, and return that as its result."""
    from splitbrain.engine.verdicts.case import Case  # noqa: PLC0415
    from splitbrain.engine.verdicts.judge import judge_run  # noqa: PLC0415

    refused = isinstance(error, UsageError)
    result = judge_run(Case(label=str(path), path=path, failure=str(error), refused=refused))
    if as_json:
        value = {"path": str(path), "verdict": "unknown", "error": str(error), "checkers": {}}
        print_as_json(value)
    say(str(error), choose_exit_code(result))
    return result


def _show_summary(file: Path, *, html: bool, as_json: bool) -> int:
    """Show the summary of a hunt or of `--test-count`."""
    from splitbrain.cli.web.summary_page import write_summary_page  # noqa: PLC0415
    from splitbrain.engine.report.terminal.many_runs import show_many_runs  # noqa: PLC0415
    from splitbrain.engine.store.summary_file import read_summary  # noqa: PLC0415

    _, summary = read_summary(file)
    # The store is found by removing the last two parts of the path, so it needs more than two.
    path = file if len(file.parts) > 2 else file.absolute()
    with ignoring_closed_pipe():
        if html:
            click.echo(write_summary_page(path))
        elif as_json:
            print_as_json(summary.to_value())
        else:
            show_many_runs(console(), summary, path)
    return VALID
