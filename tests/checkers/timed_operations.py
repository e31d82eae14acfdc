"""Operations whose places in the history are also their processes and their milliseconds."""

from collections.abc import Iterable
from random import Random
from typing import Any

from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Verdict

MS = 1_000_000
NEVER = 10**9
OUTCOMES = [Outcome.OK] * 5 + [Outcome.INFO, Outcome.FAIL]
name = Phrases().name


def at(begin: int, end: int, f: str, argument: Any = None, result: Any = None, **fields: Any):
    own = {"process": begin, "session": fields.get("process", begin), "outcome": Outcome.OK}
    own |= {"start_ns": begin * MS, "end_ns": end * MS, **fields}
    return Operation(
        f=f, argument=argument, result=result, invoke_index=begin, complete_index=end, **own
    )


def end_of(operation: Operation) -> int:
    """Return by when an operation has had its effect, if it has any."""
    return operation.complete_index if operation.outcome is Outcome.OK else NEVER


def draw_spans(rng: Random, count: int, overlap: float = 3) -> list[tuple[int, int]]:
    """Return starts and ends, sorted by start. Each span overlaps with about `overlap` others."""
    times = [(n, n + rng.uniform(0.1, overlap)) for n in range(count)]
    index = {time: n for n, time in enumerate(sorted(time for span in times for time in span))}
    return [(index[begin], index[end]) for begin, end in times]


def evidence_of(rows: Iterable[Operation], final: int | None = None, **facts: Any) -> Evidence:
    """final: where a final phase begins. The fact `settled` then belongs to that phase."""
    phases = None
    if final is not None:
        settled = facts.pop("settled", True)
        phases = ((final, Phase(name="final", time_ns=final * MS, settled=settled)),)
    history = History.of(sorted(rows, key=lambda row: row.invoke_index))
    return Evidence(history=history, phases=phases, facts=facts)


def starts(rows: Iterable[Operation]) -> list[int]:
    return sorted({row.invoke_index for row in rows})


def list_anomalies(verdict: Verdict) -> list[tuple[str, list[int], str]]:
    """Return each anomaly's name, the starts of its operations, and its explanation, sorted."""
    return sorted((it.name, starts(it.operations), it.explanation) for it in verdict.anomalies)
