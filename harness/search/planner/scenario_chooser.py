"""Puts together the scenarios of one run.

Nobody knows beforehand how many scenarios a run has time for, so it gets more than enough, the
most important first. There are three layouts:

    ordinary     background faults, opening, urgent situations, ending
    for chains   opening, urgent chains (several leaders fail in a row), ending
    for races    short pauses of threads, urgent long pauses of one thread, last crash

The *opening* has a survey if one is due (each node goes down in turn, to learn whether one leads),
the user's own scenarios, the plain outages that a role has not had yet, and the most promising
kinds of fault that are *new* to the hunt. The most *urgent* situation has the fewest tries for its
*weight*, which is its wanted share of scenarios.
Background faults are mild ones that last for the whole load. The *ending* follows the time limit:
in some runs, each node is taken away in turn, or all crash so that final reads show their disks.

To *write* a scenario is to generate its steps. The `Drafter` does that, and counts it as a try.
"""

import itertools
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.background_faults import write_background_faults, write_thread_pauses
from splitbrain.search.planner.chain_writer import CHAIN_LENGTHS
from splitbrain.search.planner.drafter import Drafter
from splitbrain.search.planner.endings import write_ending, write_last_crash
from splitbrain.search.planner.fault_kinds import ALL, CORRUPTION, LEADER, RANDOM_NODE, FaultKind
from splitbrain.search.planner.new_kinds import (
    choose_first_situation,
    list_new_kinds,
    list_untried_outages,
    opens_run,
)
from splitbrain.search.planner.run_context import RunContext
from splitbrain.search.planner.run_weights import weigh_for_run
from splitbrain.search.planner.situations import Situation, State, Weighted
from splitbrain.search.planner.tries import Tries
from splitbrain.search.planner.urgency import write_most_urgent, write_most_urgent_by_group

SURELY_PLAYED = 3
"""The number of scenarios that every run plays, if need be after its time limit."""
ALONE_SHARE = 0.6
"""For this part of a run for races, nothing but short pauses disturbs the load."""


class ChosenScenarios(NamedTuple):
    """The scenarios of a run, and the situations that they name."""

    scenarios: tuple[Scenario, ...]
    situation_by_name: Mapping[str, Situation]


def choose_scenarios(run: RunContext, earlier_tries: Tries, count: int) -> ChosenScenarios:
    """Return about `count` scenarios, plus those that open and end the run.

    The layout depends on `run.profile`, which says what the clients of this run do, and which
    faults go with that.
    """
    drafter = Drafter(run, earlier_tries)
    # Each of these groups is `Weighted`: it maps situations to their weights.
    races, without_races = _split(weigh_for_run(run), lambda situation: situation.pauses_thread)
    chains, ordinary = _split_off_state(without_races, State.CHAIN)

    if races and (run.profile.pauses_threads or not without_races):
        scenarios = _write_race_run(run, drafter, races, count)
    elif chains and run.profile.has_chains:
        scenarios = _write_chain_run(run, drafter, chains, ordinary, count)
    else:
        scenarios = _write_ordinary_run(run, drafter, ordinary, count)
    return ChosenScenarios(tuple(scenarios), drafter.situation_by_name)


def _write_race_run(
    run: RunContext, drafter: Drafter, races: Weighted, count: int
) -> list[Scenario]:
    short_pauses = write_thread_pauses(run, drafter, alone_s=ALONE_SHARE * run.load_s)
    long_pauses = write_most_urgent(run, drafter, races, count)
    return short_pauses + long_pauses + write_last_crash(run, drafter)


def _write_chain_run(
    run: RunContext, drafter: Drafter, chains: Weighted, ordinary: Weighted, count: int
) -> list[Scenario]:
    opening, _ = _write_opening(run, drafter, ordinary)
    # A chain has several failovers, so fewer scenarios fill the run.
    chain_count = count // min(CHAIN_LENGTHS) + 1
    scenarios = opening + write_most_urgent(run, drafter, chains, chain_count)
    return scenarios + write_ending(run, drafter, scenarios)


