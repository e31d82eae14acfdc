"""A small timeline of a whole run: its throughput, and below that when faults were active."""

from collections.abc import Mapping, Sequence

import numpy as np
from rich.cells import cell_len, set_cell_size
from rich.text import Text

from splitbrain.core.columns import Integers
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.history import OK_CODE
from splitbrain.engine.report.durations import NS_PER_S, duration_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.terminal.screen import Screen

LANE_NAME_LIMIT = 24
PEAK_CELLS = 14
"""The room for a text such as " max 1,200/s" after the bars."""
LEAST_COLUMNS = 20
OPERATIONS_PER_BAR = 8
"""The least average number of operations in a bar. With fewer, random gaps look like outages."""
THROUGHPUT = "throughput"


def activity_lines(account: Account, screen: Screen, rows: int) -> list[Text]:
    """Draw the load of a run. Each kind of fault has a lane, or all share one if rows are few."""
    evidence = account.evidence
    glyphs = screen.glyphs
    history = evidence.history
    from_ns = evidence.phase_start_ns("main")
    if not history or from_ns is None:
        return []
    later_ns = [phase.time_ns for _, phase in evidence.phases or () if phase.time_ns > from_ns]
    until_ns = min(later_ns, default=int(history.start_ns.max()))

    # A lane is one row of the drawing. The throughput and the time axis take two of the rows.
    lanes = _lanes([fault for fault in account.held if fault.at_ns <= until_ns], rows - 2)
    names = [THROUGHPUT, *(glyphs.text(name, LANE_NAME_LIMIT) for name in lanes), ""]
    margin = max(map(cell_len, names))

    # Each name has two blanks before it and two after it.
    columns = screen.text_width - margin - 4 - PEAK_CELLS
    if until_ns <= from_ns or columns < LEAST_COLUMNS or len(names) > rows:
        return []

    length_ns = until_ns - from_ns
    answered_ns = history.end_ns.items[history.outcome == OK_CODE] - from_ns
    drawn = [_throughput(answered_ns[answered_ns >= 0], length_ns, columns, glyphs.levels)]
    drawn += [
        _draw_faults(faults, from_ns, until_ns, columns, glyphs.shade) for faults in lanes.values()
    ]
    drawn.append(Text("0" + duration_text(length_ns).rjust(columns - 1), "dim"))
    return [
        Text.assemble(f"  {set_cell_size(name, margin)}  ", lane)
        for name, lane in zip(names, drawn, strict=True)
    ]


def _lanes(faults: Sequence[FaultLife], most: int) -> Mapping[str, Sequence[FaultLife]]:
    """Return the faults by the name of their lane. A single fault shows the name it was given."""
    by_kind: dict[str, list[FaultLife]] = {}
    for fault in faults:
        by_kind.setdefault(fault.shown_kind, []).append(fault)
    if len(by_kind) > most:
        kinds = ", ".join(by_kind)
        return {kinds if 0 < len(kinds) <= LANE_NAME_LIMIT else "faults": faults}
    return {_name_lane(kind, of_kind): of_kind for kind, of_kind in by_kind.items()}


def _name_lane(kind: str, faults: Sequence[FaultLife]) -> str:
    has_own_name = len(faults) == 1 and kind not in faults[0].id
    return f"{faults[0].id} {kind}" if has_own_name else kind


def _draw_faults(
    faults: Sequence[FaultLife], from_ns: int, until_ns: int, columns: int, shade: str
) -> Text:
    """Draw a period as a lane that is shaded wherever one of the faults was active."""

    def find_column(time_ns: int) -> int:
        column = (time_ns - from_ns) * columns // (until_ns - from_ns)
        return min(columns - 1, max(0, column))

    cells = [" "] * columns
    for fault in faults:
        first = find_column(fault.earliest_ns)
        last = find_column(fault.healed_ns or until_ns)
        cells[first : last + 1] = shade * (last + 1 - first)
    return Text("".join(cells).rstrip(), "magenta")


def _throughput(times_ns: Integers, length_ns: int, columns: int, levels: str) -> Text:
    """Draw how many operations succeeded over time. Where none did, there is no bar."""
    bars = min(columns, max(LEAST_COLUMNS // 2, len(times_ns) // OPERATIONS_PER_BAR))
    counts, _ = np.histogram(times_ns, bins=bars, range=(0, length_ns))
    peak = int(counts.max())
    if not peak:
        return Text("no operation succeeded", "dim")

    # Stretch the bars over the columns. Round up, so that only a count of 0 is blank.
    heights = np.ceil(counts[np.arange(columns) * bars // columns] * len(levels) / peak)
    drawn = "".join(f" {levels}"[int(height)] for height in heights)
    rate_hz = peak * bars * NS_PER_S / length_ns
    rate = f"{rate_hz:,.0f}" if rate_hz >= 10 else f"{rate_hz:.2g}"
    return Text.assemble((drawn, "cyan"), (f" max {rate}/s", "dim"))
