"""What a hunt's report says in a terminal about its table of situations."""

from rich.console import Console, Group

from splitbrain.analysis.coverage import summary
from splitbrain.analysis.coverage.summary import Covered
from splitbrain.engine.report.glyphs import ASCII
from splitbrain.engine.report.terminal import situation_tables


def lines_of(*cells: Covered, **more) -> list[str]:
    console = Console(width=100, color_system=None)
    tested = summary.Tested(situations=cells, **more)
    with console.capture() as captured:
        console.print(Group(*situation_tables.tested_report(tested, ASCII)))
    return [" ".join(line.split()) for line in captured.get().splitlines()]


def test_situations_are_summed_by_effect_and_by_state():
    lines = lines_of(
        Covered("crash", "leader", "serving", 2),
        Covered("crash", "leader", "just elected", 3),
        Covered("pause", "leader", "serving", 4),
        Covered("pause", "all", "serving", 0),
        failovers=7,
        untested={"[red]disk": "add `data_dirs`"},
    )
    assert {"situations 3 of 4; 7 failovers", "crash 5", "pause 4 0", "serving 6 0"} <= {*lines}
    assert lines[-1] == "[red]disk add `data_dirs`"


def test_of_many_crash_points_those_that_came_are_shown():
    lines = lines_of(
        *(Covered("crash", "any", f"at delete {number}", 0) for number in range(20)),
        Covered("crash", "any", "at write log", 3),
    )
    first = lines.index("crash points 12 of 21; the hunt's page shows all") + 2
    assert lines[first : first + 2] == ["at write log 3", "at delete 0 0"]
