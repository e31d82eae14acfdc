"""Groups the incidents of a hunt into findings: one for each cause, as far as evidence shows.

Terms:

- An incident is the anomalies of one run that seem to have one cause; see `incidents.py`.
- Its suspects are the faults that may have caused it.
- An experiment reruns a failing plan with fewer faults, to confirm which are needed.
- The reported run of a finding is the one that reports describe.
- A distinctive symptom is specific enough to identify a bug; see `matching.is_distinctive`.
- Triggers are listed with the likeliest first. `Trigger.ANY` means that no fault is needed.

Two incidents are one finding if the same known or accepted finding explains them, or else if
`matching.py` calls them the same. A finding keeps only the triggers that its incidents share, so it
gets more exact with each run and with shrinking, after which two findings may turn out to be one.
Joining never drops a run or a symptom, and a report quotes the run that it offers to replay.

Each suspected trigger gets its own experiment, since it may be another bug. But a suspected trigger
may be wrong, and users should not see one bug as two. So reports show findings that differ only in
their triggers as *variants* of one entry, until experiments have confirmed different triggers.
"""

import hashlib
import re
from collections import Counter
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import chain, count
from pathlib import Path

from msgspec import structs

from splitbrain.core.clues import Clues, LogForms
from splitbrain.core.findings import NeededFault, Symptom, Trigger
from splitbrain.core.run import Plan
from splitbrain.engine.findings.incidents import Incident
from splitbrain.engine.findings.matching import (
    find_recurring_symptom,
    have_related_symptoms,
    have_similar_symptoms,
    is_distinctive,
    is_same_finding,
    share_distinctive_symptom,
    shared_triggers,
)
from splitbrain.engine.findings.stored_failure import StoredFailure
from splitbrain.engine.findings.triggers import imply_different_causes
from splitbrain.engine.store.summary_file import HuntedFailure

SUSPECTS_SHOWN = 3
"""How many suspected faults a report lists for a finding. More would not fit on one line."""


@dataclass(frozen=True, slots=True)
class Occurrence:
    """An incident, and the run that had it. path: None for a simulated run, which is not stored."""

    incident: Incident
    plan: Plan
    path: Path | None = None
    log_forms: LogForms = field(default_factory=LogForms)

    @property
    def symptom(self) -> Symptom:
        return self.incident.symptoms[0]


