"""Runs a test as always, then sweeps it, and adds the sweep to the test's own report.

The reports of the plain run are held back until the sweep has ended. So the test has one outcome,
and one row in every report.
"""

import faulthandler
import os
import re
import sys
import tempfile
import time
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import msgspec
import pytest
from _pytest.runner import runtestprotocol

from splitbrain import catalog
from splitbrain.cli.options import ACCEPTED_FILE
from splitbrain.core.errors import HarnessError, UsageError
from splitbrain.core.verdict import Status
from splitbrain.engine.findings.accepted import read_accepted
from splitbrain.engine.report.glyphs import UNICODE
from splitbrain.engine.report.sweep_text import describe_sweep, describe_totals, summarize_sweep
from splitbrain.engine.store.sweep_file import PARTIAL, SWEEPS, Sweep, list_sweeps
from splitbrain.pytest_plugin import cluster_option
from splitbrain.pytest_plugin.guards import HOOKS
from splitbrain.pytest_plugin.runner import Runner
from splitbrain.pytest_plugin.steps.sites import draw_shared_addresses
from splitbrain.pytest_plugin.suite_attachment import get_attachment
from splitbrain.pytest_plugin.suite_store import choose_index_store
from splitbrain.pytest_plugin.sweeping import names
from splitbrain.pytest_plugin.sweeping.progress import Progress
from splitbrain.pytest_plugin.sweeping.served import name_by_position, name_function, name_in_file
from splitbrain.search.sweep.files import Files
from splitbrain.search.sweep.messages import Messages
from splitbrain.search.sweep.processes import Isolation, Session
from splitbrain.search.sweep.reuse import Reuse
from splitbrain.search.sweep.selection import ALL, Selection
from splitbrain.search.sweep.sweeper import Sweeper, SweepRequest
from splitbrain.util.masking import mask_text
from splitbrain.util.private_folder import hand_over, make_private_folder
from splitbrain.util.signals import collected_interrupts

_ISOLATIONS = {
    "embedded": tuple(Isolation),
    "vagrant": (Isolation.TURNS,),
    "compose": (Isolation.TURNS,),
}
"""For each kind of cluster that can be swept. Only embedded hosts fit into a private network."""
_NO_FILES = "the files of containers"
_STRICT_XPASS = "[XPASS(strict)] "
_UNNEEDED_FLAG = re.compile(rf"-[qvx]+|-n\w+|--quiet|--verbose|--exitfirst|--|{names.OPTION}(=.*)?")
_UNNEEDED_WITH_VALUE = (
    *(names.BUDGET_OPTION, names.JOBS_OPTION, "--junitxml", "--junit-xml", "-k"),
    *("-n", "--numprocesses", "--dist"),
)


def run_and_sweep(item: pytest.Item, nextitem: pytest.Item | None, runners: list[Runner]) -> None:
    """Do all that `pytest_runtest_protocol` does for a test.

    runners: those of the test, which a hook adds to this list while the test runs.
    """
    item.ihook.pytest_runtest_logstart(nodeid=item.nodeid, location=item.location)
    earlier_failures = item.session.testsfailed  # only subtests are reported at once
    reports = runtestprotocol(item, log=False, nextitem=nextitem)
    has_passed = all(report.passed or _find_xfail_reason(report) is not None for report in reports)

    with collected_interrupts() as interrupts:
        if has_passed and item.session.testsfailed == earlier_failures:
            began_s = time.monotonic()
            _, call, teardown = reports
            try:
                plain_s = sum(report.duration for report in reports)
                teardown.user_properties += _sweep(item, call, runners, plain_s, interrupts)
            except (HarnessError, OSError) as error:
                _fail(item, call, f"not swept: {error}")
            call.duration += time.monotonic() - began_s

    for report in reports:
        item.ihook.pytest_runtest_logreport(report=report)
    item.ihook.pytest_runtest_logfinish(nodeid=item.nodeid, location=item.location)
    if interrupts:
        item.session.shouldstop = "the sweep was interrupted"


