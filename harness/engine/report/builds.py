"""The table of builds: which one each node was asked to run, when, and what it then ran."""

from dataclasses import dataclass

from splitbrain.core.builds import BuildEvidence
from splitbrain.core.moves import read_failed_move, read_moves
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs

HEADINGS = ("node", "at", "from", "to", "seen on the node")
CAPTION = "what each node was asked to run, and what it ran"
_CELL_LIMIT = 120


@dataclass(frozen=True, slots=True)
class BuildChange:
    """One attempt to move a node to another build."""

    node: str
    fault: str
    old: str
    new: str
    begun_ns: int
    ready_ns: int | None
    """None if the new daemons did not start."""
    evidence: BuildEvidence | None = None

    @property
    def outcome(self) -> str:
        """One of "changed", "unchanged", "stale", "failed" and "unchecked"."""
        if self.ready_ns is None:
            return "failed"
        if self.evidence is None:
            return "unchecked"
        if self.evidence.stale is not None:
            return "stale"
        return "changed" if self.evidence.changed else "unchanged"

    @property
    def seen(self) -> str:
        """The file or argument that shows the outcome, or else the outcome."""
        if self.evidence is None:
            return self.outcome
        if self.evidence.stale is not None:
            return f"still {self.evidence.stale}"
        return ", ".join(dict.fromkeys(self.evidence.changed.values())) or self.outcome


def list_build_changes(account: Account) -> list[BuildChange]:
    """Return the changes of a run in order of time."""
    changes = []
    for fault in account.faults:
        changes += [
            BuildChange(move.node, fault.id, move.old, move.new, *move.between_ns, move.evidence)
            for move in read_moves(fault) or ()
        ]
        if failed := read_failed_move(fault):
            changes.append(
                BuildChange(failed.node, fault.id, failed.old, failed.new, fault.earliest_ns, None)
            )
    return changes


def list_build_rows(account: Account, glyphs: Glyphs) -> list[list[str]]:
    """Return the cells below `HEADINGS`."""
    rows = []
    for change in list_build_changes(account):
        moment = account.moment(change.ready_ns or change.begun_ns)
        cells = (account.label(change.node), moment, change.old, change.new, change.seen)
        rows.append([glyphs.text(cell, _CELL_LIMIT) for cell in cells])
    return rows


def summarize_builds(account: Account, glyphs: Glyphs) -> list[str]:
    """Return a line for the nodes that went through the same builds, such as "n1 n2: v1, v2"."""
    builds_by_node: dict[str, list[str]] = {}
    for change in list_build_changes(account):
        remark = "" if change.outcome == "changed" else f" ({change.outcome})"
        builds_by_node.setdefault(change.node, [change.old]).append(change.new + remark)

    nodes_by_builds: dict[str, list[str]] = {}
    for node in sorted(builds_by_node, key=lambda node: (len(node), node)):
        nodes_by_builds.setdefault(", then ".join(builds_by_node[node]), []).append(node)
    return [glyphs.text(f"{' '.join(nodes)}: {path}") for path, nodes in nodes_by_builds.items()]
