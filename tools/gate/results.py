"""Stores the gate's outcomes as JSON Lines, one file for each version of the sources.

A line that is incomplete because the gate was killed is ignored. Returning to earlier sources
resumes their gate.
"""

import os
from collections import defaultdict
from collections.abc import Sequence
from pathlib import Path

import msgspec

from splitbrain.core.errors import StoreError
from splitbrain.gate.outcome import Outcome
from splitbrain.gate.task import Task


class _Line(msgspec.Struct, frozen=True):
    key: str
    seed: int
    outcome: Outcome


class StoredOutcomes:
    """The stored outcomes by task and seed. sources: identifies the version of the sources.

    Raises: StoreError when they cannot be read or written.
    """

    def __init__(self, directory: Path, sources: str, tasks: Sequence[Task] = ()) -> None:
        self.path = directory / f"{sources}.jsonl"
        self._recorded: defaultdict[str, dict[int, Outcome]] = defaultdict(dict)
        try:
            directory.mkdir(parents=True, exist_ok=True)
            data = self.path.read_bytes() if self.path.exists() else b""
            if data and not data.endswith(b"\n"):
                data = data[: data.rfind(b"\n") + 1]
                os.truncate(self.path, len(data))
        except OSError as error:
            raise self._error(error) from error
        for text in data.splitlines():
            try:
                line = msgspec.json.decode(text, type=_Line)
            except msgspec.MsgspecError, UnicodeDecodeError:
                continue
            self._recorded[line.key][line.seed] = line.outcome
        for task in tasks:
            task.recorded = self._recorded[task.key]

    def add(self, task: Task, seed: int, outcome: Outcome) -> None:
        """Store an outcome, which every task with the same key then has.

        Raises: StoreError when it cannot be written.
        """
        key = task.key
        self._recorded[key][seed] = outcome
        try:
            with self.path.open("ab") as file:
                file.write(msgspec.json.encode(_Line(key, seed, outcome)) + b"\n")
        except OSError as error:
            raise self._error(error) from error

    def _error(self, error: OSError) -> StoreError:
        return StoreError(f"cannot store the gate's results in {self.path}: {error.strerror}")
