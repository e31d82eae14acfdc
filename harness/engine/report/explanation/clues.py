"""Collects the clues about an anomaly, and puts them into words for all reports.

A clue is an observation that may point to the cause, but proves nothing: damage that a fault did to
a file, or a log line that is unusual for the system.
"""

from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from splitbrain.analysis.file_damage import file_damage
from splitbrain.analysis.suspects import is_loss, likeliest, nodes_of, period_of, suspects_of
from splitbrain.core.clues import Clue, Clues, OtherRuns, Window
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.findings import OUTAGES
from splitbrain.core.roles import recorded_roles
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.durations import span_text
from splitbrain.engine.report.explanation.what_happened import HEADING
from splitbrain.engine.store.other_runs_file import read_other_runs

FILES = "files"
NODES_SHOWN = 3
FILE_SUSPECTS = 6
"""How many of the likeliest faults are searched for damage, which may show only much later."""

Section = tuple[str, Sequence[str]]
"""A heading and its lines."""


class Row(NamedTuple):
    """A clue as three cells of a table."""

    time: str
    nodes: str
    text: str

    def __str__(self) -> str:
        return f"{self.time} {self.nodes}: {self.text}".lstrip()


def clues_of(evidence: Evidence, anomaly: Anomaly, run: Path | None = None) -> Clues:
    """Return the clues about an anomaly.

    anomaly: a result of `Account.narrowed`, which keeps the part of a proof that points to a cause.
    run: the directory in which a hunt or `shrink` may have left the logs of other runs.
    """
    # Imported late, so that `check` of a history without an anomaly starts quickly.
    from splitbrain.analysis.coverage.unusual_lines import comparable, unusual_lines  # noqa: PLC0415

    faults = fault_lives(evidence.faults)
    others = OtherRuns() if run is None else comparable(evidence, read_other_runs(run))
    return Clues(
        files=tuple(_find_file_clues(evidence, anomaly, faults)),
        logs=tuple(unusual_lines(evidence, window_of(anomaly, faults), others)),
        passing_runs=others.passing.runs,
        has_old_data=Facts(evidence.facts).has_old_data,
    )


def _find_file_clues(
    evidence: Evidence, anomaly: Anomaly, faults: Sequence[FaultLife]
) -> Sequence[Clue]:
    """Return the damage to files that may be related to an anomaly.

    Nearly every power cut damages some file, so normally only the likeliest fault is searched.
    Further suspects are searched if the anomaly is a loss of data or an outage.

    A backend node runs a database that the tested application uses, and that clients do not
    contact. Its files are ignored unless the anomaly names that node.
    """
    suspects = [suspect.fault for suspect in suspects_of(anomaly, faults)]
    count = FILE_SUSPECTS if is_loss(anomaly) or anomaly.name in OUTAGES else 1
    roles = recorded_roles(evidence.facts).values()
    backend_nodes = {
        node for role in roles if role.system and not role.clients for node in role.nodes
    }
    return file_damage(evidence, suspects[:count], backend_nodes - nodes_of(anomaly))


def window_of(anomaly: Anomaly, faults: Sequence[FaultLife]) -> Window:
    """Return the time from the earliest suspected fault to an anomaly."""
    from_ns, until_ns = period_of(anomaly)
    begins_ns = [fault.earliest_ns for fault in likeliest(anomaly, faults)]
    if anomaly.operations and from_ns == until_ns:
        # For an outage, `period_of` returns only the moment at which it began. Leave the window
        # open, because the cause may be logged during the outage.
        until_ns = float("inf")
    return Window(min(begins_ns, default=from_ns), until_ns, nodes_of(anomaly))


def evidence_sections(happened: Sequence[str], clues: Clues) -> Iterator[Section]:
    """Yield what happened and the clues as lines of plain text, which need escaping."""
    if happened:
        yield HEADING, happened
    for heading, rows in clue_sections(clues):
        width = max(len(row.time) for row in rows)
        yield heading, [f"{row.time:>{width}}  {row.nodes}: {row.text}" for row in rows]


def clue_sections(clues: Clues) -> Iterator[tuple[str, Sequence[Row]]]:
    """Yield a heading and rows for each kind of clue that there is. The rows need escaping."""
    if clues.has_old_data:
        text = "tokens or ids that earlier runs left may explain this; confirm it on fresh data"
        yield "data was reused", [Row("", "all nodes", text)]
    if clues.files:
        yield FILES, [*map(_row_of, clues.files)]
    if clues.logs:
        yield _logs_heading(clues.passing_runs), [*map(_row_of, clues.logs)]


def _logs_heading(passing_runs: int) -> str:
    if not passing_runs:
        return "log lines that this run had not logged earlier"
    if passing_runs == 1:
        return "log lines that the passing run does not have"
    return f"log lines that none of {passing_runs:,} passing runs has"


def _row_of(clue: Clue) -> Row:
    nodes = " ".join(clue.nodes[:NODES_SHOWN])
    if len(clue.nodes) > NODES_SHOWN:
        nodes = f"{clue.nodes[0]} and {len(clue.nodes) - 1} more"
    time = "" if clue.time_ns is None else span_text(clue.time_ns, clue.latest_ns or clue.time_ns)
    return Row(time, nodes, f"{clue.text} ({clue.remark})" if clue.remark else clue.text)
