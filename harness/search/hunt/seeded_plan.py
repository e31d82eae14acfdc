"""Varies a plan by seed: its strategy for drawing faults, its options, its load and its size.

Each value is drawn from a random stream of its own, so that drawing one more, or fixing one, does
not change the others.
"""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any

from splitbrain import catalog
from splitbrain.core.facts import Facts
from splitbrain.core.fault import DrawContext
from splitbrain.core.plugin import implemented, list_user_defined_names
from splitbrain.core.randomness import Keyed
from splitbrain.core.run import DRAWINGS, FOR_FAILOVER, LIMITS, Plan
from splitbrain.core.value import Value
from splitbrain.runs.preparation.plan import count_nodes_for_roles, with_two_clients_per_node

_FACTORS: Mapping[str, tuple[float, float]] = {
    "time_limit_s": (0.5, 1.5),
    "rate_hz": (0.5, 2.0),
    "concurrency": (0.5, 1.5),
    "interval_s": (0.3, 1.0),
}
"""For each numeric field of a plan, the lowest and highest factor by which it varies."""
_FAILOVER_EVERY = 9
"""Every ninth simulated run keeps its faults until the system has failed over. That tests the
system's promise `tolerates`: how many nodes may fail while the others go on serving. The number is
odd, so that these runs do not always replace the same one of the alternating `DRAWINGS`."""
_LEAST_NODES = 3
"""Smaller clusters keep their size: they have no majority to lose, and were chosen deliberately."""


def vary_plan_by_seed(
    base: Plan,
    seed: int,
    fixed: Collection[str] = (),
    *,
    all_options: bool = False,
) -> Plan:
    """Return the variant of a plan for a seed, as plain values.

    The drawing strategies alternate over consecutive seeds. fixed: names of the plan's fields that
    are not varied; options and parameters that the plan sets are not varied either.
    all_options: whether every drawable option of the system is drawn, and none keeps its default.
    Raises: UsageError when the plan's system or one of its options does not exist.
    """
    rng = Keyed.of(seed, "plan")
    drawn: dict[str, Any] = {"drawing": DRAWINGS[seed % len(DRAWINGS)], **_draw_numbers(base, rng)}
    options = _draw_options(base, rng.child("options"), takes_all=all_options)
    drawn["options"] = {**options, **base.options}
    drawn["parameters"] = {**_draw_parameters(base, rng.child("parameters")), **base.parameters}

    plan = replace(base, seed=seed, **{name: drawn[name] for name in drawn if name not in fixed})
    # If there are roles, they determine the number of nodes, whatever was drawn.
    plan = replace(plan, node_count=count_nodes_for_roles(plan) or plan.node_count)
    # A workload may have parameters for hunts, such as stalling the holders of locks.
    hunt_parameters = catalog.workload(plan.workload).hunt_parameters
    plan = replace(plan, parameters={**hunt_parameters, **plan.parameters})
    if (seed + 1) % _FAILOVER_EVERY == 0 and _may_await_failovers(plan, fixed):
        # With `overtime`, the load may exceed its time limit while too little has been tested.
        plan = replace(plan, drawing=FOR_FAILOVER, overtime=True)
    return plan if "concurrency" in fixed else with_two_clients_per_node(plan)


def _draw_numbers(base: Plan, rng: Keyed) -> dict[str, float]:
    """Draw the numeric fields of a plan, each around its usual value."""
    drawn: dict[str, float] = {}
    for name, (low, high) in _FACTORS.items():
        usual = getattr(base, name)
        if name == "interval_s" and usual is None:
            # Start from the default that the nemeses would use.
            usual = DrawContext(nodes=(), time_limit_s=base.time_limit_s).interval_s
        if usual is not None:
            drawn[name] = _scale(usual, rng.child(name).log_uniform(low, high), name)
    if declared_rate_hz(base.workload) is not None:
        drawn.pop("rate_hz", None)

    if base.node_count >= _LEAST_NODES:
        # The usual size is listed twice, so that it is drawn twice as often.
        sizes = (_LEAST_NODES, base.node_count, base.node_count, base.node_count + 2)
        drawn["node_count"] = min(rng.child("node_count").choice(sizes), _find_node_limit(base))
    return drawn


def _draw_options(base: Plan, rng: Keyed, *, takes_all: bool) -> Mapping[str, Value]:
    """Draw options of the system, except those that the plan's upgrade is to change."""
    options = _draw_values(_list_drawable_options(base), rng, takes_all=takes_all)
    if base.upgrade_to is None:
        return options
    return {name: value for name, value in options.items() if name not in base.upgrade_to.options}


def declared_rate_hz(workload: str) -> float | None:
    """Return the `rate_hz` that a user's workload sets. Hunts keep it, as they keep `--rate`."""
    if catalog.is_builtin("workload", workload):
        return None
    adapted = catalog.workload(workload)
    return adapted.rate_hz if "rate_hz" in list_user_defined_names(adapted) else None


def with_default_parameter(plan: Plan, name: str, value: Value) -> Plan:
    """Return a plan with this parameter, if its workload could draw it and it is not set."""
    values = catalog.workload(plan.workload).drawable_parameters.get(name, ())
    return replace(plan, parameters={name: value, **plan.parameters}) if value in values else plan


def _may_await_failovers(plan: Plan, fixed: Collection[str]) -> bool:
    """Return whether a simulated run may keep its faults until the system has failed over.

    Faults with fixed times are too short to test `tolerates`. On real hosts, scenarios test it.
    """
    has_free_timing = plan.schedule is None and {"drawing", "interval_s"}.isdisjoint(fixed)
    if not (has_free_timing and catalog.cluster_kind(plan.cluster).is_simulated):
        return False

    kinds, _ = catalog.expanded(plan.nemeses)
    if not (kinds and all(catalog.is_builtin("nemesis", kind) for kind in kinds)):
        return False  # a user's nemesis may depend on its own times

    system = catalog.system(plan.system, plan.options, seed=plan.seed)
    declared = (Facts(system.facts).tolerates, *(role.tolerates for role in system.roles.values()))
    return any(declared) or bool(implemented(system.tolerates_for))


def _find_node_limit(plan: Plan) -> int:
    """Return the most nodes that a run on the plan's cluster may have."""
    kind = catalog.cluster_kind(plan.cluster)
    machines = kind.node_count(plan.cluster) if kind.is_virtual else None
    return machines or kind.node_limit or int(LIMITS["node_count"][1])


def _scale(usual: float, factor: float, name: str) -> float:
    """Multiply a field of a plan by a factor, within the limits of that field."""
    least, most = LIMITS[name]
    scaled = min(max(usual * factor, least), most)
    return round(scaled) if isinstance(usual, int) else round(scaled, 1)


def _list_drawable_options(base: Plan) -> Mapping[str, Sequence[Value]]:
    list_options = implemented(
        catalog.system(base.system, base.options, seed=base.seed).drawable_options
    )
    return {} if list_options is None else list_options(catalog.workload(base.workload).name)


def _draw_parameters(base: Plan, rng: Keyed) -> Mapping[str, Value]:
    return _draw_values(catalog.workload(base.workload).drawable_parameters, rng)


def _draw_values(
    drawable: Mapping[str, Sequence[Value]], rng: Keyed, *, takes_all: bool = False
) -> Mapping[str, Value]:
    """Draw a value for each name in half of the seeds; the names left out keep their defaults.

    takes_all: draw a value for every name instead.
    """
    return {
        name: rng.child(name).choice(values)
        for name, values in drawable.items()
        if takes_all or rng.child(name, "varies").integer(2)
    }
