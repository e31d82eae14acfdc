"""Finds the outages of keys during an absence, and says why one may prove nothing.

An absence is a time in which some nodes are away. The other nodes, called the rest, must serve. In
a sharded system, most keys may work again while those of one shard keep failing.

A *streak* consists of the operations that fail on one key until the system first answers for that
key. It is *suspect* if it is unlikely to be due to chance. A *series* consists of suspect streaks
on several keys in quick succession. If the workload keeps moving on to new keys, a dead shard shows
as such a series, and not as one long streak.

The recovery bound of a key begins with its own first failure, because a system may elect a shard's
leader only when somebody asks for it. So a series of keys that the load has tried only briefly is
no proof, however long it goes on.

For example, with a bound of 10 s, a key that fails from 5 s to 20 s can prove that its shard did
not fail over. Five keys that fail for 3 s each, one after another, only make the verdict unknown.

Two sorts of failure have nothing to do with the absence, and do not count. One is on a key that
still fails afterwards, which `outages.py` judges. The other is a refused read of a key that may not
exist, since that may be how the client says "no such key".

Every mask has one element for each operation of the history. `Service.shows_outage` marks the
failures that no healthy system gives for long, and a *kind* is an operation's name, such as `read`.
"""

from collections.abc import Collection, Iterator, Sequence
from functools import cached_property

import numpy as np

from splitbrain.analysis.recovery.absences import Absence
from splitbrain.analysis.recovery.key_failover import (
    LEAST_STREAK,
    Attempt,
    KeyFailover,
    Streak,
    split_into_series,
)
from splitbrain.analysis.recovery.kinds import MIN_ATTEMPTS, PROOF_CHANCE
from splitbrain.analysis.recovery.model import NEVER, Outage, Service
from splitbrain.checkers.every_run.failover_outages import to_period
from splitbrain.checkers.every_run.unrelated_failures import UnrelatedFailures
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import INFO_CODE
from splitbrain.core.rules import Rule


