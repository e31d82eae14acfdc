"""Histories of correct systems are never invalid, in whatever shape they are written."""

import json
import random
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from scaling import scaled

from splitbrain.core.verdict import Status
from splitbrain.formats.checking.check import CheckOptions, check_path

NAMES: dict[str, Callable[[int], object]] = {
    "numbers": lambda number: number,
    "digits": str,
    "texts": lambda number: f"v{number}",
    "keywords": lambda number: f":k{number}",
}
FILES = ("history.edn", "history.txt", "history.jsonl")


@dataclass
class System:
    """Performs each operation at one instant. A method returns f, argument and completed value."""

    rng: random.Random
    name: Callable[[int], object]
    collection: type
    initial: object
    lags: bool
    count: int = 0
    held: dict = field(default_factory=dict)
    items: list = field(default_factory=list)

    def fresh(self):
        self.count += 1
        return self.name(self.count)

    def register(self, reads):
        key = self.name(self.rng.randrange(2))
        if reads:
            return "read", [key, None], [key, self.held.get(key, self.initial)]
        self.held[key] = self.fresh()
        return "write", [key, self.held[key]], [key, self.held[key]]

    def _visible(self):
        return self.items[: self.rng.randint(0, len(self.items))] if self.lags else self.items

    def set(self, reads):
        if reads:
            return "read", None, self.collection(self._visible())
        self.items.append(self.fresh())
        return "add", self.items[-1], self.items[-1]

    def counter(self, reads):
        if reads:
            return "read", None, sum(self._visible())
        self.items.append(self.rng.randint(1, 4))
        return "add", self.items[-1], self.items[-1]

    def queue(self, reads):
        if not reads:
            self.items.append(self.fresh())
            return "enqueue", self.items[-1], self.items[-1]
        if self.items and self.rng.random() < 0.5:
            return "dequeue", None, self.items.pop(0)
        taken, self.items = self.items, []
        return "drain", None, self.collection(taken)

    def bank(self, reads):
        by_position = self.collection is list and self.name is NAMES["numbers"]
        self.held = self.held or {self.name(number): 100 for number in range(3)}
        if reads:
            return "read", None, [*self.held.values()] if by_position else dict(self.held)
        sender, recipient = self.rng.sample([*self.held], 2)
        self.held[sender] -= 2
        self.held[recipient] += 2
        value = {":from": sender, ":to": recipient, ":amount": 2}
        return "transfer", value, value

    def append(self, reads):
        key, value = self.name(self.rng.randrange(2)), self.fresh()
        seen = [*self.held.get(key, [])]
        change = [] if reads else [[":append", key, value]]
        self.held[key] = seen if reads else [*seen, value]
        return "txn", [[":r", key, None], *change], [[":r", key, seen or None], *change]

    def write(self, reads):
        key, value = self.name(self.rng.randrange(2)), self.fresh()
        seen = self.held.get(key, self.initial)
        change = [] if reads else [[":w", key, value]]
        self.held[key] = seen if reads else value
        return "txn", [[":r", key, None], *change], [[":r", key, seen], *change]

    def kafka(self, reads):
        key = self.name(0)
        if reads:
            new = [*map(list, enumerate(self.items))][self.held.get(key, 0) :]
            self.held[key] = len(self.items)
            return "poll", [[":poll"]], [[":poll", {key: new}]]
        self.items.append(self.fresh())
        sent = [len(self.items) - 1, self.items[-1]]
        return "send", [[":send", key, sent[1]]], [[":send", key, sent]]


def events(system: System, kind: str, *, marks: bool) -> Iterator[dict]:
    """Yield the events of two processes that overlap and time out, and then their last reads."""
    rng, processes, step = system.rng, [0, 1], getattr(system, kind)
    for _ in range(rng.randint(1, 6)):
        ends = []
        for at in rng.sample(range(2), rng.randint(1, 2)):
            reads = rng.random() < 0.5 and (kind != "kafka" or at == 0)
            f, argument, completed = step(reads)
            event = {"process": processes[at], "f": f}
            yield {**event, "type": "invoke", "value": argument}
            if not reads and rng.random() < 0.15 and (kind != "kafka" or at):
                ends.append({**event, "type": "info", "value": argument})
                processes[at] += 2
            else:
                ends.append({**event, "type": "ok", "value": completed})
        yield from ends
    system.lags = False
    for process in processes[: 1 if kind == "kafka" else 2]:
        f, argument, completed = step(reads=True)
        event = {"process": process, "f": f, **({"final?": True} if marks else {})}
        yield {**event, "type": "invoke", "value": argument}
        yield {**event, "type": "ok", "value": completed}


def edn(value) -> str:
    if isinstance(value, dict):
        return "{" + ", ".join(f"{edn(k)} {edn(v)}" for k, v in value.items()) + "}"
    if isinstance(value, (list, set)):
        items = " ".join(map(edn, value))
        return f"[{items}]" if isinstance(value, list) else f"#{{{items}}}"
    is_keyword = isinstance(value, str) and value.startswith(":")
    return "nil" if value is None else value if is_keyword else json.dumps(value)


def line(event: dict, file: str) -> str:
    if file.endswith("jsonl"):
        return json.dumps(event, default=list)
    if file.endswith("txt"):
        return f"{event['process']}\t:{event['type']}\t:{event['f']}\t{edn(event['value'])}"
    return edn({f":{k}": f":{v}" if k in ("type", "f") else v for k, v in event.items()})


@pytest.mark.thorough
@pytest.mark.parametrize("file", FILES)
@pytest.mark.parametrize(
    "kind", ["register", "set", "counter", "queue", "bank", "append", "write", "kafka"]
)
def test_a_correct_system_is_never_invalid(kind: str, file: str, tmp_path: Path) -> None:
    statuses = []
    for seed in range(scaled(80)):
        rng = random.Random(seed)
        marks = rng.random() < 0.5
        system = System(
            rng,
            name=[*NAMES.values()][seed % len(NAMES)],
            collection=rng.choice([list, set]),
            initial=rng.choice([None, None, 0, "", "NotFound", 77]),
            lags=marks and rng.random() < 0.7,  # without marks nothing says that reads may lag
        )
        text = "\n".join(line(event, file) for event in events(system, kind, marks=marks))
        (tmp_path / file).write_text(text)
        result = check_path(tmp_path / file, CheckOptions())
        assert result.status is not Status.INVALID, (text, result.verdicts)
        statuses.append(result.status)
    assert statuses.count(Status.VALID) >= len(statuses) / 4
