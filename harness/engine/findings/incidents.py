"""Divides the anomalies of one run into incidents: a first anomaly, and what followed from it.

Once a system has lost a write, later reads are stale, replicas differ, and a node may crash at the
contradiction. All of that is one incident.

A *trigger* is the kind of event that led to an anomaly, and a *signature* identifies a crash. A
later anomaly is kept apart from an earlier one only in these cases:

- It is a crash with another signature.
- One is a crash and the other is not, and either they share no trigger, or the one that is not a
  crash is merely a stale read.
- It comes with damage, such as a power cut, that cannot have led to the earlier anomaly.
- Only one of the two is a read on an isolated node, which changes nothing.
- A known or accepted finding explains only one of the two.

The suspects of an anomaly are the faults that may have caused it; the prime suspect is the
likeliest. Only crashes have a signature, so the code tests for a signature to recognise a crash.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from statistics import mode
from typing import TYPE_CHECKING, NamedTuple

from splitbrain.analysis.suspects import described, earliest, likeliest, period_of
from splitbrain.core.bug import KnownFinding
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.findings import NeededFault, Symptom, Trigger, group_by_symptom
from splitbrain.core.observed import read_observed
from splitbrain.core.run import MatchedFinding, RunResult
from splitbrain.core.verdict import Anomaly, Severity, severity_of
from splitbrain.engine.findings.explained import find_accepted_name
from splitbrain.engine.findings.failures import has_run_error, list_failures
from splitbrain.engine.findings.matching import is_distinctive, shared_triggers
from splitbrain.engine.findings.triggers import (
    DAMAGE_TRIGGERS,
    imply_different_causes,
    infer_triggers,
)

if TYPE_CHECKING:
    from splitbrain.engine.report.explanation.account import Account

_READ_SEVERITIES = (Severity.STALE, Severity.ORDER)


@dataclass(frozen=True, slots=True, kw_only=True)
class Incident:
    """The anomalies of one run that seem to have one cause."""

    symptoms: tuple[Symptom, ...]
    """The worst first."""
    explanation: str = ""
    """What proves the worst symptom."""
    triggers: tuple[Trigger, ...] = (Trigger.ANY,)
    suspects: tuple[NeededFault, ...] = ()
    """`triggers` and `suspects` both begin with the likeliest."""
    suspect_ids: tuple[str, ...] = ()
    """The ids that the suspects have in this run."""
    known_as: str | None = None
    """The name of the known or accepted finding that explains it."""
    accepted: str | None = None
    """The user's reason, if that finding is an accepted one."""
    known_finding: MatchedFinding | None = None
    """What the catalogue says about that finding, if it is a known one."""
    is_refused: bool = False
    """Whether the run was refused, or its daemons did not start."""

    @property
    def signature(self) -> str | None:
        return next((symptom.signature for symptom in self.symptoms if symptom.signature), None)


class _CausalOrder(NamedTuple):
    """A sort key for symptoms that puts likely causes before their consequences.

    Crashes count as outages. So wrong answers come first, then crashes, and then the other outages,
    each in the order of time.
    """

    is_outage: bool
    is_no_crash: bool
    end_ns: float


def split_into_incidents(
    run: RunResult, accepted: Sequence[KnownFinding] = ()
) -> tuple[Incident, ...]:
    """Return the incidents of a run. Each of its anomalies belongs to one."""
    # A run that could not be carried out is described by its errors instead of by anomalies.
    if has_run_error(run):
        return tuple(
            Incident(symptoms=(Symptom(*failure),), is_refused=run.refused)
            for failure in list_failures(run)
        )
    if not group_by_symptom(run.verdicts):
        return ()

    # Each symptom starts as an incident of its own. It joins the closest of the earlier incidents
    # that it may follow from, if there is one.
    incidents: list[Incident] = []
    for _, later in sorted(_split_by_symptom(run, accepted), key=lambda pair: pair[0]):
        origins = [index for index, first in enumerate(incidents) if _follows(later, first)]
        if origins:
            index = max(origins, key=lambda index: _closeness(later, incidents[index]))
            incidents[index] = _merge_incidents(incidents[index], later)
        else:
            incidents.append(later)
    return tuple(incidents)


