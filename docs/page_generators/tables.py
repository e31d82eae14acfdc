"""Tables for the generated parts of pages and of the site."""

from collections.abc import Iterable, Sequence


def markdown_table(headings: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Return a table in Markdown. Cells may contain bars."""
    escaped = ([cell.replace("|", "\\|") for cell in row] for row in (headings, *rows))
    first, *others = (f"| {' | '.join(cells)} |" for cells in escaped)
    return "\n".join((first, "|---" * len(headings) + "|", *others))
