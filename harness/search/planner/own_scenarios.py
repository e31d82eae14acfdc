"""The scenarios that a system adds to its hunts with `System.hunt_scenarios`."""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import get_args

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.fault import Schedule
from splitbrain.core.plugin import implemented
from splitbrain.core.randomness import Keyed
from splitbrain.core.scenario import STEPS_NAMING_A_FAULT, Inject, Scenario, Step
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.runs.preparation.prepare import prepare
from splitbrain.runs.preparation.run_faults import make_draw_context
from splitbrain.search.planner.fault_kinds import UNAIMED, FaultKind
from splitbrain.search.planner.situations import Situation, State


def draw_scenarios(usual: Experiment, rng: Keyed, failover_s: float) -> Sequence[Scenario]:
    """Ask the system for its scenarios. The `situation` of each is the name that the user gave it.

    usual: the experiment of the hunt's base plan, against which the scenarios are validated.
    Raises: UsageError for a scenario that cannot be played.
    """
    draw = implemented(usual.system.hunt_scenarios)
    if draw is None:
        return ()

    context = replace(
        make_draw_context(usual.plan, usual.system, usual.cluster), failover_s=failover_s
    )
    scenarios = draw(rng, context)
    count_by_name = Counter(scenario.situation for scenario in scenarios)
    for scenario in scenarios:
        try:
            _require_playable(scenario, usual)
        except UsageError as error:
            raise UsageError(f"the scenario {scenario.situation!r}: {error}") from error
        if count_by_name[scenario.situation] > 1:
            raise UsageError(f"two scenarios are named {scenario.situation!r}", advice="rename one")
    return scenarios


def find_missing_kinds(scenario: Scenario, kinds: Sequence[FaultKind]) -> Sequence[str]:
    """Return the kinds of fault that a scenario needs beyond these."""
    return sorted({step.kind for step in scenario.injects} - {kind.name for kind in kinds})


def index_playable_scenarios(
    scenarios: Sequence[Scenario], kinds: Sequence[FaultKind]
) -> Mapping[Situation, Scenario]:
    """Return the scenarios that need only these kinds of fault, each under its own situation.

    The ids of their faults get a suffix, so that several scenarios can be played in one run.
    """
    effects = {kind.name: kind.effect for kind in kinds}
    playable = {}
    for number, scenario in enumerate(scenarios, 1):
        if not find_missing_kinds(scenario, kinds):
            effect = effects[scenario.injects[0].kind]
            # `State.OWN` marks a scenario that the system defines, and `other` holds its name.
            situation = Situation(effect, UNAIMED, State.OWN, other=scenario.situation)
            renamed = scenario.with_suffix(f"-own{number}")
            playable[situation] = structs.replace(renamed, situation=situation.name)
    return playable


def _require_playable(scenario: Scenario, usual: Experiment) -> None:
    injected_ids = set()
    for step in scenario.steps:
        if not isinstance(step, get_args(Step)):
            raise UsageError(f"{step!r} is not a step", advice="use Inject, Heal, Sleep or a wait")
        if isinstance(step, Inject):
            injected_ids.add(step.id)
        elif isinstance(step, STEPS_NAMING_A_FAULT) and step.fault not in injected_ids:
            message = f"{type(step).__name__} names the fault {step.fault!r}"
            raise UsageError(message, advice="put an Inject with that id before it")

    if not injected_ids:
        raise UsageError("it has no fault", advice="add an Inject")
    if scenario.when != "in-turn":
        raise UsageError("the hunt decides when it is played", advice="leave out `when`")
    if scenario.is_required:
        raise UsageError("a run may have no time for it", advice="leave out `is_required`")
    # Validate the kinds, targets and parameters of the faults by preparing a run that has them as
    # its schedule. `prepare` raises if one is invalid; the run is not performed.
    faults = tuple(step.fault() for step in scenario.injects)
    prepare(replace(usual.plan, schedule=Schedule(faults), observes=True))
