"""Shortens long texts so that the place where they differ stays visible."""

from collections.abc import Sequence

_CUT = "..."


def common_prefix_length(*texts: str) -> int:
    """Return how many characters all texts share at their beginning."""
    first, last = min(texts), max(texts)  # what these share, all between them share too
    return next((at for at, letter in enumerate(first) if letter != last[at]), len(first))


def differing_parts(texts: Sequence[str], limit: int) -> tuple[list[str], int]:
    """Return about `limit` characters of each text, and where in those they first differ.

    That position is 0 if they are all equal.
    """
    prefix_length = common_prefix_length(*texts) if len({*texts}) > 1 else 0
    is_long = any(len(text) > limit for text in texts)

    # If the common prefix would fill more than half of the space, keep only its end as context.
    start = prefix_length - limit // 3 if is_long and prefix_length > limit // 2 else 0
    cut_mark = _CUT if start else ""
    end = start + limit
    parts = [cut_mark + text[start:end] + (_CUT if len(text) > end else "") for text in texts]
    return parts, len(cut_mark) + prefix_length - start
