"""Encodes keys and values for databases that compare them as text."""

import json

from splitbrain.core.value import Value, canonical


def json_text(value: Value) -> str:
    """Return JSON in ASCII that is the same for equal values, and for no others.

    `json.dumps` alone keeps the order of an object's keys and the sign of zero; checkers do not.
    """
    if isinstance(value, (int, str)):
        return json.dumps(value)
    return json.dumps(json.loads(canonical(value)))
