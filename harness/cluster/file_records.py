"""Has a node record its file operations, and fetches the record; see `agent/faults/file_record.py`.

The node notes times by its own clock. They are moved to the controller's by asking for the node's
time: it was read between the question and the answer.
"""

import io
import json
import time
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.cluster.agent_client import AgentHost, ask
from splitbrain.core.errors import RemoteError
from splitbrain.core.file_operations import (
    FileOperation,
    FilePoint,
    FileRecord,
    InitialFile,
    Unseen,
)
from splitbrain.core.value import Value

_READINGS = 2
_LIMIT_S = 60.0


class NodeRecording:
    """The recording of one node, which begins at once. places: as for `begin_recording`."""

    def __init__(self, host: AgentHost, places: Mapping[str, Sequence[str]]) -> None:
        self._host = host
        given: Value = {daemon: [*folders] for daemon, folders in places.items()}
        ask(host, "file-record", {"places": given}, timeout_s=_LIMIT_S)
        self._first_bounds = self._bound_offset()

    def end(self) -> FileRecord:
        """Return the record, and remove it from the node. Raises: RemoteError."""
        try:
            saved = ask(self._host, "file-record-end", {}, timeout_s=_LIMIT_S)
            content = self._host.get(saved["path"], limit_bytes=saved["size"])
        finally:
            ask(self._host, "heal", {"kind": "file_record", "layer": None})
        if len(content) != saved["size"]:
            raise RemoteError(self._host.node, ("file-record-end",), reason="the record is cut off")

        bounds = (self._first_bounds, self._bound_offset())
        if all(least <= 0 <= most for least, most in bounds):  # it is the same clock
            return _decode(self._host.node, content, 0, 0)
        least = min(least for least, _ in bounds)
        most = max(most for _, most in bounds)
        return _decode(self._host.node, content, (least + most) // 2, (most - least + 1) // 2)

    def _bound_offset(self) -> tuple[int, int]:
        """Return the least and the most by which the controller's clock is ahead of the node's."""
        bounds = []
        for _ in range(_READINGS):
            before_ns = time.monotonic_ns()
            answer = ask(self._host, "file-record-time", {})
            bounds.append((before_ns - answer["now_ns"], time.monotonic_ns() - answer["now_ns"]))
        return max(least for least, _ in bounds), min(most for _, most in bounds)


def _decode(node: str, content: bytes, offset_ns: int, error_ns: int) -> FileRecord:
    stream = io.BytesIO(content)

    def convert(fields: dict[str, Any]) -> object:
        """Return an object of the JSON text with the types and the times of its class."""
        if "bytes" in fields:
            return stream.read(fields["bytes"])
        for name in fields.keys() & {"at_ns", "began_ns", "ended_ns"}:
            fields[name] += offset_ns
        if "owner" in fields:
            fields["owner"] = tuple(fields["owner"])
        for name in fields.keys() & {"extents", "xattrs", "times"}:
            fields[name] = tuple(map(tuple, fields[name]))
        if fields.get("point"):
            fields["point"] = FilePoint(*fields["point"])
        return fields

    record = json.loads(stream.readline(), object_hook=convert)
    return FileRecord(
        node,
        tuple(record["folders"]),
        tuple(InitialFile(**fields) for fields in record["initial"]),
        tuple(FileOperation(**fields) for fields in record["operations"]),
        tuple(Unseen(**fields) for fields in record["unseen"]),
        record["began_ns"],
        record["ended_ns"],
        error_ns,
    )
