"""The generated parts of each database's page: its workloads and levels."""

import json
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import cache
from itertools import product
from typing import Literal, Union, get_args, get_origin, get_type_hints

from page_generators.markers import filled
from page_generators.tables import markdown_table
from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.engine.verdicts.checked_level import with_level
from splitbrain.search.hunt.supported_workloads import supported_workloads
from splitbrain.workloads.shared.workload import Workload

NAMES = tuple(dict.fromkeys(finding.system for finding in catalog.findings()))
"""The databases: each has known findings."""

NUMBERS: Mapping[str, Mapping[str, Sequence[int]]] = {
    "galera": {"sync_wait": (0,)},
    "mongodb": {"w": (1,)},
    "nats": {"history": (1,), "replicas": (1,)},
}
"""Numbers that change a guarantee. The values of all other options follow from their types."""
CHECKED = "[checked level](README.md#guarantees)"
NOT_PROMISED = "not promised"

Settings = Mapping[str, Value]
Levels = Mapping[str, str | None]
"""By workload; None for a workload that is checked, and has no levels."""


def page(name: str) -> str:
    """Return the page of a database, with its generated parts as they should be."""
    parts = {part.__name__: part(name) for part in (workloads, levels)}
    return filled(f"databases/{name}.md", **parts)


def workloads(name: str) -> str:
    """Return the workloads that a database supports, and what a run does by default."""
    system, supported = _system(name, {}), _supported(name)
    lacking = [
        workload
        for workload in catalog.WORKLOADS
        if workload not in (*supported, "commands", "none")
    ]
    listed = _codes(supported)
    if len(lacking) <= 1:
        listed = f"all but {_codes(lacking)}" if lacking else "all"
    return (
        f"Supported [workloads](../reference/workloads.md): {listed}. "
        f"The default is `{system.default_workload}`."
    )


def levels(name: str) -> str:
    """Return the levels that a database's runs are checked for, with three nodes and with one."""
    several, single = _level_rows(name, 3), _level_rows(name, 1)
    if several == single:
        return markdown_table(("options", CHECKED), several)
    table = markdown_table(("options, with three nodes", CHECKED), several)
    if single == [(_shown({}), _by_level({}))]:
        return f"{table}\n\nA single node is checked for the default level of each workload."
    ignored = _options_in(several) - _options_in(single)
    if single == [row for row in several if not _options_in([row]) & ignored]:
        options = " or ".join(f"`{option}`" for option in sorted(ignored))
        return f"{table}\n\nWith a single node, skip the rows that have {options}."
    return "\n\n".join(
        markdown_table((f"options, with {nodes}", CHECKED), rows)
        for nodes, rows in (("three nodes", several), ("one node", single))
    )


def _options_in(rows: Iterable[tuple[str, str]]) -> set[str]:
    """Return the names of the options that these rows of levels set."""
    return {option for settings, _ in rows for option in re.findall(r"`(\w+)=", settings)}


def _level_rows(name: str, node_count: int) -> list[tuple[str, str]]:
    """Return rows of which, for any options and workload, the last one that applies is right.

    Every combination of options is tried, those with the fewest changes first. It gets a row only
    where the rows above would mislead.
    """
    load = Load(seed=0, nodes=("n1",), concurrency=1, time_limit_s=1.0)
    topology = Topology(addresses={f"n{number}": "" for number in range(1, node_count + 1)})
    tested = [catalog.workload(workload) for workload in _supported(name)]

    def checked(system: System) -> Iterator[tuple[str, str | None]]:
        for workload in tested:
            _, level, warning = with_level(system, workload, load, topology)
            yield workload.name, NOT_PROMISED if warning else level and level.level

    usual = dict(checked(_system(name, {})))
    rules: list[tuple[Sequence[Settings], Levels]] = [([{}], usual)]
    for same_size in _combinations(name):
        alike: dict[tuple[tuple[str, str | None], ...], list[Settings]] = {}
        for settings, system in same_size:
            read: dict[str, str | None] = {}
            for cases, changes in rules:
                if any(case.items() <= settings.items() for case in cases):
                    read |= changes
            if wrong := tuple(pair for pair in checked(system) if pair not in read.items()):
                alike.setdefault(wrong, []).append(settings)
        rules += [(cases, dict(wrong)) for wrong, cases in alike.items()]
    plain = {(workload.name, _default_level(workload, load)) for workload in tested}
    rules[0] = ([{}], dict(pair for pair in usual.items() if pair not in plain))
    return [("; or ".join(map(_shown, cases)), _by_level(changes)) for cases, changes in rules]


@cache
def _combinations(name: str) -> list[list[tuple[Settings, System]]]:
    """Return the valid changes of options, with their systems, grouped by how many they are."""
    types = get_type_hints(type(_system(name, {})))
    choices = []
    for option, default in catalog.system_defaults(name).items():
        if option in types:
            values = (*_literals(types[option]), *NUMBERS.get(name, {}).get(option, ()))
            choices.append([{}, *({option: value} for value in values if value != default)])
    by_size: list[list[tuple[Settings, System]]] = [[] for _ in range(len(choices) + 1)]
    for chosen in product(*choices):
        settings = {option: value for one in chosen for option, value in one.items()}
        try:
            by_size[len(settings)].append((settings, _system(name, settings)))
        except UsageError:  # options that exclude each other
            continue
    return by_size


def _literals(kind: object) -> Sequence[Value]:
    """Return the values that a type names."""
    origin = get_origin(kind)
    if origin is Literal:
        return get_args(kind)
    if origin is Union:
        return [value for part in get_args(kind) for value in _literals(part)]
    return (False, True) if kind is bool else ()


def _shown(settings: Settings) -> str:
    words = []
    for option, value in settings.items():
        is_word = isinstance(value, str) and " " not in value
        words.append(f"{option}={value if is_word else json.dumps(value)}")
    return " and ".join(f"`{word}`" for word in words) or "the defaults"


def _by_level(changes: Levels) -> str:
    grouped: dict[str, list[str]] = {}
    for workload, level in changes.items():
        shown = level if level == NOT_PROMISED else f"`{level}`" if level else "promised"
        grouped.setdefault(shown, []).append(workload)
    listed = "; ".join(f"{_codes(names)}: {level}" for level, names in grouped.items())
    return listed or "the default level of each workload"


def _default_level(workload: Workload, load: Load) -> str | None:
    return workload.level(load)


def _system(name: str, settings: Settings) -> System:
    return catalog.system(name, settings, seed=0)


@cache
def _supported(name: str) -> Sequence[str]:
    return supported_workloads(name, "embedded")


def _codes(words: Iterable[str]) -> str:
    return ", ".join(f"`{word}`" for word in words)
