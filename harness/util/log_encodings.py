"""Turns the bytes of a log into text, whatever its encoding.

Logs are mostly UTF-8, but a message of the C library may be Latin-1, and some runtimes write
UTF-16. The text never has a lone surrogate, which JSON, TOML and terminals would refuse later.
"""

import codecs
import re
from collections.abc import Iterable, Iterator

AS_LATIN_1 = "splitbrain-latin-1"
"""The error handler that reads as Latin-1 what is not UTF-8."""
_SNIFFED_BYTES = 4096
_HARNESS_LINE = re.compile(rb"(splitbrain: [ -~]*\n)")
"""The harness writes such lines into a daemon's output, in ASCII."""


def _as_latin_1(error: UnicodeError) -> tuple[str, int]:
    assert isinstance(error, UnicodeDecodeError)
    return error.object[error.start : error.end].decode("latin-1"), error.end


codecs.register_error(AS_LATIN_1, _as_latin_1)


def log_text(data: bytes) -> str:
    """Return the text of a log that is not UTF-16."""
    return data.decode(errors=AS_LATIN_1)


def without_utf_16(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the bytes of a file as they are, or as UTF-8 if it begins like UTF-16."""
    rest = iter(pieces)
    piece = next(rest, b"")
    encoding = _utf_16_of(_HARNESS_LINE.sub(b"", piece[:_SNIFFED_BYTES]))
    if encoding is None:
        yield piece
        yield from rest
        return
    decoder = codecs.getincrementaldecoder(encoding)("replace")
    while piece:
        # `split` puts the harness's ASCII lines at odd positions, and the daemon's UTF-16 at even
        # ones.
        for number, part in enumerate(_HARNESS_LINE.split(piece)):
            if number % 2:
                decoder.reset()  # the daemon may have died in the middle of a character
            yield part if number % 2 else decoder.decode(part).replace("\ufeff", "").encode()
        piece = next(rest, b"")


def _utf_16_of(start: bytes) -> str | None:
    """Return the byte order by the mark, or else by the zeros in every other byte of ASCII."""
    if start.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) and b"\0" in start:
        return "utf-16-le" if start.startswith(codecs.BOM_UTF16_LE) else "utf-16-be"
    even = start[::2].count(0)
    odd = start[1::2].count(0)
    # Most bytes at one parity must be zero, and few at the other, unlike in a block of zeros.
    if max(even, odd) > len(start) / 4 and min(even, odd) < max(even, odd) / 4:
        return "utf-16-le" if odd > even else "utf-16-be"
    return None
