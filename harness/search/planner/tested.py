"""Builds the part of a hunt's report that says what was observed, tested and left untested.

The result has three parts. For example:

- observed: a failover takes 1.2 s.
- situations: a crash of an idle leader came about 3 times.
- untested: admin commands, with the code that the user would have to add.
"""

from collections.abc import Iterator, Mapping, Sequence
from statistics import median

from splitbrain.analysis.can_exist import can_exist
from splitbrain.analysis.coverage.summary import REPORTED_LEADER, Tested
from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.fault_kinds import PARTITION, FaultKind
from splitbrain.search.planner.knowledge import Knowledge
from splitbrain.search.planner.leaders import FailsOver
from splitbrain.search.planner.own_scenarios import index_playable_scenarios
from splitbrain.search.planner.situations import weigh_situations
from splitbrain.search.planner.untested import explain_untested
from splitbrain.search.planner.weights import Weights


def summarize_hunt(
    knowledge: Knowledge,
    weights: Weights,
    unjudged: Sequence[str],
    unfit: Mapping[str, str],
    user_scenarios: Sequence[Scenario],
) -> Tested:
    """Return the account of a hunt.

    knowledge: what the runs have shown, including those of earlier hunts in the same store.
    weights: the wanted shares of situations. Here they only serve to list the possible ones.
    unjudged: the workloads without a verdict.
    unfit: the workloads that the system's client does not fit, each with the reason.
    """
    # "Usual" means as the user configured the hunt, before it varies anything for a run. A kind is
    # a nemesis for the nodes of one role.
    usual = knowledge.usual_experiment
    kinds = knowledge.list_usual_kinds()
    can_be_partitioned = can_exist(usual.plan.node_count, usual.roles).partitions
    if not can_be_partitioned:
        kinds = [kind for kind in kinds if kind.effect != PARTITION]

    # Every possible situation gets a row, with a count of 0 if it never came about.
    supported = [kind for kind in kinds if kind.name not in knowledge.unsupported_kinds]
    possible = [
        *weigh_situations(supported, weights),
        *index_playable_scenarios(user_scenarios, kinds),
    ]
    counts = dict.fromkeys(possible, 0) | knowledge.count_by_situation()

    # If the leader is only guessed, what was counted as a failover may have been a mere stall.
    surely_fails_over = knowledge.leaders.judge_failover() is FailsOver.YES
    return Tested(
        observed=dict(_describe_observations(knowledge, kinds)),
        situations=[situation.to_report_row(count) for situation, count in counts.items()],
        failovers=knowledge.experience.failovers if surely_fails_over else 0,
        may_have_leader=knowledge.leaders.can_exist(),
        earlier=knowledge.earlier_situation_count,
        untested=explain_untested(knowledge, kinds, unjudged, unfit, user_scenarios),
    )


def _describe_observations(
    knowledge: Knowledge, kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each thing that the hunt has learned about the system."""
    experience = knowledge.experience
    if experience.covered:  # the size of the cluster matters only if some situation was tested
        yield "usual nodes", str(knowledge.usual_experiment.plan.node_count)
    yield from _describe_leaders(knowledge, kinds)
    if experience.restarts_s:
        yield "restart", f"{median(experience.restarts_s):.1f} s"

    observed = experience.observed
    if paths := sorted({path for paths in observed.data_dirs.values() for path in paths}):
        yield "data", ", ".join(paths)


def _describe_leaders(
    knowledge: Knowledge, kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield the design (such as "no leader"), how the leader was found, and the failover time."""
    leaders = knowledge.leaders
    # A survey takes each node of a role down in turn. A system without roles has the role None.
    for role in leaders.list_surveyed_roles():
        label = f"design of {role}" if role else "design"
        design = str(leaders.decide_design(role))
        yield label, _mark_guess(design, is_guess=leaders.is_design_a_guess(role))

    if leaders.is_reported and leaders.can_exist():
        yield "leader", REPORTED_LEADER
    elif (guess := leaders.find_guess(kinds)) is not None:
        yield "leader", _mark_guess(guess.value, is_guess=True)

    fails_over = leaders.judge_failover()
    if leaders.has_timed_failover and fails_over is not FailsOver.NO:
        took = f"{median(knowledge.experience.failovers_s):.1f} s"
        yield "failover", _mark_guess(took, is_guess=fails_over is FailsOver.PERHAPS)


def _mark_guess(text: str, *, is_guess: bool) -> str:
    return f"{text} (a guess)" if is_guess else text
