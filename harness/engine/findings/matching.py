"""Says when two failures are the same.

The name of an anomaly does not identify its cause: one missing sync has seven names, and three
different bugs are all `stale-read`. So `is_same_finding` compares symptoms and triggers, by the
first of these rules that applies:

1. Two crashes are the same if their signatures are. A signature without stack frames, such as
   "killed by SIGSEGV", fits many bugs, so such crashes also need a trigger in common.
2. A distinctive symptom in common is enough: one that few bugs lead to, such as `double-vote`.
3. A failure that came before the first fault can also happen during any fault. Its trigger says
   nothing, so the anomaly must have the same name.
4. Two wrong answers, or two outages, are the same if they have a trigger in common.

Until an experiment confirms it, a trigger is a guess. While that is so, a hunt joins two failures
by their triggers only if `have_related_symptoms` is true as well. It also reports two failures as
one finding if `have_similar_symptoms` is true, even if their guessed triggers differ.

Four other comparisons deliberately differ from `is_same_finding`:

- `find_recurring_symptom` judges a run that repeats some faults of a finding. Depending on a run's
  operations, the same fault may get the general trigger `outage` or a more exact one such as
  `lagging-node`. If the anomaly has the same name, the two count as the same trigger.
- `covers_symptom` is stricter, since a mistake hides a bug for good: only the anomalies, signatures
  and triggers that the user's file lists count. A mild fault, such as a network delay, counts only
  if it is the likeliest trigger.
- Within one run, `incidents.py` asks whether an anomaly follows from an earlier one. Damage
  spreads, so it joins anomalies unless there is evidence against that.
- Shrinking in the simulator preserves only the anomaly's name. To preserve the trigger it would
  have to keep faults that merely happened to be near. The hunt judges the result by
  `find_recurring_symptom`.
"""

import re
from collections.abc import Collection, Sequence
from typing import NamedTuple, Protocol

from splitbrain.analysis.consequences import UNSYNCED
from splitbrain.core.bug import KnownFinding
from splitbrain.core.effects import EFFECTS, MILD_EFFECTS
from splitbrain.core.findings import Symptom, Trigger
from splitbrain.core.verdict import Failure, severity_of

# `UNSYNCED` lists what checkers report when nodes lose unsynced writes, each as "checker: anomaly".
_COMMON_NAMES = frozenset(Failure.parse(text).anomaly for text in UNSYNCED)
"""What checkers call lost or stale data. Many bugs lead to each of these."""
_DATA_ANOMALIES = frozenset(
    Failure.parse(text).anomaly for text in UNSYNCED if not text.startswith("mutex")
)
"""The anomalies of stored data. Locks also fail for reasons of their own, such as leases."""
_MORE_EXACT_OUTAGES = frozenset({Trigger.LAGGING_NODE, Trigger.INTERRUPTED_REQUEST})
_ENDS_WITH_FRAMES = re.compile(r", in (?!\S+\.rs$)(?:\S+$|.+ < |<.+>::)")
"""Matches one frame (", in commit"), several (", in commit < main"), or a Rust method
(", in <Log as Store>::load"). It matches neither prose (", in the middle of a snapshot") nor the
file that a Rust panic without a backtrace names (", in src/log.rs")."""

_MILD_TRIGGERS = frozenset(EFFECTS[effect].trigger for effect in MILD_EFFECTS)
"""The triggers of faults that hunts keep for a whole run."""


class Comparable(Protocol):
    """A finding, or an incident: a group of connected anomalies within one run."""

    @property
    def symptoms(self) -> Sequence[Symptom]:
        """The worst first."""

    @property
    def triggers(self) -> Sequence[Trigger]:
        """The likeliest first."""


class _Single(NamedTuple):
    """A `Comparable` with one symptom."""

    symptoms: tuple[Symptom]
    triggers: Sequence[Trigger]


def is_same_finding(left: Comparable, right: Comparable) -> bool:
    """Return whether two failures count as one finding, by the rules at the top."""
    # `Trigger.ANY` marks a failure that came before the first fault (rule 3).
    needs_no_fault = Trigger.ANY in (*left.triggers, *right.triggers)
    share_trigger = bool(shared_triggers(left.triggers, right.triggers))
    crash = find_first_crash(left.symptoms)
    other_crash = find_first_crash(right.symptoms)
    if crash and other_crash:
        is_equal = crash.signature == other_crash.signature
        return is_equal and (is_distinctive(crash) or needs_no_fault or share_trigger)
    if share_distinctive_symptom(left, right):
        return True
    if needs_no_fault:
        return left.symptoms[0] in right.symptoms or right.symptoms[0] in left.symptoms
    # Rule 4. Symptoms without signatures are alike if both are outages, or if neither is.
    return share_trigger and left.symptoms[0].is_like(right.symptoms[0])


def have_related_symptoms(left: Comparable, right: Comparable) -> bool:
    """Return whether two failures have more in common than the faults that came before them."""
    return any(
        left_symptom.checker == right_symptom.checker
        or left_symptom.anomaly == right_symptom.anomaly
        or (left_symptom.is_outage and right_symptom.is_outage)
        or {left_symptom.anomaly, right_symptom.anomaly} <= _DATA_ANOMALIES
        for left_symptom in left.symptoms
        for right_symptom in right.symptoms
    )


