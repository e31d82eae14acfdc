"""The one way from evidence to a result, for `run`, `check`, `show`, replays and hunts.

1. Each checker judges the evidence. `show` takes the stored verdicts instead.
2. The rules of `core/rules.py` apply in their order: first those for each checker's verdict,
   then those for the whole run.
3. The status is that of the worst verdict, and the result lists every rule that applied.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from splitbrain.checkers.shared.compose import prepare_checks
from splitbrain.core.evidence import Evidence
from splitbrain.core.missing_evidence import missing_evidence, with_trace_gaps
from splitbrain.core.rules import Action, AppliedRule, Rule, Stage
from splitbrain.core.run import RunResult
from splitbrain.core.script import read_transcript
from splitbrain.core.verdict import Checker, Status, Verdict, find_worst_status, valid
from splitbrain.engine.findings.crash_signatures import with_logged_signatures
from splitbrain.engine.findings.explained import match_known_findings
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.failed_plugins import find_first_mistake
from splitbrain.engine.verdicts.lost_evidence import limit_stored_verdicts
from splitbrain.engine.verdicts.rule_steps import RUN_STEPS, VERDICT_STEPS, Checked
from splitbrain.util.resource_limits import no_collection
from splitbrain.util.signals import raise_noted
from splitbrain.util.spill_file import drop_mapped_pages

STREAMED = "linearizable"
"""The checker whose violations can be proved during a run, for `--stop-on-violation`."""

_MAKE_UNKNOWN = {str(rule) for rule in Rule if rule.value.action in (Action.DOUBT, Action.WITHDRAW)}
"""The names of the rules that can turn a verdict into unknown."""


def judge_run(case: Case, checkers: Sequence[Checker] = ()) -> RunResult:
    """Return the result of a run or a history file, after these checkers and all rules.

    case: the evidence, how the run ended, and the verdicts that are already known, such as stored
        ones. Those are put in doubt if their evidence has been lost since.
    """
    evidence = case.evidence
    verdicts: Mapping[str, Verdict] = {
        **judge_all(checkers, evidence),
        **limit_stored_verdicts(case.verdicts, evidence.expected, case.missing),
    }
    # `Rule.of` lists the rules of a stage in order. `RUN_STEPS` has the function that applies each:
    # it takes the verdicts by checker, and returns them as the rule leaves them.
    for rule in Rule.of(Stage.RUN):
        verdicts = RUN_STEPS[rule](verdicts, case)

    doubts = tuple(_find_doubts(case, verdicts))
    status = overall(verdicts, sound=not doubts)
    result = RunResult(
        label=case.label,
        path=case.path,
        status=status,
        verdicts=verdicts,
        rules=(*_list_applied_rules(verdicts), *doubts),
        evidence=evidence,
        plan=case.plan,
        schedule=case.schedule,
        failure=case.failure,
        refused=case.refused,
        mistake=find_first_mistake(verdicts, evidence),
        interrupted=case.interrupted,
        notes=case.notes,
    )
    if evidence.phases is None:  # a history file
        return result
    from splitbrain.engine.verdicts.retries import warn_of_client_retries  # noqa: PLC0415 - slow to import
    from splitbrain.engine.verdicts.warnings import list_warnings, name_warnings  # noqa: PLC0415

    return replace(
        result,
        warnings=(*list_warnings(evidence, verdicts.values()), *warn_of_client_retries(result)),
        warning_names=name_warnings(evidence),
        known_findings=match_known_findings(case.plan, verdicts, evidence),
    )


def judge_all(
    checkers: Sequence[Checker], evidence: Evidence, crashes: list[BaseException] | None = None
) -> Mapping[str, Verdict]:
    """Run each checker, and apply the rules for single verdicts.

    crashes: a list that receives the exceptions of checkers that crash.
    """
    if not checkers:
        return {}

    missing = missing_evidence(evidence)
    # Missing evidence whose `need` is None is needed by every checker.
    can_run = all(item.need is not None for item in missing)
    verdicts: Mapping[str, Verdict] = dict(
        _run_checkers(checkers, evidence, crashes, can_run=can_run)
    )
    # Besides the verdicts, rules get the checker behind each, the evidence, and what is missing.
    checked = Checked(dict(zip(verdicts, checkers, strict=True)), evidence, missing)
    for rule in Rule.of(Stage.VERDICT):
        verdicts = VERDICT_STEPS[rule](rule, verdicts, checked)
    return _complete_explanations(verdicts, checked)


def overall(verdicts: Mapping[str, Verdict], *, sound: bool = True) -> Status:
    """Return the status of a whole run; a run that ended early is at best unknown.

    sound: False if the run ended early or checked nothing. Anomalies still make it invalid.
    """
    status = find_worst_status(verdicts.values())
    return status if sound or status is Status.INVALID else Status.UNKNOWN


def with_late_failure(result: RunResult, failure: str) -> RunResult:
    """Return the result of a run that failed after it was judged, as when it cannot be stored."""
    if result.failure is not None:
        return result
    return replace(result, failure=failure, rules=(*result.rules, Rule.ENDED_EARLY.record(failure)))


def _run_checkers(
    checkers: Sequence[Checker],
    evidence: Evidence,
    crashes: list[BaseException] | None,
    *,
    can_run: bool,
) -> Iterator[tuple[str, Verdict]]:
    """Yield the checkers' own verdicts; after Ctrl-C the rest are unknown.

    can_run: False if evidence that every checker needs is missing. No checker runs then. Each gets
    a valid verdict as a placeholder, which the rule for missing evidence later makes unknown.
    """
    was_interrupted = False
    for name, decide in prepare_checks(checkers, with_trace_gaps(evidence), crashes):
        verdict = valid()  # if the checker does not run, a rule makes this unknown
        drop_mapped_pages()  # frees the memory of the files that earlier checkers have read
        try:
            raise_noted()  # raises again a Ctrl-C that C code has swallowed
            if can_run and not was_interrupted:
                with no_collection():  # garbage collection would take half of the time
                    verdict = decide()
        except KeyboardInterrupt:
            was_interrupted = True
        if was_interrupted:
            verdict = Rule.NOT_CHECKED.apply(verdict, "interrupted before it was judged")
        yield name, verdict


def _complete_explanations(
    verdicts: Mapping[str, Verdict], checked: Checked
) -> Mapping[str, Verdict]:
    """Complete the explanations and signatures of anomalies. This changes no status."""
    verdicts = with_logged_signatures(verdicts)
    if not checked.evidence.phases:  # a history file has no client of ours
        return verdicts
    from splitbrain.engine.verdicts.assigned_nodes import reword_unconfirmed_servers  # noqa: PLC0415
    from splitbrain.engine.verdicts.large_values import annotate_large_value_anomalies  # noqa: PLC0415 - slow
    from splitbrain.engine.verdicts.one_connection import annotate_single_connection_anomalies  # noqa: PLC0415

    evidence = checked.evidence

    def complete(verdict: Verdict, checker: Checker) -> Verdict:
        verdict = reword_unconfirmed_servers(verdict, evidence)
        verdict = annotate_large_value_anomalies(verdict, evidence)
        return annotate_single_connection_anomalies(verdict, checker, evidence.history)

    return {name: complete(verdict, checked.checkers[name]) for name, verdict in verdicts.items()}


def _find_doubts(case: Case, verdicts: Mapping[str, Verdict]) -> Iterator[AppliedRule]:
    """Yield why a result cannot be valid, even if all its verdicts are."""
    if case.failure is not None:
        yield Rule.ENDED_EARLY.record(case.failure)
    elif case.interrupted:
        yield Rule.ENDED_EARLY.record("the run was interrupted")
    elif not case.has_ended:
        yield Rule.ENDED_EARLY.record("the run did not reach its end")
    elif (transcript := read_transcript(case.evidence.facts)) and transcript.problem:
        # A test drove this run step by step, and the record of its steps reports a problem.
        yield Rule.ENDED_EARLY.record(transcript.problem)
    elif not any(verdict.judges for verdict in verdicts.values()):
        # `judges` is false for a verdict that only carries statistics.
        yield Rule.NOTHING_CHECKED.record("nothing was checked")


def _list_applied_rules(verdicts: Mapping[str, Verdict]) -> Iterator[AppliedRule]:
    """Yield the rules that were applied to each verdict, labelled with its checker.

    An unknown verdict that no rule explains gets a record of `Rule.UNDECIDED`.
    """
    for name, verdict in verdicts.items():
        records = [*verdict.rules]
        is_explained = any(record.rule in _MAKE_UNKNOWN for record in records)
        if verdict.status is Status.UNKNOWN and verdict.judges and not is_explained:
            records.append(Rule.UNDECIDED.record(verdict.reasons[0]))
        yield from (replace(record, checker=name) for record in records)
