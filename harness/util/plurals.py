"""Numbers with their nouns."""


def count_text(number: int, noun: str) -> str:
    """Return "1 read" or "2,000 reads"."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
