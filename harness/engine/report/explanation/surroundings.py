"""Collects the faults and exits from which the story of one anomaly is chosen."""

from collections.abc import Sequence
from math import inf

from splitbrain.analysis.suspects import is_loss, nodes_of
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.explanation.event import Event
from splitbrain.engine.report.explanation.operation_words import is_change


class Surroundings:
    """What is known of the time around one anomaly.

    proof: the steps that are the anomaly's own operations and records, in order.
    from_ns, until_ns: the period that covers the proof and the beginnings of the suspects.
    faults, exits: all that began by the end of that period.
    """

    def __init__(self, account: Account, anomaly: Anomaly, proof: Sequence[Event]) -> None:
        self.account = account
        self.anomaly = anomaly
        self.proof = proof
        # Narrowing keeps the part of the proof that points to the cause. For a lost element, that
        # is its last sighting and the first read without it.
        narrowed = account.narrowed(anomaly)
        self.involved_nodes = nodes_of(narrowed) | {step.node for step in proof if step.node}
        # The faults and the pauses of threads that may have caused it, the likeliest first.
        self.suspects = account.suspects(anomaly)
        self.pauses = account.suspect_pauses(anomaly)

        # A fault's `earliest_ns` is the first moment at which nodes can have felt it.
        starts_ns = [step.earliest_ns for step in proof]
        starts_ns += [fault.earliest_ns for fault in self.suspects]
        self.from_ns = min(starts_ns, default=None)
        self.until_ns = self._find_end_ns()

        # `account.held` has the faults that took hold; `account.faults` also has the missed ones.
        self.faults = [fault for fault in account.held if fault.earliest_ns <= self.until_ns]
        self.exits = [event for event in account.exits if event.earliest_ns <= self.until_ns]

    def _find_end_ns(self) -> float:
        """Return when the anomaly was complete, or infinity if that is not known."""
        if not self.proof:
            return inf

        last = self.proof[-1].operation
        if is_loss(self.anomaly) and last is not None and is_change(last, self.account.meanings):
            return inf  # the proof ends with a write, which may have been lost at any later time

        ends_ns = [step.latest_ns for step in self.proof]
        ends_ns += [fault.earliest_ns for fault in self.suspects]
        return max(ends_ns)
