"""Writes the *default test*, whose file operations a hunt sweeps.

The problem: a sweep needs a test, and the user of a hunt has written none. That test must reach the
file operations that come only once or seldom, and be short, since every crash image is judged with
the history up to its point.

The method: an ordinary run with a load of mostly writes, on new hosts so that it has the
first start. Its scenarios are the other events of a system's life: each admin command, a follower
that misses writes and catches up, a failover, and a restart. Each is a scenario of its own, so that
a refused command leaves the others in.
"""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace

from splitbrain import catalog
from splitbrain.core.fault import restrict_to_role
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import Plan
from splitbrain.core.scenario import (
    AwaitFault,
    AwaitRejoin,
    AwaitWrites,
    Heal,
    Inject,
    Scenario,
    Step,
)
from splitbrain.core.value import Value
from splitbrain.search.planner.common_steps import SOME_WRITES
from splitbrain.search.planner.fault_kinds import (
    ADMIN,
    ALL,
    CRASH,
    FOLLOWER,
    LEADER,
    ONLY_NODE,
    FaultKind,
    filter_by_role,
    list_fault_kinds,
    prepare_without_faults,
    select_simplest_kinds,
)
from splitbrain.search.planner.load_fitting import fit_clients
from splitbrain.search.planner.planner import Planner
from splitbrain.search.planner.profiles import Profile
from splitbrain.search.planner.run_outline import RunOutline, RunSort
from splitbrain.search.planner.step_writer import INJECT_S
from splitbrain.search.planner.times import Times
from splitbrain.search.planner.variation import vary_plan
from splitbrain.search.planner.workload_turns import ACCUMULATING_WORKLOADS, REGISTER

LOAD_S = 1.0
"""The least length of the load. It goes on for as long as the scenarios do."""
LONGEST_WRITING = AwaitWrites(1200, within_s=5.0)
"""After so many writes, many systems have replaced their log by a snapshot. A follower misses them
if one can be spared."""
PROFILE = Profile(mostly_writes=True, rate_share=5.0, fixed=("time_limit_s", "rate_hz"))


def plan_default_test(planner: Planner, seed: int) -> Plan:
    """Return the plan of the next recording.

    Recordings alternate between one node, which is quicker and which no replica repairs, and the
    usual nodes. Two of them draw all options, and the next two keep the usual ones.
    """
    hunt, knowledge = planner.hunt, planner.knowledge
    turn = knowledge.experience.recordings
    uses_one_node = planner.single_node.is_allowed and turn % 2 == 0
    fixed = (*PROFILE.fixed, *(("options",) if turn // 2 % 2 else ()))
    profile = replace(PROFILE, uses_one_node=uses_one_node, fixed=fixed)
    sort = RunSort(
        profile=profile,
        preferred_workloads=(),
        is_early=True,
        draws_all_options=True,
        prefers_fewest_clients=False,
        fill_number=0,
    )
    workloads = _list_workloads(planner)
    outline = RunOutline(
        seed=seed,
        sort=sort,
        workload=workloads[turn // 4 % len(workloads)],
        is_first_of_workload=True,
        available_s=LOAD_S,
        avoided=(),
        survey_kind=None,
    )
    times = knowledge.estimate_times()
    plan = fit_clients(hunt, vary_plan(hunt, outline), profile, times, has_timed_failover=False)
    plan = replace(
        plan,
        records_files=True,
        observes=True,  # a leader may have to be guessed
        data_dirs=knowledge.experience.observed.data_dirs,
        time_limit_s=plan.time_limit_s if "time_limit_s" in hunt.fixed else LOAD_S,
    )
    # A hunt that sweeps may crash nodes, even if it has only faults at file operations.
    kinds = list_fault_kinds(
        prepare_without_faults(replace(plan, nemeses=("kill?", *plan.nemeses))), times.failover_s
    )
    kinds = [replace(kind, design=knowledge.leaders.decide_design(kind.role)) for kind in kinds]
    return _add_scenarios(plan, kinds, times)


def _list_workloads(planner: Planner) -> list[str]:
    """Return the workloads to record: first the user's, then those that show each lost write."""
    names = [name for name in planner.hunt.plans if name not in planner.workloads.unfit]
    own = [name for name in names if not catalog.is_builtin("workload", name)]
    strict = [name for name in (*ACCUMULATING_WORKLOADS, REGISTER) if name in names]
    return [*own, *strict] or names or [*planner.hunt.plans]


def _add_scenarios(plan: Plan, kinds: Sequence[FaultKind], times: Times) -> Plan:
    ids = (f"step-{number}" for number in itertools.count(1))
    rng = Keyed.of(plan.seed, "default test")
    scenarios = []
    used = []
    for role in dict.fromkeys(kind.role for kind in kinds):
        own = [kind for kind in filter_by_role(kinds, role) if kind.is_built_in]
        for kind in select_simplest_kinds(own, ADMIN, CRASH):
            used.append(kind.name_in_plan)
            write = _write_commands if kind.effect == ADMIN else _write_restarts
            for name, steps in write(kind, ids, times, rng):
                scenarios.append(Scenario(f"default test: {name}", (*steps,), when="last"))
    return replace(plan, scenarios=(*scenarios,), nemeses=(*dict.fromkeys(used),), overtime=True)


def _write_commands(
    admin: FaultKind, ids: Iterator[str], times: Times, _rng: Keyed
) -> Iterator[tuple[str, list[Step]]]:
    for command in admin.context.commands:
        target = restrict_to_role(admin.role, "all")
        steps = _inject(admin, next(ids), target, times, {"command": command})
        yield command, [*steps, AwaitWrites(SOME_WRITES, times.failover_s)]


def _write_restarts(
    crash: FaultKind, ids: Iterator[str], times: Times, rng: Keyed
) -> Iterator[tuple[str, list[Step]]]:
    if crash.has_spare_node:
        away = next(ids)
        follower = crash.target(crash.choose_supported_victim(FOLLOWER), rng)
        yield (
            "a follower catches up",
            [
                *_inject(crash, away, follower, times),
                LONGEST_WRITING,
                Heal(away, 2 * times.restart_s),
                AwaitRejoin(away, times.failover_limit_s),
            ],
        )
    if crash.can_chain:  # votes, and the decisions of a coordinator, are written only then
        failover = _inject(crash, next(ids), crash.target(LEADER, rng), times)
        yield "failover", [*failover, AwaitWrites(SOME_WRITES, times.failover_limit_s)]
    if {ALL, ONLY_NODE} & {*crash.victims}:
        restart = _inject(crash, next(ids), restrict_to_role(crash.role, "all"), times)
        yield "restart", restart if crash.has_spare_node else [LONGEST_WRITING, *restart]


def _inject(
    kind: FaultKind, fault: str, target: Value, times: Times, params: Mapping[str, Value] = {}
) -> list[Step]:
    return [
        Inject(fault, kind.name, target, params),
        AwaitFault(fault, INJECT_S + times.failover_s),
    ]
