"""The evidence of a run that is still going on, without reading its whole journal each time."""

from contextlib import nullcontext
from functools import partial

from splitbrain.core.evidence import Evidence, GrowingEvidence
from splitbrain.core.journal import RecordStream
from splitbrain.engine.store.journal_file import mapped_journal
from splitbrain.engine.store.long_history import history_of
from splitbrain.engine.store.run_directory import MemoryRun, RunDirectory


class EvidenceSoFar:
    """Follows the journal of a run."""

    def __init__(self, run: RunDirectory | MemoryRun) -> None:
        join = None if isinstance(run, MemoryRun) else partial(history_of, folder=run.path)
        self._run = run
        self._evidence = GrowingEvidence(join)
        self._offset = 0

    def read(self) -> Evidence:
        """Return the evidence. Call it only between phases, when no operation is open."""
        run = self._run
        with (
            nullcontext((run.journal_bytes(), 0))
            if isinstance(run, MemoryRun)
            else mapped_journal(run.journal_path)
        ) as (data, _):
            records = RecordStream(data, from_offset=self._offset, is_growing=True)
            evidence = self._evidence.add_records(records)
        self._offset = records.end_offset
        return evidence

    def forget(self) -> None:
        """Leave what has been read out of later evidence, except the phases."""
        self._evidence.forget()
