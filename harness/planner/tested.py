"""Summarizes what a hunt has observed and tested, and how to test what it has not.

The result is the part of a hunt's report that lists observations, counts situations, and pairs each
untested thing with a reason or advice.

`knowledge.usual_experiment` has the user's options, before the hunt varies them for a run.
`knowledge.experience` is what the runs have shown so far.

A *survey* takes each node down in turn to learn the system's *design*, such as an elected leader.
Surveys are stored by role, or under "" for a system without roles.

If a system does not report its leader, the hunt guesses it. `observed.traffic_shows_leader` is true
if one node had clearly more traffic than the others, which makes it the likely leader.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from statistics import median

from splitbrain import catalog
from splitbrain.core.operation import CAS, WRITE
from splitbrain.core.plugin import implemented
from splitbrain.core.scenario import Scenario
from splitbrain.coverage.summary import REPORTED_LEADER, Tested
from splitbrain.planner.design import Leadership, is_confirmed
from splitbrain.planner.fault_kinds import PARTITION, FaultKind
from splitbrain.planner.knowledge import Knowledge
from splitbrain.planner.own_scenarios import find_missing_kinds, index_playable_scenarios
from splitbrain.planner.situations import weigh_situations
from splitbrain.planner.weights import Weights
from splitbrain.plugins.role_systems import own_system, reports_leader

_POINTS_NAMED = 5
"""How many untested crash points the report names. More would not fit on one line."""
_HUNT_LONGER_ADVICE = "hunt for longer; with the same --store it goes on from here"
_WORKLOAD_ADVICE = "hunt for longer, or name them with --workload"
_STRINGS_ADVICE = (
    "if the client can store strings, add `max_value_bytes = 1_000_000`, or the system's limit"
)
_ONLY_INTEGERS_REASON = (
    "it declares no `opaque_values`, or the system stores no strings in this data type"
)
_OPTIONAL_FEATURES = (
    ("unsettled", "whether every node catches up", "def unsettled(self, topology)"),
    ("read_replica", "whether replicas agree", "def read_replica(self, topology, node)"),
    (
        "change_members",
        "member changes",
        # The report puts a backtick at each end of this text. Together with the two in the middle,
        # that prints: add `def members(...)` and `def change_members(...)`.
        "def members(self, topology)` and `def change_members(self, topology, wish, node)",
    ),
    ("admin_commands", "admin commands", 'admin_commands = {"compact": "COMMAND"}'),
    ("survives_wipe", "lost disks", "def survives_wipe(self, topology)"),
)
"""Optional methods and attributes of a `System` class. Each row has the name, what it lets a hunt
test, and the code to suggest."""
_FEATURES_FOR_REPLICAS = ("unsettled", "read_replica", "change_members", "survives_wipe")
"""The optional features that are suggested only for a cluster of several nodes."""


def summarize_hunt(
    knowledge: Knowledge,
    weights: Weights,
    waiting: Sequence[str],
    unfit: Mapping[str, str],
    user_scenarios: Sequence[Scenario],
) -> Tested:
    """Return the account of a hunt.

    waiting: the workloads without a verdict. unfit: those that the client does not fit, and why.
    user_scenarios: the system's own scenarios.
    """
    can_have_partitions = knowledge.get_possible_features().partitions
    kinds = [
        kind
        for kind in knowledge.list_usual_kinds()
        if can_have_partitions or kind.effect != PARTITION
    ]
    possible = weigh_situations(
        [kind for kind in kinds if kind.name not in knowledge.unsupported_kinds], weights
    )
    # Every possible situation gets a row, with a count of 0 if it never came about.
    counts = (
        dict.fromkeys((*possible, *index_playable_scenarios(user_scenarios, kinds)), 0)
        | knowledge.count_by_situation()
    )

    untested = [(f"workload {name}", reason) for name, reason in unfit.items()]
    untested += _list_untested_faults(knowledge, kinds)
    untested += _list_unplayable_scenarios(user_scenarios, kinds)
    untested += _list_untested_crash_points(knowledge)
    if waiting := [name for name in waiting if name not in unfit]:
        untested.append((f"workloads {', '.join(waiting)}", _WORKLOAD_ADVICE))
    untested += _list_untested_values(knowledge)
    if not catalog.is_builtin("system", knowledge.usual_experiment.plan.system):
        untested += _list_missing_features(knowledge, kinds)

    return Tested(
        observed=dict(_describe_observations(knowledge, kinds)),
        situations=[situation.to_report_row(count) for situation, count in counts.items()],
        failovers=knowledge.experience.failovers if _is_known_to_fail_over(knowledge) else 0,
        may_have_leader=knowledge.get_possible_features().leaders,
        earlier=knowledge.earlier_situation_count,
        untested=dict(untested),
    )


def _may_fail_over(knowledge: Knowledge) -> bool:
    """Return whether the cluster can have a leader, and no survey has ruled out failovers."""
    return knowledge.get_possible_features().leaders and knowledge.may_fail_over()


def _is_known_to_fail_over(knowledge: Knowledge) -> bool:
    """Return whether the stalls after faults of the leader are known to be failovers."""
    if not _may_fail_over(knowledge):
        return False
    designs = [knowledge.decide_design(role or None) for role in knowledge.experience.surveys]
    is_elected = any(design.leadership is Leadership.ELECTED for design in designs)
    return is_elected or reports_leader(knowledge.usual_experiment.system)


def _guesses_leader(knowledge: Knowledge, kinds: Sequence[FaultKind]) -> bool:
    """Return whether the hunt had to guess the leader in order to aim faults at it."""
    # `design.primary` names the node that a survey found to be the fixed primary. If there is one,
    # faults can be aimed at it without a guess.
    needs_guess = any(kind.can_find_leader and kind.design.primary is None for kind in kinds)
    return (
        needs_guess
        and knowledge.get_possible_features().leaders
        and bool(knowledge.experience.observed.guesses)
    )


def _describe_observations(
    knowledge: Knowledge, kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield a label and a text for each thing that the hunt has learned about the system."""
    experience = knowledge.experience
    observed = knowledge.experience.observed
    has_covered_any_situation = bool(experience.covered)
    if has_covered_any_situation:
        yield "usual nodes", str(knowledge.usual_experiment.plan.node_count)

    for role, surveys in experience.surveys.items():
        design = knowledge.decide_design(role or None)
        # A design is certain once two surveys agree on it. An elected leader always remains a
        # guess, because a system whose shards fail over separately looks the same in a survey.
        is_sure = is_confirmed(surveys) and design.leadership is not Leadership.ELECTED
        is_guess = design.leadership is not Leadership.UNKNOWN and not is_sure
        yield f"design of {role}" if role else "design", _mark_guess(str(design), is_guess=is_guess)

    if (
        reports_leader(knowledge.usual_experiment.system)
        and knowledge.get_possible_features().leaders
    ):
        yield "leader", REPORTED_LEADER
    elif _guesses_leader(knowledge, kinds):
        way = "the node with most traffic" if observed.traffic_shows_leader else "each node in turn"
        yield "leader", _mark_guess(way, is_guess=True)
    if experience.failovers_s and _may_fail_over(knowledge):
        took = f"{median(experience.failovers_s):.1f} s"
        yield "failover", _mark_guess(took, is_guess=not _is_known_to_fail_over(knowledge))
    if experience.restarts_s:
        yield "restart", f"{median(experience.restarts_s):.1f} s"
    if paths := sorted({path for paths in observed.data_dirs.values() for path in paths}):
        yield "data", ", ".join(paths)
    if observed.file_operations:
        yield "file operations", str(len(observed.file_operations))


