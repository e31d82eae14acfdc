"""JSON encoding and decoding of nodes with msgspec, for use on the controller.

Nodes themselves have only the standard library, which takes several times as long.
"""

from collections.abc import Sequence
from typing import cast

import msgspec

from splitbrain.system_under_test.reference.node import trace
from splitbrain.system_under_test.reference.node.canonical import Json, compact_bytes

encode = msgspec.json.Encoder().encode
_decoder = msgspec.json.Decoder()
decode = _decoder.decode


def parse(text: bytes) -> Json:
    """Decode JSON, as `canonical.parse` does. Raises: ValueError."""
    try:
        return cast("Json", decode(text))
    except msgspec.MsgspecError as error:
        raise ValueError(str(error)) from error
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def parse_lines(lines: Sequence[bytes]) -> Sequence[Json]:
    """Decode one JSON value per line; None also for an invalid line."""
    # The fast path decodes all lines in one call, which would also accept a value that spans two
    # lines. That cannot happen if each line looks like an object: JSON never has "{" after "}".
    if all(line[:1] == b"{" and line[-1:] == b"}" for line in lines):
        try:
            values: list[Json] = _decoder.decode_lines(b"\n".join(lines))
        except ValueError, RecursionError:  # includes the errors of msgspec and of Unicode
            values = []
        if len(values) == len(lines):
            return values
    return trace.parse_lines(lines)


def compact(value: Json) -> bytes:
    """Return the result of `canonical.compact_text`, but floats may be formatted differently.

    Values that are not JSON are not rejected: NaN becomes null, and a set becomes an array in hash
    order.
    """
    text = encode(value)
    return text if text.isascii() else compact_bytes(value)
