"""Writes valid histories to files, the same ones each time."""

import csv
import random
from collections.abc import Callable, Iterator
from datetime import UTC, datetime, timedelta
from itertools import count
from operator import itemgetter
from pathlib import Path
from typing import Any

import msgspec

PROCESSES, KEYS, LIST_LENGTH, TRANSACTION_LENGTH = 10, 10, 32, 4
SESSIONS, REGISTERS = 50, 10_000
"""Of transactions over registers, as in the measurements of AWDIT."""

Fields = dict[str, Any]
Steps = Iterator[Fields]
"""Yields the fields of an invocation, then takes effect and yields those of the completion."""


def registers(path: Path, size: int) -> None:
    """Write reads and writes, half and half, in JSON lines."""
    rng, values, written = random.Random(2), dict[int, int](), [0] * KEYS

    def operation(_process: int) -> Steps:
        key = rng.randrange(KEYS)
        if rng.random() < 0.5:
            written[key] += 1
            fields = {"f": "write", "key": key, "value": written[key]}
            yield fields
            values[key] = fields["value"]
            yield fields
        else:
            yield {"f": "read", "key": key, "value": None}
            yield {"f": "read", "key": key, "value": values.get(key)}

    _write_events(path, size, operation)


def compare_and_sets(path: Path, size: int) -> None:
    """Write the same, with a compare-and-set in place of every other write."""
    events = list(_read_events(registers, path, size))
    values = dict[int, int]()
    invocations = dict[int, Fields]()
    for event in events:
        if event["type"] == "invoke":
            invocations[event["process"]] = event
        elif event["f"] == "write":
            old = values.get(event["key"])
            new = event["value"]
            values[event["key"]] = new
            if old is not None and new % 2:
                event.update(f="cas", value=[old, new])
                invocations[event["process"]].update(f="cas", value=[old, new])
    path.write_bytes(msgspec.json.Encoder().encode_lines(events))


def logged_registers(path: Path, size: int) -> None:
    """Write registers in JSON lines, with further fields that differ in each line."""
    rng = random.Random(3)
    with path.open("wb") as file:
        for event in _read_events(registers, path, size):
            event["level"] = "info"
            event["trace_id"] = f"{rng.getrandbits(64):016x}"
            event["peer"] = {"rtt": rng.randrange(10**5) / 1000}
            file.write(msgspec.json.encode(event) + b"\n")


def register_events(path: Path, size: int) -> None:
    """Write registers as CSV, with an event in each row."""
    _write_event_table(path, _read_events(registers, path, size))


def compare_and_set_events(path: Path, size: int) -> None:
    """Write registers with compare-and-sets as CSV, with an event in each row."""
    _write_event_table(path, _read_events(compare_and_sets, path, size))


def register_table(path: Path, size: int) -> None:
    """Write registers as CSV, with an operation in each row, and dates as times."""
    _write_operation_table(path, size, ",", ())


def wide_register_table(path: Path, size: int) -> None:
    """Write the same with semicolons, and a column that is not read."""
    _write_operation_table(path, size, ";", ("trace_id",))


def _read_events(write: Callable[[Path, int], None], beside: Path, size: int) -> Iterator[Fields]:
    """Yield the events that a function writes. Its file is kept for other cases."""
    path = beside.with_name(f"{write.__name__}-{size}.jsonl")
    if not path.exists():
        write(path, size)
    with path.open("rb") as file:
        yield from map(msgspec.json.decode, file)


def _write_event_table(path: Path, events: Iterator[Fields]) -> None:
    names = ("process", "type", "f", "key", "value", "time")
    with path.open("w", encoding="ascii", newline="") as file:
        writer = csv.writer(file)
        writer.writerow(names)
        writer.writerows(map(itemgetter(*names), events))


