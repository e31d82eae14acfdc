"""The account of a run: which faults took hold, when and on whom, and who led.

The terminal, pytest, the page, the files for CI, findings and the folder for maintainers all say
what happened in a run. If each worked that out for itself, they would disagree. So they all take it
from an `Account`, which is built from the journal, and to which traces and logs add elections.

A fault has one time in all of them, `FaultLife.at_ns`, and `Account.moment` writes it.
`what_happened.py` selects the part of an account that concerns one anomaly.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

from splitbrain.analysis.node_time import LogLine, NodeTime, log_lines
from splitbrain.analysis.suspect_pauses import suspect_pauses
from splitbrain.analysis.suspects import is_loss, likeliest
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife, by_beginning, fault_lives
from splitbrain.core.operation import Operation
from splitbrain.core.places import Pause, pauses_in
from splitbrain.core.verdict import Anomaly
from splitbrain.report.durations import moment_text
from splitbrain.report.explanation.fault_effect import fault_name
from splitbrain.report.explanation.leaders import NodeRecords, Term, terms
from splitbrain.report.page.excerpt import is_long
from splitbrain.report.page.fates import writes_of
from splitbrain.report.page.losses import ELEMENTS, Written, disappearance


@dataclass(frozen=True, slots=True)
class Loss:
    """How a value that was written disappeared."""

    write: Operation
    last_seen: Operation
    """The last operation that returned the value, or the write if none did."""
    first_missed: Operation
    """The first read after that."""


@dataclass(frozen=True)
class Account:
    """What happened in one run. Parts that need the history or the logs are computed on demand."""

    evidence: Evidence
    faults: Sequence[FaultLife]
    """All faults, also those that were missed, in the order in which their injection began."""

    @classmethod
    def of(cls, evidence: Evidence) -> Account:
        """Return the account of a run or of a history file."""
        return cls(evidence, by_beginning(fault_lives(evidence.faults)))

    @cached_property
    def origin_ns(self) -> int:
        """The zero of all times in reports: the beginning of the load."""
        return self.evidence.origin_ns or 0

    def moment(self, time_ns: int) -> str:
        """Return a time of the run's clock as reports show it, such as "3.342 s"."""
        return moment_text(time_ns - self.origin_ns)

    @cached_property
    def held(self) -> Sequence[FaultLife]:
        """The faults that took hold, in order of time."""
        return sorted((fault for fault in self.faults if fault.took_hold), key=lambda f: f.at_ns)

    def fault_text(self, fault: FaultLife) -> str:
        """Return a text such as "a partition of n1 at 3.342 s"."""
        return f"{fault_name(fault)} at {self.moment(fault.at_ns)}"

    @cached_property
    def records(self) -> NodeRecords:
        """The trace records of the nodes, with their times."""
        return NodeRecords(self.evidence, self.faults)

    @cached_property
    def terms(self) -> Sequence[Term]:
        """Who led when, in order of time; empty if the evidence does not show it."""
        return terms(self.evidence, self.records, self.held)

    def leaders_at(self, time_ns: int) -> frozenset[str]:
        """Return the nodes that led at a time, as far as is known."""
        return frozenset(term.node for term in self.terms if term.includes(time_ns))

    @cached_property
    def logs(self) -> Mapping[str, Sequence[LogLine]]:
        """The last lines of each log, by its node, and also its daemon if the node has several."""
        logs, time = self.evidence.logs or (), NodeTime(self.evidence)
        counts = Counter(log.node for log in logs)
        found: dict[str, list[LogLine]] = {}
        for log in logs:
            source = log.node if counts[log.node] == 1 else f"{log.node} {log.daemon}"
            lines = (line for line in log_lines(log, time) if line.text.strip())
            found.setdefault(source, []).extend(lines)
        return found

    def suspects(self, anomaly: Anomaly) -> Sequence[FaultLife]:
        """Return the few faults that most likely led to an anomaly. No experiment supports this."""
        return likeliest(self.narrowed(anomaly), self.faults)

    def suspects_text(self, anomaly: Anomaly) -> str:
        """Return the suspects of an anomaly in words; empty if no fault came before it."""
        return ", ".join(map(self.fault_text, self.suspects(anomaly)))

    def suspect_pauses(self, anomaly: Anomaly) -> Sequence[Pause]:
        """Return the pauses of threads before an anomaly, the likeliest cause first."""
        pauses = pauses_in(self.evidence.facts)
        return suspect_pauses(self.narrowed(anomaly), pauses) if pauses else ()

    def narrowed(self, anomaly: Anomaly) -> Anomaly:
        """Return a lost element with only its last sighting, and the first read without it.

        Its own proof ends with a final read, which would make every later fault a suspect.
        """
        if anomaly.name in ELEMENTS and (loss := self.loss(anomaly)):
            return replace(anomaly, operations=(loss.last_seen, loss.first_missed))
        return anomaly

    def loss(self, anomaly: Anomaly) -> Loss | None:
        """Return how the value of an anomaly disappeared; None if it is no loss, or not known."""
        if not is_loss(anomaly) or (written := self._written) is None:
            return None
        rows = disappearance(written, anomaly)
        return None if rows is None else Loss(*(written.history[row] for row in rows))

    @cached_property
    def _written(self) -> Written | None:
        history = self.evidence.history
        return writes_of(history) if self.held and history and not is_long(history) else None