def _split_by_symptom(
    run: RunResult, accepted: Sequence[KnownFinding]
) -> Iterator[tuple[_CausalOrder, Incident]]:
    """Yield an incident for each symptom, with a key that sorts causes before consequences."""
    from splitbrain.engine.report.explanation.account import Account  # noqa: PLC0415 - slow, and most runs are valid

    assert run.plan is not None
    faults = fault_lives(run.evidence.faults)
    account = Account(run.evidence, faults)
    node_count = run.plan.node_count
    observed = read_observed(run.evidence)
    # A failure is a checker with the name of an anomaly, such as "recovery: total-loss".
    finding_by_failure = {
        failure: finding for finding in run.known_findings for failure in finding.failures
    }
    reason_by_accepted_name: dict[str | None, str] = {
        finding.name: finding.summary for finding in accepted
    }

    for (symptom, accepted_name), anomalies in _group_by_acceptance(run, account, accepted).items():
        first = earliest(anomalies)
        suspects = likeliest(first, faults, account.find_suspect_period(first))
        known_finding = None if accepted_name else finding_by_failure.get(str(symptom.failure))
        incident = Incident(
            symptoms=(symptom,),
            explanation=first.explanation,
            triggers=_find_commonest_triggers(first, anomalies, account, node_count),
            suspects=tuple(described(fault, node_count, observed) for fault in suspects),
            suspect_ids=tuple(fault.id for fault in suspects),
            known_as=known_finding.name if known_finding else accepted_name,
            known_finding=known_finding,
            accepted=reason_by_accepted_name.get(accepted_name),
        )

        _, end_ns = period_of(first)
        yield _CausalOrder(symptom.is_outage, not symptom.signature, end_ns), incident


def _find_commonest_triggers(
    first: Anomaly, anomalies: Sequence[Anomaly], account: Account, node_count: int
) -> tuple[Trigger, ...]:
    """Return the commonest triggers of the anomalies with the same prime suspect as the first.

    One fault often breaks many keys. Their commonest triggers depend least on chance.
    """
    faults = account.faults
    suspect = _prime_suspect(first, faults)
    return mode(
        infer_triggers(anomaly, faults, node_count, account.meanings)
        for anomaly in anomalies
        if _prime_suspect(anomaly, faults) == suspect
    )


def _group_by_acceptance(
    run: RunResult, account: Account, accepted: Sequence[KnownFinding]
) -> Mapping[tuple[Symptom, str | None], Sequence[Anomaly]]:
    """Return anomalies by their symptom, and by the name of the accepted finding, if any.

    If an accepted finding explains one anomaly, it may also explain others with the same prime
    suspect, whatever their triggers. So those are matched a second time, without triggers.

    For example, a power cut loses ten writes, and only eight of them get the trigger that the user
    has accepted. The other two are accepted too, instead of being reported as a new finding.
    """
    faults = account.faults
    # `narrowed` keeps only the part of a proof that points to the cause. A final read in the proof,
    # for example, would make every fault before it a suspect.
    direct_matches = [
        (symptom, anomaly, find_accepted_name(accepted, symptom.failure, anomaly, run))
        for symptom, anomalies in group_by_symptom(run.verdicts).items()
        for anomaly in map(account.narrowed, anomalies)
    ]
    names_and_suspects = {
        (name, _prime_suspect(anomaly, faults)) for _, anomaly, name in direct_matches if name
    }
    groups: dict[tuple[Symptom, str | None], list[Anomaly]] = {}
    for symptom, anomaly, direct_name in direct_matches:
        suspect = _prime_suspect(anomaly, faults)
        without_triggers = [
            replace(finding, triggers=())
            for finding in accepted
            if (finding.name, suspect) in names_and_suspects
        ]
        name = direct_name or find_accepted_name(without_triggers, symptom.failure, anomaly, run)
        groups.setdefault((symptom, name), []).append(anomaly)
    return groups


