"""Faults: whether every requested kind of fault took effect, and whether all were healed.

A run whose faults did not happen has not tested what was asked for, so its verdict is unknown. A
`FaultLife`, or "life", is all that the journal says about one fault, from planning to healing.

A fault is *bypassed* if it was injected but the system got around it. It is *expired* if its lease
ran out, so that the node undid it at an unknown time. It is *unproved* if its nemesis could not
prove that it was active. It is *unmet* if it took hold, but nothing that the system did was
affected by it; `core/reach.py` says how that is known.

`life.state` is the last state of a fault, and `life.steps` is the set of all states that it has
been in. `life.missed` is true for a fault that never took hold, even if the state MISSED was not
recorded.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from splitbrain.checkers.every_run.builds import describe_unproved_builds
from splitbrain.checkers.every_run.forced_stops import judge_forced_stops
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.fault import BRANCH
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.journal import FaultState
from splitbrain.core.load_meter import NS
from splitbrain.core.moves import describe_failed_move
from splitbrain.core.reach import MAY_AVOID_FAULTS
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.script import TRANSCRIPT, read_transcript
from splitbrain.core.value import Value
from splitbrain.core.verdict import Status, Verdict

REPORTED_SHARE = 0.25
"""`missed_faults` reports nothing unless at least this share of the planned faults was missed."""
_STATES = (FaultState.PLANNED, FaultState.ACTIVE, FaultState.MISSED, FaultState.HEALED)


@dataclass(frozen=True)
class Faults(DataclassChecker):
    """Checker for the faults of a run. It affects the result only if something went wrong."""

    kinds: Sequence[str] = ()
    """The requested kinds. Those of planned faults are added."""
    of_package: Sequence[str] = ()
    """Kinds requested only as parts of a package, of which any one is enough."""
    enough: int | None = None
    """If this many faults took hold, it does not matter that most were missed."""
    written: bool = False
    """Whether the user wrote the schedule, so that each of its faults is expected to happen."""
    steps: Sequence[str] = ()
    """The ids of the faults that make up an upgrade, in order. Each must take hold."""

    name = "faults"
    needs = frozenset({Need.FAULTS})

    def check(self, evidence: Evidence) -> Verdict:
        """Return unknown if required faults were missed, or a fault was bypassed or not healed."""
        all_lives = fault_lives(evidence.faults)
        lives = [life for life in all_lives if life.state != FaultState.EXPIRED]
        lacking = self._describe_lacking_faults(evidence, lives)
        bypassed = [
            f"{life.id} did not hit the system: {life.unproved}"
            for life in lives
            if life.is_bypassed
        ]
        expired = [
            f"{life.id}: the lease ran out and the node healed itself: when its faults were active "
            "is unknown"
            for life in all_lives
            if life.state == FaultState.EXPIRED
        ]
        # A failed step of an upgrade is described once, by its rule.
        failed_steps = {
            life.id: text
            for life in lives
            if life.id in self.steps and (text := describe_failed_move(life, evidence))
        }
        missed = [
            describe_failed_move(life, evidence) or _describe_miss(life)
            for life in lives
            if FaultState.MISSED in life.steps and life.id not in failed_steps
        ]
        unproved = [
            f"{life.id} took hold, unproved: {life.unproved}"
            for life in lives
            if life.unproved is not None and not life.is_bypassed
        ]

        verdict = Verdict(
            status=Status.VALID,
            reasons=(*missed, *unproved),
            stats=_compute_stats(lives, evidence.phase_start_ns("main")),
            judges=False,  # this verdict alone cannot make a run valid
        )
        verdict = judge_forced_stops(verdict, lives)
        verdict = verdict.with_rules(recorded_rules(evidence.notes, Rule.RESOURCE_LEAK))
        excesses = [*recorded_rules(evidence.notes, Rule.EXCESSIVE_MEMORY_LOSS)]
        verdict = verdict.with_rules(excesses[:1])
        verdict = Rule.BYPASSED_FAULT.apply(verdict, *bypassed)
        # A lost lease comes first, since it may be why the faults could not be healed.
        verdict = Rule.UNCERTAIN_HEALING.apply(verdict, *expired, *_describe_unhealed(lives))
        if self.written:
            verdict = _judge_written_schedule(verdict, lives)
        verdict = self._judge_reach(verdict, evidence, lives)
        verdict = Rule.MISSED_FAULTS.apply(verdict, *lacking)
        verdict = Rule.UNPROVED_BUILD.apply(verdict, *describe_unproved_builds(lives))
        unfinished = [*failed_steps.values(), *self._describe_missed_upgrade_steps(lives)]
        return Rule.UNFINISHED_UPGRADE.apply(verdict, *unfinished[:1])

    def _judge_reach(
        self, verdict: Verdict, evidence: Evidence, lives: Sequence[FaultLife]
    ) -> Verdict:
        """Return the verdict after the rules for faults that took hold, but missed the system.

        One unmet fault is normal, for example on an idle follower. The user is warned if a kind
        that was asked for by name was never met. If no fault was, the run has shown no more than
        one without faults, and is unknown.
        """
        held = [life for life in lives if life.took_hold]
        met_kinds = {life.kind for life in held if not life.unmet and life.kind != BRANCH}
        is_chosen_by_user = self.written or TRANSCRIPT in evidence.facts
        first_by_kind = {life.kind: life for life in reversed(held) if life.unmet}
        is_tested = met_kinds or evidence.facts.get(MAY_AVOID_FAULTS) is True
        rule = Rule.PARTIAL_SCHEDULE if is_tested else Rule.UNMET_FAULTS
        for kind, life in sorted(first_by_kind.items()):
            is_named = is_chosen_by_user or kind in self.kinds
            if kind not in met_kinds and (is_named or not met_kinds):
                verdict = rule.apply(verdict, describe_unmet_kind(life))
        return Rule.PARTIAL_SCHEDULE.apply(verdict, *describe_spared_parts(held))

    def _describe_lacking_faults(self, evidence: Evidence, lives: Sequence[FaultLife]) -> list[str]:
        """Return the reasons why too few of the requested faults took hold, if there are any."""
        reasons: list[str] = []
        held_count = sum(life.took_hold for life in lives)
        has_enough = self.enough is not None and held_count >= self.enough
        if not (has_enough or self.written):
            reasons += _describe_missed_majority(evidence, lives)
        transcript = read_transcript(evidence.facts)
        is_partial = transcript is not None and transcript.is_partial
        reasons += self._describe_missing_kinds(() if is_partial else self.kinds, lives)

        # A fault that pauses threads at named places in the code must always take hold. It may miss
        # because the test names a line that a new build no longer has.
        reasons += [
            f"{life.id} paused no thread at its pause point"
            for life in lives
            if life.missed and life.names_places
        ]
        return reasons

    def _describe_missed_upgrade_steps(self, lives: Sequence[FaultLife]) -> Sequence[str]:
        held = {life.id for life in lives if life.took_hold}
        reasons = {life.id: life.reason for life in lives}
        return [
            f"the upgrade stopped at {step}: {reasons.get(step) or 'the load ended before it'}"
            for step in self.steps
            if step not in held
        ]

    def _describe_missing_kinds(
        self, requested: Sequence[str], lives: Sequence[FaultLife]
    ) -> Sequence[str]:
        # A `BRANCH` only saves an emulated machine, so the run tests no less if one is missed.
        planned = (life.kind for life in lives if life.kind != BRANCH)
        wanted = dict.fromkeys([*requested, *planned])
        held = {life.kind for life in lives if life.took_hold}
        reasons = [
            f"no fault of the kind {kind!r} ever took hold"
            for kind in wanted
            if kind not in held and kind not in self.of_package
        ]
        if self.of_package and held.isdisjoint(self.of_package):
            reasons.append(f"no fault ever took hold of the kinds {', '.join(self.of_package)}")
        return reasons


def missed_faults(lives: Sequence[FaultLife]) -> str | None:
    """Return how many planned faults were missed, if that is a significant part of them."""
    planned = [life for life in lives if life.state != FaultState.EXPIRED]
    missed = sum(life.missed for life in planned)
    if missed < 2 or missed < len(planned) * REPORTED_SHARE:
        return None
    return f"{missed} of {len(planned)} planned faults were missed"


def _describe_missed_majority(evidence: Evidence, lives: Sequence[FaultLife]) -> Sequence[str]:
    """Return a reason if most faults were missed: then the run did not test what was requested.

    Runs stored by older releases have no `evidence.expected`. They are exempt from this check, so
    that they keep their original verdicts.
    """
    missed = sum(life.missed for life in lives)
    rule = Rule.MISSED_FAULTS
    # The rule sets a least number as well as a share, since one or two faults can miss by chance.
    if evidence.expected is None or missed < rule["faults"] or missed <= rule["share"] * len(lives):
        return ()
    return (f"{missed} of {len(lives)} planned faults were missed",)


def _judge_written_schedule(verdict: Verdict, lives: Sequence[FaultLife]) -> Verdict:
    """Return the verdict after the rules for a schedule that did not happen as it was written."""
    faults = [life for life in lives if life.kind != BRANCH]
    missed = [life for life in faults if life.missed]
    late = [life.id for life in missed if life.ran_out_of_time]
    if late:
        names = late[0] if len(late) == 1 else f"{late[0]} and {len(late) - 1} more"
        text = f"the load ended before the schedule did: {names} never took hold"
        return Rule.UNFINISHED_SCHEDULE.apply(verdict, text)

    if len(missed) > Rule.MISSED_SCHEDULE["share"] * len(faults):
        text = f"{len(missed)} of {len(faults)} planned faults were missed"
        return Rule.MISSED_SCHEDULE.apply(verdict, text)

    warnings = [_describe_miss(life) for life in missed]
    return Rule.PARTIAL_SCHEDULE.apply(verdict, *warnings, *_describe_shortened(faults))


def describe_unmet_kind(example: FaultLife) -> str:
    """Return the line for a kind of fault that the system never met."""
    return f"the system met no fault of the kind {example.kind!r}: {example.unmet}"


def describe_spared_parts(held: Sequence[FaultLife]) -> Iterator[str]:
    """Yield a line for each kind of fault that the system met, but not with all of its parts."""
    for kind in dict.fromkeys(life.kind for life in held if not life.unmet):
        reaches = [life.reach for life in held if life.kind == kind and life.reach]
        if spared := next((reach.spared for reach in reaches if reach.spared), None):
            yield f"faults of the kind {kind!r} missed a part of the system: {'; '.join(spared)}"


def _describe_miss(life: FaultLife) -> str:
    return f"{life.id} was missed: {life.reason or 'no reason given'}"


def _describe_shortened(lives: Sequence[FaultLife]) -> Iterator[str]:
    """Yield a line for each fault that was healed long before its duration was over."""
    for life in lives:
        planned_s = life.planned_duration_s
        if planned_s is None or life.proved_ns is None or life.healing_ns is None:
            continue
        lasted_s = (life.healing_ns - life.proved_ns) / NS
        if lasted_s < Rule.PARTIAL_SCHEDULE["share"] * planned_s:
            yield f"{life.id} was healed after {lasted_s:.1f} s of its {planned_s:g} s"


def _describe_unhealed(lives: Sequence[FaultLife]) -> Sequence[str]:
    return [
        f"{life.id} was not healed{': ' + life.reason if life.reason else ''}"
        for life in lives
        if not life.is_healed
    ]


def _compute_stats(lives: Sequence[FaultLife], main_ns: int | None) -> dict[str, Value]:
    kinds: dict[str, Value] = {
        kind: {
            state.value: sum(life.kind == kind and state in life.steps for life in lives)
            for state in _STATES
        }
        for kind in sorted({life.kind for life in lives})
    }
    return {"kinds": kinds, "faults": [_summarize_fault(life, main_ns) for life in lives]}


def _summarize_fault(life: FaultLife, main_ns: int | None) -> Value:
    detail = life.resolved.get("detail") if isinstance(life.resolved, dict) else None
    shape = detail.get("shape") if isinstance(detail, dict) else None

    def to_load_seconds(moment_ns: int | None) -> float | None:
        if moment_ns is None or main_ns is None:
            return None
        return round((moment_ns - main_ns) / NS, 3)

    return {
        "id": life.id,
        "kind": life.kind,
        "nodes": list(life.nodes),
        "shape": shape if isinstance(shape, str) else None,
        "start_s": to_load_seconds(life.active_ns),
        "end_s": to_load_seconds(life.healed_ns) if life.active_ns is not None else None,
        "missed": life.reason if FaultState.MISSED in life.steps else None,
        "unproved": life.unproved,
        **({} if life.met is None else {"met": life.met}),
    }
