"""Changes one JSON value somewhere in an input: bytes changed by chance are hardly ever JSON."""

import json
from random import Random
from typing import Any

ODD = (
    *(None, True, False, 0, 1, -1, 7, 2**31, 2**53 + 1, 2**63 - 1, 2**63, -(2**63), 2**70, 1.5),
    *("", "n1", "n9", "ok", "a\x1b[2J\u202e", "\u00e9", [], {}, [[]], [1, None], {"": 0}, "x" * 99),
)


def changed(data: bytes, random: Random) -> bytes:
    """Give the input with one value replaced, taken away, or put in the place of another."""
    lines = data.split(b"\n")
    places = [place for place, line in enumerate(lines) if line[:1] in (b"{", b"[")]
    if not places:
        return data
    place = random.choice(places)
    try:
        value = json.loads(lines[place])
    except ValueError, RecursionError:
        return data
    holders = list(_holders(value))
    if holders:
        _change(random.choice(holders), random, holders)
    lines[place] = json.dumps(
        value, separators=(",", ":"), ensure_ascii=random.random() < 0.5
    ).encode(errors="surrogatepass")
    if random.random() < 0.1:
        lines.insert(place, lines[random.choice(places)])
    return b"\n".join(lines)


def _holders(value: Any) -> Any:
    """Give every list and object that holds something, from the outside in."""
    if isinstance(value, (dict, list)) and value:
        yield value
        for item in list(value.values()) if isinstance(value, dict) else value:
            yield from _holders(item)


def _change(holder: Any, random: Random, others: list[Any]) -> None:
    key = random.choice(list(holder) if isinstance(holder, dict) else range(len(holder)))
    way = random.random()
    if way < 0.15:
        del holder[key]
    elif way < 0.4:
        other = random.choice(others)
        found = random.choice(list(other.values()) if isinstance(other, dict) else other)
        holder[key] = json.loads(json.dumps(found))
    elif type(holder[key]) is int and way < 0.6:
        holder[key] += random.choice((-1, 1, 2, 1000))
    else:
        holder[key] = random.choice(ODD)
