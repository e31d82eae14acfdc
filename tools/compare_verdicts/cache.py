"""Keeps the judgements of one version of the sources, by the definition of each case."""

import hashlib
from contextlib import suppress
from pathlib import Path

import msgspec

from compare_verdicts.judgement import CRASHED, Judgement


class Cache:
    """A file that gains a line with each judgement, so an interrupted comparison resumes."""

    def __init__(self, file: Path) -> None:
        self._file = file
        self._judgements: dict[str, Judgement] = {}
        file.parent.mkdir(parents=True, exist_ok=True)
        file.touch()
        for line in file.read_bytes().splitlines():
            with suppress(msgspec.DecodeError):  # the case of a torn line is judged again
                key, judgement = msgspec.json.decode(line, type=tuple[str, Judgement])
                self._judgements[key] = judgement

    def find(self, definition: str) -> Judgement | None:
        return self._judgements.get(_hash(definition))

    def add(self, definition: str, judgement: Judgement) -> None:
        """Keep a judgement, except that of a crash, which may be the machine's fault."""
        if judgement.verdict == CRASHED:
            return
        self._judgements[_hash(definition)] = judgement
        with self._file.open("ab") as file:
            file.write(msgspec.json.encode((_hash(definition), judgement)) + b"\n")


def _hash(definition: str) -> str:
    return hashlib.sha256(definition.encode()).hexdigest()[:32]
