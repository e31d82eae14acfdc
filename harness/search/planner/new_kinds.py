"""Decides when and how a run tries the kinds of fault that the hunt has not tried yet.

Each such *new* kind gets one scenario in which it comes alone (`State.SERVING`). The promising
kinds open the run, and the others follow later.

A role may be a different program, which fails in its own ways. So before all that, each role gets
a kill, a stop, a pause and a partition.

The *simplest* kind of an effect is its basic one, such as `kill` for a crash. A *trap* crashes a
node at a file operation. `SILENCING_EFFECTS` are crashes, pauses and partitions.
`PRODUCTIVE_EFFECTS` add disk faults and power cuts: all these often find a bug alone.
"""

import itertools
from collections.abc import Collection, Sequence

from splitbrain.search.planner.fault_kinds import (
    ALL,
    CORRUPTION,
    CRASH,
    DISK,
    LEADER,
    PARTITION,
    PAUSE,
    THREAD_PAUSE,
    FaultKind,
    filter_by_role,
    select_simplest_kinds,
)
from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.run_weights import QUICK_FAILOVER_S
from splitbrain.search.planner.situations import (
    PRODUCTIVE_EFFECTS,
    SILENCING_EFFECTS,
    Outage,
    Situation,
    State,
    can_bring_about,
)
from splitbrain.search.planner.tries import Tries


def list_untried_outages(run: RunContext, tries: Tries) -> list[FaultKind]:
    """Return each role's kill, stop, pause and partition, unless it has come alone there.

    The roles take turns, so that a short hunt reaches all of them.
    """
    if not run.has_peers:  # the only node is the whole system, whether or not it has a role
        return []
    kinds_by_role = [
        _select_outage_kinds(filter_by_role(run.kinds, role))
        for role in dict.fromkeys(kind.role for kind in run.kinds)
    ]
    return [
        kind
        for kinds in itertools.zip_longest(*kinds_by_role)
        for kind in kinds
        if kind and kind.role and Outage(kind.role, kind.name) not in tries.outages
    ]


def _select_outage_kinds(kinds: Sequence[FaultKind]) -> list[FaultKind]:
    """Return the built-in kill, stop, pause and partition among the kinds of one role.

    The stop and the pause come first, since a default run has neither.
    """
    plain = [kind for kind in kinds if kind.is_built_in and not kind.ends_by_itself]
    stops = [kind for kind in plain if kind.is_clean_stop]
    others = [kind for kind in plain if not kind.is_clean_stop]
    return [
        *select_simplest_kinds(stops, CRASH),
        *select_simplest_kinds(others, PAUSE, CRASH, PARTITION),
    ]


def list_new_kinds(run: RunContext, tries: Tries) -> Sequence[FaultKind]:
    """Return corruption, if the run has it, and each kind that has not come yet.

    The most urgent kind is first. Corruption is listed even if it was tried before, because a run
    that has it was set aside for it. Thread pauses are never listed: `scenario_chooser.py` plans
    them apart from the other faults.
    """
    by_name: dict[str, FaultKind] = {}
    for kind in run.kinds:  # the role that matters most comes first
        is_new = tries.by_kind[kind.name] == 0 and not _is_other_way_to_crash(run, kind)
        if (is_new and kind.effect != THREAD_PAUSE) or kind.effect == CORRUPTION:
            by_name.setdefault(kind.name, kind)

    new_kinds = sorted(run.rng.shuffled([*by_name.values()]), key=_rank_new_kind, reverse=True)
    if run.has_peers:
        return new_kinds

    # A system of one node gets only one new kind that does not test storage. That is the last
    # and mildest one, under which the node can still serve.
    storage_kinds = [kind for kind in new_kinds if kind.tests_storage]
    other_kinds = [kind for kind in new_kinds if not kind.tests_storage]
    return storage_kinds + other_kinds[-1:]


def _rank_new_kind(kind: FaultKind) -> tuple[bool, ...]:
    """Return a sort key by which the most urgent kind is the greatest."""
    is_corruption = kind.effect == CORRUPTION
    is_from_user = not kind.is_built_in
    # `seldom_matters` is true of stress and DNS faults, and of slow kinds such as a rolling
    # restart, whose effect a quicker kind has too.
    can_wait = kind.is_trap or kind.seldom_matters
    is_productive = kind.effect in PRODUCTIVE_EFFECTS
    causes_failovers = kind.effect in SILENCING_EFFECTS  # the hunt should time those early
    return is_corruption, is_from_user, not can_wait, is_productive, causes_failovers


def _is_other_way_to_crash(run: RunContext, kind: FaultKind) -> bool:
    """Return whether a kind is another built-in way to crash, such as `stop` beside `kill`.

    It needs no scenario of its own, since `urgency.py` takes it for the next crash.
    """
    plain = select_simplest_kinds(run.kinds, CRASH)
    is_other_crash = kind.effect == CRASH and bool(plain) and kind.name != plain[0].name
    return is_other_crash and kind.is_built_in and not kind.is_trap


def opens_run(run: RunContext, kind: FaultKind) -> bool:
    """Return whether a new kind is tried first in the run, before any sequence of faults.

    That is so for the user's kinds, and for those that often find a bug alone. On a single node
    it is so for all kinds, since there are no failovers that they would delay.
    """
    if run.profile.has_chains:
        return not kind.is_built_in  # the run is reserved for deposing one leader after another
    is_single = run.profile.uses_one_node or not run.has_peers
    often_finds_bug_alone = (
        kind.effect in (CORRUPTION, *PRODUCTIVE_EFFECTS) and not kind.seldom_matters
    )
    return is_single or often_finds_bug_alone or not kind.is_built_in


def choose_first_situation(
    run: RunContext, kind: FaultKind, situations: Collection[Situation]
) -> Situation:
    """Return the situation in which a new kind is first tried, without any other fault.

    The simplest crash hits the leader. So do pauses and partitions if failovers are quick.
    """
    fitting = [situation for situation in situations if can_bring_about(kind, situation)]
    serving = [situation for situation in fitting if situation.state is State.SERVING]
    fails_over_quickly = run.times.failover_s <= 2 * QUICK_FAILOVER_S
    effects_for_leader = SILENCING_EFFECTS if fails_over_quickly else (CRASH,)
    if kind in select_simplest_kinds(run.kinds, *effects_for_leader):
        serving = [situation for situation in serving if situation.who == LEADER] or serving
    if kind.effect == DISK:  # otherwise a healthy replica may hide what a node does wrong
        serving = [situation for situation in serving if situation.who == ALL] or serving
    return run.rng.child(kind.name).choice(serving)
