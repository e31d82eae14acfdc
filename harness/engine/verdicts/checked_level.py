"""Chooses the consistency level that a run is checked for.

The first of these that exists is used:

1. The level that the user names.
2. The level that the system guarantees for this workload, under its current settings.
3. The level that follows from its guarantee for another workload of the same data type.
4. The workload's default.

A guarantee of None means that the system says nothing about a workload. A `Guarantee` whose `level`
is None means that it explicitly promises nothing.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from splitbrain.catalog.contracts import plugin_code
from splitbrain.core.errors import ContractError, PluginError, UsageError
from splitbrain.core.guarantee import ANY_VERSION, CheckedLevel, Guarantee, Source
from splitbrain.core.host import Topology
from splitbrain.core.plugin import is_harness_module, unwrapped
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.engine.verdicts.implied_levels import IMPLIED_LEVELS, RELATED_WORKLOADS
from splitbrain.engine.verdicts.options import Recipe
from splitbrain.workloads.shared.derived import WorkloadWrapper
from splitbrain.workloads.shared.standard_checkers import WITH_LINEARIZABLE_WRITES
from splitbrain.workloads.shared.workload import Workload

_PARAMETERS: Mapping[str, str] = {
    "list-append": "consistency",
    "set": "consistency",
    "counter": "consistency",
    "queue": "model",
    "monotonic": "order",
}
"""By checker, the name of the parameter that sets its level. Each of these checkers accepts the
levels of the workload that has the same name."""
_REGISTER_RECIPES: Mapping[str, Recipe] = {
    "sequential": ("sequential", {}),
    "regular": ("regular", {}),
    "eventual": ("staleness", {"k": ANY_VERSION}),
    **{
        level: ("linearizable-writes", {"reads": reads})
        for level, reads in WITH_LINEARIZABLE_WRITES.items()
    },
}
"""The checker that replaces `linearizable` at each weaker level of registers."""


class LevelChoice(NamedTuple):
    """The level that a run is checked for."""

    load: Load
    """The load, with the level among its parameters unless it is the default."""
    level: CheckedLevel | None
    """The level and who chose it; None if the workload has none."""
    missing_promise: str | None = None
    """A line for the report if the system promises nothing that the workload checks. Such a run is
    checked for the workload's default, and its anomalies do not count."""


def with_level(system: System, workload: Workload, load: Load, topology: Topology) -> LevelChoice:
    """Choose the level of a run.

    Raises: ContractError if the system guarantees a level that the workload does not know.
    """
    parameter = workload.level_parameter
    requested = None if parameter is None else load.params.get(parameter)
    if requested is not None:
        setting = f"{parameter}={requested}"
        checked = CheckedLevel(level=str(requested), source=Source.USER, setting=setting)
        return LevelChoice(load, checked)

    promised = _find_guarantee(system, workload, topology)
    if promised is None:
        return LevelChoice(load, _find_default_level(workload, load))
    if promised.level is None:
        default = _find_default_level(workload, load)
        return LevelChoice(load, default, _describe_missing_promise(system, workload, promised))

    if parameter is None:
        raise _make_level_error(system, workload, promised.level, "it has no levels to choose from")
    promised_load = replace(load, params={**load.params, parameter: promised.level})
    try:
        _ask_level(workload, promised_load)  # only to validate it
    except UsageError as error:
        raise _make_level_error(system, workload, promised.level, str(error)) from error
    checked = CheckedLevel(level=promised.level, source=Source.SYSTEM, setting=promised.setting)
    return LevelChoice(promised_load, checked)


def _find_default_level(workload: Workload, load: Load) -> CheckedLevel | None:
    level = _ask_level(workload, load)
    return None if level is None else CheckedLevel(level=level, source=Source.DEFAULT)


def _find_guarantee(system: System, workload: Workload, topology: Topology) -> Guarantee | None:
    """Return the system's guarantee to a workload, or else what follows from those to others.

    Raises: ContractError for an entry of `consistency_levels` that would be ignored.
    """
    name = workload.name
    has_levels = workload.level_parameter is not None
    promised = _find_declared_guarantee(system, name, topology, has_levels=has_levels)
    if promised is not None or not _is_built_in(workload):
        # A user's workload has no implied levels. Nor is its entry in `consistency_levels` an
        # error, since its checkers may read that as a fact.
        return promised

    promised = _find_implied_guarantee(system, name, topology)
    if promised is None and not has_levels and name in system.consistency_levels:
        why = "it has no levels; remove the entry, or return Guarantee(None) from `guarantee`"
        raise _make_level_error(system, workload, system.consistency_levels[name], why)
    return promised


def _find_declared_guarantee(
    system: System, workload: str, topology: Topology, *, has_levels: bool = True
) -> Guarantee | None:
    """Return the system's guarantee, from its method or from a fact named after the workload."""
    with plugin_code(f"{system.name}: guarantee"):
        promised = system.guarantee(workload, topology)
    if promised is not None:
        return promised
    level = system.facts.get(workload)
    return Guarantee(level) if has_levels and isinstance(level, str) else None


def _find_implied_guarantee(system: System, workload: str, topology: Topology) -> Guarantee | None:
    """Derive a workload's guarantee from a weak guarantee for a related workload.

    For example, a system with only eventual registers promises nothing to the workload `sessions`.
    Return None if the workload's default level can stay.
    """
    for related_workload in RELATED_WORKLOADS.get(workload, ()):
        try:
            promised = _find_declared_guarantee(system, related_workload, topology)
        except ContractError, PluginError, UsageError:
            continue  # `guarantee` need only know the workloads that its author runs
        if promised is None:
            continue

        implied_levels = IMPLIED_LEVELS[related_workload].get(promised.level, {})
        if workload not in implied_levels:
            return None
        setting = promised.setting or f"{related_workload}={promised.level or 'none'}"
        return Guarantee(implied_levels[workload], setting)
    return None


def _is_built_in(workload: Workload) -> bool:
    """Return whether a workload is one of ours or a subclass, and not just named like one."""
    while isinstance(workload, WorkloadWrapper):
        workload = workload.original
    # Leave out `Workload` and its bases, since the workloads of users inherit from them too.
    classes = {*type(unwrapped(workload)).__mro__} - {*Workload.__mro__}
    return any(is_harness_module(cls.__module__) for cls in classes)


def _ask_level(workload: Workload, load: Load) -> str | None:
    with plugin_code(f"{workload.name}: level"):
        return workload.level(load)


def _describe_missing_promise(system: System, workload: Workload, promised: Guarantee) -> str:
    under = "" if promised.setting is None else f" with {promised.setting}"
    return f"{system.name}{under} does not promise what the workload {workload.name!r} checks"


def _make_level_error(system: System, workload: Workload, level: str, why: str) -> ContractError:
    message = f"{system.name} promises {level!r} to the workload {workload.name!r}: {why}"
    return ContractError(message)


def apply_checked_level(recipe: Recipe, facts: Mapping[str, Value]) -> Recipe:
    """Return the recipe for an exported history, at the level that its run was checked for."""
    level = CheckedLevel.from_facts(facts)
    name, parameters = recipe
    if level is None:
        return recipe
    if name in _PARAMETERS:
        return name, {**parameters, _PARAMETERS[name]: level.level}
    return _REGISTER_RECIPES.get(level.level, recipe) if name == "linearizable" else recipe
