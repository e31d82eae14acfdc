"""Shrinks a run on real nodes, and stores the smallest run that failed.

`FaultSearch` runs candidates, which are subsets of the run's faults, in a temporary directory. The
smallest failing run is copied to the store, and so are runs that show another finding. The smallest
run is stored with its `Needs`: its faults, and how often runs failed with and without them.
"""

import shutil
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from tempfile import TemporaryDirectory

from splitbrain.core.clues import LogForms, OtherRuns
from splitbrain.core.errors import UsageError
from splitbrain.core.findings import Needs, Symptom
from splitbrain.core.run import Plan, RunResult, Shrunk
from splitbrain.engine.findings.incidents import split_into_incidents
from splitbrain.engine.store.needs_file import origin_of, write_needs
from splitbrain.engine.store.other_runs_file import add_other_runs, read_other_runs
from splitbrain.engine.store.run_copy import RunCopy
from splitbrain.engine.store.run_directory import require_store
from splitbrain.formats.checking.check import show_path
from splitbrain.parallel.clusters.pool import Pool
from splitbrain.runs.hosts.attached_service import UnfitServiceError
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.shrinking.attempt_outcome import Attempt, tally_of
from splitbrain.shrinking.attempts import attempting
from splitbrain.shrinking.excerpts import excerpts_of
from splitbrain.shrinking.fault_search import LEAST_TRIES, NO_FAULTS, FaultSearch
from splitbrain.shrinking.other_failures import OtherFailures
from splitbrain.shrinking.possible_causes import faults_of, places_in, suspects_in, triggers_in
from splitbrain.util.plurals import count_text


def shrink_on_real_nodes(
    plan: Plan,
    stored: RunResult,
    symptom: Symptom,
    *,
    store: Path,
    time_limit_s: float,
    pool: Pool | None,
    workers: int | None,
    say: Callable[[str], None],
    other_failure: Callable[[Path], None],
) -> Shrunk:
    """Shrink a run that does not repeat exactly.

    stored, symptom: the failing run, and the symptom whose finding a smaller run must show too.
    pool, workers: a running pool of clusters, or how many clusters to start.
    say: called with a line of progress for each candidate that was run.
    other_failure: called with the path of each stored run that shows another finding.
    """
    began_s = time.monotonic()
    prepare(plan)  # reports a missing file once, and not for each candidate
    require_store(store, plan)
    # An excerpt is a short plan that has only the faults of one candidate.
    excerpts = excerpts_of(plan, stored)
    left_s = time_limit_s - (time.monotonic() - began_s)

    # An attempt is one run of a candidate. `others.keep` copies it to the store only if it shows a
    # finding that has not been seen yet.
    others = OtherFailures(seen=[*split_into_incidents(stored)], store=store, report=other_failure)

    def discard(attempt: Attempt) -> None:
        others.keep(attempt)
        _delete(attempt)

    with (
        TemporaryDirectory(prefix="splitbrain-shrink-", ignore_cleanup_errors=True) as scratch,
        attempting(
            plan,
            symptom,
            store=Path(scratch),
            time_limit_s=left_s,
            pool=pool,
            workers=workers,
            triggers=triggers_in(stored, symptom),
        ) as attempts,
    ):
        search = FaultSearch(
            excerpts=excerpts,
            # What to try first: the likeliest faults, and places where threads were paused.
            suspects=suspects_in(stored, symptom),
            places=places_in(stored, symptom),
            attempts=attempts,
            say=say,
            discard=discard,
        )
        search.run()

        # The user's running service (--attach) has not recovered. Keep the run that left it so.
        if (unfit := attempts.unfit_service) is not None:
            raise UnfitServiceError(replace(unfit, run=RunCopy.of(unfit.run).write_to(store)))
        best = search.best

        # Runs that were the best one for a while have not been through `discard`, and may show
        # other findings too.
        for attempt in search.ended:
            if best is None or attempt is not best.attempt:
                others.keep(attempt)
        if best is None:
            raise KeyboardInterrupt if attempts.interrupted else _explain_no_failure(stored, search)

        # Copy the smallest failing run to the store before the temporary directory is removed.
        attempts.stop()
        assert best.attempt is not None
        path = best.attempt.path
        shown = best.attempt.shown or symptom  # the finding may show by another symptom there
        assert path is not None
        result = show_path(RunCopy.of(path).write_to(store))  # loads the copy with its verdicts
        others.keep(best.attempt, copy=result.path)

    needs = Needs(
        faults=faults_of(result),
        with_faults=search.tally(best.candidate),
        without_faults=search.tally(NO_FAULTS),
        # Whether each slightly smaller candidate was tried and passed. `Shrunk.is_minimal` below is
        # stricter: it requires more runs of each, and a run without any faults.
        is_minimal=search.has_ruled_out_less(runs=1),
    )

    # The origin names the run that was shrunk, and thereby marks that run as done. An interrupted
    # search is not done, so it records no origin.
    origin = None if attempts.interrupted else origin_of(stored.path, symptom)
    write_needs(result.path, shown, needs, origin)

    # The report compares the run's logs with those of other runs, to point out unusual lines.
    add_other_runs(result.path, _summarize_logs(search.ended))
    add_other_runs(result.path, read_other_runs(stored.path))
    return Shrunk(
        result=result,
        checker=shown.checker,
        anomaly=shown.anomaly,
        runs=len(search.ended),
        seconds=time.monotonic() - began_s,
        # Each of these pairs is (before, after).
        faults=(len(stored.schedule or ()), len(result.schedule or ())),
        operations=(len(stored.evidence.history or ()), len(result.evidence.history or ())),
        nodes=(plan.node_count, plan.node_count),
        is_minimal=search.has_ruled_out_less(runs=LEAST_TRIES) and search.tally(NO_FAULTS).runs > 0,
        has_hosts=True,
        interrupted=attempts.interrupted,
        needs=needs,
    )


def _summarize_logs(attempts: Sequence[Attempt]) -> OtherRuns:
    """Return the forms of the log lines, without their numbers, of passing and failing runs."""
    # A run has passed if it showed neither this finding (`shown`) nor another one (`others`). Runs
    # with a missed fault or without a verdict (`why_not_counted`) are left out.
    passed = (
        attempt
        for attempt in attempts
        if not (attempt.shown or attempt.others or attempt.why_not_counted)
    )
    return OtherRuns(
        passing=LogForms.union(attempt.log_forms for attempt in passed),
        failing=LogForms.union(attempt.log_forms for attempt in attempts if attempt.shown),
    )


def _delete(attempt: Attempt) -> None:
    """Delete the files of a run, unless they show why an attached service is unfit."""
    if attempt.path is not None and attempt.unfit_service is None:
        shutil.rmtree(attempt.path, ignore_errors=True)


def _explain_no_failure(stored: RunResult, search: FaultSearch) -> UsageError:
    """Return the error for a search in which no run reproduced the failure."""
    ended = search.ended
    anomaly = search.attempts.symptom.anomaly
    if not ended:
        message = f"shrinking {stored.path} timed out before any run had ended"
        return UsageError(message, advice="use `splitbrain shrink` with a higher --time-limit")
    if not tally_of(ended).runs:
        return UsageError(f"{stored.path} was not shrunk: {ended[-1].why_not_counted}")
    runs = count_text(tally_of(ended).runs, "run")
    message = f"{stored.path} does not fail again with {anomaly} in {runs}"
    return UsageError(
        message, advice="it may be rare: retry with a higher --time-limit, or a different run"
    )
