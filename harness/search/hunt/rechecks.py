"""The first phase of `hunt --known`: are the findings of earlier hunts still there?

An earlier hunt has left a file for each finding, with a plan that showed it. `recheck` runs that
plan again. This module gives it a share of the hunt's time, and counts its runs as the hunt's own.
"""

from pathlib import Path

from splitbrain import catalog
from splitbrain.core.verdict import Status
from splitbrain.engine.findings.earlier import EarlierFinding
from splitbrain.engine.findings.grouping import Finding
from splitbrain.engine.findings.incidents import Incident
from splitbrain.engine.findings.stored_failure import StoredFailure
from splitbrain.engine.store.summary_file import Rechecked
from splitbrain.search.hunt.state import HuntState
from splitbrain.shrinking.recheck import Presence, recheck

RECHECK_SHARE = 0.8
"""The largest share of a hunt's time for `--known`, so that some is left for new runs."""
LEAST_RECHECK_S = 45.0
"""The time limit for retesting a finding exceeds the length of its load by at least this much, so
that one whole run fits."""
_STATUSES = {
    Presence.STILL_THERE: Status.INVALID,
    Presence.GONE: Status.VALID,
    Presence.UNDECIDED: Status.UNKNOWN,
}


def recheck_earlier(hunt: HuntState, earlier: EarlierFinding, waiting: int) -> Rechecked:
    """Retest an earlier finding, and add its runs to the hunt.

    waiting: the number of findings that share the remaining time, including this one.
    """
    limit_s = None
    if hunt.limit_s is not None and not catalog.cluster_kind(earlier.plan.cluster).reproducible:
        share_s = (RECHECK_SHARE * hunt.limit_s - hunt.used_s) / waiting
        limit_s = max(share_s, earlier.plan.time_limit_s + LEAST_RECHECK_S)

    # `needs` is the result of shrinking the finding; None if it was not shrunk. Its `with_faults`
    # counts how often the runs with the necessary faults failed at that time.
    result = recheck(
        earlier.plan,
        earlier.symptom,
        earlier.needs.with_faults if earlier.needs else None,
        store=hunt.store,
        time_limit_s=limit_s,
        pool=hunt.pool,
        triggers=earlier.triggers,
    )
    hunt.say(f"{earlier.file.stem}: {result}")
    hunt.interrupted |= result.interrupted
    # This is set if a run has left an attached service in a state that allows no further run.
    hunt.unfit_service = result.unfit_service

    runs = result.tally.runs
    # Count the passing runs here. `add_stored_run` counts the stored failing ones: `result.path`,
    # which shows the earlier finding again (None if no run did), and those with other failures.
    hunt.counts[Status.VALID] += max(0, runs - result.tally.failed - len(result.other_failures))
    for path in filter(None, (result.path, *result.other_failures)):
        # An incident is a group of anomalies that seem to have one cause. The hunt assigns each to
        # a finding. `result.shown` is the symptom with which the earlier finding came back.
        for incident, finding in hunt.add_stored_run(path, earlier.plan):
            if path == result.path and result.shown in incident.symptoms:
                _mark_as_earlier(finding, earlier, path, incident)

    status = _STATUSES[result.presence]
    return Rechecked(file=str(earlier.file), status=status, runs=runs, text=str(result))


def _mark_as_earlier(
    finding: Finding, earlier: EarlierFinding, path: Path, incident: Incident
) -> None:
    """Record that a finding is an earlier one. If that was shrunk, it need not be shrunk again."""
    finding.is_from_earlier_hunt = True
    finding.file = earlier.file
    # A name from release 0.6 or earlier is kept, since scripts and dashboards know it.
    finding.has_former_name |= earlier.has_former_name
    if earlier.needs is not None:
        finding.why_not_shrunk = None
        finding.shrink_result = StoredFailure(
            plan=earlier.plan, path=path, needs=earlier.needs, incident=incident
        )
