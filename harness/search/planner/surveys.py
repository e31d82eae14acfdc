"""Decides whether a run begins with a survey.

A *survey* takes each node of a role down in turn, to learn the role's *design*: an elected leader,
a fixed primary, shards, or no leader. The hunt then plans only situations that can exist in that
design. A busy machine can spoil a survey, so several of them vote; see `design.py`.
"""

from collections import Counter
from collections.abc import Collection

from splitbrain.core.effects import Effect
from splitbrain.search.planner.design import VOTING_SURVEYS, is_survey_due
from splitbrain.search.planner.fault_kinds import CRASH, FaultKind
from splitbrain.search.planner.knowledge import Knowledge


def choose_survey_kind(
    knowledge: Knowledge,
    avoided: Collection[str],
    started_surveys: Counter[str | None],
    started_runs: int,
) -> FaultKind | None:
    """Return the kind of fault with which the next survey takes nodes down; None if none is due.

    knowledge: what has been learned about the system so far.
    avoided: the effects that the run should go without, so as not to repeat a finding.
    started_surveys: how many surveys this hunt has started, by role (None if there are no roles).
    """
    # A system that reports its leader seldom needs a survey: ordinary faults show its failovers.
    if started_runs == 0 or not knowledge.leaders.needs_surveys():
        return None

    # A kind is one nemesis for one role, such as `kill` for the role "store".
    for kind in knowledge.list_usable_kinds():
        if kind.is_avoided(avoided) or not _can_survey(kind):
            continue

        # Once two surveys agree on the majority's design, no more are due.
        is_due = is_survey_due(knowledge.experience.get_surveys(kind.role), started_runs)
        # Only the last `VOTING_SURVEYS` surveys decide the design, so a hunt starts no more.
        if is_due and started_surveys[kind.role] < VOTING_SURVEYS:
            return kind
    return None


def _can_survey(kind: FaultKind) -> bool:
    """Return whether a kind simply keeps nodes down, in a role whose design is worth a survey."""
    # `effect` labels the most severe of the `effects`, so a power cut does not count as `CRASH`.
    keeps_down = kind.effect == CRASH and Effect.HOLDS_DOWN in kind.effects
    waits_for_file_operation = kind.is_trap
    if not keeps_down or waits_for_file_operation or not kind.is_built_in:
        return False

    # A role may run another system instead of the user's daemons, as in `Role(3, system="etcd")`.
    runs_other_system = kind.role is not None and kind.context.roles[kind.role].system is not None
    return len(kind.context.nodes) > 1 and not runs_other_system