def _prime_suspect(anomaly: Anomaly, faults: Sequence[FaultLife]) -> str | None:
    """Return the id of the fault that most likely caused an anomaly, if any."""
    return next((fault.id for fault in likeliest(anomaly, faults)), None)


def _follows(later: Incident, first: Incident) -> bool:
    """Return whether a single later symptom may be a consequence of an incident."""
    if later.known_as or first.known_as:
        return later.known_as == first.known_as
    if later.signature and first.signature:
        return later.signature == first.signature
    if first.signature and later.symptoms[0].is_outage:
        return True  # a crash explains why the system stopped serving

    # A crash on one side, and other symptoms on the other.
    is_first_only_crash = all(symptom.signature for symptom in first.symptoms)
    if later.signature or is_first_only_crash:
        return _is_crash_at_wrong_data(later, first)
    if _is_only_one_an_isolated_read(later, first):
        return False

    # A symptom that only a destructive fault explains needs a trigger in common.
    needs_damage = DAMAGE_TRIGGERS.issuperset(later.triggers)
    return _share_trigger(later, first) if needs_damage else True


def _is_crash_at_wrong_data(later: Incident, first: Incident) -> bool:
    """Return whether wrong data may connect the crash in one incident with the other incident.

    That requires a common trigger, and a symptom other than a crash that shows wrong data.
    """
    others = [symptom for symptom in (*first.symptoms, *later.symptoms) if not symptom.signature]
    return any(map(_shows_wrong_state, others)) and _share_trigger(later, first)


def _is_only_one_an_isolated_read(later: Incident, first: Incident) -> bool:
    """Return whether exactly one of the incidents is a read on a node that was cut off."""
    symptom = later.symptoms[0]
    severity = severity_of(symptom.anomaly)[0]
    if severity is Severity.UNRANKED and not symptom.is_outage:
        # Such an anomaly was found inside the nodes. It has no client operations, so its triggers
        # cannot show an isolated read, and are no reason to keep it apart.
        return False
    return imply_different_causes(first.triggers, later.triggers)


def _share_trigger(later: Incident, first: Incident) -> bool:
    return bool(shared_triggers(first.triggers, later.triggers))


def _shows_wrong_state(symptom: Symptom) -> bool:
    """Return whether a symptom suggests that nodes hold wrong data, which might crash them.

    An ordinary stale or misordered read does not: the node may just have answered too early. A
    symptom is *distinctive* if it is more specific than "lost, stale, crashed or unavailable".
    """
    return is_distinctive(symptom) or severity_of(symptom.anomaly)[0] not in _READ_SEVERITIES


def _closeness(later: Incident, first: Incident) -> tuple[bool, bool]:
    """Return a sort key for the incidents that a symptom may follow from; the greatest wins."""
    is_outage_after_crash = bool(first.signature) and later.symptoms[0].is_outage
    return is_outage_after_crash, _share_trigger(later, first)


def _merge_incidents(first: Incident, later: Incident) -> Incident:
    """Add a later symptom to an incident. The worse of the two supplies the explanation.

    If they share triggers, only those are kept, with the suspects of the worse one. Otherwise the
    triggers and suspects remain those of the first.
    """
    symptoms = sorted((*first.symptoms, *later.symptoms), key=lambda symptom: symptom.rank)
    worst = first if symptoms[0] in first.symptoms else later
    joined = replace(first, symptoms=tuple(symptoms), explanation=worst.explanation)
    shared = shared_triggers(first.triggers, later.triggers)
    if not shared:
        return joined
    return replace(joined, triggers=shared, suspects=worst.suspects, suspect_ids=worst.suspect_ids)
