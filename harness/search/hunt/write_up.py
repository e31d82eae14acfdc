"""Writes what a hunt keeps of a finding.

- `remember_finding` stores its plan in STORE/known, so that `hunt --known` can repeat it.
- `write_up` adds two things for the hunt's summary: the steps that led to the anomaly, and clues to
  its cause, such as unusual log lines. It also writes the *claim*, a folder in STORE/claims with a
  bug report for the system's maintainers.

A finding groups many failing runs. These attributes of `Finding` single one out:

- `example` is the failure, from one of the hunt's runs, that was chosen to be shrunk. Its `path` is
  None for a simulated run, which is not stored.
- `shrink_result` is the run that the attempt to shrink has left; None before that attempt.
  `shrink_result.needs` says which faults the failure needs, and is None if shrinking gave no
  result.
- `reported_incident` holds the symptoms that reports show: those of the shrunk run if there is one,
  and else those of the example.

Nothing is written for a finding that the user has accepted, or for an error of the harness itself.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import replace
from itertools import chain, count
from pathlib import Path

from splitbrain import catalog
from splitbrain.core.clues import LogForms, OtherRuns
from splitbrain.core.errors import HarnessError
from splitbrain.core.run import Plan
from splitbrain.engine.findings.earlier import (
    EarlierFinding,
    locate_finding_file,
    write_earlier_finding,
)
from splitbrain.engine.findings.grouping import Finding, Findings, Occurrence
from splitbrain.engine.findings.quoted import quoted_anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.clues import clues_of
from splitbrain.engine.report.explanation.what_happened import step_lines, what_happened
from splitbrain.engine.store.other_runs_file import add_other_runs
from splitbrain.formats.checking.check import show_path
from splitbrain.search.claims.claim import Claim, control_of
from splitbrain.search.claims.claim_page import write_claim
from splitbrain.search.hunt.state import HuntState
from splitbrain.shrinking.stored_run import plan_to_repeat


def remember_finding(finding: Finding, store: Path) -> None:
    """Store the plan of a finding for `hunt --known`.

    This is called when the finding first appears, and again after shrinking. Only a shrunk plan
    replaces an existing file.
    """
    shrink_result = finding.shrink_result
    example = finding.example
    file = finding.file or locate_finding_file(
        store, example.symptom.failure, example.plan, finding.tag
    )
    needs = shrink_result.needs if shrink_result else None
    is_shrunk = needs is not None
    if finding.is_harness_error or finding.is_accepted:
        return
    if not is_shrunk and file.exists():
        return

    plan = shrink_result.plan if shrink_result and is_shrunk else _reduce_to_suspect_faults(example)
    with recording_errors(finding):
        # The anomaly may have another name in the shrunk run than in the example. A later hunt must
        # look for the one that the stored plan shows.
        symptom = finding.shrunk_symptom
        incident = finding.reported_incident
        record_for_later_hunts = EarlierFinding(
            file=file,
            symptom=symptom,
            plan=plan,
            triggers=incident.triggers,
            needs=needs,
            consequences=tuple(other for other in incident.symptoms if other != symptom),
            has_former_name=finding.has_former_name,
        )
        write_earlier_finding(record_for_later_hunts)
        finding.file = file


def _reduce_to_suspect_faults(example: Occurrence) -> Plan:
    """Return the example's plan with only the faults that are suspected of causing its failure.

    Finding these faults takes the stored run. If the run was not stored or cannot be used, return
    the whole plan.
    """
    if example.path is not None:
        with suppress(HarnessError):
            return plan_to_repeat(example.path, example.symptom)
    return example.plan


def delete_plans_of_merged_findings(findings: Findings) -> None:
    """Delete the stored plans of findings that were merged into others with the same cause.

    A file stays if a remaining finding uses it, or if an earlier hunt wrote it.
    """
    in_use = {finding.file for finding in findings}
    for finding in findings.absorbed:
        if (
            finding.file is not None
            and finding.file not in in_use
            and not finding.is_from_earlier_hunt
        ):
            with suppress(OSError):
                finding.file.unlink()


def write_up(hunt: HuntState, finding: Finding, passing_logs: LogForms) -> None:
    """Add the steps and clues to a finding, and write its claim.

    This needs a stored run: the shrunk one, or else the example. An error does not end the hunt.

    passing_logs: the kinds of line that the valid runs of the hunt have logged.
    """
    path = finding.shrink_result.path if finding.shrink_result else finding.example.path
    if path is None or finding.is_harness_error or finding.is_accepted:
        return
    try:
        _explain_stored_run(hunt, finding, path, passing_logs)
    except (HarnessError, OSError) as error:  # the finding itself must still be reported
        hunt.say(f"{finding.name}: not described: {error}")
    except KeyboardInterrupt:
        hunt.interrupted = True


def _explain_stored_run(
    hunt: HuntState, finding: Finding, path: Path, passing_logs: LogForms
) -> None:
    """Do the work of `write_up` for the stored run at `path`."""
    # Load the run, and look up the full anomaly behind the finding's worst symptom.
    run = show_path(path)
    symptom = finding.reported_incident.symptoms[0]
    anomaly = quoted_anomaly(run, symptom.failure, finding.reported_incident.explanation)
    if anomaly is None or run.plan is None:
        return

    # Store with the run what other runs have logged, so that the clues can point out lines that are
    # typical of failing runs. Keying by path counts a run with several occurrences once.
    failing_logs = {occurrence.path: occurrence.log_forms for occurrence in finding.occurrences}
    add_other_runs(
        path, OtherRuns(passing=passing_logs, failing=LogForms.union(failing_logs.values()))
    )

    # An `Account` is the view of a run's evidence from which explanations are written.
    account = Account.of(run.evidence, finding.reported_incident.suspect_ids)
    finding.happened = step_lines(account, what_happened(account, anomaly))
    finding.clues = clues_of(run.evidence, account.narrowed(anomaly), path)

    # Write a bug report only if no known or accepted finding explains this one (`known_as`), and
    # the run was not simulated.
    if finding.known_as is None and not catalog.cluster_kind(run.plan.cluster).is_simulated:
        needs = finding.shrink_result.needs if finding.shrink_result else None
        claim = Claim(checker=symptom.checker, anomaly=anomaly, run=run, needs=needs)
        _write_bug_report(hunt, finding, claim, run.plan)


def _write_bug_report(hunt: HuntState, finding: Finding, claim: Claim, plan: Plan) -> None:
    """Write a claim to a new folder, and record that folder in the finding."""
    fails_without_faults = claim.needs is not None and not claim.needs.faults
    if fails_without_faults and not hunt.interrupted:
        # The failure needs no fault, so the system's options may be its cause. `control_of`
        # performs one more run, with the default options.
        claim = replace(claim, control=control_of(claim, hunt.pool))

    # The folder gets the name that `locate_finding_file` would give to a stored plan. That name
    # ends in a tag, which distinguishes variants of one anomaly. Stored plans use `finding.tag`,
    # which may name a trigger that is only suspected; `certain_tag` leaves such a trigger out.
    worst_failure = finding.reported_incident.symptoms[0].failure
    stem = locate_finding_file(hunt.store, worst_failure, plan, finding.certain_tag).stem
    folder = _choose_claim_folder(hunt, stem)
    write_claim(claim, folder)
    finding.claim = folder


def _choose_claim_folder(hunt: HuntState, stem: str) -> Path:
    """Return a folder with this name, numbered if another finding of the hunt has it already."""
    taken = {finding.claim for finding in hunt.findings}
    names = chain([stem], (f"{stem}-{number}" for number in count(2)))
    folders = (hunt.store / "claims" / name for name in names)
    return next(folder for folder in folders if folder not in taken)


@contextmanager
def recording_errors(finding: Finding) -> Iterator[None]:
    """Catch an error in shrinking or storing a finding, so that the hunt goes on.

    The message goes into `why_not_shrunk` in both cases, and from there into the hunt's summary.
    """
    try:
        yield
    except HarnessError as error:
        finding.why_not_shrunk = str(error)
