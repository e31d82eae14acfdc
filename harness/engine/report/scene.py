"""The run around an anomaly, as the terminal and the page need it to show that anomaly."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from splitbrain.core.clues import Clues
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.operation import Operation
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.commands import command_line
from splitbrain.engine.report.durations import NS_PER_MS, duration_text
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.clues import clues_of
from splitbrain.engine.report.explanation.proof_steps import just_before
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.operation_times import event_times, touches, window_ns
from splitbrain.engine.store.run_directory import OWN_MACHINE
from splitbrain.util.plurals import count_text

OPERATIONS_SHOWN = 12
EXPLANATION_LIMIT = 1200
OFFSET_SHOWN_NS = NS_PER_MS
"""A node's clock is mentioned if it was certainly wrong by at least this much."""


@dataclass(frozen=True)
class Scene:
    """The context in which anomalies are shown."""

    account: Account
    glyphs: Glyphs
    width: int
    """Cells per line."""
    verbose: bool = False
    """Show more of the operations and of the other proof."""
    run: Path | None = None
    """The directory of the stored run, or the history file."""

    @property
    def evidence(self) -> Evidence:
        return self.account.evidence

    @property
    def faults(self) -> Sequence[FaultLife]:
        return self.account.faults

    def suspects(self, anomaly: Anomaly) -> str:
        """Return the faults that most likely led to an anomaly; empty if none came before it."""
        return self.glyphs.text(self.account.suspects_text(anomaly), EXPLANATION_LIMIT)

    def clues(self, anomaly: Anomaly) -> Clues:
        """Return unusual log lines and damaged files. Each call reads all logs."""
        run = self.run if self.run is not None and self.run.is_dir() else None
        # `narrowed` keeps only the part of the anomaly's proof that points to the cause.
        return clues_of(self.evidence, self.account.narrowed(anomaly), run)

    def look_inside(self, anomaly: Anomaly) -> str:
        """Return the command that enters a node just before an anomaly; empty unless emulated."""
        # Only a run in an emulated machine has the file `OWN_MACHINE`.
        if self.run is None or not (self.run / OWN_MACHINE).is_file():
            return ""
        node, time_ns = just_before(self.account, anomaly)
        at_ms = max(0, (time_ns or 0) - (self.evidence.origin_ns or 0)) // NS_PER_MS
        at = () if time_ns is None else ("--at", f"{at_ms / 1000:.3f}s")
        return command_line("shell", node or "n1", "--run", self.run, *at, glyphs=self.glyphs)


def remarks(anomaly: Anomaly, operations: Sequence[Operation], scene: Scene) -> Iterator[str]:
    """Yield remarks for below a drawing: omitted operations, faults, and wrong clocks."""
    left_out = len(anomaly.operations) - len(operations)
    if left_out:
        yield f"and {count_text(left_out, 'more operation')}"
    evidence = scene.evidence
    # If faults were recorded but none overlaps the operations, name the last one before them.
    if evidence.faults is not None and not any(
        touches(fault, operations) for fault in scene.faults
    ):
        yield _last_fault(operations, scene)
    # A fault takes effect at an unknown moment between its `earliest_ns` and `latest_ns`. Point out
    # each fault for which an operation began or ended within that period.
    times_ns = [time_ns for _, time_ns in event_times(operations)]
    for fault in scene.faults:
        if fault.took_hold and any(fault.earliest_ns < at < fault.latest_ns for at in times_ns):
            name = scene.glyphs.text(fault.id, 24)
            moment = scene.account.moment(fault.latest_ns)
            yield f"{name} was being injected until {moment}, and may have acted before"
    offsets = _offsets(operations, scene)
    if offsets:
        yield f"clocks off by {offsets}"


def _last_fault(operations: Sequence[Operation], scene: Scene) -> str:
    """Return a remark that no fault was active during the operations, and which was the last."""
    first_ns, _ = window_ns(operations)
    ended = [
        (fault.healed_ns, fault) for fault in scene.faults if fault.took_hold and fault.healed_ns
    ]
    before = [(end_ns, fault) for end_ns, fault in ended if end_ns < first_ns]
    if not before:
        return "no fault was active"
    end_ns, last = max(before, key=lambda item: item[0])
    where = f" on {scene.glyphs.text(' '.join(last.nodes), 40)}" if last.nodes else ""
    what = scene.glyphs.text(last.id, 24) + where
    return f"no fault was active; {what} was healed {duration_text(first_ns - end_ns)} before"


def _offsets(operations: Sequence[Operation], scene: Scene) -> str:
    """Return the significant clock offsets of the operations' nodes, as last measured."""
    _, last_ns = window_ns(operations)
    nodes = {operation.node for operation in operations if operation.node}
    offsets_ns: dict[str, int] = {}
    for _, sample in scene.evidence.clocks or ():
        if sample.node in nodes and sample.time_ns <= last_ns:
            is_significant = abs(sample.offset_ns) - sample.uncertainty_ns >= OFFSET_SHOWN_NS
            offsets_ns[sample.node] = sample.offset_ns if is_significant else 0
    return ", ".join(
        f"{'+' if offset > 0 else ''}{duration_text(offset)} on {scene.glyphs.text(node, 16)}"
        for node, offset in sorted(offsets_ns.items())
        if offset
    )