class KeyJudge:
    """Judges the keys of one run.

    For each absence, `track_streaks` collects the streaks, `find_outages` turns the long ones into
    outages, and `find_doubt` decides whether such an outage is proof.
    """

    def __init__(self, service: Service) -> None:
        self._service = service

    def track_streaks(self, rows: Integers, nodes: Collection[str]) -> KeyFailover:
        """Replay operations into a `KeyFailover`, which tracks the streak of each key.

        nodes: the nodes that had to serve.
        """
        service = self._service
        tracker = KeyFailover(service.meanings, nodes)
        rows = rows[service.ended_without_client_bug[rows]]
        if not self._may_have_streak(rows, nodes):
            return tracker

        for row in rows[np.argsort(service.ended_ns[rows], kind="stable")].tolist():
            attempt = Attempt(
                kind=next(kind for kind, mask in service.kind_masks.items() if mask[row]),
                keys=service.list_keys(row),
                node=next(node for node, mask in service.node_masks.items() if mask[row]),
                started_ns=int(service.started_ns[row]),
                ended_ns=int(service.ended_ns[row]),
                row=row,
            )
            if self._is_failure[row]:
                tracker.add_failure(attempt)
            else:
                tracker.add_answer(attempt, is_success=bool(service.is_ok[row]))
        return tracker

    def _may_have_streak(self, rows: Integers, nodes: Collection[str]) -> bool:
        """Return whether enough operations failed after the first success for a suspect streak.

        This quick test lets `track_streaks` skip the replay of single operations, which is slow.
        """
        service = self._service
        successes = rows[service.is_ok[rows]]
        later = rows[service.started_ns[rows] >= service.ended_ns[successes].min(initial=NEVER)]
        is_failure = service.shows_outage & service.select_clients(nodes)
        return int(is_failure[later].sum()) >= LEAST_STREAK

    @cached_property
    def _is_failure(self) -> Booleans:
        """The failures that show an outage, and cannot mean "no such key"."""
        may_be_missing = UnrelatedFailures(self._service).may_mean_no_such_key
        is_failure: Booleans = self._service.shows_outage & ~may_be_missing
        return is_failure

    def find_outages(
        self, absence: Absence, tracker: KeyFailover, least_ns: float
    ) -> Iterator[Outage]:
        """Yield the outages of single keys that lasted `least_ns`, then those of series of keys."""
        # A streak is *open* if no answer has ended it, perhaps since its key is no longer used.
        single_streaks = [
            [streak] for streak in (*tracker.find_open_suspects(), *tracker.find_ended_suspects())
        ]
        all_series = split_into_series(tracker.find_open_suspects(), self._service.bound_ns)
        # A series needs as many streaks as it takes attempts to show that something fails.
        long_series = [[*series] for series in all_series if len(series) >= MIN_ATTEMPTS]
        ongoing_series = tracker.find_current_series(
            tracker.last_success_ns, self._service.bound_ns
        )

        for group in single_streaks + long_series:
            if max(streak.until_ns for streak in group) < group[0].from_ns + least_ns:
                continue
            streaks = [streak for streak in group if not self._outlives_absence(streak, absence)]
            if not streaks:
                continue

            outage = self._build_outage(absence, tracker, streaks)
            # An outage within the recovery bound counts only if its series still goes on. Otherwise
            # the key has recovered, or the workload has stopped using it and its shard has probably
            # failed over since.
            if outage.outlasts_bound or streaks[0] in ongoing_series:
                yield outage

    def _outlives_absence(self, streak: Streak, absence: Absence) -> bool:
        """Return whether a key was tried after the last healing, and has never worked again."""
        service = self._service
        key = service.key_codes[streak.failures[0].row]
        later = (service.key_codes == key) & (service.started_ns >= absence.until_ns)
        later &= np.logical_or.reduce([service.kind_masks[kind] for kind in streak.kinds])
        was_tried = bool((service.started_ns[later] >= service.healed_ns).any())
        return streak.served_again_ns is None and was_tried and not service.is_ok[later].any()

    def _build_outage(
        self, absence: Absence, tracker: KeyFailover, streaks: Sequence[Streak]
    ) -> Outage:
        rows = np.unique([failure.row for streak in streaks for failure in streak.failures])
        kinds = {kind for streak in streaks for kind in streak.kinds}
        return self._service.build_outage(
            kinds.pop() if len(kinds) == 1 else None,
            None,
            rows,
            to_period(absence),
            from_ns=int(self._service.started_ns[rows[0]]),
            served_again_ns=streaks[0].served_again_ns,
            chance=min(map(tracker.estimate_chance, streaks)),
            keys=tuple(streak.key for streak in streaks),
        )

    def find_doubt(self, absence: Absence, outage: Outage) -> tuple[Rule, str] | None:
        """Return a rule and a reason to doubt an outage that has outlasted the recovery bound.

        Return None if the outage proves that the keys did not fail over. The rule `UNPROVED_OUTAGE`
        makes the verdict unknown, while `OUTAGE_AT_END` only adds a warning.
        """
        is_series = len(outage.keys or ()) > 1
        if self._fails_without_faults:
            rule = Rule.OUTAGE_AT_END if is_series else Rule.UNPROVED_OUTAGE
            return rule, "some keys had failed like that before the first fault"
        if is_series:
            return Rule.UNPROVED_OUTAGE, (
                "a shard may not have failed over, but no key was tried for the whole recovery "
                "bound: use a workload that keeps its keys for longer"
            )
        if outage.chance > PROOF_CHANCE:
            return Rule.UNPROVED_OUTAGE, "too few were tried to be sure: raise --rate"

        # An interrupted write may have left its keys locked. So the outage must outlast the bound
        # even without the operations that use those keys.
        locked = self._find_interrupted_keys(absence)
        avoids_locks = [
            locked.isdisjoint(self._service.name_all_keys(row)) for row in outage.rows.tolist()
        ]
        if not self._service.outlasts_bound(outage.rows[avoids_locks], outage.from_ns):
            return Rule.UNPROVED_OUTAGE, (
                "a write that the fault interrupted may still hold a lock: raise recovery_bound_s "
                "above the time after which locks expire"
            )
        return None

    @cached_property
    def _fails_without_faults(self) -> bool:
        """Whether a series of suspect streaks was already going on when the first fault began.

        That happens, for example, in a system that needs some time before it serves a new key.
        """
        service = self._service
        first_period = service.quiet_periods[0]
        rows = np.flatnonzero(
            (service.started_ns >= first_period.from_ns)
            & (service.ended_ns <= first_period.until_ns)
        )
        tracker = self.track_streaks(rows, service.node_masks.keys())
        return bool(tracker.find_current_series(first_period.until_ns, service.bound_ns))

    def _find_interrupted_keys(self, absence: Absence) -> set[str]:
        """Return the keys of the writes that were under way when the nodes went away."""
        service = self._service
        begun_ns = min(life.begun_ns or 0 for life in service.faults if life.id in absence.faults)
        interrupted = (service.started_ns < absence.from_ns) & (service.ended_ns >= begun_ns)
        interrupted &= service.history.outcome == INFO_CODE
        interrupted &= ~service.is_read
        return {
            key
            for row in np.flatnonzero(interrupted).tolist()
            for key in self._service.name_all_keys(row)
        }
