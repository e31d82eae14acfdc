"""Small histories of registers: a notation for them, and a random generator.

`w x 1`, `r x 1`, `r x -` (no value), `c x 1 2` (compare-and-set), one session per line, operations
separated by commas. A `!` after an operation makes its outcome unknown, a `~` makes it failed, and
`@5` gives it the version 5. The sessions take turns in time.
"""

import random
from dataclasses import replace
from typing import Any

from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.verdict import Status


def sessions(text: str, *, gap: int = 10) -> History:
    """Parse the notation."""
    lines = [line.split(",") for line in text.strip().splitlines()]
    rows, index = [], 0
    for turn in range(max(len(line) for line in lines)):
        for session, line in enumerate(lines):
            if turn < len(line) and line[turn].strip():
                rows.append(operation(line[turn].strip(), session, turn, index))
                index += gap
    return History.of(rows)


def operation(text: str, session: int, turn: int, index: int) -> Operation:
    text, _, version = text.partition("@")
    outcome = {"!": Outcome.INFO, "~": Outcome.FAIL}.get(text[-1], Outcome.OK)
    word, key, *values = text.rstrip("!~").split()
    given = [None if item == "-" else int(item) for item in values]
    f = {"w": "write", "r": "read", "c": "cas"}[word]
    argument = None if f == "read" else given if f == "cas" else given[0]
    return Operation(
        process=100 * session + turn,
        session=session,
        f=f,
        key=key,
        outcome=outcome,
        invoke_index=index,
        complete_index=index + 1,
        argument=argument,
        result=given[0] if f == "read" and outcome is Outcome.OK else None,
        version=int(version) if version else None,
        start_ns=index * 1000,
        end_ns=index * 1000 + 1000,
    )


def drawn(
    rng: random.Random, *, size: int, sessions: int, keys: int, cas: bool = False
) -> list[Operation]:
    """Generate a history, half of it from a store with replicas that lag.

    Operations that fail, are refused or have an unknown outcome occur; their sessions
    continue. Values are unique, except for compare-and-sets that keep the value.
    """
    outcomes = [Outcome.OK] * 10 + [Outcome.INFO, Outcome.INFO, Outcome.FAIL]
    outcomes = rng.choice([outcomes, [Outcome.OK]])
    plan = [
        (
            rng.randrange(sessions),
            "xyz"[rng.randrange(keys)],
            rng.choice(["read", "read", "write", "cas" if cas else "write"]),
            rng.choice(outcomes),
        )
        for _ in range(size)
    ]
    written: dict[str, list[Any]] = {key: [None] for key in "xyz"}
    for number, (_, key, f, outcome) in enumerate(plan):
        if f != "read" and (outcome is not Outcome.FAIL or rng.random() < 0.1):
            written[key].append(number + 1)
    stores = [dict[str, Any]() for _ in range(sessions)]
    log: list[tuple[str, Any]] = []
    seen = [0] * sessions
    late: list[tuple[str, Any]] = []
    error_rate = rng.choice([0.0, 0.1, 0.3, 0.6, 0.9])
    rows = []
    for number, (session, key, f, outcome) in enumerate(plan):
        # What the session sees now: it catches up with some of the log.
        reach = rng.randint(seen[session], len(log))
        stores[session].update(log[seen[session] : reach])
        seen[session] = reach
        if late and rng.random() < 0.5:
            log.append(late.pop())
        now = stores[session].get(key)
        now = rng.choice(written[key]) if rng.random() < error_rate else now
        applied = outcome is not Outcome.OK or rng.random() < (0.8 if f == "cas" else 0.95)
        result, argument = None, None
        if f == "read":
            result = now if outcome is Outcome.OK else None
        else:
            left = now if f == "cas" and rng.random() < 0.1 else number + 1
            argument = left if f == "write" else [now, left]
            if outcome is Outcome.INFO and rng.random() < 0.8:
                late.append((key, left))
            if outcome is Outcome.OK and applied:
                stores[session][key] = left
                log.append((key, left))
            if f == "cas" and not applied and rng.random() < 0.5:
                result = now  # the refusal returns the current value
        begin = 10 * number + 1000 - rng.choice([0, 0, 4, 15, 25])
        rows.append(
            Operation(
                process=number,
                session=session,
                f=f,
                key=key,
                outcome=outcome,
                invoke_index=10 * number + 1000,
                complete_index=10 * number + 1003,
                argument=argument,
                result=result,
                applied=applied,
                start_ns=begin * 1000,
                end_ns=(10 * number + 1003) * 1000,
            )
        )
    return rows


def repeats(rows: list[Operation]) -> bool:
    """Return whether a compare-and-set may have set the value that it expected."""
    return any(o.f == "cas" and o.may_take_effect and len({*o.argument}) == 1 for o in rows)


def is_right(status: Status, possible: set[Status], rows: list[Operation]) -> bool:
    """Return whether a verdict is right, given the status for each choice of the reads' sources.

    With unique values there is one choice, which gives the verdict. Otherwise a verdict other than
    unknown must hold for every choice.
    """
    if not repeats(rows):
        return {status} == possible
    if status is Status.INVALID:
        return Status.VALID not in possible
    return status is Status.UNKNOWN or possible == {status}


def overlapping(rng: random.Random, rows: list[Operation]) -> list[Operation]:
    """Make operations overlap in time, each in its own session."""
    result = []
    for number, o in enumerate(rows):
        begin = 1000 * number + number
        end = begin + rng.choice([500, 700, 1500, 2600, 3700])
        result.append(
            replace(
                o,
                session=number,
                invoke_index=begin,
                complete_index=end,
                start_ns=begin + 1,
                end_ns=end + 1,
            )
        )
    return result


def versioned(rng: random.Random, rows: list[Operation]) -> list[Operation]:
    """Add correct or wrong versions to operations, or none."""
    mode = rng.choice(["none", "writes", "all", "wrong"])
    if mode == "none":
        return rows
    result = []
    for number, o in enumerate(rows):
        version: int | None = number + 1
        if mode == "writes" and o.f == "read":
            version = None
        if mode == "wrong" and rng.random() < 0.3:
            version = rng.choice([None, rng.randrange(len(rows))])
        result.append(replace(o, version=version))
    return result
