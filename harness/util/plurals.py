"""Numbers with their nouns, and lists that end with a number."""

from collections.abc import Sequence


def count_text(number: int, noun: str) -> str:
    """Return "1 read" or "2,000 reads"."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def first_few(names: Sequence[str], most: int) -> str:
    """Return the first few names, and how many more there are: "a, b and 3 more"."""
    more = f" and {len(names) - most} more" if len(names) > most else ""
    return ", ".join(names[:most]) + more