def have_similar_symptoms(left: Comparable, right: Comparable) -> bool:
    """Return whether nothing but their triggers and workloads tells two failures apart."""
    left_worst = left.symptoms[0]
    right_worst = right.symptoms[0]
    crashes = {symptom.signature for symptom in (*left.symptoms, *right.symptoms)} - {None}
    if len(crashes) > 1 or not left_worst.is_like(right_worst):
        return False

    # Workloads have their own names for the same harm, such as `lost-write` and `lost-element`. So
    # anomalies of data are compared by their severity, such as lost or stale.
    if {left_worst.anomaly, right_worst.anomaly} <= _DATA_ANOMALIES:
        left_severity, _ = severity_of(left_worst.anomaly)
        right_severity, _ = severity_of(right_worst.anomaly)
        return left_severity is right_severity
    # If one has a signature, `is_like` has shown that both are the same crash.
    return left_worst.anomaly == right_worst.anomaly or bool(left_worst.signature)


def find_recurring_symptom(
    sought: Symptom, triggers: Sequence[Trigger], seen: Comparable
) -> Symptom | None:
    """Return the symptom by which an incident shows a finding again; None if it is another one.

    triggers: those of the finding. Written tests and the files of earlier releases have none, so
    any similar symptom counts for them.
    """
    is_same_outage = bool(triggers) and _differ_only_in_exactness(triggers[0], seen.triggers[0])
    for symptom in similar_symptoms(sought, seen.symptoms):
        if not triggers or (is_same_outage and symptom.anomaly == sought.anomaly):
            return symptom
        if is_same_finding(_Single((sought,), triggers), _Single((symptom,), seen.triggers)):
            return symptom
    return None


def _differ_only_in_exactness(left: Trigger, right: Trigger) -> bool:
    """Return whether one trigger is `OUTAGE`, and the other a more exact kind of outage."""
    return Trigger.OUTAGE in (left, right) and not _MORE_EXACT_OUTAGES.isdisjoint((left, right))


def similar_symptoms(sought: Symptom, symptoms: Collection[Symptom]) -> Sequence[Symptom]:
    """Return the symptoms that may belong to the same finding as `sought`.

    Those with the same checker and anomaly come first. A crash that an earlier release stored has
    no signature, so it matches every symptom with its checker and anomaly.
    """
    similar = [
        symptom
        for symptom in symptoms
        if sought.is_like(symptom) or sought == Symptom(symptom.checker, symptom.anomaly)
    ]
    return sorted(similar, key=lambda symptom: symptom.failure != sought.failure)


def covers_symptom(
    accepted: KnownFinding,
    symptom: Symptom,
    triggers: Sequence[Trigger],
    crashes: Collection[str] = (),
) -> bool:
    """Return whether an accepted finding covers a symptom with these triggers.

    crashes: the signatures of the same run. An accepted crash explains an outage only in a run
    that has this crash.
    """
    signatures = accepted.signatures or ()
    if symptom.anomaly not in accepted.consequences:  # the anomalies that the user has listed
        return False
    if symptom.signature is not None and symptom.signature not in signatures:
        return False
    lacks_accepted_crash = bool(signatures) and {symptom.signature, *crashes}.isdisjoint(signatures)
    if symptom.is_outage and lacks_accepted_crash:
        return False
    if not accepted.triggers or Trigger.ANY in accepted.triggers:
        return True
    # Most runs have a mild fault such as a delay throughout, so accepting its trigger would cover
    # nearly any failure. It therefore counts only if it is the first, likeliest trigger.
    counted = {*triggers[:1], *(trigger for trigger in triggers if trigger not in _MILD_TRIGGERS)}
    return not counted.isdisjoint(accepted.triggers)


def find_first_crash(symptoms: Sequence[Symptom]) -> Symptom | None:
    """Return the first symptom that has a signature."""
    return next((symptom for symptom in symptoms if symptom.signature), None)


def has_frames(signature: str) -> bool:
    """Return whether the signature of a crash names a function or an address."""
    return _ENDS_WITH_FRAMES.search(signature) is not None


def is_distinctive(symptom: Symptom) -> bool:
    """Return whether a symptom says more than "lost, stale, crashed or unavailable"."""
    if symptom.is_outage:  # this includes crashes, which are distinctive only with stack frames
        return has_frames(symptom.signature or "")
    return bool(symptom.signature) or symptom.anomaly not in _COMMON_NAMES


def share_distinctive_symptom(left: Comparable, right: Comparable) -> bool:
    """Return whether both have the same distinctive symptom, whichever checkers found it."""
    distinctive = {(item.anomaly, item.signature) for item in left.symptoms if is_distinctive(item)}
    return any((item.anomaly, item.signature) in distinctive for item in right.symptoms)


def shared_triggers(left: Sequence[Trigger], right: Sequence[Trigger]) -> tuple[Trigger, ...]:
    """Return the triggers that two anomalies have in common, if one is the likeliest of either.

    Without that condition a delay that lasts throughout both runs would join any two anomalies.
    """
    shared = tuple(trigger for trigger in left if trigger in right)
    return shared if left[0] in shared or right[0] in shared else ()
