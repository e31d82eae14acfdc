"""Compares a sample of output in the manual with what the command prints today."""

import re
from pathlib import Path

_REPOSITORY = Path(__file__).parents[2]


def read_samples(page: str) -> list[str]:
    """Return the blocks marked `text` of a page, such as docs/guides/races.md."""
    return re.findall(r"```text\n(.*?)```", (_REPOSITORY / page).read_text("utf-8"), re.DOTALL)


def shape(text: str) -> str:
    """Return a text without what differs between runs: numbers, times and alignment."""
    return " ".join(re.sub(r"\d[\d.,]*( to [\d.]+(?= s))?( m?s\b)?", "N", text).split())


def require_sample(sample: str, output: str) -> None:
    """Fail unless the output has the parts of the sample, in order. `…` separates the parts."""
    rest = shape(output)
    for part in filter(None, map(shape, sample.split("…"))):
        assert part in rest, f"the sample is stale: {part!r} is not in\n{output}"
        rest = rest.partition(part)[2]
