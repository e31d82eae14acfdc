"""Makes a log line in JSON readable: its level and message first, then its fields."""

import json

from splitbrain.util.plurals import count_text

# The names that common logging libraries give to each kind of field.
_MESSAGES = ("msg", "message", "@message", "event")
_LEVELS = ("level", "lvl", "severity", "@level", "s")
_TIMES = ("ts", "t", "time", "timestamp", "@timestamp")
_ERRORS = ("error", "err")
_ORIGINS = ("caller", "logger", "stacktrace")


def readable(line: str, limit: int | None = None) -> str:
    """Return a text such as 'warn: slow request  took=2s'; a line of another form as it is.

    limit: fields that would make the text longer than this are only counted.
    """
    try:
        fields = json.loads(line) if line.startswith("{") else {}
    except ValueError, RecursionError:
        return line
    message = next((name for name in _MESSAGES if isinstance(fields.get(name), str)), None)
    if message is None:
        return line
    level = next((f"{fields.pop(name)}: " for name in _LEVELS if name in fields), "")
    text = f"{level}{fields.pop(message)}"
    left_out = 0
    names = [name for name in fields if name not in _TIMES]

    # Errors come first and are never left out. Where in the code the line came from matters least.
    for name in sorted(names, key=lambda name: (name not in _ERRORS, name in _ORIGINS)):
        field = f"  {name}={_value(fields[name])}"
        if limit is None or name in _ERRORS or len(text) + len(field) <= limit:
            text += field
        else:
            left_out += 1
    return f"{text}  (+{count_text(left_out, 'field')})" if left_out else text


def _value(value: object) -> str:
    is_word = isinstance(value, str) and value.split() == [value]
    return str(value) if is_word else json.dumps(value, ensure_ascii=False)
