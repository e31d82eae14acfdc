"""The options of a check, and how they change the facts that checkers are given."""

import dataclasses
from collections.abc import Mapping, Sequence
from pathlib import Path

from splitbrain import catalog
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.guarantee import (
    CHECKED_LEVEL_FACT,
    UNPROMISED_CHECKERS_FACT,
    CheckedLevel,
    Source,
)
from splitbrain.core.value import Value, require_value
from splitbrain.core.verdict import Checker
from splitbrain.util.resource_limits import USUAL, Limits

CHECKERS_WITH_CONSISTENCY = ("list-append", "rw-register")
"""The checkers that have a parameter `consistency`."""

INITIAL = "initial"
"""The fact that holds the value of every key before the first operation."""

Recipe = tuple[str, Mapping[str, Value]]
"""A checker by name, with its parameters."""

Recipes = Sequence[Recipe]


@dataclasses.dataclass(frozen=True, slots=True, kw_only=True)
class CheckOptions:
    """The options of a check.

    A field without a description holds the option of `splitbrain check` that has the same name,
    such as `--failed-cas` for `failed_cas`. It is None if that option was not given.
    """

    checkers: tuple[str, ...] = ()
    """Names; empty means those of the run, or for a foreign history the one that fits its
    operations. A checker that the run also has gets the run's parameters."""
    model: str | None = None
    consistency: str | None = None
    failed_cas: str | None = None
    parameters: Mapping[str, Value] = dataclasses.field(default_factory=dict)
    """Parameters of checkers. Each goes to the checkers that have one of its name."""
    facts: Mapping[str, Value] = dataclasses.field(default_factory=dict)
    """Facts about the system, such as `initial`, the value of every key before the first operation;
    they override those of a run or a file."""
    fields: Mapping[str, str] = dataclasses.field(default_factory=dict)
    """As `--field`: the meaning of fields of a file that are not read otherwise."""
    written: str | None = None
    errors: str | None = None
    deleted: str | None = None
    final_reads: str | None = None
    missing: str | None = None
    """As `--missing`, in canonical JSON."""
    preloaded: bool | None = None
    minimize: bool = False
    """Also find and store minimal histories that are invalid in the same way."""
    limits: Limits = USUAL
    """For reading a path, and for each checker; limits named in a run or a file are ignored."""
    trusts_run: bool = False
    """Import the checkers of a run even if they are not built in."""
    more_files: tuple[Path, ...] = ()
    """Further files of the same history, each the log of one client."""
    may_be_one_client_log: bool = False
    """The file's name suggests that it is the log of one client; if it is not valid, the report
    says how to merge such files."""

    @property
    def has_user_code(self) -> bool:
        """Whether a model or a checker is not a built-in one."""
        plugins = [("checker", name) for name in self.checkers]
        if self.model:
            plugins.append(("model", self.model))
        return not all(catalog.is_builtin(role, name) for role, name in plugins)


def with_facts(facts: Mapping[str, Value], evidence: Evidence) -> Evidence:
    """Return the evidence with additional or changed facts about the system.

    Raises: UsageError for a fact that is not a JSON value.
    """
    try:
        validated = {name: require_value(value) for name, value in facts.items()}
    except ValueError as error:
        raise UsageError(f"{', '.join(facts)}: {error}") from error
    if not validated:
        return evidence
    return dataclasses.replace(evidence, facts={**evidence.facts, **validated})


def adjust_facts(
    facts: Mapping[str, Value], options: CheckOptions, checkers: Sequence[Checker]
) -> Mapping[str, Value]:
    """Return a run's facts, with the requested consistency level instead of the run's own.

    `CHECKED_LEVEL_FACT` names the level that was checked. It is dropped if other options may change
    that level. `UNPROMISED_CHECKERS_FACT` names the checkers whose anomalies do not count.
    """
    level = options.consistency
    # If the user asks for a checker or a level, its anomalies count even if the system never
    # promised that guarantee.
    if options.checkers or level is not None:
        facts = {name: value for name, value in facts.items() if name != UNPROMISED_CHECKERS_FACT}
    if level is not None and any(checker.name in CHECKERS_WITH_CONSISTENCY for checker in checkers):
        checked = CheckedLevel(level=level, source=Source.USER, setting=f"consistency={level}")
        return {**facts, CHECKED_LEVEL_FACT: checked.to_value()}
    if options.checkers or options.model is not None or options.parameters:
        return {name: value for name, value in facts.items() if name != CHECKED_LEVEL_FACT}
    return facts
