"""The function that applies each rule for verdicts and runs. `rules.py` has their order.

`judge.py` goes through the rules, and looks each up in one of two tables. `VERDICT_STEPS` change
the verdicts of the checkers that have just run. `RUN_STEPS` see the whole run, and may add
verdicts. Each step returns all verdicts, unchanged if its rule does not apply.

To *withdraw* an anomaly is to remove it; a verdict without any left is unknown. To *discard* a
verdict is to withdraw all its anomalies and drop its figures too.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.missing_evidence import MissingEvidence
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import Checker, Verdict, valid
from splitbrain.engine.verdicts import overload
from splitbrain.engine.verdicts.case import Case
from splitbrain.engine.verdicts.failed_plugins import with_failed_plugins
from splitbrain.engine.verdicts.lost_evidence import (
    doubt_if_missing,
    limit_verdict,
    select_relevant,
    with_earlier_findings,
    with_missing_evidence,
)

Verdicts = Mapping[str, Verdict]


class Checked(NamedTuple):
    """The checkers that have run, by verdict name, with the available and the lost evidence."""

    checkers: Mapping[str, Checker]
    evidence: Evidence
    missing: Sequence[MissingEvidence]


def _limit_to_evidence(rule: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    """Withdraw the anomalies that lost evidence may explain, and record the loss."""
    missing = [item for item in checked.missing if item.rule is rule]
    if not missing:
        return verdicts
    return {
        name: limit_verdict(rule, verdict, select_relevant(missing, checked.checkers[name]))
        for name, verdict in verdicts.items()
    }


def _discard_if_disturbed(rule: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    """Discard all verdicts if splitbrain itself may have harmed the daemons beyond its faults.

    A call that our file system has refused may explain a failure, but no success. So it leaves
    valid verdicts alone.
    """
    facts = Facts(checked.evidence.facts)
    if facts.disturbance is not None:
        return {
            name: rule.discard(verdict, facts.disturbance) for name, verdict in verdicts.items()
        }

    call = facts.refused_call
    changed = dict(verdicts)
    for name, verdict in verdicts.items():
        if call is not None and not verdict.valid:
            changed[name] = (rule.discard if verdict.anomalies else rule.apply)(verdict, call)
    return changed


def _discard_if_leftover_data(rule: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    """Discard the verdicts with anomalies if old data, which no client wrote, may explain them."""
    if not Facts(checked.evidence.facts).has_leftover_data:
        return verdicts
    why = "the run started with data from before it"
    return {
        name: rule.discard(verdict, why) if verdict.anomalies else verdict
        for name, verdict in verdicts.items()
    }


def _withdraw_unpromised(rule: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    """Withdraw the anomalies of checkers that test a guarantee which the system never gave."""
    unpromised = Facts(checked.evidence.facts).unpromised_checkers
    changed = dict(verdicts)
    for name, verdict in verdicts.items():
        if verdict.anomalies and name in unpromised:
            first = verdict.anomalies[0]
            why = f"{first.name} does not count without --checker {name}: {unpromised[name]}"
            changed[name] = rule.withdraw(replace(verdict, reasons=(first.explanation,)), why)
    return changed


def _withdraw_small_samples(rule: Rule, verdicts: Verdicts, _: Checked) -> Verdicts:
    """Withdraw the anomalies about timing, such as a latency, that rest on too few samples."""
    remaining = dict(verdicts)
    for name, verdict in verdicts.items():
        for anomaly in verdict.anomalies:
            timing = anomaly.timing
            if timing is None or timing.samples is None or timing.samples >= timing.min_samples:
                continue
            why = (
                f"{anomaly.name} does not count with {timing.samples:,} of the "
                f"{timing.min_samples:,} samples that it needs: {anomaly.explanation}"
            )
            remaining[name] = rule.withdraw(remaining[name], why, [anomaly])
    return remaining


def _withdraw_if_overloaded(rule: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    return {
        name: overload.withdraw_overload_anomalies(verdict, checked.evidence, [rule])
        for name, verdict in verdicts.items()
    }


def _withdraw_if_draining(rule: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    """Withdraw losses if the run ended while the system was still working off a backlog.

    The missing data may simply not have arrived yet. `FinalRecord` holds what the run saw in its
    final phase, and its `draining` is a text that describes such a backlog.
    """
    backlog = FinalRecord.from_facts(checked.evidence.facts).draining
    if backlog is None:
        return verdicts

    why = (
        f"the system was still working off a backlog ({backlog}): lower --rate, or raise "
        "recovery_bound_s; if it has none, leave request ids and the like out of the results"
    )
    return _withdraw_final_state(rule, why, verdicts, checked, with_dumps=False)


def _withdraw_after_short_wait(rule: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    """Withdraw losses if a hunt, to save time, did not give the system its full time to settle."""
    record = FinalRecord.from_facts(checked.evidence.facts)
    if record.shortened_wait_s is None:
        return verdicts

    waited_s, limit_s = record.shortened_wait_s
    why = (
        f"the system may take {limit_s:g} s to settle, and the hunt waited only {waited_s:g} s: "
        "replay the run, or raise --for"
    )
    # If the replicas were compared during the load, they were given the full time to settle then.
    # The shortened wait at the end does not excuse the differences in those dumps.
    with_dumps = record.compared_in_load_ns is None
    return _withdraw_final_state(rule, why, verdicts, checked, with_dumps=with_dumps)


def _withdraw_final_state(
    rule: Rule, why: str, verdicts: Verdicts, checked: Checked, *, with_dumps: bool
) -> Verdicts:
    """Withdraw the anomalies that a longer wait might have cured.

    These are data that the final reads missed, and replicas that differ (`diverged-replicas`).
    with_dumps: if False, a difference still counts if a checker of dumps has found it.
    """
    from splitbrain.engine.verdicts.missing_data import find_curable_anomalies  # noqa: PLC0415 - slow to import

    remaining = {}
    for name, verdict in verdicts.items():
        checker = checked.checkers[name]
        curable = list(find_curable_anomalies(checker, verdict, checked.evidence))
        if with_dumps or Need.DUMPS not in checker.needs:
            curable += [
                anomaly for anomaly in verdict.anomalies if anomaly.name == "diverged-replicas"
            ]
        remaining[name] = rule.withdraw(verdict, why, curable)
    return remaining


def _discard_if_client_unfit(_: Rule, verdicts: Verdicts, checked: Checked) -> Verdicts:
    """Discard anomalies if the client's answers show that it was written for another workload."""
    if not checked.evidence.phases:  # a history file has no client of ours
        return verdicts
    from splitbrain.engine.verdicts.client_fit import discard_anomalies_of_unfit_client  # noqa: PLC0415 - slow to import

    return discard_anomalies_of_unfit_client(
        verdicts, [*checked.checkers.values()], checked.evidence
    )


