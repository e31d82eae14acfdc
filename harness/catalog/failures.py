"""Planted bugs and known findings by name, and the plans that reproduce them."""

from collections.abc import Iterable, Iterator
from dataclasses import fields
from typing import TYPE_CHECKING, Any, cast

from splitbrain.catalog.builtins import BUGS, FINDINGS, SYSTEMS
from splitbrain.catalog.lookup import load_builtin
from splitbrain.core.errors import UsageError
from splitbrain.core.names import did_you_mean
from splitbrain.core.run import Plan

if TYPE_CHECKING:
    from splitbrain.core.bug import KnownFinding, PlantedBug


def bugs() -> tuple[PlantedBug, ...]:
    """Return the planted bugs of all systems."""
    return tuple(_load_entries(BUGS))


def findings(system: str | None = None) -> tuple[KnownFinding, ...]:
    """Return the known findings for all real databases, or for one without importing the others."""
    if system is None:
        return tuple(_load_entries(FINDINGS))
    if system not in SYSTEMS:
        return ()

    # A system's findings are in its own package, which it may share with another system.
    package = _package_of(SYSTEMS[system].reference)
    tables = [table for table in FINDINGS if _package_of(table) == package]
    return tuple(finding for finding in _load_entries(tables) if finding.system == system)


def bug(name: str) -> PlantedBug:
    """Return a planted bug.

    Raises: UsageError if the name is unknown.
    """
    return cast("PlantedBug", _find_by_name(BUGS, name, "bug"))


def finding(name: str) -> KnownFinding:
    """Return a known finding.

    Raises: UsageError if the name is unknown.
    """
    return cast("KnownFinding", _find_by_name(FINDINGS, name, "finding"))


def plan_of_bug(found: PlantedBug, *, seed: int, cluster: str = "embedded") -> Plan:
    """Return the plan that must find a planted bug with its own schedule."""
    kinds = found.schedule.kinds
    return _make_plan(found, nemeses=kinds, cluster=cluster, seed=seed, bug=found.name)


def plan_of_finding(found: KnownFinding, *, seed: int = 0) -> Plan:
    """Return the plan that reproduces a finding."""
    kinds = found.nemeses if found.schedule is None else found.schedule.kinds
    return _make_plan(found, nemeses=kinds, seed=seed)


def _make_plan(entry: PlantedBug | KnownFinding, **others: Any) -> Plan:  # noqa: ANN401
    """Return a plan with the values of all fields that it shares with the entry."""
    shared = {item.name for item in fields(Plan)} & {item.name for item in fields(entry)}
    return Plan(**{name: getattr(entry, name) for name in shared} | others)


def _package_of(reference: str) -> str:
    """Return "a.b" for the reference "a.b.module:NAME"."""
    return reference.rpartition(".")[0]


def _load_entries(tables: Iterable[str]) -> Iterator[Any]:
    """Yield the entries of tables, and import each table only when its turn has come."""
    for table in tables:
        yield from cast("Iterable[Any]", load_builtin(table))


def _find_by_name(tables: Iterable[str], name: str, word: str) -> object:
    other_names = []
    for entry in _load_entries(tables):
        if entry.name == name:
            return entry
        other_names.append(entry.name)
    listed = did_you_mean(name, sorted(other_names), listing=f"splitbrain list {word}s")
    raise UsageError(f"there is no {word} {name!r}; {listed}")
