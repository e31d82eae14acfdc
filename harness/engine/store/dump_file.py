"""The dumps of replicas on disk. Long ones stay encoded, in a mapped temporary file."""

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from pickle import PickleBuffer

import msgspec

from splitbrain.core.encoded_dumps import EncodedDumps
from splitbrain.core.value import Value
from splitbrain.util.spill_file import Shelf
from splitbrain.util.untrusted_files import JSON_LIMIT_BYTES, decode_json, read_regular

DUMPS = "dumps.json"
SHORT_BYTES = 4 * 1024 * 1024

_parts_of = msgspec.json.Decoder(dict[str, msgspec.Raw] | list[msgspec.Raw]).decode


def encode_dumps(dumps: Mapping[str, Value]) -> bytes:
    """Return the content of the file; a long one has no indentation, which would triple it."""
    data = msgspec.json.encode({**(dumps.encoded if isinstance(dumps, EncodedDumps) else dumps)})
    return msgspec.json.format(data, indent=2) + b"\n" if len(data) <= SHORT_BYTES else data


def long_dumps(run: Path) -> EncodedDumps | None:
    """Return the dumps of a run if they are long and well-formed.

    Raises: UsageError if their file cannot be read.
    """
    path = run / DUMPS
    if not path.is_file() or path.stat().st_size <= SHORT_BYTES:
        return None
    data = memoryview(Shelf(run).mapped(PickleBuffer(read_regular(path, JSON_LIMIT_BYTES))))
    with suppress(ValueError, RecursionError):
        encoded = msgspec.json.decode(data, type=dict[str, msgspec.Raw])
        for dump in encoded.values():
            _require_value(dump, levels=2)  # its fields, and their items
        return EncodedDumps(encoded)
    return None


def _require_value(data: msgspec.Raw, levels: int) -> None:
    """Check JSON without holding all of its objects: the outer levels are split into parts.

    Raises: ValueError as `decode_json` does.
    """
    if not levels or memoryview(data)[0] not in b"{[":
        decode_json(bytes(data))
        return
    parts = _parts_of(data)
    for part in parts.values() if isinstance(parts, dict) else parts:
        _require_value(part, levels - 1)
