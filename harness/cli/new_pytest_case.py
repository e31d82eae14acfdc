"""The command `new test`: turns a failing run into a pytest case.

The test is written from a shrunk run. That is the named run itself if it has been shrunk for the
wanted symptom, or else the result of an earlier shrink in the store, or else of a new one.

Each shrunk run has a record of its `symptom` and its `needs`: the faults that are left, and how
often runs failed with and without them.
"""

import shlex
from itertools import chain, count
from pathlib import Path
from typing import TYPE_CHECKING

import click

from splitbrain.cli.machine import kind_of
from splitbrain.cli.output import console, print_line
from splitbrain.cli.shrink import open_run, usable_clusters
from splitbrain.core.errors import UsageError

if TYPE_CHECKING:
    from splitbrain.core.findings import Symptom
    from splitbrain.core.run import Plan, RunResult

SHRINK_S = 120.0
"""The default time limit for shrinking on real nodes. It is short because the user is waiting."""


def new_test(
    run: str | None,
    *,
    anomaly: str | None,
    to: Path | None,
    time_limit: float | None,
    workers: int | None,
    store: Path,
    trust: bool,
) -> None:
    """Write the test of a run, which is shrunk first unless that has been done already.

    run: a stored run, or a finding of a hunt.
    anomaly: the anomaly to test for, if the user has named one.
    to: the new file, or the directory for it.
    time_limit, workers: the limits for shrinking.
    """
    to = to or Path()
    is_file = to.suffix == ".py"
    folder = to.parent if is_file else to
    if is_file and to.exists():
        raise UsageError(f"{to} already exists, and is never overwritten", advice="change --to")
    path, plan = open_run(store, run, trust=trust)
    _create_folder(folder)  # this fails now, instead of after minutes of shrinking

    # These imports come after `open_run`, which has entered the cluster's network.
    from splitbrain.engine.store.needs_file import read_needs  # noqa: PLC0415
    from splitbrain.formats.checking.check import show_path  # noqa: PLC0415
    from splitbrain.shrinking.pytest_case import function_name, regression_test  # noqa: PLC0415
    from splitbrain.shrinking.stored_run import named_symptom, symptom_to_shrink  # noqa: PLC0415

    result = show_path(path)  # loads the run with its verdicts, and prints nothing

    # The record is None unless shrinking has produced this run.
    shrink_record = read_needs(path)
    requested_symptom = (
        named_symptom(result, anomaly)
        if anomaly is not None
        else _find_symptom_of_finding(store, run, result, is_shrunk=shrink_record is not None)
    )
    is_shrunk_as_requested = shrink_record is not None and (
        requested_symptom is None or requested_symptom == shrink_record.symptom
    )

    if plan is None or not is_shrunk_as_requested:
        symptom = requested_symptom or symptom_to_shrink(result)
        shrunk = _load_earlier_shrink(path, symptom, store=store, trust=trust)
        if shrunk is None:
            shrunk = _shrink(path, plan, symptom, store=store, limit_s=time_limit, workers=workers)
        result = shrunk
        shrink_record = read_needs(result.path)

    assert result.plan is not None
    assert shrink_record is not None
    file = to if is_file else _choose_unused_file(folder, function_name(shrink_record.symptom))
    source = regression_test(result.plan, shrink_record.symptom, shrink_record.needs, folder)
    _write_new_file(file, source)
    print_line(f"{shrink_record.symptom.anomaly} {shrink_record.needs}")
    click.echo(f"wrote {file}\n\nTry it:\n  pytest {shlex.quote(str(file))}")


def _find_symptom_of_finding(
    store: Path, name: str | None, result: RunResult, *, is_shrunk: bool
) -> Symptom | None:
    """Return the symptom to preserve if `name` is a hunt's finding that still needs shrinking.

    Return None if `name` is not a finding, or if the hunt has already shrunk it.

    is_shrunk: whether the run in `result` was produced by shrinking.
    """
    from splitbrain.engine.findings.by_name import resolve_finding_argument  # noqa: PLC0415

    stored = resolve_finding_argument(store, name)
    if stored is None:
        return None

    # `needs` records which faults the experiments of shrinking have shown to be necessary.
    is_shrunk_by_hunt = is_shrunk and stored.finding.needs is not None
    return None if is_shrunk_by_hunt else stored.symptom_in(result)


def _load_earlier_shrink(
    path: Path, symptom: Symptom, *, store: Path, trust: bool
) -> RunResult | None:
    """Return the run to which this one was shrunk earlier; None if the store has none."""
    from splitbrain.engine.store.needs_file import finished_shrink  # noqa: PLC0415
    from splitbrain.formats.checking.check import show_path  # noqa: PLC0415

    earlier = finished_shrink(store, path, symptom)
    if earlier is None:
        return None

    shrunk_path, _ = earlier
    trusted_path, _ = open_run(store, str(shrunk_path), trust=trust)
    result = show_path(trusted_path)
    print_line(f"already shrunk to {shrunk_path}")
    return result


def _shrink(
    path: Path,
    plan: Plan | None,
    symptom: Symptom,
    *,
    store: Path,
    limit_s: float | None,
    workers: int | None,
) -> RunResult:
    from splitbrain.cli.shrink_progress import shrink_with_progress  # noqa: PLC0415

    has_real_nodes = plan is not None and not kind_of(plan.cluster).reproducible
    shrunk = shrink_with_progress(
        console(),
        path,
        store=store,
        symptom=symptom,
        time_limit_s=limit_s or (SHRINK_S if has_real_nodes else None),
        workers=usable_clusters(plan, workers),
    )
    print_line(f"shrunk to {shrunk.result.path}")
    return shrunk.result


def _create_folder(folder: Path) -> None:
    try:
        folder.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        message = f"cannot create the directory {folder}: {error.strerror}"
        raise UsageError(message, advice="change --to") from error


def _write_new_file(file: Path, text: str) -> None:
    try:
        with file.open("x", encoding="utf-8") as stream:
            stream.write(text)
    except OSError as error:
        raise UsageError(f"cannot write {file}: {error.strerror}", advice="change --to") from error


def _choose_unused_file(folder: Path, name: str) -> Path:
    """Return a file that does not exist yet: several findings may have the same anomaly."""
    names = chain([name], (f"{name}_{number}" for number in count(2)))
    return next(file for stem in names if not (file := folder / f"{stem}.py").exists())
