"""Gathers the warnings and rare errors of a hunt's runs, since nobody opens a valid run.

Each warning gets a name, which decides its place in the hunt's report. Usually that is the name of
the rule that gave it. The others are named by the module that writes them.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field

from splitbrain.checkers.every_run.failover import (
    UNDECLARED_TOLERATES,
    UNPROVED_FAILOVER,
    read_failover_problem,
)
from splitbrain.checkers.every_run.faults import describe_spared_parts, describe_unmet_kind
from splitbrain.checkers.every_run.log_messages import normalise_message
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.rules import Rule
from splitbrain.core.run import RunResult
from splitbrain.engine.store.summary_file import RARE_ERROR, WarningGroup
from splitbrain.engine.verdicts.warnings import FALSE_FOR_REFUSAL, RAISING_CLIENT, UNPROVED_NEMESIS

MISSED_SYSTEM = "missed-system"
"""The name of the warnings about faults that did not reach the system, or a part of it."""
_REPEATED_RULES = (
    Rule.REPORTED_DAMAGE,
    Rule.RESTARTED_DAEMON,
    Rule.ENDED_DAEMON,
    Rule.SURVIVED_TRACE,
    Rule.EXCUSED_KEYS,
    Rule.SLOW_NODE_OUTAGE,
    Rule.LASTING_DEGRADATION,
    Rule.RESOURCE_LEAK,
    Rule.FORCED_STOP,
    Rule.UNCONFIRMED_WRITES,
    Rule.UNREACHED_NODE,
    Rule.UNWATCHED_PARTITION,
)
"""The rules whose warnings a hunt repeats, the gravest first. Most others only say that one run
tested little, which the next makes up for."""
_NAMES_BY_IMPORTANCE = (
    UNDECLARED_TOLERATES,
    UNPROVED_FAILOVER,
    *map(str, _REPEATED_RULES),
    MISSED_SYSTEM,
    RAISING_CLIENT,
    UNPROVED_NEMESIS,
    FALSE_FOR_REFUSAL,
    RARE_ERROR,
)
"""The names of all warnings. The most important come first, because the report may not have room
for all."""
MOST_TEXTS = 50
"""The most distinct texts that are kept under one name. Without a limit, warnings that quote random
text would add a new group each time."""


@dataclass(slots=True)
class RunWarnings:
    """The warnings so far; those that differ only in numbers are one."""

    _groups_by_name: dict[str, dict[str, WarningGroup]] = field(default_factory=dict)
    """The groups by the name of their warning, and then by their text without numbers."""
    _unmet_by_kind: dict[str, WarningGroup] = field(default_factory=dict)
    _met_kinds: set[str] = field(default_factory=set)

    def record_faults(self, held: Sequence[FaultLife], seed: int, path: str | None) -> None:
        """Note which kinds of fault the system has met in a run, and which parts they spared."""
        self._met_kinds |= {life.kind for life in held if not life.unmet}
        for kind, life in {life.kind: life for life in held if life.unmet}.items():
            first = WarningGroup(rule=MISSED_SYSTEM, text=describe_unmet_kind(life), run=path)
            self._unmet_by_kind.setdefault(kind, first).seeds.append(seed)
        self._record([(MISSED_SYSTEM, text) for text in describe_spared_parts(held)], seed, path)

    def record_run(self, run: RunResult, seed: int, path: str | None) -> None:
        """Add the warnings of a run. path: where it is stored."""
        self._record([*_find_warnings(run)], seed, path)

    def _record(self, warnings: Sequence[tuple[str, str]], seed: int, path: str | None) -> None:
        for name, text in warnings:
            groups = self._groups_by_name.setdefault(name, {})
            normalised_text = normalise_message(text)
            if normalised_text in groups or len(groups) < MOST_TEXTS:
                group = groups.setdefault(
                    normalised_text, WarningGroup(rule=name, text=text, run=path)
                )
                is_seed_listed = bool(group.seeds) and group.seeds[-1] == seed
                if not is_seed_listed:
                    group.seeds.append(seed)

    def is_cited_for_damage(self, path: str) -> bool:
        """Return whether the run at `path` was the first to give some warning about damage.

        The warning refers to that run, so its logs must be kept.
        """
        groups = self._groups_by_name.get(str(Rule.REPORTED_DAMAGE), {})
        return any(group.run == path for group in groups.values())

    def groups(self, named_kinds: Collection[str] = ()) -> Sequence[WarningGroup]:
        """Return the warnings by the gravity of their rule, and within a rule the rarest first.

        A kind of fault that no run has met comes first, if the user has named it, or no other kind
        was met.
        """
        ordered = [
            group
            for kind, group in self._unmet_by_kind.items()
            if kind not in self._met_kinds and (kind in named_kinds or not self._met_kinds)
        ]
        for name in _NAMES_BY_IMPORTANCE:
            groups = self._groups_by_name.get(name, {}).values()
            ordered += sorted(groups, key=lambda group: len(group.seeds))
        return ordered


def _find_warnings(run: RunResult) -> Iterator[tuple[str, str]]:
    """Yield the name and the text of each warning of a run that a hunt should repeat."""
    yield from ((name, text) for text, name in run.warning_names.items())

    for verdict in run.verdicts.values():
        named_texts = [(record.rule, record.text) for record in verdict.rules]
        named_texts += read_failover_problem(verdict).items()
        yield from ((name, text) for name, text in named_texts if name in _NAMES_BY_IMPORTANCE)
        if isinstance(errors := verdict.stats.get("rare_errors"), dict):
            yield from ((RARE_ERROR, text) for text in errors)
