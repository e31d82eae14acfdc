"""An event of a history that another tool has written, independent of the file format."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path

from splitbrain.core.operation import tidy_word
from splitbrain.core.value import Value, quoted_value
from splitbrain.formats.field_names import STANDARD_FIELDS, ReaderState
from splitbrain.formats.lines import raise_malformed
from splitbrain.formats.operation_names import KNOWN_OPERATIONS

_INT64 = range(-(2**63), 2**63)

NEMESIS = "nemesis"
_NUMBER = re.compile(r"0|[1-9][0-9]{0,17}")
_REQUIRED = ("process", "type", "f")


class EventType(StrEnum):
    """The type of an event."""

    INVOKE = "invoke"
    OK = "ok"
    FAIL = "fail"
    INFO = "info"


_TIDY_TYPES = frozenset(mark + kind for kind in EventType for mark in ("", ":"))


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """One event of a history.

    time_ns, index: None if missing.
    """

    line: int
    process: int | str
    """`Pairing` gives a number to a process that has a name."""
    type: EventType
    f: str
    key: Value = None
    value: Value = None
    has_value: bool = True
    """Whether the event has a value, which may be null."""
    has_process: bool = field(default=True, compare=False)
    """Transactions may omit their process, which is then 0."""
    index: int | None = None
    time_ns: int | None = None
    node: str | None = None
    error: str | None = None
    version: int | None = None
    session: int | None = None
    """None if it equals the process."""
    applied: bool = True
    """False if the operation ran but its condition was false, as in a failed compare-and-set."""
    ignored: Mapping[str, Value] = field(default_factory=dict, compare=False, repr=False)
    """The fields in the file that have no meaning here."""


def normalize_type_field(fields: Mapping[str, Value]) -> Mapping[str, Value]:
    """Return an event's fields with a type such as "INVOKE" or ":Ok" in its usual spelling.

    Call it first: how the other fields are read depends on the type.
    """
    text = fields.get("type")
    if not isinstance(text, str) or text in _TIDY_TYPES or tidy_word(text) not in _TIDY_TYPES:
        return fields
    return {**fields, "type": tidy_word(text)}


def parse_event_type(text: Value, path: Path, line: int) -> EventType:
    """Return the type of an event."""
    word = tidy_word(str(text))
    if word not in {*EventType}:
        raise_malformed(
            f"unknown event type {quoted_value(text)}: use invoke, ok, fail or info", path, line
        )
    return EventType(word)


def require_int64(value: Value, what: str, path: Path, line: int) -> int:
    """Return an integer that fits into 64 bits. Data frames and spreadsheets write 1 as 1.0."""
    if type(value) is float and value.is_integer() and abs(value) < 2**53:
        return int(value)
    if type(value) is not int or value not in _INT64:
        what = f"{what} is {quoted_value(value)}"
        raise_malformed(f"{what}: it must be an integer of at most 64 bits", path, line)
    return value


def parse_process(value: Value, what: str, path: Path, line: int) -> int | str:
    """Return the number or the name of a process."""
    if isinstance(value, str) and value:
        return int(value) if _NUMBER.fullmatch(value) else value
    return require_int64(value, what, path, line)


def build_event(
    fields: Mapping[str, Value], path: Path, line: int, reader_state: ReaderState, mark: str = ""
) -> Event | None:
    """Return the event with these fields, or None for an event of the nemesis or a note.

    A note is an entry that belongs to no operation, such as a log message.

    reader_state: collects which fields of the file were ignored, and whether it has notes. mark:
    the prefix of field names in error messages, such as ":" for EDN.
    """
    if fields.get("process") in (NEMESIS, f":{NEMESIS}"):
        return None
    if fields.get("type") == EventType.INFO and _is_note(fields.get("process"), fields.get("f")):
        reader_state.has_notes = True
        return None

    has_process = "process" in fields
    if not has_process and fields.get("f") == "txn":
        fields = {"process": 0, **fields}
    missing = [mark + name for name in _REQUIRED if name not in fields]
    if missing:
        raise_malformed(f"the event has no {' and no '.join(missing)}", path, line)

    ignored = {name: fields[name] for name in fields.keys() - STANDARD_FIELDS}
    reader_state.record_ignored(ignored)
    f = fields["f"]
    applied = fields.get("applied", True)
    if not isinstance(f, str):
        raise_malformed(f"{mark}f is {quoted_value(f)}: it must be a string", path, line)
    if not isinstance(applied, bool):
        raise_malformed(
            f"{mark}applied is {quoted_value(applied)}: it must be true or false", path, line
        )

    def optional_integer(name: str) -> int | None:
        value = fields.get(name)
        return None if value is None else require_int64(value, mark + name, path, line)

    return Event(
        line=line,
        process=parse_process(fields["process"], f"{mark}process", path, line),
        type=parse_event_type(fields["type"], path, line),
        f=f,
        key=fields.get("key"),
        value=fields.get("value"),
        has_value="value" in fields,
        has_process=has_process,
        index=optional_integer("index"),
        time_ns=optional_integer("time"),
        node=_optional_text(fields.get("node")),
        error=_optional_text(fields.get("error")),
        version=optional_integer("version"),
        session=optional_integer("session"),
        applied=applied,
        ignored=ignored,
    )


def _is_note(process: Value, f: Value) -> bool:
    """Return whether an event of type info is only a note, such as a log message.

    A note has no `f` and no numbered process, or else no process and an unknown `f`.
    """
    if f is None:
        return process is None or isinstance(process, str)
    return process is None and str(f) not in KNOWN_OPERATIONS


def _optional_text(value: Value) -> str | None:
    return value if value is None or isinstance(value, str) else str(value)
