"""Determines which goals a run reached.

A goal is a condition on traces or logs that testing should bring about, such as the installation of
a snapshot. A goal that no run reaches points at untested code.

A `Condition` holds once its `match` has occurred `count` times, on its `node` or on any nodes. For
logs, `match` is a text. For traces, it has the fields of a record, such as {"event": "install"}.
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

import msgspec

from splitbrain.analysis.trace_events import Record, records_with
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence, Trace
from splitbrain.core.fault import Condition
from splitbrain.core.options import options_of
from splitbrain.core.system import System
from splitbrain.core.value import Value
from splitbrain.core.verdict import GOALS, Verdict
from splitbrain.util.resource_limits import no_collection

_SYNTAX_HELP = (
    'a goal is what a trace record holds, as {"event": "install"}, a condition, as '
    '{"match": {"event": "lead"}, "count": 2}, or a string in a log'
)


@dataclass(frozen=True, slots=True)
class Goal:
    """A condition that a run may reach."""

    name: str
    wanted: Condition | str
    """A condition on trace records or logs, or a string in a log."""

    @property
    def condition(self) -> Condition:
        return self.wanted if isinstance(self.wanted, Condition) else Condition("log", self.wanted)

    @classmethod
    def from_value(cls, value: Value, name: str | None = None) -> Goal:
        """Read a goal: a string, the fields of a trace record, or a condition with its "match".

        Raises: UsageError for anything else.
        """
        if isinstance(value, str) and value.strip():
            return cls(name or value, value)
        if not isinstance(value, dict) or not value:
            raise UsageError(_SYNTAX_HELP)

        text = msgspec.json.encode(value).decode()
        fields = dict(value) if "match" in value else {"match": dict(value)}
        source = "log" if isinstance(fields["match"], str) else "trace"
        whole = {"source": source, **fields}
        condition = options_of(Condition, whole, owner=f"the goal {name or text}", word="field")
        if condition.source == "journal":
            message = f"the goal {name or text}: only of traces and logs, not of the journal"
            raise UsageError(message)
        return cls(name or text, condition)

    @classmethod
    def read(cls, text: str) -> Goal:
        """Parse a goal from the command line: JSON if it begins with "{", otherwise text in a log.

        Raises: UsageError for anything else.
        """
        if not text.lstrip().startswith("{"):
            return cls.from_value(text)
        try:
            value = msgspec.json.decode(text)
        except msgspec.DecodeError as error:
            message = f"the goal {text!r} is not valid JSON: {error}"
            raise UsageError(message, advice=_SYNTAX_HELP) from error
        return cls.from_value(value)


def goals_of(system: System) -> tuple[Goal, ...]:
    """Return the goals that a system declares.

    Raises: UsageError for an invalid goal.
    """
    return tuple(Goal.from_value(value, name) for name, value in system.goals.items())


@no_collection()  # pauses the garbage collector, which slows down the reading of traces
def reached(goals: Sequence[Goal], evidence: Evidence) -> tuple[str, ...]:
    """Return the names of the goals that a run reached."""
    conditions = [goal.condition for goal in goals]
    counts = [_count_in_logs(condition, evidence) for condition in conditions]
    for node, trace in (evidence.traces or {}).items():
        # The trace conditions that apply to this node and still need matches, by their position.
        pending = {
            number: condition
            for number, condition in enumerate(conditions)
            if condition.source == "trace" and condition.node in (None, node)
            if counts[number] < condition.count and not isinstance(condition.match, str)
        }
        for record in _select_candidate_records(trace, pending.values()):
            for number, condition in [*pending.items()]:
                if condition.holds_for(record):
                    counts[number] += 1
                if counts[number] >= condition.count:
                    del pending[number]
            if not pending:
                break

    tallies = zip(goals, conditions, counts, strict=True)
    return tuple(goal.name for goal, condition, count in tallies if count >= condition.count)


def goals_in(verdicts: Mapping[str, Verdict]) -> Mapping[str, bool]:
    """Return the goals that checkers have named in a run, and whether it reached each.

    A checker, such as that of assertions, lists such goals in the statistic `GOALS` of its verdict.
    """
    learned: dict[str, bool] = {}
    for verdict in verdicts.values():
        goals = verdict.stats.get(GOALS)
        if isinstance(goals, dict):
            for name, is_reached in goals.items():
                learned[name] = is_reached is True
    return learned


def _count_in_logs(wanted: Condition, evidence: Evidence) -> int:
    """Count a condition's text in the logs; return 0 if it matches fields instead of a text."""
    if not isinstance(wanted.match, str):
        return 0
    logs = (log for log in evidence.logs or () if wanted.node in (None, log.node))
    return sum(piece.count(wanted.match) for log in logs for piece in log.pieces())


def _select_candidate_records(trace: Trace, conditions: Iterable[Condition]) -> Iterable[Record]:
    """Return the records that may match one of the conditions.

    If every condition names an "event", only records of those events can match. Otherwise any can.
    """
    events = [
        condition.match.get("event")
        for condition in conditions
        if not isinstance(condition.match, str)
    ]
    event_names = {event for event in events if isinstance(event, str)}
    if not all(isinstance(event, str) for event in events):
        return trace.records
    return records_with(trace, event_names) if event_names else ()