def _mark_guess(text: str, *, is_guess: bool) -> str:
    return f"{text} (a guess)" if is_guess else text


def _list_untested_faults(
    knowledge: Knowledge, kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield the kinds of fault that never took hold, grouped by reason, with that reason."""
    experience = knowledge.experience
    usual = knowledge.usual_experiment
    # `no_failovers` records failovers that did not happen, `failovers_s` the times of those that
    # did.
    if experience.no_failovers and not experience.failovers_s and _may_fail_over(knowledge):
        yield "failovers", "no other node took over from the leader, or clients use only the leader"

    by_reason: dict[str, list[str]] = {}
    never_took_hold = (kind.name for kind in kinds if not experience.kinds.get(kind.name))
    for name in dict.fromkeys(never_took_hold):
        # `kinds` may have one entry of this name for each role.
        in_all_roles = [kind for kind in kinds if kind.name == name]
        reason = knowledge.unsupported_kinds.get(name)
        reason = reason or in_all_roles[0].explain_missing_files(experience.observed)
        # Only one other thing rules a kind out: it crashes nodes at file operations, and has no
        # operation left to wait for.
        if reason is None and not any(map(knowledge.may_take_hold, in_all_roles)):
            reason = "no file operation could be trapped"
        reason = reason or f"none took hold in a run with a verdict: {_HUNT_LONGER_ADVICE}"
        by_reason.setdefault(reason, []).append(name)

    for name in usual.nemeses:
        if forbidden := usual.cluster.forbidden(name):
            by_reason.setdefault(forbidden, []).append(name)
    yield from ((", ".join(names), reason) for reason, names in by_reason.items())


def _list_untested_crash_points(knowledge: Knowledge) -> Iterator[tuple[str, str]]:
    by_reason: dict[str, list[str]] = {}
    for name, reason in knowledge.experience.observed.untrappable.items():
        by_reason.setdefault(reason, []).append(name)
    for role, name in knowledge.list_dropped_crash_points():
        dropped = by_reason.setdefault("dropped: it did not come when it was awaited, twice", [])
        dropped.append(f"{name} on {role}" if role else name)
    for reason, names in by_reason.items():
        more = f" and {len(names) - _POINTS_NAMED} more" if len(names) > _POINTS_NAMED else ""
        yield f"crashes at {', '.join(names[:_POINTS_NAMED])}{more}", reason


def _list_unplayable_scenarios(
    user_scenarios: Sequence[Scenario], kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield the user's scenarios that need further kinds of fault, each with advice."""
    for scenario in user_scenarios:
        if missing := find_missing_kinds(scenario, kinds):
            yield f"scenario {scenario.situation}", f"add {','.join(missing)} to --nemesis"


def _list_untested_values(knowledge: Knowledge) -> Iterator[tuple[str, str]]:
    """Yield an entry if the hunt wrote only integers, with the reason or advice."""
    usual = knowledge.usual_experiment
    if usual.system.max_value_bytes is None:
        yield "values other than integers", _STRINGS_ADVICE
    elif usual.values is None and usual.plan.load_edition > 1:
        # The system accepts strings, but this workload sent none. That is not reported for edition
        # 1 of the load, in which no workload sends strings.
        what = f"values other than integers in the workload {usual.workload.name}"
        yield what, _ONLY_INTEGERS_REASON


def _list_missing_features(
    knowledge: Knowledge, kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield what the system's class gives no means to test, with the code to add."""
    system = knowledge.usual_experiment.system
    if _guesses_leader(knowledge, kinds) and not knowledge.experience.observed.traffic_shows_leader:
        yield "faults aimed at a leader", "if there is one, add `def primaries(self, topology)`"
    functions = system.functions or ()
    if WRITE.name in functions and CAS.name not in functions:
        yield (
            "compare-and-set",
            'add "cas" to `functions`, and `def cas(self, connection, key, pair)`',
        )

    implemented_features = {
        feature
        for feature, _, _ in _OPTIONAL_FEATURES
        if implemented(getattr(own_system(system), feature))
    }
    if "read_replica" in implemented_features:
        implemented_features.add("unsettled")  # the replicas show whether a node has caught up

    for feature, what, code in _OPTIONAL_FEATURES:
        is_possible = (
            feature not in _FEATURES_FOR_REPLICAS or knowledge.usual_experiment.plan.node_count > 1
        )
        if is_possible and feature not in implemented_features:
            yield what, f"add `{code}`"
