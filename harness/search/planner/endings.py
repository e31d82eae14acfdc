"""Draws the scenarios that come after a run's time limit.

Some runs get each of these two:

1. Each node is taken away in turn (`State.NEEDED`). That tests whether the system, after all other
   faults, can still do without any one node, if it promises so.
2. All nodes crash, so that the final reads show what is on the disks.

This module chooses a `Situation`: an effect, whom it hits, and their state. It also chooses a
`FaultKind`, which is a nemesis for the nodes of one role. `select_simplest_kinds` offers one that
can be aimed and takes hold at once, such as `kill` for a crash. The `Drafter` writes the steps.
"""

from collections import Counter
from collections.abc import Sequence

from msgspec import structs

from splitbrain.core.effects import Effect
from splitbrain.core.fault import restrict_to_role
from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.drafter import Drafter
from splitbrain.search.planner.fault_kinds import (
    ALL,
    CRASH,
    ONLY_NODE,
    POWER_CUT,
    RANDOM_NODE,
    FaultKind,
    filter_by_role,
    select_simplest_kinds,
)
from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.situations import SILENCING_EFFECTS, Situation, State

IN_TURN_SHARE = 0.25
"""The share of runs that take each node away in turn."""
IN_TURN_ATTEMPTS = 3
"""At the start of a hunt, every run takes each node away in turn, until that scenario has come
about once or has been missed this many times."""


def write_ending(run: RunContext, drafter: Drafter, earlier: Sequence[Scenario]) -> list[Scenario]:
    """Return the scenarios that end a run. earlier: the run's other scenarios."""
    has_background_fault = any(scenario.when == "throughout" for scenario in earlier)
    each_in_turn = [] if has_background_fault else _write_each_in_turn(run, drafter)
    return each_in_turn + write_last_crash(run, drafter)


def _write_each_in_turn(run: RunContext, drafter: Drafter) -> list[Scenario]:
    """Draw whether a run takes each node away in turn. Return that scenario, or none."""
    kinds = _list_kinds_that_take_nodes_away(run)
    # A survey is a run that takes each node down anyway, to find out whether one of them leads.
    is_survey = run.survey_kind is not None
    if not kinds or is_survey:
        return []

    # Count how often the hunt has brought this scenario about or planned it, and how often it tried
    # in vain.
    done = _count_in_state(drafter.tries.by_situation, State.NEEDED)
    missed = _count_in_state(drafter.tries.misses, State.NEEDED)
    awaits_first_success = done == 0 and missed < IN_TURN_ATTEMPTS
    rng = run.rng.child("in turn")
    if not awaits_first_success and rng.uniform(0, 1) >= IN_TURN_SHARE:
        return []

    kind = rng.choice(kinds, number=1)  # a second draw, independent of the one above
    scenario = drafter.write(Situation(kind.effect, RANDOM_NODE, State.NEEDED, kind.role), kind)
    return [structs.replace(scenario, when="last")]


def _list_kinds_that_take_nodes_away(run: RunContext) -> list[FaultKind]:
    """Return a crash, pause and partition for each role that promises to do without a node."""
    kinds = []
    for role in run.tolerant_roles:
        for kind in select_simplest_kinds(filter_by_role(run.kinds, role), *SILENCING_EFFECTS):
            keeps_away = Effect.HOLDS_DOWN in kind.effects or Effect.CUTS_MESSAGES in kind.effects
            if keeps_away and kind.is_built_in and len(kind.context.nodes) > 1:
                kinds.append(kind)
    return kinds


def _count_in_state(counts: Counter[Situation], state: State) -> int:
    return sum(count for situation, count in counts.items() if situation.state is state)


def write_last_crash(run: RunContext, drafter: Drafter) -> list[Scenario]:
    """Draw whether a run ends with a crash of all nodes. Return that scenario, or none."""
    if run.rng.child("last").uniform(0, 1) >= run.weights.last_crash_share:
        return []

    effects = (POWER_CUT, CRASH) if run.may_end_with_power_cut else (CRASH,)
    for kind in select_simplest_kinds(run.kinds, *effects):
        # `victims` lists what a kind can be aimed at. A single node is `ONLY_NODE`, not `ALL`.
        who = ONLY_NODE if ONLY_NODE in kind.victims else ALL
        if who not in kind.victims:
            continue

        # The crash hits the nodes of all roles, unless the user has named roles for this nemesis.
        has_user_named_roles = kind.name in kind.context.aims
        target = restrict_to_role(kind.role if has_user_named_roles else None, "all")
        situation = Situation(kind.effect, who, role=kind.role)
        return [drafter.write_last_fault(situation, kind, target)]
    return []
