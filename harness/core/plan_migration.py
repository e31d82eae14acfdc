"""Turns the plans of earlier releases into today's.

The problem: up to 0.11.0, a plan had *switches*, which selected the load and the rules of the
release that made it. There is only one kind of run now, but people keep such plans: as JSON in runs
and in the findings of hunts, and as Python in the regression tests that `new test` wrote.

The method: `Plan` accepts the switches as keywords, and drops them. `migrate_plan` adds what an old
JSON plan meant without saying it. So a plan keeps its faults and operations, and nothing that
performs a run can tell how old it is. Only code that reads or judges a stored run may ask what
its switches were, with `read_switches`.
"""

from collections.abc import Mapping
from dataclasses import InitVar, dataclass

from splitbrain.core.value import Value

_FIRST_FIELD_WITHOUT_SWITCHES = "integer_values"
"""Every JSON plan since 0.12.0 has this field, and no earlier one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class AcceptsSwitches:
    """The keywords of `Plan` that written tests may still have. None is kept, or has an effect."""

    load_edition: InitVar[int] = 6
    package_edition: InitVar[int] = 3
    awaits_recovery: InitVar[bool] = True
    retries: InitVar[bool] = True
    doubts_small_samples: InitVar[bool] = False


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredSwitches:
    """How a stored run differed from one of today."""

    lacked_retries: bool = False
    """Whether its release retried no operations in the final phase, as up to 0.7.0."""
    drew_other_faults: bool = False
    """Whether its seed may give other faults today. Groups such as `all` have grown, some kills are
    silent, and a fault that waits for a condition also waits for its turn."""


def migrate_plan(stored: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return the fields of a JSON plan as this release would have stored them."""
    if _FIRST_FIELD_WITHOUT_SWITCHES in stored:
        return stored
    # The first load wrote only integers, and its clients did not aim for overlap.
    return {"contended": False, "integer_values": stored.get("load_edition", 1) == 1, **stored}


def read_switches(stored: Value) -> StoredSwitches:
    """Return what the switches of a JSON plan meant. A missing switch is older than its feature."""
    if not isinstance(stored, dict) or _FIRST_FIELD_WITHOUT_SWITCHES in stored:
        return StoredSwitches()
    return StoredSwitches(
        lacked_retries=not stored.get("retries"),
        drew_other_faults=(stored.get("load_edition"), stored.get("package_edition")) != (6, 3),
    )
