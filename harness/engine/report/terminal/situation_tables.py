"""The terminal's tables of the situations that a hunt has tested."""

from collections.abc import Iterator, Sequence

from rich.console import RenderableType
from rich.text import Text

from splitbrain.analysis.coverage.summary import Group, Tested
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.situations import (
    TEXT_LIMIT,
    grid_of,
    is_crash_point,
    points_grid,
    situations_text,
)
from splitbrain.engine.report.terminal.coverage import section

POINTS_SHOWN = 12


def tested_report(tested: Tested, glyphs: Glyphs) -> Iterator[RenderableType]:
    """Yield the sections about what a hunt has tested.

    A situation is a fault's effect, the kind of node that it hit, and that node's state. The full
    table is too wide for a terminal, so it is summed up twice: by effect, and by state.
    """

    def shown(grid: Sequence[Sequence[str]]) -> list[list[Text]]:
        return [
            [Text(glyphs.text(cell, TEXT_LIMIT), "yellow" if cell == "0" else "") for cell in row]
            for row in grid
        ]

    if tested.observed:
        yield section("observed", "", shown([*tested.observed.items()]))
    cells = [situation for situation in tested.situations if not is_crash_point(situation)]
    if tested.situations:
        by_effect = grid_of(
            [(situation.effect, situation.node, situation.count) for situation in cells]
        )
        yield section("situations", situations_text(tested), shown(by_effect))

        # Pairs of faults come last.
        cells.sort(key=lambda situation: situation.group is Group.PAIR)
        by_state = grid_of(
            [(situation.state, situation.node, situation.count) for situation in cells]
        )
        yield section("the same by the node's state", "", shown(by_state))
    if points := points_grid(tested):
        # The first row of a grid has its headings. The remark is shown only if rows are cut.
        more = f"{POINTS_SHOWN} of {len(points) - 1}; the hunt's page shows all"
        yield section(
            "crash points",
            more * (len(points) > POINTS_SHOWN + 1),
            shown(points[: POINTS_SHOWN + 1]),
        )
    if tested.untested:
        yield section("not tested", "", shown([*tested.untested.items()]))
