"""The dumps of replicas on disk. Long ones stay encoded: objects need ten times the memory."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from splitbrain.core.value import Value
from splitbrain.store.reading import JSON_LIMIT_BYTES, decode_json, read_regular

DUMPS = "dumps.json"
SHORT_BYTES = 4 * 1024 * 1024


class EncodedDumps(Mapping[str, Value]):
    """Dumps by node, each of which is decoded whenever it is used."""

    def __init__(self, encoded: Mapping[str, bytes]) -> None:
        self._encoded = encoded

    def __getitem__(self, node: str) -> Value:
        found: Value = msgspec.json.decode(self._encoded[node])
        return found

    def __iter__(self) -> Iterator[str]:
        return iter(self._encoded)

    def __len__(self) -> int:
        return len(self._encoded)


def encode_dumps(dumps: Mapping[str, Value]) -> bytes:
    """Return the content of the file; a long one has no indentation, which would triple it."""
    encode = msgspec.json.encode
    data = encode({node: msgspec.Raw(encode(dump)) for node, dump in dumps.items()})
    return (msgspec.json.format(data, indent=2) if len(data) <= SHORT_BYTES else data) + b"\n"


def long_dumps(run: Path) -> EncodedDumps | None:
    """Return the dumps of a run if they are long and well-formed.

    Raises: UsageError if their file cannot be read.
    """
    path = run / DUMPS
    if not path.is_file() or path.stat().st_size <= SHORT_BYTES:
        return None
    data = read_regular(path, JSON_LIMIT_BYTES)
    with suppress(ValueError, RecursionError):
        raw = msgspec.json.decode(data, type=dict[str, msgspec.Raw])
        encoded = {node: bytes(dump) for node, dump in raw.items()}
        for dump in encoded.values():
            decode_json(dump)
        return EncodedDumps(encoded)
    return None
