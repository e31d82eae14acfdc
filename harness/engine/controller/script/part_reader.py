"""Reads the evidence of one test on a shared cluster, at a cost that earlier tests do not raise.

A test's *part* of the run begins where that of the previous test ends. Its evidence looks like that
of a run whose load has begun then: it has only the new operations, faults and log lines.

But a test may read what an earlier one wrote. So the *context* of each key is kept: its operations
since it was last overwritten. A checker may need still older ones, and then sees an anomaly that
is none. So `verdicts/parts.py` confirms each on the whole evidence.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace

from msgspec import structs

from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.history import History, join_history_parts
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import WRITE, Operation, Outcome
from splitbrain.core.script import read_history_resets
from splitbrain.core.value import Value, canonical
from splitbrain.engine.store.evidence_so_far import EvidenceSoFar

CONTEXT_LIMIT = 500
"""The operations of a key that are kept. A key with more, such as a queue, needs the whole run."""
READS_KEPT = 5
"""The reads that a context keeps, the latest ones. Leaving out a read causes no anomaly."""


@dataclass
class PartReader:
    """Follows the journal and the logs of a run. Call it only when no operation is open."""

    journal: EvidenceSoFar
    read_new_logs: Callable[[], Sequence[Log]]
    """Returns what each log has gained since the last call."""
    meanings: Meanings
    begin_ns: int | None = None
    """When the part began; None for the first, which includes the fixture's set-up."""
    _evidence: Evidence | None = None
    """That of the part, as it was last read."""
    _logs: dict[tuple[str, str], Log] = field(default_factory=dict)
    _earlier_faults: set[str] = field(default_factory=set)
    _contexts: dict[str, list[Operation] | None] = field(default_factory=dict)
    """By the canonical text of a key; None if it has too many operations."""

    def read(self, facts: Mapping[str, Value]) -> Evidence:
        """Return the evidence of the part so far."""
        for log in self.read_new_logs():
            earlier = self._logs.get((log.node, log.daemon))
            text = log.text if earlier is None else earlier.text + log.text
            self._logs[log.node, log.daemon] = replace(log, text=text, original=None)

        self._evidence = replace(self.read_journal(facts), logs=tuple(self._logs.values()))
        return self._evidence

    def read_journal(self, facts: Mapping[str, Value]) -> Evidence:
        """Return the same without the logs."""
        evidence = self.journal.read()
        phases = [
            (index, structs.replace(phase, time_ns=self.begin_ns))
            if phase.name == "main" and self.begin_ns is not None
            else (index, phase)
            for index, phase in evidence.phases
        ]
        return replace(
            evidence,
            phases=tuple(phases),
            fixed_origin_ns=evidence.origin_ns,
            faults=tuple(it for it in evidence.faults if it[1].fault not in self._earlier_faults),
            facts=facts,
        )

    def add_context(self, history: History) -> History | None:
        """Return a part's history with the context of its keys; None if that is not kept."""
        by_index: dict[int, Operation] = {}
        for key in {key for operation in history for key in self._list_keys(operation)}:
            context = self._contexts.get(key, [])
            if context is None:
                return None
            by_index |= {operation.invoke_index: operation for operation in context}
        if not by_index:
            return history
        return join_history_parts([History.of(by_index.values()), history])

    def begin_next(self, now_ns: int) -> Evidence | None:
        """End the part at its last reading, and return that. Without one, the part goes on."""
        evidence, self._evidence = self._evidence, None
        if evidence is None:
            return None

        reset_ns = max(read_history_resets(evidence.facts), default=None)
        if reset_ns is not None:
            self._contexts.clear()
        by_key: dict[str, list[Operation]] = {}
        for operation in evidence.history:
            if reset_ns is None or operation.start_ns > reset_ns:
                for key in self._list_keys(operation):
                    by_key.setdefault(key, []).append(operation)
        for key, operations in by_key.items():
            if (context := self._contexts.get(key, [])) is not None:
                self._contexts[key] = self._trim([*context, *operations])

        self.begin_ns = now_ns
        self._earlier_faults |= {event.fault for _, event in evidence.faults}
        # Empty lines keep the numbers of later ones right.
        self._logs = {
            name: replace(log, text="\n" * log.text.count("\n"), whole=None)
            for name, log in self._logs.items()
        }
        self.journal.forget()
        return evidence

    def _list_keys(self, operation: Operation) -> list[str]:
        keys = self.meanings.keys(operation.f, operation.key, operation.argument)
        return [canonical(key) for key in keys or [None]]

    def _trim(self, operations: Sequence[Operation]) -> list[Operation] | None:
        """Return the operations of a key that later ones may depend on; None if too many."""
        start = self._find_last_overwrite(operations)
        reads, changes = [], []
        for position, operation in enumerate(operations):
            if self.meanings[self.meanings.kind(operation.f, operation.argument)].only_reads:
                if position >= start and operation.took_effect:
                    reads.append(operation)
            elif operation.outcome is Outcome.INFO or (position >= start and operation.took_effect):
                changes.append(operation)
        kept = sorted([*changes, *reads[-READS_KEPT:]], key=lambda it: it.invoke_index)
        return kept if len(kept) <= CONTEXT_LIMIT else None

    def _find_last_overwrite(self, operations: Sequence[Operation]) -> int:
        """Return the position of the last write that began after all earlier operations ended."""
        found = 0
        last_end = -1
        for position, operation in enumerate(operations):
            is_write = self.meanings[operation.f] is WRITE and operation.took_effect
            if is_write and operation.invoke_index > last_end:
                found = position
            if operation.outcome is Outcome.OK and operation.complete_index is not None:
                last_end = max(last_end, operation.complete_index)
        return found
