"""Plays the faults of an ordinary run one episode after another, until enough was tested.

An *episode* is a quiet time, followed by a main fault and the faults that accompany it. It starts
at the *calm*, which is the moment when all faults of the previous episode are over. A *required*
episode is played even after the time limit, so that each kind of fault has its turn.

After the regular episodes, the run may still have a *shortfall*: something that it has tested too
little. Then *spare* episodes follow: one for each kind of fault that never took hold, and up to
`SPARES` of any kind if too few operations succeeded during faults.

After the run, the checkers `stats` and `faults` require that enough operations succeeded and enough
faults took hold. The player estimates these counts during the run, and in doubt plays another
episode.

Methods that return `Waiting` are generators. They yield whenever they have to wait, and check their
condition again when they are resumed.
"""

import math
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass
from typing import Final

from splitbrain.core.episode import Episode, Episodes
from splitbrain.core.fault import Fault, Schedule
from splitbrain.core.generator import Generator
from splitbrain.core.journal import FaultState
from splitbrain.core.nemesis import Nemesis
from splitbrain.engine.controller.faults.pacer import FINISHED_STATES, Pacer, Waiting
from splitbrain.generators.limits import TimeLimit

OVERTIME = 12.0
"""By how much the load may exceed its time limit, as a multiple of the failover time."""
RECOVERY = 2.0
"""How long the next episode waits for a successful operation, as a multiple of the failover
time."""
SPARES = 3
"""The most spare episodes that are played because too few operations succeeded."""
_ANY_KIND: Final = None
"""Stands in the place of a kind of fault, for a spare episode that may be of any kind."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Overtime:
    """What a run needs to go on after its time limit."""

    episodes: Callable[[Sequence[Nemesis], float], Episodes]
    """Returns the episodes for the nemeses that are available, and the cluster's pace."""
    replaces_schedule: bool
    """The episodes are the run's faults. Otherwise only spare ones are added to its schedule."""
    failover_s: float
    """The failover time: how long the system may need to serve again after it loses a node."""
    min_successes: int
    """How many operations must succeed during faults."""
    optional: Collection[str]
    """The kinds that need not take hold."""


class _SuccessesInFaults:
    """Counts the operations that succeed while at least one fault is active.

    Only a running total of all successes is available. So that total is noted when a period with
    faults begins, and subtracted later.
    """

    def __init__(self, count_all: Callable[[], int], concurrency: int) -> None:
        self._count_all = count_all
        self._concurrency = concurrency
        self._active_faults: set[str] = set()
        self._total_at_period_start = 0
        self._in_past_periods = 0

    def note_start(self, fault_id: str) -> None:
        if not self._active_faults:
            self._total_at_period_start = self._count_all()
        self._active_faults.add(fault_id)

    def note_end(self, fault_id: str) -> None:
        is_last_active_fault = self._active_faults == {fault_id}
        if is_last_active_fault:
            self._in_past_periods = self.count()
        self._active_faults.discard(fault_id)

    def count(self) -> int:
        if not self._active_faults:
            return self._in_past_periods
        # Each client may have had one operation in flight when the period began.
        in_this_period = self._count_all() - self._total_at_period_start - self._concurrency
        return self._in_past_periods + max(0, in_this_period)


