"""Decides whether a run begins with a survey.

A *survey* takes each node of a role down in turn, to learn whether one of them leads. `design.py`
interprets the results.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection

from splitbrain.core.effects import Effect
from splitbrain.planner.design import VOTING_SURVEYS, is_survey_due
from splitbrain.planner.fault_kinds import CRASH, FaultKind
from splitbrain.planner.knowledge import Knowledge


def choose_survey_kind(
    knowledge: Knowledge,
    avoided: Collection[str],
    started_surveys: Counter[str | None],
    started_runs: int,
) -> FaultKind | None:
    """Return the kind of fault with which the next survey takes nodes down; None if none is due.

    avoided: the effects that the run should go without. started_surveys: this hunt's, by role.
    """
    if started_runs == 0 or not knowledge.leaders.needs_surveys():
        return None

    for kind in knowledge.list_usable_kinds():
        if kind.is_avoided(avoided) or not _can_survey(kind):
            continue
        is_due = is_survey_due(knowledge.experience.get_surveys(kind.role), started_runs)
        # Only the last `VOTING_SURVEYS` surveys decide the design, so a hunt starts no more.
        if is_due and started_surveys[kind.role] < VOTING_SURVEYS:
            return kind
    return None


def _can_survey(kind: FaultKind) -> bool:
    """Return whether a kind simply keeps nodes down, in a role whose design is worth a survey."""
    keeps_down = kind.effect == CRASH and Effect.HOLDS_DOWN in kind.effects
    if not keeps_down or kind.is_trap or not kind.is_built_in:
        return False
    runs_other_system = kind.role is not None and kind.context.roles[kind.role].system is not None
    return len(kind.context.nodes) > 1 and not runs_other_system
