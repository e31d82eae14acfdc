"""The first line of a history written by splitbrain, which says how to judge it.

`{"splitbrain":1,"facts":{...},"checkers":[{"name":...,"parameters":{...}}]}`; the events follow. In
EDN it is a comment, and may have `"first_writes":N` (see `first_writes`).

Other tools do not read the header, and so would not know the initial value of the keys. First
writes are artificial operations at the start of an exported history that write this value. They are
removed when the file is read again.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path
from typing import Annotated, Literal

import msgspec
import numpy as np

from splitbrain.core.errors import MalformedHistoryError
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, require_value, same
from splitbrain.formats.lines import lines, raise_malformed, require_shallow

START = '{"splitbrain":'
COMMENT = "; "
VERSION = 1


class _Checker(msgspec.Struct):
    name: str
    parameters: dict[str, Value] = {}


class _Fields(msgspec.Struct):
    """A header as JSON."""

    splitbrain: Literal[1]
    facts: dict[str, Value] = {}
    checkers: list[_Checker] = []
    first_writes: Annotated[int, msgspec.Meta(ge=0)] = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Header:
    """The contents of a header line.

    facts: the values that the system and workload declared for checkers.

    checkers: the name and the parameters of each checker.

    first_writes: the number of initial operations that only set the first value of each key.
    """

    facts: Mapping[str, Value] = field(default_factory=dict)
    checkers: tuple[tuple[str, Mapping[str, Value]], ...] = ()
    first_writes: int = 0

    def to_text(self) -> str:
        checkers = [
            {"name": name, "parameters": dict(parameters)} for name, parameters in self.checkers
        ]
        value = {"splitbrain": VERSION, "facts": dict(self.facts), "checkers": checkers}
        if self.first_writes:
            value["first_writes"] = self.first_writes
        return msgspec.json.encode(value).decode()


def unusual_facts(facts: Mapping[str, Value]) -> dict[str, Value]:
    """Return the facts that differ from what readers assume without a header."""
    usual: Mapping[str, Value] = {"minimum_ok": 0}
    return {k: v for k, v in facts.items() if v is not None and not same(v, usual.get(k))}


def read_header(path: Path) -> Header | None:
    """Read the header of a JSON Lines or EDN file; return None if it has none.

    Raises: MalformedHistoryError if it is damaged or has an unknown version.
    """
    number, text = next(iter(lines(path)), (1, ""))
    text = text.removeprefix(COMMENT)
    if not text.startswith(START):
        return None
    require_shallow(text, path, number)
    try:
        fields = msgspec.convert(require_value(msgspec.json.decode(text)), _Fields)
    except msgspec.DecodeError, ValueError, RecursionError:
        raise_malformed(f"the header is not of version {VERSION}", path, number)
    checkers = tuple((checker.name, checker.parameters) for checker in fields.checkers)
    return Header(facts=fields.facts, checkers=checkers, first_writes=fields.first_writes)


def first_writes(history: History, initial: Value) -> History:
    """Return sequential writes of the initial value to each key, by a separate process."""
    used = set(history.process.tolist())
    process = next(number for number in count() if number not in used)
    steps = (("write", key, initial, None) for key, _ in history.by_key())
    return build_sequential_history(steps, process, int(history.start_ns.min()))


def build_sequential_history(
    steps: Iterable[tuple[str, Value, Value, Value]], process: int, start_ns: int
) -> History:
    """Return operations that succeed in turn and take no time. steps: f, key, argument, result."""
    return History.of(
        Operation(
            process=process,
            session=process,
            f=f,
            key=key,
            argument=argument,
            result=result,
            outcome=Outcome.OK,
            invoke_index=2 * number,
            complete_index=2 * number + 1,
            start_ns=start_ns,
            end_ns=start_ns,
        )
        for number, (f, key, argument, result) in enumerate(steps)
    )


def without_first_writes(history: History, number: int, initial: Value, path: Path) -> History:
    """Return a history without its initial writes. number: how many there must be.

    Raises: MalformedHistoryError when it does not begin with them.
    """
    first = history.take(np.arange(min(number, len(history))))
    rest = history.take(np.arange(len(first), len(history)))
    written_keys = {canonical(item.key) for item in first if _is_first_write(item, initial)}
    last_completion = int(first.complete_index.max(initial=0))
    # Each first write must be to a different key, and all must end before the real history begins.
    if len(written_keys) < number or not len(rest) or last_completion > int(rest.invoke_index[0]):
        message = f"the header announces {number} first writes, which are missing"
        raise MalformedHistoryError(message, path=path)
    return rest


def _is_first_write(item: Operation, initial: Value) -> bool:
    return item.f == "write" and item.outcome is Outcome.OK and same(item.argument, initial)
