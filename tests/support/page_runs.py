"""Small runs for tests of the report page."""

import random
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from splitbrain.core.evidence import Evidence, from_history
from splitbrain.core.history import History
from splitbrain.core.journal import FaultEvent, FaultState
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.run import RunResult
from splitbrain.core.verdict import Anomaly, Status, invalid, valid

MS = 10**6
ITEMS = list(range(300))
CLIENTS, KEYS, NODES, MEAN_NS = 50, 20, 5, 2_000_000


def result(evidence: Evidence, **fields: object) -> RunResult:
    """Return the result of a valid run, unless `fields` say otherwise."""
    values = {"label": "kv register", "path": Path("store/kv/1"), "status": Status.VALID}
    return RunResult(
        evidence=evidence, **(values | {"verdicts": {"linearizable": valid()}} | fields)
    )


def history(rows: Sequence[dict]) -> History:
    """Return a history of successive operations; each row has `at_ms`, and other fields."""
    return History.of(
        Operation(
            **{
                "process": index,
                "session": index,
                "f": "read" if row.get("argument") is None else "write",
                "key": 1,
                "outcome": Outcome.OK,
                "invoke_index": 2 * index,
                "complete_index": 2 * index + 1,
                "start_ns": row["at_ms"] * MS,
                "end_ns": (row["at_ms"] + 2) * MS,
                "node": f"n{index % 3 + 1}",
            }
            | {name: value for name, value in row.items() if name != "at_ms"}
        )
        for index, row in enumerate(rows)
    )


def kill(node: str, from_ms: int, to_ms: int) -> Sequence[tuple[int, FaultEvent]]:
    """Return the events of a killed node."""
    times = {FaultState.INJECTING: from_ms, FaultState.ACTIVE: from_ms, FaultState.HEALED: to_ms}
    return [
        (
            1,
            FaultEvent(
                fault="a", kind="kill", state=s, time_ns=ms * MS, resolved={"nodes": [node]}
            ),
        )
        for s, ms in times.items()
    ]


def lost_write() -> RunResult:
    """Return a run in which n2 acknowledges a write at 1 s, is killed, and the last read lacks it.

    It also has a refused write, one with an unknown outcome, and a read of a long list.
    """
    found = history(
        [
            {"at_ms": 0, "argument": 1, "outcome": Outcome.FAIL, "error": "busy"},
            {"at_ms": 1000, "argument": 11},
            {"at_ms": 1500, "argument": 12, "outcome": Outcome.INFO, "error": "timeout"},
            *({"at_ms": 2000 + 100 * n, "result": 11} for n in range(60)),
            {"at_ms": 11_000, "result": ITEMS},
        ]
    )
    operations = [found[1], found[len(found) - 1]]
    lost = Anomaly(name="lost-write", explanation="11 is missing", operations=tuple(operations))
    return result(
        replace(from_history(found), faults=tuple(kill("n2", 1100, 1800))),
        status=Status.INVALID,
        verdicts={"linearizable": invalid([lost])},
    )


def busy(count: int) -> RunResult:
    """Return a run with this many operations of busy clients."""
    return result(from_history(History.of(_busy_operations(count))))


def _busy_operations(count: int) -> Iterator[Operation]:
    """Yield overlapping reads and writes of busy clients; a few outcomes are unknown."""
    choose = random.Random(1)
    free_ns = [0] * CLIENTS
    times = []
    for _ in range(count):
        client = min(range(CLIENTS), key=free_ns.__getitem__)
        start_ns = free_ns[client] + choose.randrange(1000, MEAN_NS // 4)
        free_ns[client] = start_ns + round(choose.lognormvariate(0, 0.3) * MEAN_NS)
        times.append((start_ns, free_ns[client], client))
    events = sorted(
        (at_ns, row, end) for row, time in enumerate(times) for end, at_ns in enumerate(time[:2])
    )
    positions = [[0, 0] for _ in times]
    for position, (_, row, end) in enumerate(events):
        positions[row][end] = position
    values = [0] * KEYS
    crashes = [0] * CLIENTS
    for (start_ns, end_ns, client), (invoke, complete) in zip(times, positions, strict=True):
        key = choose.randrange(KEYS)
        is_write = choose.random() < 0.2
        is_known = choose.random() < 0.999
        values[key] += is_write
        yield Operation(
            process=client + CLIENTS * crashes[client],
            session=client,
            f="write" if is_write else "read",
            key=key,
            argument=values[key] if is_write else None,
            result=values[key] if is_known and not is_write else None,
            outcome=Outcome.OK if is_known else Outcome.INFO,
            error=None if is_known else "timeout",
            node=f"n{client % NODES + 1}",
            invoke_index=invoke,
            complete_index=complete,
            start_ns=start_ns,
            end_ns=end_ns,
        )
        crashes[client] += not is_known