@dataclass(slots=True, eq=False)
class Finding:
    """One cause of failures.

    A finding begins with one occurrence, grows by `absorb`, and gets its smallest run from
    `record_shrink_result`. At the end of the hunt, `summary` turns it into an entry of the report.

    Its names consist of its worst anomaly and a tag. `name` uses only what is certain
    (`certain_tag`), as in "stale-read". `variant_name` also has the suspected trigger (`tag`), as
    in "stale-read-outage". A crash is tagged by a hash of its *signature*, the text that identifies
    it. A finding that a known or accepted one explains takes that one's name.

        stale reads, whose trigger "outage" is    name                 variant_name
        only suspected                            stale-read           stale-read-outage
        confirmed by an experiment                stale-read-outage    stale-read-outage
    """

    occurrences: list[Occurrence]
    symptoms: list[Symptom]
    """The symptoms of all occurrences, the worst first."""
    triggers: tuple[Trigger, ...]
    example: Occurrence
    """The occurrence that is shrunk: the one with the worst symptom and the fewest suspects."""
    shrink_result: StoredFailure | None = None
    """The smallest run; None until shrinking is done."""
    why_not_shrunk: str | None = None
    file: Path | None = None
    """The file with the finding's plan in STORE/known."""
    is_from_earlier_hunt: bool = False
    """Whether an earlier hunt had stored it there."""
    has_former_name: bool = False
    """Whether a release up to 0.6 reported it by its `variant_name`. It then keeps that name, since
    scripts and dashboards know it."""
    claim: Path | None = None
    """The folder about it for the maintainers of the system."""
    happened: Sequence[str] = ()
    """The events that led to the anomaly in the reported run; set at the end of the hunt."""
    clues: Clues = field(default_factory=Clues)
    """That run's unusual log lines and damaged files; set at the same time."""

    @property
    def known_as(self) -> str | None:
        """The name of the documented or accepted finding that explains this one, if any."""
        return self.example.incident.known_as

    @property
    def is_accepted(self) -> bool:
        return self.example.incident.accepted is not None

    @property
    def is_harness_error(self) -> bool:
        """Whether the run itself failed, so that no checker is involved."""
        return not self.example.symptom.checker

    @property
    def signature(self) -> str | None:
        return next((symptom.signature for symptom in self.symptoms if symptom.signature), None)

    @property
    def is_confirmed(self) -> bool:
        """Whether an experiment has shown which faults it needs."""
        needs = self.shrink_result.needs if self.shrink_result else None
        return bool(needs and needs.is_confirmed)

    @property
    def tag(self) -> str:
        """A suffix that tells variants of one anomaly apart, and is safe in a file name."""
        worst = self.symptoms[0]
        words = [self._crash_hash]
        is_identified_by_crash = bool(worst.signature) and is_distinctive(worst)
        if not is_identified_by_crash and self.triggers[0] is not Trigger.ANY:
            words.append(self.triggers[0].value)
        return "-".join(filter(None, words))

    @property
    def certain_tag(self) -> str:
        """The hash of the crash signature, or else the trigger if that is confirmed."""
        return self._crash_hash or (self.tag if self.is_confirmed else "")

    @property
    def _crash_hash(self) -> str:
        text = self.symptoms[0].signature
        return hashlib.sha256(text.encode(errors="replace")).hexdigest()[:6] if text else ""

    @property
    def name(self) -> str:
        """The finding's name in reports and commands."""
        return self.variant_name if self.has_former_name else self._name_with(self.certain_tag)

    @property
    def variant_name(self) -> str:
        """The name with the suspected trigger, which releases up to 0.6 reported."""
        return self._name_with(self.tag)

    def _name_with(self, tag: str) -> str:
        """Join the words of the worst anomaly and a tag by hyphens, unless the finding is known."""
        return self.known_as or "-".join(re.findall(r"\w+", f"{self.symptoms[0].anomaly} {tag}"))

    @property
    def seeds(self) -> Sequence[int]:
        return sorted({occurrence.plan.seed for occurrence in self.occurrences})

    @property
    def reported_incident(self) -> Incident:
        """The incident of the run that reports offer to replay: the shrunk one, if there is one."""
        if self.shrink_result is not None and self.shrink_result.incident is not None:
            return self.shrink_result.incident
        return self.example.incident

    @property
    def shrunk_symptom(self) -> Symptom:
        """The symptom of the reported run that resembles the example's, or else its worst one."""
        return (
            find_recurring_symptom(self.example.symptom, (), self.reported_incident)
            or self.reported_incident.symptoms[0]
        )

    def record_shrink_result(self, example: Occurrence, shrink_result: StoredFailure) -> None:
        """Record the result of shrinking, and narrow the triggers to those of the smaller run.

        That run has fewer faults, so its triggers are more reliable, and win if the two disagree.
        """
        self.example = example
        self.shrink_result = shrink_result
        if shrink_result.incident is not None:
            self._add_symptoms(shrink_result.incident.symptoms)
            exact = shrink_result.incident.triggers
            self.triggers = shared_triggers(self.triggers, exact) or exact

    def _add_symptoms(self, more: Sequence[Symptom]) -> None:
        symptoms = dict.fromkeys((*self.symptoms, *more))
        self.symptoms = sorted(symptoms, key=lambda symptom: symptom.rank)

    def absorb(self, other: Finding) -> None:
        """Take over the runs of a finding that has turned out to have the same cause."""
        self.occurrences += other.occurrences
        self._add_symptoms(other.symptoms)
        self.is_from_earlier_hunt |= other.is_from_earlier_hunt
        self.has_former_name |= other.has_former_name

        # Keep the shrunk run that needs fewer faults. Before shrinking, keep the better example.
        if _shrunk_size(other) < _shrunk_size(self):
            self.example = other.example
            self.triggers = other.triggers
            self.shrink_result = other.shrink_result
            self.why_not_shrunk = None
            self.claim = other.claim
        elif self.shrink_result is None and self.example.path is not None:
            self.example = min(self.example, other.example, key=_rank_example)

        # A failure that has once happened without a fault needs no trigger.
        if Trigger.ANY in other.triggers:
            self.triggers = other.triggers
        self.triggers = shared_triggers(self.triggers, other.triggers) or self.triggers

    def suspects(self) -> Sequence[NeededFault]:
        """Return the example's suspects, ordered by how many occurrences suspect their effect."""
        runs_by_effect = Counter(
            effect
            for occurrence in self.occurrences
            for effect in {fault.effect for fault in occurrence.incident.suspects}
        )
        suspects = dict.fromkeys(self.example.incident.suspects)
        return sorted(suspects, key=lambda fault: -runs_by_effect[fault.effect])[:SUSPECTS_SHOWN]

    def triggers_seen(self) -> Sequence[Trigger]:
        """Return the likeliest trigger, and further ones until each occurrence has one listed.

        `Trigger.ANY` covers every occurrence, so nothing is added after it.
        """
        triggers = [self.triggers[0]]
        for occurrence in self.occurrences:
            is_listed = any(trigger in triggers for trigger in occurrence.incident.triggers)
            if not is_listed and Trigger.ANY not in triggers:
                triggers.append(occurrence.incident.triggers[0])
        return triggers

    def summary(self, name: str) -> HuntedFailure:
        shrink_result = self.shrink_result
        example = self.example
        worst = self.reported_incident.symptoms[0]
        path = shrink_result.path if shrink_result else example.path
        failures = {symptom.failure for symptom in self.symptoms} - {worst.failure}
        return HuntedFailure(
            name=name,
            checker=worst.checker,
            anomaly=worst.anomaly,
            explanation=self.reported_incident.explanation,
            happened=self.happened,
            clues=self.clues,
            signatures=sorted(
                {symptom.signature for symptom in self.symptoms if symptom.signature}
            ),
            also=[str(failure) for failure in sorted(failures)],
            seeds=self.seeds,
            run_count=len(
                {occurrence.path or occurrence.plan.seed for occurrence in self.occurrences}
            ),
            reasons={
                occurrence.plan.seed: occurrence.incident.explanation
                for occurrence in self.occurrences
            },
            runs={
                occurrence.plan.seed: str(occurrence.path)
                for occurrence in self.occurrences
                if occurrence.path
            },
            triggers=self.triggers_seen(),
            suspects=self.suspects(),
            suspect_ids=self.reported_incident.suspect_ids,
            needs=shrink_result.needs if shrink_result else None,
            known=self.is_from_earlier_hunt,
            finding=self.known_as,
            known_finding=example.incident.known_finding,
            accepted=example.incident.accepted,
            claim=None if self.claim is None else str(self.claim),
            workload=example.plan.workload,
            stored={example.plan.seed: str(path)} if path else {},
            shrunk=shrink_result.counts if shrink_result and shrink_result.counts else None,
            why_not_shrunk=self.why_not_shrunk
            or (shrink_result.why_not if shrink_result else None),
        )


