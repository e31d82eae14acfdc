"""Reads JSON in which an object is a whole operation, as programs around Porcupine write it.

`{"client":0,"op":"put","key":"k","value":"a","call":0,"return":10}`. The objects are the rows of a
table, and their fields have the names of its columns.
"""

from collections.abc import Iterator
from pathlib import Path

from splitbrain.core.value import Value
from splitbrain.formats.event import Event
from splitbrain.formats.field_names import F_NAMES, ReaderState, to_snake_case
from splitbrain.formats.readers.json_lines import json_object, json_objects
from splitbrain.formats.readers.spreadsheet import record_events


def json_operation_events(path: Path, reader_state: ReaderState) -> Iterator[Event | None]:
    """Yield the invocation and the completion of each operation."""
    records = [(line, _flat(json_object(text, path, line))) for line, text in json_objects(path)]
    return record_events(records, path, reader_state)


def _flat(fields: dict[str, Value]) -> dict[str, Value]:
    """Unpack Porcupine's `{"Input": {"Op": "get", "Key": "k"}, "Output": {"Value": "a"}}`."""
    request = fields.get("input", fields.get("Input"))
    if not isinstance(request, dict) or {"f", "type", *F_NAMES}.isdisjoint(
        map(to_snake_case, request)
    ):
        return fields
    flat = {to_snake_case(name): value for name, value in fields.items()}
    del flat["input"]
    flat |= {to_snake_case(name): value for name, value in request.items()}
    answer = flat.get("output")
    if isinstance(answer, dict):
        others = {to_snake_case(name): value for name, value in answer.items()}
        flat["output"] = others.pop("value", None)
        return others | flat
    return flat
