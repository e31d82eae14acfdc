"""Inputs of checkers, each with the whole verdict that it must get.

The comparisons with a brute force show that a status is right. These cases hold the rest still: the
operations that prove an anomaly, its explanation, the figures, and the order of all of them.

`approved/NAME.jsonl` has two lines for each case of a checker: the input, and its verdict. After a
deliberate change, `python tests/checkers/approved_cases.py` writes the verdicts anew; read the
difference before you commit it. To add a case, append its input and the line `{}`, and do the same.
"""

from collections.abc import Iterator, Mapping
from dataclasses import MISSING, fields, is_dataclass
from itertools import batched
from pathlib import Path
from typing import Any

import msgspec

from splitbrain import catalog
from splitbrain.core.evidence import Evidence, ExpectedEvidence, Log, Message, Trace
from splitbrain.core.history import History
from splitbrain.core.journal import ClockSample, FaultEvent, Note, Observe, Phase
from splitbrain.core.operation import Operation, Outcome

FOLDER = Path(__file__).with_name("approved")
_DIGITS = 9
"""Of a float. The later ones may depend on the processor."""
_DURATION = "seconds"
"""The figure that says how long a search took."""


class Row(msgspec.Struct, array_like=True, omit_defaults=True):
    """The fields of an `Operation`, as a list."""

    invoke_index: int
    complete_index: int | None
    process: int
    session: int
    outcome: Outcome
    f: str
    key: Any = None
    argument: Any = None
    result: Any = None
    start_ns: int = 0
    end_ns: int | None = None
    node: str | None = None
    applied: bool = True
    version: int | None = None
    error: str | None = None


class Case(msgspec.Struct, omit_defaults=True, forbid_unknown_fields=True):
    """The parameters of a checker, and the fields of its `Evidence`."""

    parameters: dict[str, Any] = {}
    facts: dict[str, Any] = {}
    history: list[Row] | None = None
    observations: tuple[tuple[int, Observe], ...] | None = None
    faults: tuple[tuple[int, FaultEvent], ...] | None = None
    phases: tuple[tuple[int, Phase], ...] | None = None
    clocks: tuple[tuple[int, ClockSample], ...] | None = None
    notes: tuple[tuple[int, Note], ...] = ()
    traces: dict[str, list[dict[str, Any]]] | None = None
    dumps: dict[str, Any] | None = None
    logs: list[tuple[str, str, str]] | None = None
    """The node, the daemon and the text of each."""
    messages: tuple[Message, ...] | None = None
    epoch_ns: int | None = None
    expected: ExpectedEvidence | None = None
    knows_servers: bool = False

    def to_evidence(self) -> Evidence:
        parts = msgspec.structs.asdict(self)
        del parts["parameters"]
        if self.history is not None:
            rows = map(msgspec.structs.asdict, self.history)
            parts["history"] = History.of(Operation(**row) for row in rows)
        if self.traces is not None:
            parts["traces"] = {it: Trace(node=it, records=self.traces[it]) for it in self.traces}
        if self.logs is not None:
            parts["logs"] = tuple(Log(node=n, daemon=d, text=text) for n, d, text in self.logs)
        return Evidence(**parts)


def read_cases(path: Path) -> Iterator[tuple[bytes, bytes]]:
    """Yield the lines of each input and of its approved verdict."""
    yield from batched(path.read_bytes().splitlines(), 2, strict=True)


def judge_case(checker: str, line: bytes) -> bytes:
    """Return the line of the verdict that a checker gives now."""
    case = msgspec.json.decode(line, type=Case)
    verdict = catalog.checker(checker, case.parameters).check(case.to_evidence())
    return msgspec.json.encode(describe(verdict))


def describe(part: object) -> object:
    """Return a part of a verdict as JSON, without defaults, and with indexes for operations."""
    match part:
        case Operation():
            return part.invoke_index
        case float():
            return float(f"{part:.{_DIGITS}g}")
        case list() | tuple():
            return [describe(item) for item in part]
        case Mapping():
            return {name: describe(item) for name, item in part.items() if name != _DURATION}
        case _ if is_dataclass(part):
            return {
                field.name: describe(value)
                for field in fields(part)
                if (value := getattr(part, field.name)) != field.default or field.default is MISSING
            }
        case _:
            return part


def approve(path: Path) -> None:
    """Replace the verdicts in a file by those that its checker gives now."""
    pairs = [(line, judge_case(path.stem, line)) for line, _ in read_cases(path)]
    path.write_bytes(b"".join(b"%s\n%s\n" % pair for pair in pairs))


if __name__ == "__main__":
    for file in FOLDER.glob("*.jsonl"):
        approve(file)
