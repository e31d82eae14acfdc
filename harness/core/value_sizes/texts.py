"""Encodes the numbers that workloads write as texts, and describes texts that come back damaged.

A text describes itself, so a reader can verify every byte without having kept it:

    n17x                 the number 17 in the short form
    v17KQZTA300x8fLq...  17 for the key with the tag KQZTA, filled to 300 bytes

The filler is a slice of fixed noise, which begins at a place that the header determines. So it does
not compress, and differs between any two values. A negative number begins with "m".
"""

import hashlib
import re
import string
from functools import cache, lru_cache
from typing import Literal, NamedTuple
from zlib import crc32

SHORT = 0
"""The size that asks for the short form."""
LEAST_FILLER = 3
NO_NUMBER = -1
"""The number that the history records for a text that was never written to its key."""

_NOISE_BYTES = 1_048_583
"""The length after which the noise repeats.

It is a prime, so that the repetition does not line up with disk pages. Two pages of one value then
differ, and swapping them is noticed.
"""
_BLOCK_BYTES = 16_384
_TAG_LETTERS = 5
_SHOWN = 16
"""How many characters of a damaged text a description quotes."""
_NUMBER = "(0|m?[1-9][0-9]{0,19})"
_SHORT_FORM = re.compile(f"n{_NUMBER}x")
_HEADER = re.compile(f"v{_NUMBER}([A-Z]{{{_TAG_LETTERS}}})([1-9][0-9]{{0,9}})x")
_IN_JSON = re.compile(rb'"(?<!\\")([nv]m?[0-9][A-Za-z0-9]+)"(?!:)')
"""A JSON string that may be a text. Quotes within strings, and names of fields, do not match."""


class Damage(NamedTuple):
    """How a text differs from the one that was written.

    kind: "cut" if only its end is missing, "mixed" if it has wrong bytes, "foreign" if it belongs
    to another key, and "unrecognized" if it has no header.
    """

    kind: Literal["cut", "mixed", "foreign", "unrecognized"]
    number: int
    description: str


def text_of(key: str, number: int, size: int) -> str:
    """Return the text of a number. It is longer than `size` only if its header does not fit."""
    digits = number if number >= 0 else f"m{-number}"
    if size == SHORT:
        return f"n{digits}x"
    start = f"v{digits}{_tag(key)}"
    # Leave room for the header and a minimal filler. "99x" stands for the header's end: the
    # smallest sizes have two digits.
    size = max(size, len(start) + len("99x") + LEAST_FILLER)
    return "".join(_pieces(f"{start}{size}x", size))


def number_of(key: str | None, text: str) -> int | None:
    """Return the number that a text encodes; None if it is damaged or belongs to another key.

    If `key` is None, the text may belong to any key.
    """
    if short := _SHORT_FORM.fullmatch(text):
        return _number(short[1])
    if header := _HEADER.match(text):
        digits, tag, size = header.groups()
        is_own = key is None or tag == _tag(key)
        is_intact = is_own and int(size) == len(text) and _is_filled(header[0], text)
        return _number(digits) if is_intact else None
    return None


def damage_of(key: str, text: str) -> Damage:
    """Describe a text for which `number_of` has no number."""
    header = _HEADER.match(text)
    if header is None:
        what = f"{len(text):,} bytes that begin like no value: {text[:_SHOWN]!a}"
        return Damage("unrecognized", NO_NUMBER, what)
    number = _number(header[1])
    size = int(header[3])
    value = f"the value {number} of {size:,} bytes"
    if header[2] != _tag(key):
        return Damage("foreign", NO_NUMBER, f"{value}, which was not written to this key")
    # Rebuild only as much of the original as is needed, since a damaged header may claim a huge
    # size.
    written = "".join(_pieces(header[0], min(size, len(text) + _SHOWN)))
    first_wrong = _common_prefix_length(text, written)
    if first_wrong == len(text):
        return Damage("cut", number, f"{value}, cut off after {first_wrong:,}")
    actual = text[first_wrong : first_wrong + _SHOWN]
    expected = written[first_wrong : first_wrong + _SHOWN]
    what = f"{value}, with {actual!a} at offset {first_wrong:,} instead of "
    what += repr(expected) if expected else "its end"
    if len(text) != size:
        return Damage("mixed", number, f"{what}; it has {len(text):,} bytes")
    last_wrong = size - 1 - _common_prefix_length(text[::-1], written[::-1])
    return Damage("mixed", number, f"{what}; the last wrong byte is at {last_wrong:,}")


def json_with_numbers(encoded: bytes) -> bytes:
    """Replace the intact texts in compact JSON with their numbers."""
    return _IN_JSON.sub(_number_in_json, encoded)


def _number_in_json(match: re.Match[bytes]) -> bytes:
    number = number_of(None, match[1].decode())
    return match[0] if number is None else b"%d" % number


def _number(digits: str) -> int:
    return int(digits.replace("m", "-"))


@lru_cache(maxsize=1024)
def _tag(key: str) -> str:
    """Return a hash of a key in capital letters, which exposes a text under the wrong key."""
    digest = hashlib.blake2b(key.encode(), digest_size=_TAG_LETTERS).digest()
    return "".join(string.ascii_uppercase[byte % 26] for byte in digest)


@cache
def _noise() -> list[str]:
    """Return the noise in blocks, so that a long text is joined and compared without copies."""
    alphabet = (string.ascii_letters + string.digits).encode()

    # Map each of the 256 bytes to a letter or digit.
    noise = hashlib.shake_128(b"values").digest(_NOISE_BYTES).translate((alphabet * 5)[:256])
    return [noise[at : at + _BLOCK_BYTES].decode() for at in range(0, len(noise), _BLOCK_BYTES)]


def _pieces(header: str, size: int) -> list[str]:
    """Return the parts of a text: its header, and slices of the noise, which wraps around."""
    blocks = _noise()
    left = max(LEAST_FILLER, size - len(header))
    block, start = divmod(crc32(header.encode()) % _NOISE_BYTES, _BLOCK_BYTES)
    pieces = [header, blocks[block][start : start + left]]
    while left := left - len(pieces[-1]):
        block += 1
        pieces.append(blocks[block % len(blocks)][:left])
    return pieces


def _is_filled(header: str, text: str) -> bool:
    """Return whether a text has exactly the filler that its header determines."""
    at = 0
    for piece in _pieces(header, len(text)):
        if not text.startswith(piece, at):
            return False
        at += len(piece)
    return True


def _common_prefix_length(one: str, other: str) -> int:
    """Return the length of the common beginning, by bisection."""
    low = 0
    high = min(len(one), len(other))
    while low < high:
        middle = (low + high + 1) // 2
        if one[low:middle] == other[low:middle]:
            low = middle
        else:
            high = middle - 1
    return low
