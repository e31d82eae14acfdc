"""Keeps the long values of replicas out of the controller's memory."""

import hashlib

LONGEST_BYTES = 200
SHOWN_BYTES = 40


def shorten_value(data: bytes) -> bytes:
    """Return a short value as it is, and of a long one its beginning, length and hash."""
    if len(data) <= LONGEST_BYTES:
        return data
    digest = hashlib.blake2b(data, digest_size=8).hexdigest()
    return data[:SHOWN_BYTES] + f"... {len(data):,} bytes with the hash {digest}".encode()


def shortened_text(text: str) -> str:
    """Return a short text as it is, and of a long one its beginning, length and hash."""
    return shorten_value(text.encode()).decode(errors="backslashreplace")
