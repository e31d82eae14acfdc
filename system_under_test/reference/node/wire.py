"""Framing of messages: a four-byte length, big-endian, then that many bytes of UTF-8 JSON."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Mapping

from .canonical import Json, compact_bytes, parse

MAX_FRAME_BYTES = 16 * 1024 * 1024
"""Maximum length of a frame."""

_LENGTH = struct.Struct(">I")


class WireError(ValueError):
    """Invalid data was received; the connection cannot be used any more."""


def encode_frame(value: Mapping[str, Json]) -> bytes:
    """Return the bytes of one frame.

    Raises: WireError when it exceeds the limit.
    """
    body = compact_bytes(value)
    if len(body) > MAX_FRAME_BYTES:
        raise WireError(f"a frame of {len(body)} bytes is longer than {MAX_FRAME_BYTES}")
    return _LENGTH.pack(len(body)) + body


class FrameDecoder:
    """Splits a stream of bytes into frames."""

    def __init__(self) -> None:
        self._buffer = bytearray()

    def feed(self, data: bytes) -> Iterator[Mapping[str, Json]]:
        """Yield the frames that are complete; the rest waits for more bytes.

        Raises: WireError for a frame that is too long, or not a JSON object.
        """
        self._buffer += data
        offset = 0
        try:
            while len(self._buffer) - offset >= _LENGTH.size:
                (length,) = _LENGTH.unpack_from(self._buffer, offset)
                if length > MAX_FRAME_BYTES:
                    raise WireError(f"a frame of {length} bytes is longer than {MAX_FRAME_BYTES}")
                end = offset + _LENGTH.size + length
                if len(self._buffer) < end:
                    return
                body = bytes(self._buffer[offset + _LENGTH.size : end])
                offset = end
                yield _decode_object(body)
        finally:
            del self._buffer[:offset]


def _decode_object(body: bytes) -> Mapping[str, Json]:
    try:
        value = parse(body)
    except ValueError as error:
        raise WireError(f"a frame is not JSON: {error}") from error
    if not isinstance(value, dict):
        raise WireError("a frame is not a JSON object")
    return value
