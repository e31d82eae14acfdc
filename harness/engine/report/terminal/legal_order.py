"""Draws the longest legal order of some operations, with the state after each, as Porcupine does.

    longest legal order                                 state
    at first                                            null
    p1 write 7 ← 4     ├◆───────┤                       4
    p2 cas 7 ← [4, 5]      ├◆────────┤                  5
    p3 read 7 → 4                       ├──────┤        not possible

A mark shows where an operation may have taken effect: within its bar, and after the one above.

An order is legal if the operations, done one at a time in it, would give their recorded results.
The last row is the operation that the checker could not place next.
"""

from rich.cells import cell_len, set_cell_size
from rich.text import Text

from splitbrain.core.operation import Operation
from splitbrain.core.verdict import LegalOrder
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.operation_text import operation_text
from splitbrain.engine.report.order_marks import NOT_POSSIBLE, beginning_text, marks_of
from splitbrain.engine.report.terminal.timeline import Layout

HEADING = "longest legal order"
STATE = "state"
LEAST_AREA = 16
GAP = "  "


def order_lines(order: LegalOrder, width: int, glyphs: Glyphs) -> list[Text]:
    """Draw a legal order, and the operation that cannot follow it, in lines of this many cells."""
    operations = [*(step.operation for step in order.steps), order.blocked]
    labels = [_label(item, glyphs, width // 3) for item in operations]
    states = [order.state, *(step.state for step in order.steps)]
    states = [glyphs.text(state, width // 3) for state in states]
    label_cells = max(map(cell_len, [HEADING, beginning_text(order), *labels]))
    state_cells = max(map(cell_len, [NOT_POSSIBLE, *states]))
    bar_cells = max(LEAST_AREA, width - label_cells - state_cells - 2 * len(GAP))
    layout = Layout(sorted(operations, key=lambda item: item.invoke_index), bar_cells, glyphs)
    *bars, blocked = (layout.bar(item, None) for item in operations)

    def line(label: str, drawn: Text, state: str, style: str = "") -> Text:
        drawn.truncate(bar_cells, pad=True)
        return (
            Text(set_cell_size(label, label_cells) + GAP, style)
            .append_text(drawn)
            .append(GAP + state)
        )

    lines = [
        line(HEADING, Text(), STATE, "dim"),
        line(beginning_text(order), Text(), states[0]),
    ]
    marks = marks_of([(bar.left, bar.right) for bar in bars], gap=1)
    for label, bar, mark, state in zip(labels[:-1], bars, marks, states[1:], strict=True):
        # Replace one character of the bar with the mark.
        at = min(int(mark), bar.right) - bar.left
        drawn = Text(" " * bar.left).append(bar.drawn[:at], bar.style).append(glyphs.mark, "bold")
        lines.append(line(label, drawn.append(bar.drawn[at + 1 :], bar.style), state))
    return [*lines, line(labels[-1], Text(" " * blocked.left + blocked.drawn), NOT_POSSIBLE, "red")]


def _label(operation: Operation, glyphs: Glyphs, cells: int) -> str:
    process = f"p{operation.process} "
    return process + operation_text(operation, glyphs, max(8, cells - len(process)))
