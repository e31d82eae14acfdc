"""Shows proof other than operations, such as trace records, as a table in the terminal."""

from collections.abc import Sequence

from rich.cells import cell_len
from rich.console import RenderableType
from rich.text import Text

from splitbrain.core.value import Value
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.proof import BOOKKEEPING
from splitbrain.engine.report.terminal.indented import table_of

COLUMNS_LIMIT = 16
CELL_LIMIT = 28


def proof_table(items: Sequence[Value], glyphs: Glyphs, width: int) -> RenderableType:
    """Show JSON objects in a table with a column for each field; anything else as lines.

    Long values are shortened until the table fits into `width` cells, but not below `CELL_LIMIT`:
    then it becomes lines too.
    """
    items = [
        {name: value for name, value in item.items() if name not in BOOKKEEPING}
        if isinstance(item, dict)
        else item
        for item in items
    ]
    records = [item for item in items if isinstance(item, dict)]
    names = list(dict.fromkeys(name for record in records for name in record))
    if len(records) < len(items) or not names or len(names) > COLUMNS_LIMIT:
        return _lines(items, glyphs, width)
    heads = [glyphs.text(name, CELL_LIMIT) for name in names]

    def cells(limit: int) -> list[list[str]]:
        return [
            [glyphs.key(record[name], limit) if name in record else "" for name in names]
            for record in records
        ]

    widths = [max(map(cell_len, column)) for column in zip(heads, *cells(width), strict=True)]

    # Find the largest limit on a column's width at which all columns and their gaps fit.
    limits = range(width, CELL_LIMIT - 1, -1)
    limit = next((n for n in limits if sum(min(n, size) + 2 for size in widths) <= width), None)
    if limit is None:
        return _lines(items, glyphs, width)
    rows = cells(limit)
    types = [{type(record.get(name)) for record in records} for name in names]
    columns = [
        "right" if column_types <= {int, float, type(None)} else "left" for column_types in types
    ]
    return table_of(glyphs, columns, heads, rows)


def _lines(items: Sequence[Value], glyphs: Glyphs, width: int) -> Text:
    lines = []
    for item in items:
        if isinstance(item, dict):
            line = Text()
            for name, value in item.items():
                line.append(("  " if line else "") + glyphs.text(name, CELL_LIMIT) + " ", "dim")
                line.append(glyphs.key(value, max(CELL_LIMIT, 2 * width)))
            lines.append(line)
        else:
            lines.append(Text(glyphs.value(item, 4 * width)))
    return Text("\n").join(lines)