class EpisodePlayer:
    """Decides which faults come next, and whether the load may end.

    The pacer resumes `play` again and again, which adds faults to the scheduler. Each change of a
    fault comes back through `note_fault_state`. At its time limit, the load goes on for as long as
    `explain_unfinished` names a shortfall, but at most until `latest_end_s`.
    """

    def __init__(
        self,
        pacer: Pacer,
        overtime: Overtime,
        episodes: Episodes,
        *,
        concurrency: int,
        count_successes: Callable[[], int],
    ) -> None:
        """count_successes: returns how many operations have succeeded so far."""
        self._pacer = pacer
        self._overtime = overtime
        self._episodes = episodes
        self._count_successes = count_successes
        self._failover_s = overtime.failover_s * pacer.pace
        # If the run keeps its own schedule, it has no regular episodes.
        self._later_episodes = iter(episodes if overtime.replaces_schedule else ())
        self._next_episode = next(self._later_episodes, None)

        self._planned_by_kind: Counter[str] = Counter()
        self._took_hold_by_kind: Counter[str] = Counter()
        """The number of faults that took hold, by kind."""
        self._open_faults: set[str] = set()
        """The ids of the faults that are planned, and neither healed nor missed yet."""
        self._required_faults: set[str] = set()
        """The required faults whose healing has not begun."""
        self._spares: Counter[str | None] = Counter()
        """The number of spare episodes so far, by kind or `_ANY_KIND`."""

        successes = count_successes()
        self._successes_before_load = successes
        self._successes_at_calm = successes
        self._successes_in_faults = _SuccessesInFaults(count_successes, concurrency)
        self._calm_since_s = 0.0
        """When the last fault was over."""
        self._shortfall: str | None = None
        """The last result of `_find_shortfall`, which the thread that runs the clients reads."""

    def note_fault_state(self, fault: Fault, state: FaultState) -> None:
        """Update the counts after a fault has changed its state."""
        if state is FaultState.PLANNED:
            self._planned_by_kind[fault.kind] += 1
            self._open_faults.add(fault.id)
        elif state is FaultState.ACTIVE:
            self._successes_in_faults.note_start(fault.id)
            self._took_hold_by_kind[fault.kind] += 1
        elif state is not FaultState.INJECTING:  # the fault is healing, healed or missed
            self._successes_in_faults.note_end(fault.id)
            self._required_faults.discard(fault.id)

        if state in FINISHED_STATES:
            self._open_faults.discard(fault.id)
        # Update this at once, since the scheduler may not resume `play` for a long time.
        self._shortfall = self._find_shortfall()

    def explain_unfinished(self) -> str | None:
        """Return the shortfall; None if there is none, or no operation of the load succeeded."""
        return self._shortfall if self._count_successes() > self._successes_before_load else None

    def latest_end_s(self) -> float:
        return self._pacer.time_limit_s * max(1.0, self._pacer.pace) + OVERTIME * self._failover_s

    def play(self) -> Waiting[None]:
        """Play the regular episodes for as long as they fit, and then the spare ones."""
        yield from self._await_calm()
        while (episode := self._next_episode) is not None:
            while self._fits_time_limit(episode) and not self._is_quiet_time_over(episode):
                yield
            if not self._fits_time_limit(episode):
                break
            self._next_episode = next(self._later_episodes, None)
            yield from self._play_episode(episode)

        while wanted := self._list_wanted_spares():
            yield from self._play_spare(wanted[0])

    def _play_spare(self, kind: str | None) -> Waiting[None]:
        episode = self._episodes.draw_extra_episode(self._spares.total() + 1, kind)
        if episode is None:
            # There is no such episode. Mark the spares of this kind as used up, so that
            # `_list_wanted_spares` no longer returns it.
            self._spares[kind] = SPARES
            self._shortfall = self._find_shortfall()
            yield
            return
        while not self._is_quiet_time_over(episode):
            yield
        self._spares[kind] += 1
        yield from self._play_episode(episode)

    def _play_episode(self, episode: Episode) -> Waiting[None]:
        """Schedule an episode's faults, and wait until they are over."""
        end_s = math.inf if episode.is_required else self._pacer.time_limit_s
        # The main fault starts now. Others are left out if they would start after `end_s`.
        faults = episode.at(self._pacer.now_s(), end_s)
        main_fault = faults[0]
        if episode.is_required:
            self._required_faults.add(main_fault.id)
        self._pacer.scheduler.add(Schedule(faults))

        # If the system declares which faults it tolerates (`quorum.limits`), a long fault is not
        # healed until the other nodes serve, or have failed for long enough to prove that they do
        # not. Short faults are not extended, since they are meant to end during a failover.
        is_long = episode.is_required or (main_fault.duration_s or 0.0) >= self._failover_s
        if is_long and self._pacer.service.quorum.limits:
            entry = self._pacer.scheduler.get_entry(main_fault.id)
            entry.should_prolong = self._pacer.awaits_failover
        yield from self._await_calm()

    def _await_calm(self) -> Waiting[None]:
        """Wait until all faults are over."""
        self._shortfall = self._find_shortfall()
        while self._open_faults:
            yield
            self._shortfall = self._find_shortfall()
        self._calm_since_s = self._pacer.now_s()
        self._successes_at_calm = self._count_successes()

    def _fits_time_limit(self, episode: Episode) -> bool:
        """Return whether an episode is required, or half of it would be within the time limit."""
        start_s = max(self._pacer.now_s(), self._calm_since_s + episode.quiet_s)
        return episode.is_required or start_s + episode.length_s / 2 <= self._pacer.time_limit_s

    def _is_quiet_time_over(self, episode: Episode) -> bool:
        """Return whether the quiet time is over; a system that does not answer gets longer."""
        past_quiet_time_s = self._pacer.now_s() - self._calm_since_s - episode.quiet_s
        has_answered = self._count_successes() > self._successes_at_calm
        extra_s = 0.0 if has_answered else RECOVERY * self._failover_s
        return past_quiet_time_s >= extra_s

    def _has_too_few_successes(self) -> bool:
        # Successes cannot be expected if every fault has blocked an indispensable node, such as an
        # application's only database.
        could_serve = bool(self._took_hold_by_kind) and self._pacer.service.could_serve_under_fault
        return could_serve and self._successes_in_faults.count() < self._overtime.min_successes

    def _find_missed_kinds(self) -> Sequence[str]:
        never_took_hold = self._planned_by_kind.keys() - self._took_hold_by_kind.keys()
        return sorted(never_took_hold.difference(self._overtime.optional))

    def _list_wanted_spares(self) -> Sequence[str | None]:
        """Return the kinds that get a second chance, and `_ANY_KIND` if successes are lacking."""
        kinds: list[str | None] = [
            kind for kind in self._find_missed_kinds() if not self._spares[kind]
        ]
        if self._has_too_few_successes() and self._spares[_ANY_KIND] < SPARES:
            kinds.append(_ANY_KIND)
        return kinds

    def _find_shortfall(self) -> str | None:
        """Return what was tested too little, if a fault that is still to come can change it."""
        is_next_required = self._next_episode is not None and self._next_episode.is_required
        if self._required_faults or is_next_required:
            return "not every kind of fault had had its turn"

        are_faults_to_come = bool(self._open_faults or self._list_wanted_spares())
        if not are_faults_to_come:
            return None

        if missed_kinds := self._find_missed_kinds():
            return f"no fault of the kind {missed_kinds[0]!r} had taken hold"
        if self._has_too_few_successes():
            return "too few operations had succeeded during faults"
        have_half_taken_hold = 2 * self._took_hold_by_kind.total() >= self._planned_by_kind.total()
        if self._open_faults and not have_half_taken_hold:
            return "most faults had not begun"
        return None


def without_time_limit(generator: Generator, limit_s: float) -> Generator:
    """Remove the run's time limit from a generator, so that the load can go into overtime.

    The interpreter, which runs the generator, enforces the limit instead. Only an outermost
    `TimeLimit` is removed. A generator that uses the limit in another way, such as to time its
    phases, is returned unchanged.
    """
    if isinstance(generator, TimeLimit) and generator.limit_ns == int(limit_s * 1e9):
        return generator.generator
    return generator