def _sweep(
    item: pytest.Item,
    call: pytest.TestReport,
    runners: list[Runner],
    plain_s: float,
    interrupts: Sequence[int],
) -> list[tuple[str, object]]:
    """Sweep a test that has passed, and return the properties for its report.

    Raises: UsageError if it cannot be swept.
    """
    is_marked = item.get_closest_marker(names.MARK) is not None
    if not any(runner.started_clusters for runner in runners):
        if is_marked:
            raise UsageError("the test has started no cluster", advice="call splitbrain.start()")
        return [(names.NOT_SWEPT, "it calls no splitbrain.start()")] if runners else []

    request = _make_request(item, runners, plain_s)
    with Progress(item, interrupts) as progress:
        sweep = Sweeper(request, progress).sweep()
        if sweep.is_empty and not (is_marked or _is_named(item)):
            return [(names.NOT_SWEPT, "; ".join([sweep.problem or "", *sweep.not_swept]))]
        may_pass = sweep.verdict == PARTIAL and not item.config.stash[HOOKS].is_strict(item)
        if sweep.status is Status.VALID or may_pass:
            progress.conclude(sweep, request.folder)
        else:
            _fail_by_sweep(item, call, sweep, request.folder)
    if (attachment := get_attachment(call)) is not None:
        entry = summarize_sweep(sweep, request.folder)
        attachment["entries"].append(msgspec.to_builtins(entry, str_keys=True))
    return [(names.SWEPT, describe_totals(sweep))]


def _is_named(item: pytest.Item) -> bool:
    """Return whether the command line names this test, and not only its file or class."""
    function = name_function(item)
    return any(it.partition("::")[2].partition("[")[0] == function for it in item.config.args)


def _find_xfail_reason(report: pytest.TestReport) -> str | None:
    """Return the reason of the mark `xfail`, if a test has passed despite it."""
    if report.failed and report.longreprtext.startswith(_STRICT_XPASS):
        return report.longreprtext.removeprefix(_STRICT_XPASS)
    return getattr(report, "wasxfail", None) if report.passed else None


def _make_request(item: pytest.Item, runners: list[Runner], plain_s: float) -> SweepRequest:
    """Prepare the sweep of a test that has passed. Raises: UsageError if it cannot be swept."""
    config = item.config
    runner = next(it for it in runners if it.started_clusters)
    cluster, system = runner.started_clusters[0], runner.started_systems[0]
    kind = next((it for it in _ISOLATIONS if catalog.cluster_kind(it).matches(cluster)), cluster)
    if kind not in _ISOLATIONS:
        raise UsageError(f"a sweep needs embedded hosts, Vagrant or a Compose file, not {cluster}")
    selection, not_swept = _select(item, kind, system)

    files = (folder / ACCEPTED_FILE for folder in (config.invocation_params.dir, config.rootpath))
    accepted_file = next(filter(Path.exists, files), None)
    accepted = () if accepted_file is None else read_accepted(accepted_file)

    _stop_time_limits(item)
    if kind == "vagrant":
        _release_hosts(runners)
    parent = choose_index_store(config) / SWEEPS
    make_private_folder(parent)
    name = re.sub(r"\W+", "-", mask_text(item.name), flags=re.ASCII).strip("-")[:60]
    folder = Path(tempfile.mkdtemp(prefix=f"{name}-", dir=parent))
    hand_over(folder)

    return SweepRequest(
        test=item.nodeid,
        folder=folder,
        selection=selection,
        isolations=_ISOLATIONS[kind],
        make_session=partial(_make_session, item),
        make_command=partial(_make_command, item),
        plain_s=plain_s,
        accepted=accepted,
        earlier=[
            it for it in list_sweeps(parent.parent, name) if it.test == mask_text(item.nodeid)
        ],
        not_swept=not_swept,
        budget_s=config.getoption(names.BUDGET_OPTION),
        job_count=config.getoption(names.JOBS_OPTION),
        reuse=Reuse(config.getoption(names.CLUSTERS_OPTION)),
    )


def _select(item: pytest.Item, kind: str, system: object) -> tuple[Selection, list[str]]:
    """Return the trials to try, and what is left out. Raises: UsageError."""
    marks = item.iter_markers(names.MARK)
    given = [str(text) for mark in marks for text in mark.args or [names.OWN_CODE]]
    if (selector := item.config.getoption(names.OPTION)) is not None:
        given = [selector]
    selectors = [ALL if text == names.OWN_CODE else text for text in given]
    selection = Selection.parse(selectors)

    if kind == "compose":
        try:
            return Selection.parse(selectors, [Messages]), [_NO_FILES] * (ALL in selectors)
        except UsageError:
            raise UsageError(f"{_NO_FILES} cannot be swept", advice="select messages") from None
    if names.OWN_CODE in given and isinstance(system, str) and catalog.is_builtin("system", system):
        selectors = [Messages.name if text == names.OWN_CODE else text for text in given]
        return Selection.parse(selectors), [f"the files of {system} itself: select files"]
    if {*given} == {names.OWN_CODE}:
        return Selection.parse(selectors, [Messages, partial(Files, only_own=True)]), []
    return selection, []


