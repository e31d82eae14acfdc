"""Performs the rounds of final reads, and knows which keys are to be read again.

The *final reads* come after healing, and show checkers which data has survived. A run may go:

    read(ALL_KEYS)       The first round. All reads succeed, except that of key 7.
    read([7])            `choose_failed_keys` has found key 7 on the checklist. Now it is read.
    note_writes([3])     A write of key 3 was retried, to show that writing works again.
    read([3])            `take_written_keys` has named key 3, whose earlier read is out of date.

An item of the checklist has an `outage`, whose `rows` are the failed operations in the history. The
item is *pending* while further attempts can still decide it.
"""

import math
from collections.abc import Callable, Iterable, Sequence

import numpy as np

from splitbrain.analysis.recovery.checklist import Checklist, Item
from splitbrain.analysis.recovery.keys import list_outage_keys
from splitbrain.analysis.recovery.model import Service
from splitbrain.core.generator import Generator
from splitbrain.core.load_meter import NS
from splitbrain.core.plugin import implemented
from splitbrain.core.value import Value, canonical
from splitbrain.core.workload import Load
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.timing import Workers

ALL_KEYS: Sequence[Value] = ()
"""In place of a list of keys, this stands for every key that the run has used."""


class Reader:
    """Performs final reads, using the generator that the workload's `final` returns.

    A *round* is one call of `read`. *Retries* are the operations that test recovery after the first
    round; the keys that they write must be read again.

    run: lets the workers perform all operations of a generator.
    """

    def __init__(
        self, experiment: Experiment, load: Load, workers: Workers, run: Callable[[Generator], None]
    ) -> None:
        self._experiment = experiment
        self._load = load
        self._workers = workers
        self._run = run
        self._can_read_single_keys = True
        self._written: dict[str, Value] = {}
        """The keys that retries have written and that were not read since, by their canonical
        text."""
        self.has_read = False
        """Whether a round was performed. It stays false if the workload has no final reads."""
        self.has_lost_key = False
        """Whether all nodes said in the last round that a key does not exist."""
        self.last_repeat_s = -math.inf
        """When the caller last began to repeat reads; minus infinity if it never did."""

    @property
    def has_repeated(self) -> bool:
        return self.last_repeat_s > -math.inf

    @property
    def has_unread_writes(self) -> bool:
        return bool(self._written)

    def read(self, keys: Sequence[Value]) -> None:
        """Read some keys. `ALL_KEYS`, or a None among them, means every key that was used."""
        workload = self._experiment.workload
        if not keys or None in keys:
            # Transactions have their keys in their arguments. Those keys are included only if the
            # workload can read them: its operations have keys, or it has a `final` of its own.
            takes_keys = workload.vocabulary.keyed or implemented(workload.final) is not None
            keys = self._workers.list_used_keys(in_arguments=takes_keys)

        reads = workload.final(self._load, keys)
        if reads is not None:
            self._run(reads)
            self.has_read = True
            self.has_lost_key = self._workers.has_lost_key

    def note_writes(self, keys: Iterable[Value]) -> None:
        self._written |= {canonical(key): key for key in keys}

    def take_written_keys(self) -> Sequence[Value]:
        """Return the keys that were written since the last call."""
        keys = list(self._written.values())
        self._written.clear()
        return keys

    def choose_failed_keys(self, checklist: Checklist) -> Sequence[Value]:
        """Return the keys to ask for, in order to repeat the reads that have failed.

        Once it turns out that asking for single keys does not repeat those reads, this returns
        `ALL_KEYS` for the rest of the run.
        """
        outages = [item.outage for item in list_failed_reads(checklist) if item.is_pending]
        for outage in outages:
            # A workload may read other keys than it is given. If the last failed read of this key
            # is older than the last round, that round did not read the key although we asked.
            last_failure_ns = checklist.service.started_ns[outage.rows[-1]]
            was_skipped = last_failure_ns < self.last_repeat_s * NS
            if was_skipped or not outage.keys:
                self._can_read_single_keys = False
        return list_outage_keys(outages) if self._can_read_single_keys else ALL_KEYS

    def read_control(self, service: Service, failed_keys: Sequence[Value]) -> None:
        """Read a key that has worked. If that fails too, the failed keys are not the cause.

        It must come after them, since a rate limit lets the first request of a round through.
        """
        last_read = np.flatnonzero(service.is_final & service.is_ok)[-1:].tolist()
        keys = [key for row in last_read for key in service.list_keys(row)[:1]]
        if failed_keys and keys and keys[0] not in failed_keys and not self.has_lost_key:
            self.read(keys)


def list_failed_reads(checklist: Checklist) -> list[Item]:
    """Return the items for the keys that the final reads could not read."""
    return [item for item in checklist.items if checklist.service.is_final_read_outage(item.outage)]
