"""Recognizes the fields in history files of other tools, whatever those tools call them.

An *event* is the invocation or the completion of an operation. Files come in two forms:

- JSON objects. `normalize_field_names` turns {"client": 3, "op": "read", "type": "ok", "result": 7}
  into {"process": 3, "f": "read", "type": "ok", "value": 7}.
- Tables, such as CSV. `find_known_columns` turns the heading "Client, Op, Begin (ms), End (ms)"
  into the positions {"process": 0, "f": 1, "start_ms": 2, "end_ms": 3}.

Such renaming is a guess, so `ReaderState` collects what was renamed or ignored, to tell the user.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import product

from splitbrain.core.value import Value, quoted
from splitbrain.formats.etcd_revisions import Answer
from splitbrain.formats.imported import Assumption, Topic
from splitbrain.formats.operation_names import COMPLETED_VALUE_FIELD, FINAL_READ_FIELD

EVENT_FIELDS = (
    *("process", "type", "f", "key", "value", "time"),
    *("index", "node", "error", "version", "session", "applied"),
)
"""The fields of events in JSON Lines."""

KEY_NAMES = ("register", "object", "variable", "account", "topic", "queue", "lock", "counter")
"""Other names for the field `key`, accepted if an event has only one of them."""

PROCESS_NAMES = ("client", "client_id", "worker", "thread", "process_id", "worker_id", "thread_id")
F_NAMES = ("op", "operation", "function", "command", "op_type")
RESULT_NAMES = ("result", "output", "returned")
"""Other names for the fields `process` and `f`, and for the value of a completion."""

STANDARD_FIELDS = frozenset(EVENT_FIELDS)

NS_PER_UNIT = {"": 1, "_ns": 1, "_us": 10**3, "_ms": 10**6, "_s": 10**9}
"""What the name of a time may end with, and the factor to nanoseconds."""

TIME_UNITS = {name + unit: ns for name in ("time", "t") for unit, ns in NS_PER_UNIT.items() if unit}
"""Names for the field `time` that contain its unit, with the factor to nanoseconds."""

TIMES = ("start", "end", "time")
"""The columns that hold times, whose names may end with a unit."""

# Words in the name of a time that only describe its clock, as in `start_wall_ms`. They are dropped.
_CLOCKS = (
    *("time", "timestamp", "ts", "t", "at", "date", "datetime", "utc", "iso", "unix", "epoch"),
    *("mono", "monotonic", "wall", "clock", "tick", "ticks", "step", "seq"),
)

# Maps spellings of units to their symbols. A final "s" is removed before the lookup, so "millis" is
# found as "milli", and "s" itself as "".
_UNIT_WORDS = {
    **dict.fromkeys(("nano", "nanosecond", "nsec"), "ns"),
    **dict.fromkeys(("micro", "microsecond", "usec"), "us"),
    **dict.fromkeys(("milli", "millisecond", "msec"), "ms"),
    **dict.fromkeys(("", "second", "sec"), "s"),
}

_COLUMNS: Mapping[str, tuple[str, ...]] = {
    "process": ("process", *PROCESS_NAMES),
    "type": ("type", "event", "event_type"),
    "f": ("f", *F_NAMES),
    "key": ("key", *KEY_NAMES),
    "value": ("value", "argument", "input"),
    "result": RESULT_NAMES,
    "outcome": ("outcome", "status"),
    "start": (
        *("start", "start_time", "started", "started_at", "begin"),
        *("invoke_time", "invoke", "invoked", "invoked_at", "call_time", "call"),
    ),
    "end": (
        *("end", "end_time", "ended", "ended_at", "finish", "finished", "finished_at"),
        *("complete_time", "complete", "completed", "completed_at", "return_time", "return"),
    ),
    "time": ("time", "timestamp"),
    **{name: (name,) for name in ("index", "node", "error", "version", "session", "applied")},
    "invoke_index": ("invoke_index",),
    "complete_index": ("complete_index",),
}
"""The columns of tables that are read, with their accepted names in the order of preference."""

LOGGER_FIELDS = (
    *("thread", "worker", "client", "host", "pid", "level", "logger", "message", "msg"),
    *("latency", "duration", "elapsed", "date", "timestamp", "ts", "trace_id", "span_id", "id"),
    *("op_id", "request_id", "exception"),
)
"""Fields that loggers add, which do not describe the operation."""

_UNREMARKABLE = STANDARD_FIELDS | {*LOGGER_FIELDS, *TIME_UNITS}
"""The fields that are never reported as ignored."""

_WORD_BOUNDARY = re.compile(r"[\s_()\[\]-]+|(?<=[a-z])(?=[A-Z])")


def to_snake_case(name: object) -> str:
    """Return a name in snake case: `Start time (ms)` becomes `start_time_ms`."""
    return _WORD_BOUNDARY.sub("_", str(name)).strip("_").lower()


def find_known_columns(row: Sequence[object]) -> dict[str, int]:
    """Return the index of each column named in a row; empty if it is not a row of column names."""
    positions: dict[str, int] = {}
    for position, cell in reversed([*enumerate(row)]):  # backwards, so that the first name wins
        if isinstance(cell, str):
            positions[to_snake_case(cell)] = position
    if not positions:
        return {}

    if columns := _match_columns(positions):
        return columns
    simplified = {_simplify_time_name(name): position for name, position in positions.items()}
    return _match_columns(simplified | positions)


def _simplify_time_name(name: str) -> str:
    """Turn a name such as `start_wall_millis` into `start_ms`. Names of other columns stay."""
    first, *words = name.split("_")
    if not any(first in _COLUMNS[time] for time in TIMES):
        return name
    units = [_UNIT_WORDS.get(word.removesuffix("s"), word) for word in words if word not in _CLOCKS]
    return "_".join([first, *units])


def _match_columns(positions: Mapping[str, int]) -> dict[str, int]:
    """Return the positions of the known columns under their usual names; times keep their unit.

    For example, {"client": 0, "begin_ms": 1, ...} gives {"process": 0, "start_ms": 1, ...}. Return
    an empty dictionary if a required column is missing.
    """
    unmatched = dict(positions)
    columns: dict[str, int] = {}
    for name, spellings in _COLUMNS.items():
        units = list(NS_PER_UNIT) if name in TIMES else [""]
        for spelling, unit in product(spellings, units):
            if spelling + unit in unmatched:
                columns[name + unit] = unmatched.pop(spelling + unit)
                break

    # A row is either an event (an invocation or a completion), or a whole operation with its start
    # and end. The latter has no event type, so its column "type" names the operation.
    if has_operation_columns(columns) and "f" not in columns and "type" in columns:
        columns["f"] = columns.pop("type")
    if "process" not in columns or "f" not in columns:
        return {}
    return columns if "type" in columns or has_operation_columns(columns) else {}


def has_operation_columns(columns: Iterable[str]) -> bool:
    """Return whether a row with these columns is a whole operation, and not an event."""
    names_without_units = {name.partition("_")[0] for name in columns}
    has_times = {"start", "end"} <= names_without_units
    has_indexes = {"invoke_index", "complete_index"} <= set(columns)
    return has_times or has_indexes


@dataclass(slots=True)
class ReaderState:
    """What a reader noticed about the fields of a file, which it records here while it reads.

    `for_own_code` and `store_ignored_values` go the other way: they are settings for the reader.
    """

    key_aliases: set[str] = field(default_factory=set)
    """Names that were read as `key`."""
    remarks: set[str] = field(default_factory=set)
    """Further lines for the user, such as "client read as process"."""
    ignored_names: set[str] = field(default_factory=set)
    """Fields that were ignored."""
    needs_time_order: bool = False
    """Whether a row is an operation, so that only times order the events."""
    has_notes: bool = False
    """Whether events of type info were ignored because they have no process or no `f`."""
    process_numbers: dict[str, int] = field(default_factory=dict)
    """The numbers of processes that have names, shared by the files of one history."""
    for_own_code: bool = False
    """Set if operations keep their spelling, for a user's own model or checker."""
    store_ignored_values: Callable[[Mapping[str, Value]], str] | None = None
    """Set if the values of ignored fields are wanted. It stores those of one operation, and returns
    a label by which they are found again."""
    etcd_answers: list[Answer] = field(default_factory=list)
    """The responses in etcd's reports, shared by the files of one history."""

    def update(self, other: ReaderState) -> None:
        """Add what was seen in other events."""
        self.key_aliases |= other.key_aliases
        self.remarks |= other.remarks
        self.ignored_names |= other.ignored_names
        self.has_notes |= other.has_notes

    def record_ignored(self, names: Iterable[str]) -> None:
        """Record which of an event's fields are not read and may describe its operation."""
        self.ignored_names.update(name for name in names if name not in _UNREMARKABLE)

    def describe_fields(self) -> Iterator[Assumption | str]:
        """Yield one line for each field that was renamed or ignored."""
        if self.key_aliases:
            yield f"{' and '.join(sorted(self.key_aliases))} read as the key of an operation"
        yield from sorted(self.remarks)
        # Two names are in the set only so that their values can be recovered: Jepsen's mark of a
        # final read, and the value with which a write completed. The user need not explain them.
        if ignored_names := sorted(self.ignored_names - {FINAL_READ_FIELD, COMPLETED_VALUE_FIELD}):
            yield Assumption(
                Topic.IGNORED_FIELDS,
                f"ignored fields: {', '.join(map(quoted, ignored_names))} (call the one that "
                "names what an operation is on `key`)",
            )