def _write_ordinary_run(
    run: RunContext, drafter: Drafter, weighted: Weighted, count: int
) -> list[Scenario]:
    opening, other_new_kinds = _write_opening(run, drafter, weighted)
    first_tries = _write_first_tries(run, drafter, other_new_kinds, weighted)
    if run.damages_files:
        # The run corrupts files, so it keeps only what a system can bear then, weighted equally.
        weighted = dict.fromkeys(_select_after_damage([*weighted]), 1.0)

    # A node that is far behind has missed thousands of writes, and an idle one has had no client
    # for long. Either takes most of a run, so only a profile that is meant for it gets one.
    far_behind, weighted = _split_off_state(weighted, State.FAR_BEHIND)
    idle, weighted = _split_off_state(weighted, State.IDLE)
    if run.profile.leaves_follower_far_behind:
        opening += write_most_urgent(run, drafter, far_behind, 1)
    if run.profile.idles:
        opening += write_most_urgent(run, drafter, idle, 1)

    # New kinds alternate with urgent situations, so that a short hunt reaches some of both.
    urgent = write_most_urgent_by_group(run, drafter, weighted, count)
    scenarios = opening + _interleave(first_tries, urgent)
    scenarios = _with_early_service(scenarios, drafter.situation_by_name)

    scenarios = write_background_faults(run, drafter, has_opening=bool(opening)) + scenarios
    if not run.damages_files:
        scenarios += write_ending(run, drafter, scenarios)
    return scenarios


def _write_opening(
    run: RunContext, drafter: Drafter, situations: Collection[Situation]
) -> tuple[list[Scenario], list[FaultKind]]:
    """Return the opening, and the new kinds that are left for later."""
    opening = []
    if run.survey_kind is not None:
        survey = Situation(run.survey_kind.effect, RANDOM_NODE, State.SURVEY, run.survey_kind.role)
        opening.append(drafter.write(survey, run.survey_kind))
    if not run.damages_files:
        opening.extend(
            map(drafter.adopt_user_scenario, _choose_user_situations(run, drafter.tries))
        )
        opening.extend(map(drafter.write_outage, list_untried_outages(run, drafter.tries)))

    new_kinds = list_new_kinds(run, drafter.tries)
    opening_kinds = [kind for kind in new_kinds if opens_run(run, kind)]
    later_kinds = [kind for kind in new_kinds if not opens_run(run, kind)]
    return opening + _write_first_tries(run, drafter, opening_kinds, situations), later_kinds


def _choose_user_situations(run: RunContext, tries: Tries) -> list[Situation]:
    """Choose the user's scenarios that were never tried, or else the one with fewest tries."""
    by_tries = sorted(run.user_scenarios, key=tries.count)
    untried = [situation for situation in by_tries if tries.count(situation) == 0]
    return untried or by_tries[:1]


def _write_first_tries(
    run: RunContext, drafter: Drafter, kinds: Sequence[FaultKind], situations: Collection[Situation]
) -> list[Scenario]:
    """Write one scenario for each of these kinds of fault, which are new to the hunt."""
    return [drafter.write(choose_first_situation(run, kind, situations), kind) for kind in kinds]


def _interleave(first: Sequence[Scenario], second: Sequence[Scenario]) -> list[Scenario]:
    pairs = itertools.zip_longest(first, second)
    return [scenario for pair in pairs for scenario in pair if scenario is not None]


def _with_early_service(
    scenarios: Sequence[Scenario], situation_by_name: Mapping[str, Situation]
) -> list[Scenario]:
    """Return the scenarios, with one during which the system can answer among the first.

    The run gets no verdict unless some operations succeed during a fault.
    """
    reordered = [*scenarios]
    for index, scenario in enumerate(scenarios):
        if situation_by_name[scenario.situation].lets_system_serve:
            reordered.insert(min(index, SURELY_PLAYED - 1), reordered.pop(index))
            break
    return reordered


def _select_after_damage(situations: Sequence[Situation]) -> Sequence[Situation]:
    """Return the situations that may follow damaged files, without deposing the damaged node."""
    # Damage on a second node, or a crash of all others, is more than systems promise.
    tolerated = [
        situation
        for situation in situations
        if situation.state is State.SERVING  # the fault comes alone
        and situation.who != ALL
        and situation.effect != CORRUPTION
    ]
    return [situation for situation in tolerated if situation.who != LEADER] or tolerated


def _split(weighted: Weighted, matches: Callable[[Situation], bool]) -> tuple[Weighted, Weighted]:
    """Return the situations that match, and the rest."""
    matching: dict[Situation, float] = {}
    rest: dict[Situation, float] = {}
    for situation, weight in weighted.items():
        part = matching if matches(situation) else rest
        part[situation] = weight
    return matching, rest


def _split_off_state(weighted: Weighted, state: State) -> tuple[Weighted, Weighted]:
    """Return the situations with this state, and the rest."""
    return _split(weighted, lambda situation: situation.state is state)
