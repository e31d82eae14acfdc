"""What the controller itself writes into the journal of a run: phases, notes and clock samples."""

import logging
from collections.abc import Callable
from dataclasses import dataclass

from splitbrain.analysis.controller_pause import pause_note
from splitbrain.core.cluster import Cluster
from splitbrain.core.errors import HarnessError, StoreError
from splitbrain.core.journal import ClockSample, FaultEvent, FaultState, Header, Note, Phase
from splitbrain.core.rules import AppliedRule
from splitbrain.core.value import Value
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.timing import Timing
from splitbrain.engine.store.journal_file import Journal

logger = logging.getLogger(__name__)


@dataclass(slots=True)
class RunJournal:
    """Writes records without ever raising: a full store stops the load, but not the healing."""

    journal: Journal
    timing: Timing
    control: Control
    failure: StoreError | None = None
    """The error of the first write that failed; None if all records were written."""
    _next_sample_s: float = 0.0

    def append(self, record: Header | Phase | Note | ClockSample | FaultEvent) -> None:
        try:
            with self.journal.lock:
                self.journal.append(record)
        except StoreError as error:
            self.failure = self.failure or error
            self.control.stop("the store cannot be written")

    def note(self, level: str, text: str, node: str | None = None) -> None:
        self.append(Note(text=text, time_ns=self.timing.now_ns(), level=level, node=node))

    def note_rule(self, record: AppliedRule) -> None:
        """Record that a rule of `core/rules.py` applies to this run."""
        logger.warning("%s", record.text)
        self.append(record.to_note(self.timing.now_ns()))

    def note_controller_pause(self, from_ns: int, until_ns: int) -> None:
        note = pause_note(from_ns, until_ns)
        logger.warning("%s", note.text)
        self.append(note)

    def note_expired_lease(self, node: str, undone: Value) -> None:
        """Record that a node lost contact with the controller, and undid its faults itself."""
        self.note("warning", "the lease expired and the node healed itself", node)
        self.append(
            FaultEvent(
                fault=f"lease-{node}",
                kind="lease",
                state=FaultState.EXPIRED,
                time_ns=self.timing.now_ns(),
                proof=undone,
            )
        )

    def sample_clocks(self, cluster: Cluster, is_loading: Callable[[], bool]) -> None:
        """Record the offset of each node's clock, if that is due."""
        now_s = self.timing.now_ns() / 1e9
        if cluster.clocks is None or now_s < self._next_sample_s:
            return

        nodes = cluster.topology.nodes
        self._next_sample_s = now_s + self.timing.choose_clock_interval_s(len(nodes))
        for node in nodes:
            # Stop as soon as the load has ended. Healing cannot begin until this method returns,
            # and sampling many busy nodes can take a minute.
            if not is_loading():
                return
            try:
                offset_ns, uncertainty_ns = cluster.clocks.sample(node)
            except HarnessError as error:
                logger.info("clock of %s not sampled: %s", node, error)
                continue
            self.append(
                ClockSample(
                    node=node,
                    offset_ns=offset_ns,
                    uncertainty_ns=uncertainty_ns,
                    time_ns=self.timing.now_ns(),
                )
            )
