"""Recognizes failures on a key that must not be blamed on an *absence*, a time with nodes away.

There are two sorts:

- A refused read of a key that may not exist. Some clients report "no such key" in that way.
- A failure on a key that keeps failing after all faults are healed. `outages.py` judges that.

The history can show that a key existed. Suppose that write(x) succeeds, and then read(x) is
refused. If the workload never removes keys, x existed. If it does remove keys, x is known to have
existed only if that write was its last change, and a later read(x) succeeded.

An undeclared operation may remove its key, so such knowledge is rare. It is needed to accuse. To
leave a failover unproved, it is enough that nothing *seems* to have removed x since the write: an
undeclared operation does not seem to if, without faults, the reads right after it always succeed.

Every mask has one element for each operation of the history. `Service.shows_outage` marks the
failures that no healthy system gives for long, and a *kind* is an operation's name, such as `read`.
"""

from functools import cached_property

import numpy as np

from splitbrain.analysis.recovery.absences import Absence
from splitbrain.analysis.recovery.model import NEVER, Service, find_by_group
from splitbrain.analysis.recovery.refusals import select_no_such_key
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import FAIL_CODE


class UnrelatedFailures:
    """Marks such failures in one run."""

    def __init__(self, service: Service) -> None:
        self._service = service

    def mark(self, absence: Absence) -> Booleans:
        """Return the operations whose failure would have nothing to do with an absence."""
        service = self._service
        key_exists = self._select_on_kept_keys(absence) | self._is_between_write_and_read
        is_unrelated = service.shows_outage & self.may_mean_no_such_key & ~key_exists

        # If a kind of operation was tried on a key after the last healing, and has never succeeded
        # on it since the absence ended, then the absence is not what makes it fail.
        is_after_healing = service.started_ns >= service.healed_ns
        is_later_success = service.is_ok & (service.started_ns >= absence.until_ns)
        for is_kind in service.kind_masks.values():
            tried_keys = service.key_codes[is_kind & is_after_healing]
            recovered_keys = service.key_codes[is_kind & is_later_success]
            still_failing_keys = np.setdiff1d(tried_keys, recovered_keys)
            is_unrelated |= is_kind & np.isin(service.key_codes, still_failing_keys)
        return is_unrelated

    def _select_on_kept_keys(self, absence: Absence) -> Booleans:
        """Return the operations that follow a write which nothing seems to undo in an absence."""
        service = self._service
        is_removal = self._seems_to_remove & (service.started_ns < absence.until_ns)
        applied_by_ns = np.where(service.is_ok, service.ended_ns, NEVER)
        removed_ns = find_by_group(service.key_codes, np.maximum, applied_by_ns, among=is_removal)
        # A removal that does not name exactly one key may hit any.
        has_other_keys = service.meanings.rows(service.history, lambda f: f.keys != "key")
        hits_any_key = is_removal & (has_other_keys | (service.key_codes < 0))
        removed_ns = removed_ns.clip(min=applied_by_ns[hits_any_key].max(initial=0))

        is_write = service.history.took_effect & ~service.is_read
        is_write &= service.started_ns > removed_ns
        written_ns = find_by_group(service.key_codes, np.minimum, service.ended_ns, among=is_write)
        return service.started_ns >= written_ns

    @cached_property
    def _seems_to_remove(self) -> Booleans:
        """The operations that may have removed their key, by declaration or by later reads."""
        service = self._service
        is_change = service.history.may_take_effect & ~service.is_read
        is_quiet_read = service.is_read & service.is_undisturbed & ~service.has_unknown_outcome
        rows = service.sort_by_key(np.flatnonzero(is_change | is_quiet_read))
        earlier, later = rows[:-1], rows[1:]
        is_read_back = is_quiet_read[later] & service.history.took_effect[earlier]
        is_read_back &= service.key_codes[earlier] == service.key_codes[later]
        is_read_back &= service.ended_ns[earlier] <= service.started_ns[later]

        is_removal = np.zeros_like(is_change)
        for kind, is_kind in service.kind_masks.items():
            function = service.meanings[kind]
            were_found = service.is_ok[later[is_read_back & is_kind[earlier]]]
            keeps_key = not function.is_declared and len(were_found) > 0 and were_found.all()
            if function.removes and not keeps_key:
                is_removal |= is_kind & is_change
        return is_removal

    @cached_property
    def may_mean_no_such_key(self) -> Booleans:
        """The refused reads that may only say that their key does not exist."""
        service = self._service
        # A key that was written before the first fault certainly exists.
        first_fault_ns = service.quiet_periods[0].until_ns
        key_exists = (self._exists_from_ns < NEVER) & (self._exists_from_ns <= first_fault_ns)
        return select_no_such_key(service) & ~key_exists

    @cached_property
    def _exists_from_ns(self) -> Integers:
        """When each operation's key was first written; `NEVER` if operations may remove keys."""
        service = self._service
        if any(service.meanings[kind].removes for kind in service.kind_masks):
            return np.full(len(service.history), NEVER)
        is_write = service.history.took_effect & ~service.is_read
        return find_by_group(service.key_codes, np.minimum, service.ended_ns, among=is_write)

    @cached_property
    def _is_between_write_and_read(self) -> Booleans:
        """The operations between the last write of their key and a successful read of it.

        The key existed in that time, even if the workload has operations that may remove keys.
        """
        service = self._service

        # A write with an unknown outcome may be applied at any time, so nothing is surely after it.
        may_have_written = ~service.is_read & (service.history.outcome != FAIL_CODE)
        applied_by_ns = np.where(service.is_ok, service.ended_ns, NEVER)
        last_write_ns = find_by_group(
            service.key_codes, np.maximum, applied_by_ns, among=may_have_written
        )
        last_read_ns = find_by_group(
            service.key_codes, np.maximum, service.started_ns, among=service.is_read & service.is_ok
        )

        was_written = last_write_ns > 0
        is_after_writes = was_written & (service.started_ns >= last_write_ns)
        is_between: Booleans = is_after_writes & (service.ended_ns <= last_read_ns)
        return is_between