def _stop_time_limits(item: pytest.Item) -> None:
    """A test's time limit is for one run of it, and so applies to each trial."""
    if cancel_timer := getattr(item.config.hook, "pytest_timeout_cancel_timer", None):
        cancel_timer(item=item)
    faulthandler.cancel_dump_traceback_later()


def _release_hosts(runners: list[Runner]) -> None:
    """Leave the session's only hosts to the trials. Raises: UsageError if they are in use."""
    for runner in runners:
        if runner.unfinished.open_blocks:
            message = "a shared cluster is using the virtual machines"
            raise UsageError(message, advice="select only this test, or use embedded hosts")
        if runner.hosts is not None:
            runner.hosts.close()


def _make_session(item: pytest.Item, isolation: Isolation) -> Session:
    """Return this session again, without what would disturb this one."""
    config = item.config
    given = [*map(str, config.invocation_params.args)]
    end = given.index("--") if "--" in given else len(given)
    added = ["--capture=no", "--color=no"]
    if config.pluginmanager.hasplugin("xdist"):
        added += ["--numprocesses=0", "--dist=no"]
    if config.pluginmanager.hasplugin("logging"):
        added.append(f"--log-file={os.devnull}")
    if isolation is Isolation.PROCESS:
        added.append(f"{cluster_option.OPTION}=embedded")

    served = msgspec.json.encode(
        [str(item.path), name_in_file(item), name_by_position(item), isolation is Isolation.FORK]
    )
    # As a command, pytest has no working directory in its path, whose files could hide libraries.
    arguments = [] if _is_run_as_module(config) else ["-P"]
    arguments += ["-m", "pytest", *given[:end], *added, *given[end:]]
    variables = {names.SERVED_TEST: served.decode(), **draw_shared_addresses()}
    return Session(arguments, variables, config.invocation_params.dir)


def _is_run_as_module(config: pytest.Config) -> bool:
    """Return whether the user has not typed `pytest`, but `python -m pytest` or a script's name."""
    arguments = getattr(config, "workerinput", {}).get("mainargv", sys.argv)
    return Path(arguments[0]).name not in ("pytest", "py.test")


def _make_command(item: pytest.Item, has_other_id: bool, trial: str) -> str:
    """Return the command of this session with only one trial. A project may need its options."""
    config = item.config
    options = [*map(str, config.invocation_params.args)]
    for path in set(config.getoption("file_or_dir") or ()) & {*options}:
        del options[len(options) - 1 - options[::-1].index(path)]
    options = drop_unneeded_options(options)

    program = ["python", "-m", "pytest"] if _is_run_as_module(config) else ["pytest"]
    name = name_function(item) if has_other_id else name_in_file(item)
    test = f"{os.path.relpath(item.path, config.invocation_params.dir)}::{name}"
    return " ".join(map(UNICODE.argument, [*program, test, f"{names.OPTION}={trial}", *options]))


def drop_unneeded_options(options: list[str]) -> list[str]:
    """Return the options without the common ones that only select, distribute or report."""
    kept = []
    words = iter(options)
    for word in words:
        name, has_value, _ = word.partition("=")
        if name in _UNNEEDED_WITH_VALUE:
            if not has_value:
                next(words, None)
        elif not _UNNEEDED_FLAG.fullmatch(word):
            kept.append(word)
    return kept


def _fail_by_sweep(item: pytest.Item, call: pytest.TestReport, sweep: Sweep, folder: Path) -> None:
    xfail_reason = _find_xfail_reason(call)
    _fail(item, call, "\n".join(describe_sweep(sweep, folder)))
    if xfail_reason is not None and sweep.status is Status.INVALID:
        call.outcome = "skipped"
        call.wasxfail = xfail_reason


def _fail(item: pytest.Item, call: pytest.TestReport, text: str) -> None:
    # pytest builds this part of a report only from an exception, so one is raised and caught.
    with pytest.raises(pytest.fail.Exception) as error:
        pytest.fail(text, pytrace=False)
    call.outcome = "failed"
    call.longrepr = item.repr_failure(error)
    call.sections = []  # the output of the plain run says nothing about this
    vars(call).pop("wasxfail", None)
    if (summary := getattr(call.longrepr, "reprcrash", None)) is not None:
        summary.message = text.partition("\n")[0]
