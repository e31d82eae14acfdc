"""Which build each node ran at a time, by the proofs of a run's upgrades."""

from collections.abc import Mapping, Sequence

from splitbrain.core.effects import Effect
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.moves import read_moves


class Versions:
    """The builds of a run's nodes. faults: in order. roles: by node, if there are several."""

    def __init__(self, faults: Sequence[FaultLife], roles: Mapping[str, str]) -> None:
        self._upgrades = [fault for fault in faults if Effect.UPGRADES in fault.effects]
        self._roles = roles
        self._first_by_role: dict[str | None, str] = {}
        for fault in self._upgrades:
            for move in read_moves(fault) or ():
                self._first_by_role.setdefault(roles.get(move.node), move.old)

    def find(self, node: str, from_ns: int, until_ns: int) -> str | None:
        """Return the build that a node ran throughout a period.

        Return None if that is not certain, or if no node of its role was ever upgraded.
        """
        version = self._first_by_role.get(self._roles.get(node))
        for fault in self._upgrades:
            if node not in fault.hit(Effect.UPGRADES) or fault.earliest_ns > until_ns:
                continue

            moves = read_moves(fault)
            if moves is None:
                version = None
            for move in moves or ():
                begun_ns, ready_ns = move.between_ns
                if move.node == node and begun_ns <= until_ns:
                    version = move.new if ready_ns <= from_ns else None
        return version


def describe_move(fault: FaultLife, node: str) -> str | None:
    """Return a text such as "was upgraded from 1.0 to 2.0"; None if the builds are not known."""
    moves = read_moves(fault)
    if moves is None or Effect.UPGRADES not in fault.effects:
        return None

    verb = "rolled back" if fault.is_rollback else "upgraded"
    for move in moves:
        if move.node == node:
            return f"was {verb} from {move.old} to {move.new}"
    if fault.params.get("finalize") is True:
        return "was told to finalize the upgrade"
    return "was restarted with the same build"