class Findings:
    """The findings of a hunt. Iterating yields the worst first, and accepted ones last."""

    def __init__(self) -> None:
        self._findings: list[Finding] = []
        self._absorbed_by: dict[Finding, Finding] = {}

    def __iter__(self) -> Iterator[Finding]:
        return iter(
            sorted(
                self._findings, key=lambda finding: (finding.is_accepted, finding.symptoms[0].rank)
            )
        )

    def __len__(self) -> int:
        return len(self._findings)

    def add(self, occurrence: Occurrence) -> Finding:
        """Add an occurrence to the finding that fits it best, or to a new one, and return that."""
        new = _start_finding(occurrence)
        match = self._find_best_match(new)
        if match is None:
            self._findings.append(new)
            return new
        match.absorb(new)
        return self.regroup(match)

    def add_shrunk(
        self, finding: Finding, example: Occurrence, shrink_result: StoredFailure
    ) -> Finding:
        """Record the result of shrinking a finding, and return the finding that it belongs to.

        A smaller run that fails with another trigger is a second finding, and the first stays.
        """
        incident = shrink_result.incident
        if incident is None or find_recurring_symptom(
            example.symptom, example.incident.triggers, incident
        ):
            finding.record_shrink_result(example, shrink_result)
            return self.regroup(finding)

        second = _start_finding(Occurrence(incident, shrink_result.plan, shrink_result.path))
        second.shrink_result = shrink_result
        self._findings.append(second)
        second = self.regroup(second)

        first = self.follow_merges(finding)  # regrouping may have made it part of another finding
        if first.shrink_result is None:
            first.why_not_shrunk = f"its smaller runs fail in another way, as {second.variant_name}"
        return second

    def regroup(self, changed: Finding) -> Finding:
        """Join a changed finding with those that it now matches, and return the oldest."""
        while (match := self._find_best_match(changed)) is not None:
            older, younger = sorted((changed, match), key=self._findings.index)
            older.absorb(younger)
            self._findings.remove(younger)
            self._absorbed_by[younger] = older
            changed = older
        return changed

    def follow_merges(self, finding: Finding) -> Finding:
        """Return a finding, or the one that it has become part of."""
        while finding in self._absorbed_by:
            finding = self._absorbed_by[finding]
        return finding

    @property
    def absorbed(self) -> Sequence[Finding]:
        """The findings that have become part of others."""
        return [*self._absorbed_by]

    def group_variants(self) -> Sequence[Sequence[Finding]]:
        """Return the variants of each finding that reports show; they quote the first variant."""
        ranked = [*self]

        # Place confirmed findings first, then shrunk ones, so that they lead their groups.
        groups: list[list[Finding]] = []
        for finding in sorted(
            ranked,
            key=lambda candidate: (not candidate.is_confirmed, candidate.shrink_result is None),
        ):
            for group in groups:
                if all(_are_variants(finding, other) for other in group):
                    group.append(finding)
                    break
            else:
                groups.append([finding])
        return sorted(groups, key=lambda group: ranked.index(group[0]))

    def summaries(self, accepted: Collection[str] = ()) -> Sequence[HuntedFailure]:
        """Return the entries of the report. accepted: names that no new finding may have."""
        variant_names: dict[Finding, str] = {}
        for finding in self:
            variant_names[finding] = _make_unique(finding.variant_name, variant_names.values())

        taken = {*accepted, *(finding.name for finding in self if finding.is_accepted)}
        summaries = []
        for group in self.group_variants():
            first = group[0]
            name = first.name if first.is_accepted else _make_unique(first.name, taken)
            taken.add(name)
            summaries.append(
                _summarize_variants(name, {variant_names[variant]: variant for variant in group})
            )
        return summaries

    def _find_best_match(self, finding: Finding) -> Finding | None:
        """Return another finding with the same cause, if there is one.

        Prefer one that shares a distinctive symptom, and then one that has the likeliest trigger.
        """

        def rank_match(other: Finding) -> tuple[bool, bool]:
            return share_distinctive_symptom(finding, other), finding.triggers[0] in other.triggers

        others = (other for other in self._findings if other is not finding)
        matches = (other for other in others if _have_one_cause(finding, other))
        return max(matches, key=rank_match, default=None)


