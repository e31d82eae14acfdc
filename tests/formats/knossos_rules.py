"""What Knossos makes of a history, by its rules and brute force.

Written from what knossos.history, knossos.model and jepsen.independent do: what failed is left out;
what never ended well may happen at any time from its invocation on, or never; a register holds nil
at first; a read of nil is one whose value is not known, and fits any; tuples are split by key.
Another library than ours reads the file.
"""

import math
from dataclasses import dataclass
from pathlib import Path

import edn_format

NIL = "nil"


@dataclass(frozen=True)
class Tuple:
    """A key and a value, for jepsen.independent."""

    key: object
    value: object


@dataclass(frozen=True)
class Call:
    """An operation that did not fail; `ends` is infinite where it need not have happened."""

    f: str
    value: object
    begins: int
    ends: float


def knossos_accepts(path: Path) -> bool:
    """Tell whether each key of a file, or the one register in it, is linearizable to Knossos."""
    edn_format.add_tag("jepsen.independent/tuple", lambda pair: Tuple(*pair))
    lines = [line for line in path.read_text().split("\n") if line and not line.startswith(";")]
    events = [{key.name: value for key, value in edn_format.loads(line).items()} for line in lines]
    assert [event["index"] for event in events] == list(range(len(events)))
    tupled = [event for event in events if isinstance(event["value"], Tuple)]
    assert not any("key" in event for event in events), "Knossos does not know :key"
    if not tupled:
        return _fits(_calls(events))
    assert tupled == events
    by_key = {}
    for event in events:
        pair = event["value"]
        by_key.setdefault(_text(pair.key), []).append({**event, "value": pair.value})
    return all(_fits(_calls(own)) for own in by_key.values())


def _calls(events):
    is_open, calls = {}, []
    for place, event in enumerate(events):
        process, kind = event["process"], event["type"].name
        if kind == "invoke":
            assert process not in is_open, "a process does one thing at a time"
            is_open[process] = (event["f"].name, event["value"], place)
        elif kind == "ok":
            f, _, begun = is_open.pop(process)
            calls.append(Call(f, event["value"], begun, place))
        elif kind == "fail":
            _, value, _ = is_open.pop(process)
            assert _text(value) == _text(event["value"]), "Knossos insists on this"
    return calls + [Call(f, value, begun, math.inf) for f, value, begun in is_open.values()]


def _fits(calls, state=NIL) -> bool:
    """Tell whether some order of calls leads a register through all that ended."""
    limit = min((call.ends for call in calls), default=math.inf)
    if limit == math.inf:
        return True
    for call in calls:
        after = _step(state, call) if call.begins < limit else None
        if after is not None and _fits([other for other in calls if other is not call], after):
            return True
    return False


def _step(state: str, call: Call) -> str | None:
    """Give what a register holds after a call, None when it cannot have happened now."""
    if call.f == "write":
        return _text(call.value)
    if call.f == "cas":
        old, new = call.value
        return _text(new) if _text(old) == state else None
    assert call.f == "read"
    return state if _text(call.value) in (NIL, state) else None


def _text(value: object) -> str:
    """Give the EDN of a value, since 1, 1.0 and true are equal in Python."""
    return edn_format.dumps(value)
