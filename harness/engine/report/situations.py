"""The table of situations of a hunt, for the terminal and the page.

A situation is a combination that a hunt tries to test: a fault's effect, the kind of node that it
hit, and that node's state. A grid is a table of how often each occurred, as rows of strings.
"""

from collections import Counter
from collections.abc import Sequence

from splitbrain.analysis.coverage.summary import Covered, Group, Tested
from splitbrain.util.plurals import count_text

TEXT_LIMIT = 400


def situations_text(tested: Tested) -> str:
    """Return how many situations and failovers there were."""
    text = f"{tested.covered} of {len(tested.situations)}"
    if tested.may_have_leader:
        text += f"; {count_text(tested.failovers, 'failover')}"
    if tested.earlier:
        text += "; with earlier hunts in this store"
    return text


def observed_text(tested: Tested) -> str:
    """Return what was learned about the system, in one line."""
    return "; ".join(f"{name}: {value}" for name, value in tested.observed.items())


def grid_of(cells: Sequence[tuple[str, str, int]]) -> list[list[str]]:
    """Return a row of headings, and the sums by row and column; "" where there is no cell.

    cells: the name of a row, the name of a column, and a count.
    """
    sums: Counter[tuple[str, str]] = Counter()
    for row, column, count in cells:
        sums[row, column] += count
    rows, columns = (dict.fromkeys(key[at] for key in sums) for at in (0, 1))
    body = ([row, *(str(sums.get((row, column), "")) for column in columns)] for row in rows)
    return [["", *columns], *body] if cells else []


def full_grid(tested: Tested) -> list[list[str]]:
    """Return a grid with a row for each effect and node, and a column for each state.

    Pairs of faults come last. Crash points have their own grid.
    """
    cells = sorted(
        tested.situations, key=lambda situation: (situation.group is Group.PAIR, situation.effect)
    )
    return grid_of(
        [
            (f"{situation.effect}: {situation.node}", situation.state, situation.count)
            for situation in cells
            if not is_crash_point(situation)
        ]
    )


def points_grid(tested: Tested) -> list[list[str]]:
    """Return the crash points: file operations by effects, those that came most often first."""
    points = sorted(filter(is_crash_point, tested.situations), key=lambda point: -point.count)
    return grid_of([(point.state, point.effect, point.count) for point in points])


def is_crash_point(situation: Covered) -> bool:
    """Return whether a situation is a crash at a file operation."""
    return situation.group is Group.CRASH_POINT