def _start_finding(occurrence: Occurrence) -> Finding:
    return Finding(
        occurrences=[occurrence],
        symptoms=list(occurrence.incident.symptoms),
        triggers=occurrence.incident.triggers,
        example=occurrence,
    )


def _have_one_cause(left: Finding, right: Finding) -> bool:
    """Return whether two findings should be merged permanently.

    `is_same_finding` may match them mainly because they share a trigger. Unless experiments have
    confirmed both, their symptoms must therefore have something in common too, such as the checker
    or the anomaly (`have_related_symptoms`).
    """
    if left.known_as or right.known_as:
        return (left.known_as, left.is_accepted) == (right.known_as, right.is_accepted)
    are_confirmed = left.is_confirmed and right.is_confirmed
    return is_same_finding(left, right) and (are_confirmed or have_related_symptoms(left, right))


def _are_variants(left: Finding, right: Finding) -> bool:
    """Return whether two findings that stay apart are still reported under one name."""
    if left.known_as or right.known_as or (left.is_confirmed and right.is_confirmed):
        return False
    return (
        have_similar_symptoms(left, right)
        or _adds_nothing(left, right)
        or _adds_nothing(right, left)
    )


def _adds_nothing(milder: Finding, worse: Finding) -> bool:
    """Return whether a finding has only symptoms that a worse one has too, and no experiment yet.

    For example, a system that loses data shows a lost write and a stale read in one run, but only a
    stale read in a run with other operations.
    """
    if milder.shrink_result is not None or imply_different_causes(milder.triggers, worse.triggers):
        return False
    # Without signatures, two symptoms are alike if both are outages, or if neither is.
    if milder.signature or not milder.symptoms[0].is_like(worse.symptoms[0]):
        return False  # crashes and outages have many causes besides wrong data
    return set(milder.symptoms) < set(worse.symptoms)


def _make_unique(name: str, taken: Collection[str]) -> str:
    names = chain([name], (f"{name}-{number}" for number in count(2)))
    return next(name for name in names if name not in taken)


def _summarize_variants(name: str, variants: Mapping[str, Finding]) -> HuntedFailure:
    """Return the entry of the first variant, with the runs and symptoms of all."""
    all_variants = [*variants.values()]
    merged = replace(
        all_variants[0],
        occurrences=[occurrence for variant in all_variants for occurrence in variant.occurrences],
        symptoms=[symptom for variant in all_variants for symptom in variant.symptoms],
        is_from_earlier_hunt=any(variant.is_from_earlier_hunt for variant in all_variants),
    )
    if list(variants) == [name]:  # a list of this one variant would only repeat the entry
        return merged.summary(name)

    brief = [
        structs.replace(
            variant.summary(variant_name), reasons={}, runs={}, happened=(), clues=Clues()
        )
        for variant_name, variant in variants.items()
    ]
    return structs.replace(merged.summary(name), variants=brief)


def _rank_example(occurrence: Occurrence) -> tuple[object, int]:
    """Return a sort key: the best example has the worst symptom and the fewest suspects."""
    return occurrence.symptom.rank, len(occurrence.incident.suspects)


def _shrunk_size(finding: Finding) -> float:
    """Return how many faults a finding needs; infinity if that has not been measured."""
    needs = finding.shrink_result.needs if finding.shrink_result else None
    return float("inf") if needs is None else len(needs.faults)
