"""Lists the fields of the JSON output, as its schema describes them."""

import json
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

SCHEMA = Path(__file__).parents[1] / "reference/json-output.schema.json"

Schema = Mapping[str, Any]
Field = tuple[str, str, str]
"""The name, type and description of a field."""


def objects() -> Iterator[tuple[str, str, list[Field]]]:
    """Yield the name, description and fields of each object that the schema defines."""
    definitions = json.loads(SCHEMA.read_text("utf-8"))["$defs"]
    for name, schema in definitions.items():
        if "properties" in schema:
            yield name, schema["description"], list(_fields(schema, definitions))


def _fields(schema: Schema, definitions: Schema, prefix: str = "") -> Iterator[Field]:
    """Yield the fields of an object, and nested ones as jq names them: `faults[].kind`."""
    for name, field in schema.get("properties", {}).items():
        path = prefix + name
        yield f"`{path}`", _type(field, definitions), field.get("description", "")
        yield from _fields(field, definitions, f"{path}.")
        yield from _fields(field.get("items", {}), definitions, f"{path}[].")


def _type(field: Schema, definitions: Schema) -> str:
    if "$ref" in field:
        name = field["$ref"].rpartition("/")[2]
        target = definitions[name]
        return f"[{name}](#{name})" if "properties" in target else _type(target, definitions)
    if "items" in field:
        return f"array of {_type(field['items'], definitions)}"
    if "enum" in field or "const" in field:
        values = field.get("enum") or [field["const"]]
        return " or ".join(f"`{json.dumps(value)}`" for value in values)
    kinds = field.get("type", "any")
    return kinds if isinstance(kinds, str) else " or ".join(kinds)
