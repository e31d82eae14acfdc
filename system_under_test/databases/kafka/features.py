"""Raises the levels of a cluster's features, as `kafka-features.sh upgrade` does.

That tool is not among the jars of a server, and the client library lacks the request. So this
module sends the two requests itself: https://kafka.apache.org/protocol. In them, the length of a
text or a list is one more than its size, and each structure ends with a count of *tagged fields*.
"""

import re
import socket
import struct
from collections.abc import Mapping
from io import BytesIO

FEATURE = b"metadata.version"
_QUORUM_FEATURE = b"kraft.version"
"""Raising it makes a fixed set of controllers dynamic, which needs other settings (KAFKA-21426)."""
_API_VERSIONS = (18, 3)
_UPDATE_FEATURES = (57, 1)
"""The key and the version of each request."""
_SUPPORTED_FEATURES_TAG = 0
_NO_TAGS = b"\0"


def parse_levels(mapping: bytes) -> dict[bytes, int]:
    """Return the levels that finalize an upgrade, from the output of `version-mapping`.

    Raises: ValueError if it is not such an output.
    """
    pairs = re.findall(rb"^([a-z.]+\.version)=(\d+)", mapping, re.MULTILINE)
    levels = {name: int(level) for name, level in pairs if name != _QUORUM_FEATURE}
    if FEATURE not in levels:
        raise ValueError(f"the release names no {FEATURE.decode()}")
    return {name: level for name, level in levels.items() if level}  # 0 means disabled


def raise_metadata_version(server: tuple[str, int], limit_s: float) -> None:
    """Set the highest version that a broker supports. Raises: OSError, or ValueError if refused."""
    raise_features(server, {FEATURE: _ask_highest_level(server, limit_s)}, limit_s)


def raise_features(server: tuple[str, int], levels: Mapping[bytes, int], limit_s: float) -> None:
    """Set the levels of features. Raises: OSError, or ValueError if refused."""
    is_upgrade = 1
    updates = bytes([len(levels) + 1])
    for name, level in levels.items():
        updates += _encode(name) + struct.pack(">hb", level, is_upgrade) + _NO_TAGS
    # The request has a timeout, the list of updates, and the flag "only validate".
    body = struct.pack(">i", round(1000 * limit_s)) + updates + b"\0" + _NO_TAGS
    answer = _send(server, _UPDATE_FEATURES, body, limit_s)

    answer.read(1 + 4)  # the header's tagged fields, and the throttle time
    _require_success(answer)
    for _ in range(_read_number(answer) - 1):
        _read_text(answer)  # the name of the feature
        _require_success(answer)
        _read_tagged_fields(answer)


def _ask_highest_level(server: tuple[str, int], limit_s: float) -> int:
    software = _encode(b"splitbrain") + _encode(b"1")
    answer = _send(server, _API_VERSIONS, software + _NO_TAGS, limit_s)
    answer.read(2)  # the error code; after an error, the feature is missing below
    for _ in range(_read_number(answer) - 1):
        answer.read(6)  # the key and the versions of a request
        _read_tagged_fields(answer)
    answer.read(4)  # the throttle time

    features = BytesIO(_read_tagged_fields(answer).get(_SUPPORTED_FEATURES_TAG, b"\1"))
    for _ in range(_read_number(features) - 1):
        name = _read_text(features)
        _, highest = struct.unpack(">hh", features.read(4))
        _read_tagged_fields(features)
        if name == FEATURE:
            return int(highest)
    raise ValueError(f"the broker does not know {FEATURE.decode()}")


def _send(server: tuple[str, int], kind: tuple[int, int], body: bytes, limit_s: float) -> BytesIO:
    """Send a request; return its answer from behind the correlation id."""
    correlation_id = 1
    no_client_id = -1
    request = struct.pack(">hhih", *kind, correlation_id, no_client_id) + _NO_TAGS + body
    with socket.create_connection(server, limit_s) as connection:
        connection.sendall(struct.pack(">i", len(request)) + request)
        with connection.makefile("rb") as stream:
            answer = stream.read(int.from_bytes(stream.read(4), "big"))
    if not answer:
        raise ValueError("the broker closed the connection")
    return BytesIO(answer[4:])


def _require_success(answer: BytesIO) -> None:
    (code,) = struct.unpack(">h", answer.read(2))
    message = _read_text(answer).decode(errors="replace")
    if code:
        raise ValueError(f"Kafka answers with error {code}: {message}")


def _encode(short_text: bytes) -> bytes:
    return bytes([len(short_text) + 1]) + short_text


def _read_text(stream: BytesIO) -> bytes:
    return stream.read(max(0, _read_number(stream) - 1))


def _read_tagged_fields(stream: BytesIO) -> dict[int, bytes]:
    fields = {}
    for _ in range(_read_number(stream)):
        tag = _read_number(stream)
        fields[tag] = stream.read(_read_number(stream))
    return fields


def _read_number(stream: BytesIO) -> int:
    """Read a number of seven bits a byte, the lowest first; the eighth says that more follow."""
    (byte,) = stream.read(1)
    return byte if byte < 0x80 else (byte & 0x7F) | (_read_number(stream) << 7)
