"""What the journal says about the moves of nodes from one build to another.

An upgrade that took hold lists its moves in its proof. One that failed has no proof, so the reason
for which it was missed names the builds.
"""

import re
from collections.abc import Sequence
from typing import NamedTuple

import msgspec

from splitbrain.core.builds import BuildEvidence
from splitbrain.core.effects import Effect
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.rules import Rule, recorded_rules
from splitbrain.core.value import convert_if_valid

_FAILED_MOVE = re.compile(r"(\S+) cannot start with (.+?) after running (.+?): (.*)", re.DOTALL)


class RecordedMove(msgspec.Struct, frozen=True):
    """A node's change of build, with the names of both builds."""

    node: str
    old: str = msgspec.field(name="from")
    new: str = msgspec.field(name="to")
    between_ns: tuple[int, int]
    """From before the old daemons were stopped until the new ones were ready."""
    evidence: BuildEvidence | None = None
    """None in the runs of releases that did not look at the node."""


class FailedMove(NamedTuple):
    """A node whose daemons did not start with another build."""

    node: str
    new: str
    old: str
    error: str

    @property
    def summary(self) -> str:
        return f"{self.node} cannot start with {self.new} after running {self.old}"

    def __str__(self) -> str:
        return f"{self.summary}: {self.error}"


def read_moves(fault: FaultLife) -> Sequence[RecordedMove] | None:
    """Return the moves of an upgrade; None if it has recorded none, as when it failed."""
    moves = fault.proof.get("moves") if isinstance(fault.proof, dict) else None
    return convert_if_valid(moves, list[RecordedMove])


def read_doubts(fault: FaultLife) -> Sequence[str]:
    """Return the warnings about those moves of an upgrade that the system advises against."""
    match fault.resolved:
        case {"detail": {"doubts": [*doubts]}} if Effect.UPGRADES in fault.effects:
            return [str(doubt) for doubt in doubts]
        case _:
            return ()


def read_failed_move(fault: FaultLife) -> FailedMove | None:
    """Return the move at which an upgrade or a rollback failed, if that is why it was missed."""
    match = _FAILED_MOVE.fullmatch(fault.reason or "")
    return FailedMove(*match.groups()) if match and Effect.UPGRADES in fault.effects else None


def describe_failed_move(fault: FaultLife, evidence: Evidence) -> str | None:
    """Return a sentence such as "the rollback of n1 failed"; None unless a move has failed.

    If the daemon stayed down, its anomaly has the builds and the error, which are not repeated.
    """
    move = read_failed_move(fault)
    if move is None:
        return None
    name = "rollback" if fault.is_rollback else "upgrade"
    if any(record.node == move.node for record in recorded_rules(evidence.notes, Rule.DOWN_DAEMON)):
        return f"the {name} of {move.node} to {move.new} failed"
    return f"the {name} failed: {move}"