VERDICT_STEPS: Mapping[Rule, Callable[[Rule, Verdicts, Checked], Verdicts]] = {
    Rule.MISSING_EVIDENCE: _limit_to_evidence,
    Rule.LOST_LOG: _limit_to_evidence,
    Rule.LOST_OBSERVATION: _limit_to_evidence,
    Rule.DISTURBED_DAEMONS: _discard_if_disturbed,
    Rule.LEFTOVER_DATA: _discard_if_leftover_data,
    Rule.NOT_PROMISED: _withdraw_unpromised,
    Rule.TOO_FEW_SAMPLES: _withdraw_small_samples,
    **dict.fromkeys(overload.RULES, _withdraw_if_overloaded),
    Rule.STILL_DRAINING: _withdraw_if_draining,
    Rule.SHORTENED_WAIT: _withdraw_after_short_wait,
    Rule.UNFIT_CLIENT: _discard_if_client_unfit,
}


def _report_missing_evidence(verdicts: Verdicts, case: Case) -> Verdicts:
    """Add verdicts about the run's lost evidence and lost checkers.

    Nothing is added if the user asked for only some checkers.
    """
    if case.runs_only_some_checkers:
        return verdicts
    lost = {
        name: doubt_if_missing(verdicts.get(name, valid()), [item])
        for name, item in case.lost_checkers.items()
    }
    return with_missing_evidence({**verdicts, **lost}, case.missing)


def _keep_earlier_findings(verdicts: Verdicts, case: Case) -> Verdicts:
    """Keep the stored findings of a run that is checked again after it has lost files."""
    has_lost = case.missing or case.lost_checkers
    return with_earlier_findings(verdicts, case.earlier_verdicts) if has_lost else verdicts


def _report_failed_plugins(verdicts: Verdicts, case: Case) -> Verdicts:
    if case.runs_only_some_checkers:
        return verdicts
    return with_failed_plugins(verdicts, case.evidence, case.failure)


RUN_STEPS: Mapping[Rule, Callable[[Verdicts, Case], Verdicts]] = {
    Rule.FOUND_EARLIER: _keep_earlier_findings,
    Rule.INCOMPLETE_RUN: _report_missing_evidence,
    Rule.FAILED_PLUGIN: _report_failed_plugins,
}
