"""Encodes values as names, for systems that allow only few characters in names."""

import json
from urllib.parse import quote, unquote

from splitbrain.core.value import Value
from splitbrain.system_under_test.client.json_text import json_text


def name_of(value: Value) -> str:
    """Return a unique name for a value, made of ASCII letters, digits, "-" and "_" only."""
    quoted = quote(json_text(value), safe="")
    for character in "_.~":  # `quote` never escapes these
        quoted = quoted.replace(character, f"%{ord(character):02X}")
    return quoted.replace("%", "_")


def value_of(name: str) -> Value:
    """Return the value that `name_of` encoded."""
    value: Value = json.loads(unquote(name.replace("_", "%")))
    return value