def normalize_field_names(
    raw_fields: Mapping[str, Value], reader_state: ReaderState
) -> dict[str, Value]:
    """Return an event's fields under their usual names, with its time in nanoseconds.

    An alias is renamed only if the usual field has no value, and no other alias competes with it.
    """
    if raw_fields.keys() <= STANDARD_FIELDS:
        return dict(raw_fields)
    fields = dict(raw_fields)

    candidates = [name for name in KEY_NAMES if name in fields]
    if len(candidates) == 1 and "key" not in fields:
        fields["key"] = fields.pop(candidates[0])
        reader_state.key_aliases.add(candidates[0])

    for name, aliases in (("process", PROCESS_NAMES), ("f", F_NAMES)):
        candidates = [alias for alias in aliases if type(fields.get(alias)) is str]
        if name == "process":  # a number is preferred: loggers add the name of the thread
            with_number = [alias for alias in aliases if type(fields.get(alias)) is int]
            candidates = with_number or candidates
        if name not in fields and len(candidates) == 1:
            fields[name] = fields.pop(candidates[0])
            reader_state.remarks.add(f"{candidates[0]} read as {name}")

    results = [name for name in RESULT_NAMES if name in fields]
    if fields.get("type") == "ok" and fields.get("value") is None and len(results) == 1:
        fields["value"] = fields.pop(results[0])
        reader_state.remarks.add(f"{results[0]} read as the value of a completion")

    for time_name, factor in TIME_UNITS.items():
        time = fields.get(time_name)
        if "time" not in fields and type(time) in (int, float):
            fields["time"] = round(time * factor)  # type: ignore[operator,arg-type]
    return fields