def _write_operation_table(path: Path, size: int, delimiter: str, extra: tuple[str, ...]) -> None:
    rng = random.Random(3)
    first_day = datetime(2026, 1, 1, tzinfo=UTC)
    starts = dict[int, str]()
    with path.open("w", encoding="ascii") as file:
        header = ("client", "operation", "key", "value", "start", "end", *extra)
        file.write(delimiter.join(header) + "\n")
        for event in _read_events(registers, path, size):
            moment = (first_day + timedelta(microseconds=event["time"] // 1000)).isoformat()
            if event["type"] == "invoke":
                starts[event["process"]] = moment
                continue

            values = [event[name] for name in ("process", "f", "key", "value")]
            cells = ["" if value is None else str(value) for value in values]
            cells += [starts[event["process"]], moment]
            cells += [f"{rng.getrandbits(64):016x}" for _ in extra]
            file.write(delimiter.join(cells) + "\n")


def appends(path: Path, size: int) -> None:
    """Write transactions that append to lists and read them, in JSON lines."""
    rng, lists = random.Random(2), dict[int, list[int]]()
    keys, appended = list(range(KEYS)), [0] * KEYS

    def operation(_process: int) -> Steps:
        parts: list[list[Any]] = []
        for _ in range(TRANSACTION_LENGTH):
            slot, changes = rng.randrange(KEYS), rng.random() < 0.5
            appended[slot] += changes
            parts.append(
                ["append", keys[slot], appended[slot]] if changes else ["r", keys[slot], None]
            )
            if appended[slot] == LIST_LENGTH:
                keys[slot], appended[slot] = max(keys) + 1, 0
        yield {"f": "txn", "value": parts}
        for part in parts:
            f, key, element = part
            if f == "append":
                lists[key] = [*lists.get(key, ()), element]
            else:
                part[2] = lists.get(key)
        yield {"f": "txn", "value": parts}

    _write_events(path, size, operation)


def bank(path: Path, size: int) -> None:
    """Write transfers and reads of 8 accounts in JSON lines. A tenth of the totals are wrong."""
    rng, balances = random.Random(2), dict.fromkeys("abcdefgh", 100)

    def operation(_process: int) -> Steps:
        if rng.random() < 0.5:
            sender, recipient = sorted(rng.sample([*balances], 2), key=lambda name: -balances[name])
            fields = {"f": "transfer", "value": {"from": sender, "to": recipient, "amount": 1}}
            yield fields
            balances[sender] -= 1
            balances[recipient] += 1
            yield fields
        else:
            yield {"f": "read", "value": None}
            wrong = {"a": rng.randrange(size)} if rng.random() < 0.1 else {}
            yield {"f": "read", "value": balances | wrong}

    _write_events(path, size, operation)


def log(path: Path, size: int) -> None:
    """Write sends and polls, half and half, in JSON lines. Each process polls every entry."""
    rng, values, numbers = random.Random(2), count(), count()
    entries, polled = list[tuple[int, int]](), [0] * PROCESSES

    def operation(process: int) -> Steps:
        if next(numbers) < size - 10 * PROCESSES and rng.random() < 0.5:  # the last ones poll
            value = next(values)
            yield {"f": "send", "value": value}
            entries.append((len(entries), value))
            yield {"f": "send", "value": len(entries) - 1}
        else:
            yield {"f": "poll", "value": None}
            first, polled[process] = polled[process], len(entries)
            yield {"f": "poll", "value": entries[first:]}

    _write_events(path, size, operation)


def _write_events(path: Path, size: int, operation: Callable[[int], Steps]) -> None:
    """Write overlapping operations, each of which takes effect when it completes."""
    rng, running, begun = random.Random(1), dict[int, Steps](), 0
    with path.open("wb") as file:
        for number in count():
            process = rng.randrange(PROCESSES)
            if process in running:
                kind, fields = "ok", next(running.pop(process))
            elif begun < size:
                begun, running[process] = begun + 1, operation(process)
                kind, fields = "invoke", next(running[process])
            elif running:
                continue
            else:
                return
            event = {"process": process, "type": kind, "time": number * 1000, **fields}
            file.write(msgspec.json.encode(event) + b"\n")


def plume(path: Path, size: int) -> None:
    """Write transactions over registers in Plume's text."""
    with path.open("w", encoding="ascii") as file:
        for session, transactions in enumerate(_sessions(size)):
            for number, parts in transactions.items():
                file.writelines(
                    f"{f}({key},{value},{session},{number})\n" for f, key, value in parts
                )


def awdit(path: Path, size: int) -> None:
    """Write the same in AWDIT's text, after a transaction that writes the initial values."""
    initial = {-1: [("w", key, 0) for key in range(REGISTERS)]}
    sessions = (
        "---\n".join("".join(f"{f} {k} {v}\n" for f, k, v in parts) for parts in own.values())
        for own in (initial, *_sessions(size))
    )
    path.write_text("===\n".join(sessions), encoding="ascii")


def _sessions(size: int) -> list[dict[int, list[tuple[str, int, int]]]]:
    """Return the transactions of each session by their number, which is their serial order."""
    rng, values = random.Random(1), [0] * REGISTERS
    sessions: list[dict[int, list[tuple[str, int, int]]]] = [{} for _ in range(SESSIONS)]
    for number in range(size):
        parts = rng.choice(sessions)[number] = []
        for _ in range(TRANSACTION_LENGTH):
            key, writes = rng.randrange(REGISTERS), rng.random() < 0.5
            values[key] += writes
            parts.append(("w" if writes else "r", key, values[key]))
    return sessions
