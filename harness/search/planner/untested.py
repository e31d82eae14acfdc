"""Lists what a hunt has not tested, each with the reason or with advice on how to test it.

`knowledge.usual_experiment` has the user's options, before the hunt varies them for a run.
`knowledge.experience` is what the runs have shown so far. `kinds` has the hunt's nemeses, each once
for every role that it may hit.
"""

from collections.abc import Iterator, Mapping, Sequence

from splitbrain import catalog
from splitbrain.core.operation import CAS, WRITE
from splitbrain.core.plugin import implemented
from splitbrain.core.scenario import Scenario
from splitbrain.search.planner.fault_kinds import FaultKind
from splitbrain.search.planner.knowledge import Knowledge
from splitbrain.search.planner.leaders import LeaderGuess
from splitbrain.search.planner.own_scenarios import find_missing_kinds
from splitbrain.user_code.role_systems import own_system

_HUNT_LONGER_ADVICE = "hunt for longer; with the same --store it goes on from here"
_WORKLOAD_ADVICE = "hunt for longer, or name them with --workload"
_STRINGS_ADVICE = (
    "if the client can store strings, add `max_value_bytes = 1_000_000`, or the system's limit"
)
_ONLY_INTEGERS_REASON = (
    "it declares no `opaque_values`, or the system stores no strings in this data type"
)
_NO_FAILOVER_REASON = "no other node took over from the leader, or clients use only the leader"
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


def explain_untested(
    knowledge: Knowledge,
    kinds: Sequence[FaultKind],
    unjudged: Sequence[str],
    unfit: Mapping[str, str],
    user_scenarios: Sequence[Scenario],
) -> dict[str, str]:
    """Return a reason or advice for each untested thing.

    unjudged: the workloads without a verdict. unfit: those that the client does not fit, and why.
    """
    untested = [(f"workload {name}", reason) for name, reason in unfit.items()]
    if knowledge.leaders.has_awaited_failover_in_vain():
        untested.append(("failovers", _NO_FAILOVER_REASON))
    untested += _list_untested_faults(knowledge, kinds)
    untested += _list_unplayable_scenarios(user_scenarios, kinds)
    if waiting := [name for name in unjudged if name not in unfit]:
        untested.append((f"workloads {', '.join(waiting)}", _WORKLOAD_ADVICE))
    untested += _list_untested_values(knowledge)
    if not catalog.is_builtin("system", knowledge.usual_experiment.plan.system):
        untested += _list_missing_features(knowledge, kinds)
    return dict(untested)


def _list_untested_faults(
    knowledge: Knowledge, kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield the nemeses that never took hold, grouped by reason, with that reason."""
    by_reason: dict[str, list[str]] = {}
    for name in dict.fromkeys(kind.name for kind in kinds):
        if not knowledge.experience.has_taken_hold(name):
            obstacle = knowledge.explain_obstacle(next(kind for kind in kinds if kind.name == name))
            reason = obstacle or f"none took hold in a run with a verdict: {_HUNT_LONGER_ADVICE}"
            by_reason.setdefault(reason, []).append(name)

    usual = knowledge.usual_experiment
    for name in usual.nemeses:
        if forbidden := usual.cluster.forbidden(name):
            by_reason.setdefault(forbidden, []).append(name)
    yield from ((", ".join(names), reason) for reason, names in by_reason.items())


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
    elif usual.plan.integer_values:
        yield "values other than integers", "leave out --integer-values"
    elif usual.values is None:
        # The system accepts strings, but this workload sent none.
        what = f"values other than integers in the workload {usual.workload.name}"
        yield what, _ONLY_INTEGERS_REASON


def _list_missing_features(
    knowledge: Knowledge, kinds: Sequence[FaultKind]
) -> Iterator[tuple[str, str]]:
    """Yield what the system's class gives no means to test, with the code to add."""
    system = knowledge.usual_experiment.system
    if knowledge.leaders.find_guess(kinds) is LeaderGuess.IN_TURN:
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
