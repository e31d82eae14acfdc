"""Decides which fault to inject or heal now, and when to look again.

The scheduler keeps an *entry*, a `ScheduledFault`, for each fault. Each call of `advance` moves the
entries through these states. All times are seconds since the start of the schedule.

    from       to         when
    planned    planned    no node matches its target yet: tried again for `PATIENCE_S`
    planned    injecting  it is due, and its targets are resolved and journaled
    planned    missed     its condition or target never came, or a fault that it needs was missed
    injecting  injecting  the nemesis says "not yet": tried again for `INJECT_PATIENCE_S`
    injecting  active     the nemesis has observed its effect
    injecting  missed     it failed or took too long; what may have worked is healed first
    active     healing    its duration is over and nothing prolongs it, or the run is over
    missed     healing    healing a partial injection failed; `is_missed` stays set
    healing    healing    its daemons are not ready again, or another fault is in the way: tried
                          again soon. Or healing failed: tried again after `HEAL_AGAIN_S`
    healing    healed     the nemesis has undone it

"Not yet" is an exception that returns control to the scheduler, because what a fault waits for is
often the healing of another one, which only this same thread can do.

Every step is journaled before or as it happens, so that the journal is right even if the controller
dies. Nothing here waits: a thread drives it in real time, the simulator in virtual time.

A fault starts at a fixed time (`At`), after another fault (`After`), or on a condition (`When`).
Healing may restart daemons, which take a while to get ready. Meanwhile, faults with a fixed time
wait, because they were planned for a system that is up. A fault that follows that healing also
waits if it sets `After.ready`. Other faults do not wait, since they are meant to hit the system
even while it starts.

A *director*, such as the pacer, adds and heals faults while the run goes on. A *directed* fault has
no fixed duration: the time that it lasted is recorded when it is healed.
"""

import bisect
import contextlib
import heapq
import time
import traceback
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Protocol

from msgspec import structs, to_builtins

from splitbrain.core.effects import Effect, declared_effects
from splitbrain.core.errors import (
    HarnessError,
    InterruptedRunError,
    NobodyToHitError,
    NotHealedYetError,
    NotInjectedYetError,
    NotReadyYetError,
    NotTriggeredYetError,
    PluginError,
    PluginTimeoutError,
    StillInjectingError,
    StoreError,
)
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import (
    NO_PROOF,
    After,
    At,
    ClusterView,
    Fault,
    Injection,
    ResolvedFault,
    Schedule,
    When,
    parse_fault_reference,
)
from splitbrain.core.fault_history import ENDED_BEFORE_DUE, ENDED_MEANWHILE
from splitbrain.core.fault_targets import targets_matched_node
from splitbrain.core.journal import FaultEvent, FaultState, Note
from splitbrain.core.nemesis import LAYERED_FACETS, Nemesis, resolved_by
from splitbrain.core.plugin import MemberSpec
from splitbrain.core.randomness import Keyed
from splitbrain.core.reach import take_reach
from splitbrain.core.rules import Rule
from splitbrain.core.value import Value
from splitbrain.engine.controller.clients.completion import one_line
from splitbrain.engine.controller.faults.conditions import Watch
from splitbrain.engine.controller.faults.effect_recorder import EffectRecorder
from splitbrain.engine.controller.faults.memory_limit import MemoryLimit
from splitbrain.engine.store.journal_file import Journal
from splitbrain.user_code.calls import as_plugin_error, is_users, supervision
from splitbrain.user_code.tracebacks import located_error

POLL_S = 0.05
HEAL_ATTEMPTS = 3
"""How often in a row a nemesis's `heal` is called if it fails."""
HEAL_AGAIN_S = 60.0
"""Pause before failed healing is retried. It is long, since attempts block the scheduler."""
LAST_ATTEMPTS = 60
"""How many more rounds `heal_all` makes for faults whose nemesis still says "not yet"."""
PATIENCE_S = 10.0
"""How long a fault waits for a target: several elections, or one on a slow machine."""
INJECT_PATIENCE_S = 15.0
"""How long injection is retried: a new member may have to fetch a whole log first."""
RETRY_S = 0.1
"""The pause before another attempt after a "not yet"."""

_AWAITING_INJECTION = (FaultState.PLANNED, FaultState.INJECTING)
_AWAITING_HEALING = (FaultState.ACTIVE, FaultState.HEALING)
_UNHEALED = (FaultState.INJECTING, FaultState.ACTIVE, FaultState.HEALING)


@dataclass(slots=True)
class ScheduledFault:
    """The state of one fault.

    For example, a kill is planned at 5 s for 3 s, and its daemon takes 2 s to get ready again:

        time  state      what is set
        0     planned    due_s = 5
        5     injecting  nodes, injection, recorder
        5.5   active     took_hold_s = 5.5, heal_at_s = 8.5
        8.5   healing    healed_s = 8.5, awaits_daemons; each "not yet" moves heal_at_s forward
        10.5  healed     ready_s = 10.5; awaits_daemons is cleared
    """

    fault: Fault
    state: FaultState = FaultState.PLANNED
    due_s: float | None = None
    """When it is injected or retried, once that is known."""
    deadline_s: float | None = None
    """When waiting for its condition ends."""
    retry_until_s: float | None = None
    """When retrying ends."""
    waits_for: str | None = None
    """Why the last attempt did not inject it."""
    is_armed: bool = False
    """Whether the last attempt lacked only a trigger by the system."""
    heal_at_s: float | None = None
    """When it is healed. None if it lasts until the end, or if healing has just failed."""
    took_hold_s: float | None = None
    """When the fault took hold; None until then."""
    healed_s: float | None = None
    """When its daemons were started again, not when they were ready."""
    ready_s: float | None = None
    """When its healing was complete, with its daemons ready."""
    watch: Watch | None = None
    """Checks the condition of a fault that starts with `When`."""
    injection: Injection | None = None
    """What the nemesis needs for healing; None until the targets are resolved."""
    recorder: EffectRecorder | None = None
    """Records the effects of the fault. The nemesis acts through its `testbed`."""
    awaits_daemons: bool = False
    """Whether the fault is healed except for daemons that are not ready yet."""
    is_missed: bool = False
    """Whether the fault will never be active. A partial injection may still have to be healed."""
    is_heal_broken: bool = False
    """Whether the nemesis's `heal` hung or exited, and so is not called again."""
    heal_error: str | None = None
    nodes: tuple[str, ...] = ()
    is_directed: bool = False
    """A `Director` decides when it is healed, and its duration is recorded then."""
    should_prolong: Callable[[], bool] | None = None
    """The fault outlasts its duration for as long as this returns True."""

    @property
    def is_healing_postponed(self) -> bool:
        """Whether healing has begun, and its next attempt has a time, as after a "not yet"."""
        return self.state == FaultState.HEALING and self.heal_at_s is not None

    @property
    def has_healing_failed(self) -> bool:
        """Whether the last attempt to heal has failed, and no further one is planned yet."""
        return self.state == FaultState.HEALING and self.heal_at_s is None

    def is_time_to_heal(self, now_s: float) -> bool:
        return self.heal_at_s is not None and now_s >= self.heal_at_s

    def record_duration(self, now_s: float) -> Value:
        """Set the duration of a directed fault that ends now.

        Return the updated fault for the journal, or None if there is nothing new to record.
        """
        if not self.is_directed or self.fault.duration_s is not None:
            return None
        lasted_s = round(now_s - (self.took_hold_s or now_s), 3)
        self.fault = structs.replace(self.fault, duration_s=lasted_s)
        if self.injection is None:
            return None
        return structs.replace(self.injection.resolved, fault=self.fault).to_value()


class Director(Protocol):
    """Adds faults to a schedule while it is carried out."""

    def note_fault_state(self, fault: Fault, state: FaultState) -> None:
        """Take note of a step of a fault."""

    def direct(self, scheduler: ActiveSchedule) -> None:
        """Add or heal what is due now."""


@dataclass(slots=True)
class ActiveSchedule:
    """One schedule while it is carried out."""

    testbed: Testbed
    """What the nemeses act on."""
    nemeses: Mapping[str, Nemesis]
    schedule: Schedule
    journal: Journal
    seed: int
    make_watch: Callable[[When], Watch]
    """Creates the `Watch` that checks a condition. If `When.after` is set, the watch ignores what
    happened before it was created, such as older lines of a log."""
    recorded_targets: Mapping[str, ResolvedFault] = field(default_factory=dict)
    """Resolved targets by fault id, used instead of resolving them again."""
    periodic_work: Callable[[], None] | None = None
    """Called regularly, for work that is not about faults."""
    now_ns: Callable[[], int] = time.monotonic_ns
    """The run's monotonic clock."""
    poll_s: float = POLL_S
    """The longest pause between calls of `advance` while a fault awaits a condition or another
    fault."""
    max_pause_s: float = POLL_S
    """The longest pause between calls of `advance` at all other times."""
    skips_readiness_wait: Callable[[], bool] = lambda: False
    """Returns whether the run is to end, so that healing does not wait for daemons to get ready."""
    pace: float = 1.0
    """How many times slower than plain hardware the cluster is; faults wait that much longer."""
    director: Director | None = None
    """Adds and heals faults according to how the run goes."""
    has_rejoin_proof: Callable[[], bool] = lambda: False
    """Returns whether the system has confirmed that all nodes are back from the faults so far."""
    memory_limit: MemoryLimit | None = None
    """Set if the system limits how many nodes may lose their memory at once."""
    events: list[FaultEvent] = field(default_factory=list)
    _last_leaders: tuple[str, ...] = ()
    _entries: list[ScheduledFault] = field(default_factory=list)
    _future_entries: list[tuple[float, int]] = field(default_factory=list)
    """A heap of the entries whose fixed time has not come: that time, and their index."""
    _open_indices: list[int] = field(default_factory=list)
    """The indices of the *open* entries: those that have left that heap, and are neither healed nor
    missed. `advance` looks only at these, since a long run has thousands of entries."""
    _victims: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The nodes that each fault has hit, by its id."""
    _ended: bool = False
    _started_ns: int = 0

    @property
    def failure(self) -> BaseException | None:
        """The error that has ended the scheduler's thread, in a subclass that has a thread."""
        return None

    def begin(self) -> None:
        """Start the schedule. Its times count from now."""
        self._started_ns = self.now_ns()
        self.add(self.schedule)

    def add(self, schedule: Schedule) -> None:
        """Add faults; their times count from the start too."""
        for fault in schedule:
            entry = ScheduledFault(fault)
            self._entries.append(entry)
            if isinstance(fault.start, At):
                entry.due_s = fault.start.s
            heapq.heappush(self._future_entries, (entry.due_s or 0.0, len(self._entries) - 1))
            self._record_state(entry, FaultState.PLANNED)

    def inject_now(self, fault: Fault) -> None:
        """Add a directed fault and begin to inject it, even while daemons are starting.

        If daemons are starting, the fault's start is rewritten as a delay after the healing that
        restarted them. With a fixed time, a replay would wait until they are ready, and so would
        inject the fault later than this run does.
        """
        for other in self._list_open_entries():
            if other.awaits_daemons:
                delay_s = round(self.elapsed_s() - (other.healed_s or 0.0), 3)
                start = After(other.fault.id, delay_s, healed=True, ready=False)
                fault = structs.replace(fault, start=start)

        entry = ScheduledFault(fault, due_s=0.0, is_directed=True)
        self._entries.append(entry)
        self._open_indices.append(len(self._entries) - 1)
        self._record_state(entry, FaultState.PLANNED)
        self._advance_entry(entry)

    def heal_now(self, fault_id: str) -> None:
        """Heal a fault, or give it up if it has not taken hold."""
        entry = self.get_entry(fault_id)
        if entry.state == FaultState.ACTIVE:
            self._heal(entry)
        elif entry.state in _AWAITING_INJECTION:
            self._give_up(entry, entry.waits_for or "it took too long")

    def retry_now(self, fault_id: str) -> None:
        """Look at once whether a fault that is being injected has taken hold."""
        entry = self.get_entry(fault_id)
        if entry.state == FaultState.INJECTING:
            self._inject(entry)

    def get_entry(self, fault_id: str) -> ScheduledFault:
        return next(entry for entry in reversed(self._entries) if entry.fault.id == fault_id)

    def advance(self) -> float:
        """Do what is due, and return in how many seconds to look again."""
        if self.director is not None and not self._ended:
            # If the journal cannot be written, the load gets the same error, and ends.
            with contextlib.suppress(StoreError):
                self.director.direct(self)

        while self._future_entries and self._future_entries[0][0] <= self.elapsed_s():
            _, index = heapq.heappop(self._future_entries)
            bisect.insort(self._open_indices, index)

        for entry in self._list_open_entries():
            if self._ended:
                break
            self._advance_entry(entry)

        over = (FaultState.HEALED, FaultState.MISSED)
        self._open_indices = [
            index for index in self._open_indices if self._entries[index].state not in over
        ]
        if self.periodic_work is not None and not self._ended:
            self.periodic_work()
        return self._compute_pause_s()

    def wake(self) -> None:
        """Have `advance` called soon; any thread may ask. Virtual time keeps its regular steps."""

    def _list_open_entries(self) -> list[ScheduledFault]:
        return [self._entries[index] for index in self._open_indices]

    def end(self) -> None:
        """Keep `advance` from taking further steps. `finish` and `heal_all` clean up."""
        self._ended = True

    def finish(self) -> None:
        """Mark faults that never became active as missed; call it once no step is in progress."""
        for entry in self._entries:
            why = entry.waits_for and f"{entry.waits_for}, and {ENDED_MEANWHILE}"
            if entry.state == FaultState.INJECTING:
                self._give_up(entry, why or ENDED_MEANWHILE)
            elif entry.state == FaultState.PLANNED:
                self._miss(entry, why or ENDED_BEFORE_DUE)

    def heal_all(self) -> list[str]:
        """Heal every fault that is not healed; return a line for each that could not be.

        Faults are healed in rounds, the newest first, since one may be in the way of another. A
        fault whose nemesis says "not yet" takes part in the next round. One whose healing has
        failed is not tried again.
        """
        errors: dict[str, str | None] = {}
        remaining = [entry for entry in reversed(self._entries) if entry.state in _UNHEALED]
        attempts = 0
        waiting_since_s = time.monotonic()
        while remaining and attempts <= LAST_ATTEMPTS:
            # The time in which daemons start does not count against a slow `heal`.
            if self.testbed.daemons.starting(self.testbed.nodes):
                waiting_since_s = time.monotonic()

            for entry in remaining:
                label = f"{entry.fault.kind} {entry.fault.id}"
                errors[label] = self._heal_within_limit(entry, waiting_since_s)
            remaining = [entry for entry in remaining if entry.is_healing_postponed]

            # Waiting for daemons to start is no attempt, since they have their own time limits.
            if not any(entry.awaits_daemons for entry in remaining):
                attempts += 1
            if remaining:
                self._pause_between_heals()
        return [f"{label}: {error}" for label, error in errors.items() if error is not None]

    def _heal_within_limit(self, entry: ScheduledFault, waiting_since_s: float) -> str | None:
        """Call `_heal`, and give up a user's nemesis that has said "not yet" for too long."""
        why_unhealed = self._heal(entry)
        if not entry.is_healing_postponed:
            return why_unhealed

        waited_s = time.monotonic() - waiting_since_s
        # This is the default time limit for a call into users' code.
        limit_s = supervision().limits(MemberSpec()).idle_s
        if waited_s <= limit_s or not is_users(self.nemeses[entry.fault.kind]):
            return why_unhealed

        message = f"{entry.fault.kind} was not healed within {limit_s:g} s: {why_unhealed}"
        advice = f"if it needs longer, raise {supervision().option}"
        failure = PluginTimeoutError(message, advice=advice, role="nemesis")
        supervision().report(failure)
        entry.is_heal_broken = True
        return self._record_heal_failure(entry, failure)

    def _pause_between_heals(self) -> None:
        """Wait between two attempts to heal. Only the scheduler for real time does so."""

    def describe_active_faults(self) -> tuple[str, ...]:
        """Return the kind and the nodes of each active fault, as text."""
        return tuple(
            f"{entry.fault.kind} {','.join(entry.nodes)}"
            for entry in self._entries
            if entry.state == FaultState.ACTIVE
        )

    def describe_awaited_daemons(self) -> str:
        """Return which restarted daemons are not ready yet; empty if all are."""
        return " and ".join(
            f"{','.join(entry.nodes)} to be ready after {entry.fault.id}"
            for entry in self._entries
            if entry.awaits_daemons
        )

    def get_full_schedule(self) -> Schedule:
        """Return the schedule with all faults that were added to it."""
        return Schedule(tuple(entry.fault for entry in self._entries))

    def effects(self) -> frozenset[Effect]:
        """Return what the faults have done so far."""
        return frozenset().union(
            *(entry.recorder.effects() for entry in self._entries if entry.recorder)
        )

    def elapsed_s(self) -> float:
        """Return the time since the start, in which the schedule counts."""
        return (self.now_ns() - self._started_ns) / 1e9

    def _compute_pause_s(self) -> float:
        """Return the time until the next injection or healing, or until the next regular look."""
        now = self.elapsed_s()
        entries = self._list_open_entries()
        times = [entry.due_s for entry in entries if entry.state in _AWAITING_INJECTION]
        times += [entry.heal_at_s for entry in entries if entry.state in _AWAITING_HEALING]
        times += [due_s for due_s, _ in self._future_entries[:1]]

        delays_s = [moment - now for moment in times if moment is not None]
        interval_s = self.poll_s if self._awaits_condition() else self.max_pause_s
        return max(0.0, min([interval_s, *delays_s]))

    def _awaits_condition(self) -> bool:
        return any(
            entry.state == FaultState.PLANNED and entry.due_s is None
            for entry in self._list_open_entries()
        )

    # Deciding what is due.

    def _advance_entry(self, entry: ScheduledFault) -> None:
        """Heal or inject one fault, if that is due."""
        now = self.elapsed_s()
        self._heal_if_due(entry, now)
        if entry.state == FaultState.PLANNED and entry.due_s is None:
            try:
                entry.due_s = self._find_due_time(entry, now)
            except Exception as error:  # noqa: BLE001 - other faults must go on
                why = str(error) if isinstance(error, HarnessError) else located_error(error)
                self._miss(entry, one_line(f"its condition cannot be watched: {why}"))

        is_due = entry.due_s is not None and now >= entry.due_s
        if entry.state not in _AWAITING_INJECTION or not is_due:
            return
        if self._must_wait_for_daemons(entry):
            entry.waits_for = "daemons that another fault had stopped were not ready again"
            entry.due_s = now + RETRY_S
        else:
            self._inject(entry)

    def _must_wait_for_daemons(self, entry: ScheduledFault) -> bool:
        """Return whether a fault with a fixed time would hit while daemons are starting."""
        if entry.state != FaultState.PLANNED or not isinstance(entry.fault.start, At):
            return False
        return any(other.awaits_daemons for other in self._list_open_entries())

    def _heal_if_due(self, entry: ScheduledFault, now: float) -> None:
        """Update the time at which a fault is to be healed, and heal it if that time has come."""
        if entry.state not in _AWAITING_HEALING:
            return

        if entry.state == FaultState.ACTIVE:
            self._prolong_if_asked(entry, now)
            for node, why in self.testbed.daemons.why_over(entry.fault.id).items():
                entry.heal_at_s = now
                self._note("warning", f"{entry.fault.id} ended early: {why}", node=node)
        elif entry.has_healing_failed:
            entry.heal_at_s = now + HEAL_AGAIN_S

        if entry.is_time_to_heal(now):
            self._heal(entry)

    def _prolong_if_asked(self, entry: ScheduledFault, now: float) -> None:
        """Keep a fault whose duration is over for another moment, if `should_prolong` says so."""
        if self._ended or entry.should_prolong is None:
            return
        if entry.is_time_to_heal(now) and entry.should_prolong():
            # The fault becomes a directed one, so that its real duration is recorded at its end.
            entry.fault = structs.replace(entry.fault, duration_s=None)
            entry.is_directed = True
            entry.heal_at_s = now + POLL_S

    def _find_due_time(self, entry: ScheduledFault, now: float) -> float | None:
        """Return when to inject a fault without a fixed time; None while that is not known.

        If that time can never come, the fault is marked as missed.
        """
        start = entry.fault.start
        if isinstance(start, After):
            moment = self._find_awaited_time(entry, start)
            return None if moment is None else moment + start.delay_s

        assert isinstance(start, When)
        return self._poll_condition(entry, start, now)

    def _poll_condition(self, entry: ScheduledFault, start: When, now: float) -> float | None:
        """Return when to inject a fault that waits for a condition; None while it does not hold."""
        # The watch and its deadline begin only once the fault named in `start.after`, if there is
        # one, has taken hold.
        if entry.deadline_s is None:
            if now < start.earliest_s:
                return None
            if start.after is not None:
                took_hold_s = self._find_awaited_time(entry, After(start.after))
                if took_hold_s is None:
                    return None
            entry.watch = entry.watch or self.make_watch(start)
            entry.deadline_s = now + start.within_s

        assert entry.watch is not None
        if entry.watch.poll():
            return self.elapsed_s() + start.delay_s
        if now > entry.deadline_s:
            if start.anyway:
                return now
            self._miss(entry, f"its condition did not hold within {start.within_s:g} s")
        return None

    def _find_awaited_time(self, entry: ScheduledFault, start: After) -> float | None:
        """Return when the fault that `entry` follows reached the awaited state, if it has.

        If that fault will never come, `entry` is marked as missed.
        """
        other = self._find_entry(start.fault)
        if other is None or other.is_missed:
            self._miss(entry, f"it waits for {start.fault!r}, which {_explain_missing(other)}")
            return None

        # The awaited state is that the other fault has taken hold; with `start.healed`, that it is
        # undone; and with `start.ready`, that its daemons are ready again too.
        # `ready` may also be unset, which counts as False here.
        if start.ready is not True:
            return other.healed_s if start.healed else other.took_hold_s

        # In the simulator, a fault is healed before its daemons have started. So the moment of
        # readiness moves forward until they run.
        if other.ready_s is not None and self.testbed.daemons.is_launching(other.nodes):
            other.ready_s = self.elapsed_s()
            return None
        return other.ready_s

    def _find_entry(self, fault_id: str) -> ScheduledFault | None:
        return next((entry for entry in self._entries if entry.fault.id == fault_id), None)

    # Injecting.

    def _inject(self, entry: ScheduledFault) -> None:
        """Try once to inject a fault, which then is active, is missed, or is tried again.

        A nemesis that raises `StillInjectingError` is at work, and is called again without a limit.
        One that raises `NotInjectedYetError` says "not yet", and gets `INJECT_PATIENCE_S`.
        """
        try:
            if entry.injection is None and not self._begin_injection(entry):
                return
            assert entry.injection is not None
            entry.injection = self._call_inject(entry, entry.injection.resolved)
        except StillInjectingError as unfinished:
            entry.waits_for = str(unfinished)
            entry.due_s = self.elapsed_s() + RETRY_S
        except NotInjectedYetError as later:  # waiting here would hold up other healings
            entry.is_armed = isinstance(later, NotTriggeredYetError)
            reason_to_give_up = self._retry_later(entry, str(later), INJECT_PATIENCE_S)
            if reason_to_give_up is not None:
                self._give_up(entry, reason_to_give_up)
        except HarnessError as error:
            self._give_up(entry, one_line(error))
        except Exception as error:  # noqa: BLE001 - nemeses are third-party code
            self._note("error", f"nemesis {entry.fault.kind} failed", data=traceback.format_exc())
            self._give_up(entry, _describe_crash(error))
        else:
            entry.state = FaultState.ACTIVE
            entry.took_hold_s = self.elapsed_s()
            if entry.fault.duration_s is not None:
                entry.heal_at_s = entry.took_hold_s + entry.fault.duration_s
            self._record_state(entry, FaultState.ACTIVE, proof=entry.injection.proof or NO_PROOF)

    def _call_inject(self, entry: ScheduledFault, resolved: ResolvedFault) -> Injection:
        """Inject a fault. While that goes on, heal the others, whose nodes it may wait for.

        Raises: StillInjectingError in virtual time, which passes only between the steps.
        """
        assert entry.recorder is not None
        is_simulated = self.testbed.later is not None
        while True:
            try:
                injection = self.nemeses[entry.fault.kind].inject(entry.recorder.testbed, resolved)
            except StillInjectingError:
                if is_simulated:
                    raise
            else:
                assert isinstance(injection, Injection)  # the adapter makes one of a user's proof
                return injection

            for other in self._entries:
                if self._ended and other.state == FaultState.ACTIVE:
                    other.heal_at_s = 0.0  # the load is over, so heal it at once
                self._heal_if_due(other, self.elapsed_s())

    def _begin_injection(self, entry: ScheduledFault) -> bool:
        """Resolve the fault's targets and journal them; return whether that was possible."""
        runs_alone = self.nemeses[entry.fault.kind].runs_alone
        if runs_alone and any(other.state in _UNHEALED for other in self._list_open_entries()):
            raise NotInjectedYetError("it waits until no other fault is active")
        resolved = self._resolve(entry)
        if resolved is None:
            return False
        resolved = self._keep_memory_limit(entry, resolved)

        self._start_dependent_watches(entry.fault.id)
        entry.retry_until_s = None
        entry.nodes = resolved.nodes
        if entry.nodes:
            self._victims[entry.fault.id] = entry.nodes
        declared = declared_effects(self.nemeses[entry.fault.kind])
        entry.recorder = EffectRecorder(self.testbed, declared, resolved.nodes)
        entry.state = FaultState.INJECTING
        entry.injection = Injection(resolved=resolved)
        self._record_state(entry, FaultState.INJECTING, resolved=resolved.to_value())
        return True

    def _keep_memory_limit(self, entry: ScheduledFault, resolved: ResolvedFault) -> ResolvedFault:
        """Return the fault as the memory limit allows it. Raises: as `MemoryLimit.admit`."""
        if self.memory_limit is None:
            return resolved
        nemesis = self.nemeses[entry.fault.kind]

        def resolve(fault: Fault) -> ResolvedFault:
            return resolved_by(nemesis, fault, self._make_cluster_view(entry))

        others = [other for other in self._list_open_entries() if other.state in _UNHEALED]
        resolved, warning = self.memory_limit.admit(
            entry,
            resolved,
            effects=declared_effects(nemesis),
            active_effects=[
                e for other in others if other.recorder for e in other.recorder.effects()
            ],
            now_s=self.elapsed_s(),
            resolve=None if entry.fault.id in self.recorded_targets else resolve,
        )
        if warning is not None:
            self._append(Rule.EXCESSIVE_MEMORY_LOSS.record(warning).to_note(self.now_ns()))
        return resolved

    def _start_dependent_watches(self, fault_id: str) -> None:
        """Start the watches of faults that follow this one. Only real time needs this."""

    def _retry_later(self, entry: ScheduledFault, why: str, patience_s: float) -> str | None:
        """Schedule another attempt, or return the reason for giving up after `patience_s`."""
        entry.waits_for = why
        now = self.elapsed_s()
        patience_s = patience_s * max(1.0, self.pace)
        if entry.retry_until_s is None:
            entry.retry_until_s = now + patience_s
        if now > entry.retry_until_s:
            return f"{why}, for {patience_s:g} s now"
        entry.due_s = now + RETRY_S
        return None

    def _resolve(self, entry: ScheduledFault) -> ResolvedFault | None:
        """Return what the fault hits, or None if that has to be resolved again later."""
        pinned = self.recorded_targets.get(entry.fault.id)
        if pinned is not None:
            return pinned

        # A target may refer to the nodes that another fault has hit.
        reference = parse_fault_reference(entry.fault.target)
        if reference is not None:
            other = self._find_entry(reference.fault)
            if other is None or other.is_missed:
                why = _explain_missing(other)
                raise HarnessError(f"its target depends on {reference.fault!r}, which {why}")

        may_need_leader = reference is None and entry.fault.target != "all"
        self._update_leaders(entry, may_need_leader=may_need_leader)
        view = self._make_cluster_view(entry)
        try:
            return resolved_by(self.nemeses[entry.fault.kind], entry.fault, view)
        except NobodyToHitError as error:
            may_find_target_later = self.testbed.primaries is not None or reference is not None
            if not may_find_target_later:
                raise
            reason_to_give_up = self._retry_later(entry, str(error), PATIENCE_S)
            if reason_to_give_up is not None:
                raise HarnessError(reason_to_give_up) from error
        return None

    def _update_leaders(self, entry: ScheduledFault, *, may_need_leader: bool) -> None:
        """Bring `_last_leaders` up to date before a fault is resolved."""
        if not entry.is_directed:
            self._last_leaders = self._ask_leaders()
            return

        # A director has chosen this very moment for the fault, and asking for the leaders would
        # delay it. So ask only if the target may depend on the answer.
        if may_need_leader:
            self._last_leaders = self._ask_leaders()
        # A leader that is cut off may not know yet that it has a successor, so it comes last.
        self._last_leaders = tuple(sorted(self._last_leaders, key=self._is_cut_off))

    def _make_cluster_view(self, entry: ScheduledFault) -> ClusterView:
        """Return what a nemesis needs to know in order to choose the nodes of a fault."""
        # A target can be "the node whose line matched the condition", which only the watch knows.
        watch = entry.watch if targets_matched_node(entry.fault.target) else None
        return ClusterView(
            nodes=self.testbed.nodes,
            primaries=self._last_leaders,
            rng=Keyed.of(self.seed, "resolve", entry.fault.id),
            victims=self._victims,
            roles=self.testbed.roles,
            daemons=self.testbed.daemon_names,
            matched=watch.get_matched_node() if watch else None,
        )

    def _is_cut_off(self, node: str) -> bool:
        """Return whether an active fault, such as a partition, cuts off exactly this one node."""
        return any(
            Effect.CUTS_MESSAGES in declared_effects(self.nemeses[entry.fault.kind])
            for entry in self._list_open_entries()
            if entry.state == FaultState.ACTIVE and entry.nodes == (node,)
        )

    def _ask_leaders(self) -> tuple[str, ...]:
        return self.testbed.primaries() if self.testbed.primaries is not None else ()

    def _give_up(self, entry: ScheduledFault, reason: str) -> None:
        """Undo what a partial injection may have done, and record the fault as missed."""
        why_unhealed = None if entry.injection is None else self._heal(entry)
        self._miss(entry, reason)
        if why_unhealed is not None:
            entry.state = FaultState.HEALING  # so that healing is tried again

    def _miss(self, entry: ScheduledFault, reason: str) -> None:
        entry.state = FaultState.MISSED
        entry.is_missed = True
        entry.record_duration(self.elapsed_s())
        self._record_state(entry, FaultState.MISSED, error=reason)

    # Healing.

    def _heal(self, entry: ScheduledFault) -> str | None:
        """Try to heal a fault. Return None if it is healed, or else the reason why not.

        A fault that is not healed stays in the state "healing", in one of three ways:

        - Postponed: the nemesis raised `NotHealedYetError`, or its subclass `NotReadyYetError` if
          only the daemons' start is left. `heal_at_s` is the time of the next attempt.
        - Failed: `HEAL_ATTEMPTS` calls raised other errors. `heal_at_s` is None until
          `_heal_if_due` plans another attempt.
        - Broken: the call hung, exited or was interrupted. This is a failure after which the
          nemesis is not asked again, and later attempts only return the same error.
        """
        if entry.is_heal_broken:
            entry.heal_at_s = None
            return entry.heal_error

        if not entry.is_healing_postponed:
            entry.state = FaultState.HEALING
            updated_fault = entry.record_duration(self.elapsed_s())
            self._record_state(entry, FaultState.HEALING, resolved=updated_fault)
        entry.awaits_daemons = False

        failure: Exception | None = None
        for _ in range(HEAL_ATTEMPTS):
            try:
                self._call_heal(entry)
            except NotHealedYetError as not_yet:
                self._postpone_healing(entry, not_yet)
                return str(not_yet)
            except (PluginError, InterruptedRunError) as raised:
                failure = raised
                entry.is_heal_broken = True
                break
            except Exception as raised:  # noqa: BLE001 - retried, then reported
                failure = raised
            else:
                self._mark_healed(entry)
                return None

        assert failure is not None
        return self._record_heal_failure(entry, failure)

    def _call_heal(self, entry: ScheduledFault) -> None:
        """Call the nemesis. A run that is ending early does not wait for daemons to get ready."""
        assert entry.injection is not None
        assert entry.recorder is not None
        is_hurried = self.skips_readiness_wait()
        try:
            self.nemeses[entry.fault.kind].heal(entry.recorder.testbed, entry.injection)
        except NotReadyYetError:
            if not is_hurried:
                raise

    def _postpone_healing(self, entry: ScheduledFault, not_yet: NotHealedYetError) -> None:
        """Try again soon, because daemons are still starting or another fault is in the way."""
        entry.heal_at_s = self.elapsed_s() + RETRY_S
        entry.awaits_daemons = isinstance(not_yet, NotReadyYetError)
        if entry.awaits_daemons and entry.healed_s is None:
            entry.healed_s = self.elapsed_s()

    def _mark_healed(self, entry: ScheduledFault) -> None:
        entry.state = FaultState.HEALED
        entry.ready_s = self.elapsed_s()
        entry.healed_s = entry.healed_s or entry.ready_s
        self._record_state(entry, FaultState.HEALED, proof=self._describe_outcome(entry))

    def _record_heal_failure(self, entry: ScheduledFault, failure: Exception) -> str:
        """Record that healing has failed, and return the reason."""
        error = one_line(failure) if isinstance(failure, HarnessError) else _describe_crash(failure)
        # `as_plugin_error` returns None unless the error is a mistake in users' code. It returns a
        # `PluginError` unchanged, so only a newly wrapped exception is reported here.
        if (mistake := as_plugin_error(failure)) is not None and mistake is not failure:
            supervision().report(mistake)
        if mistake is not None or entry.is_heal_broken:
            self._remove_layer(entry.fault.id)
        entry.heal_at_s = None
        entry.heal_error = error
        self._record_state(entry, FaultState.HEALING, error=error)
        return error

    def _remove_layer(self, layer: str) -> None:
        """Undo what a user's nemesis did through facets, since its own `heal` does not work."""
        # `LAYERED_FACETS` names the facets of the testbed that can undo the changes of one fault.
        for name in LAYERED_FACETS:
            if (facet := getattr(self.testbed, name)) is not None:
                with contextlib.suppress(Exception):  # the fault counts as not healed anyway
                    facet.heal(layer)

    def _describe_outcome(self, entry: ScheduledFault) -> Value:
        """Return what is known only once a fault is healed: its leaks, and how far it reached."""
        outcome = self._describe_leak(entry) or {}
        facets = (getattr(self.testbed, name) for name in LAYERED_FACETS)
        if (reach := take_reach(facets, entry.fault.id)) is not None:
            outcome["reach"] = to_builtins(reach)
        return outcome or None

    def _describe_leak(self, entry: ScheduledFault) -> dict[str, Value] | None:
        """Return what the journal should say if a healed partition may have leaked, or None.

        Either packets were seen to bypass the partition, or a leak could have gone unnoticed.
        """
        network = self.testbed.network
        if network is None:
            return None
        why = network.leak(entry.fault.id)
        unwatched = network.unwatched(entry.fault.id)
        if why:
            return {"unproved": why, "bypassed": True}
        return {"unwatched": unwatched} if unwatched else None

    # The journal.

    def _find_declared_kind(self, name: str) -> str | None:
        """Return the `kind` that a nemesis declares if the schedule has another name for it."""
        nemesis = self.nemeses.get(name)
        if nemesis is None or nemesis.kind == name:
            return None
        return nemesis.kind

    def _record_state(
        self,
        entry: ScheduledFault,
        state: FaultState,
        *,
        resolved: Value = None,
        proof: Value = None,
        error: str | None = None,
    ) -> None:
        """Tell the director of a fault's new state, and write it to the journal."""
        if self.director is not None:
            self.director.note_fault_state(entry.fault, state)
        event = FaultEvent(
            fault=entry.fault.id,
            kind=entry.fault.kind,
            state=state,
            time_ns=self.now_ns(),
            resolved=resolved,
            proof=proof,
            error=error,
            effects=entry.recorder.enter_state(state) if entry.recorder else None,
            follows_rejoin=state == FaultState.INJECTING and self.has_rejoin_proof(),
            forced_stops=tuple(self.testbed.daemons.take_forced_stops(entry.fault.id)),
            declared_kind=self._find_declared_kind(entry.fault.kind),
        )

        self.events.append(event)
        try:
            self._append(event)
        except StoreError:
            if state in _AWAITING_INJECTION:
                raise  # no fault may begin unless it was journaled first
            # Healing continues without its record: a full disk must not keep a cluster broken.

    def _note(self, level: str, text: str, *, node: str | None = None, data: Value = None) -> None:
        note = Note(text=text, time_ns=self.now_ns(), level=level, node=node, data=data)
        with contextlib.suppress(StoreError):
            self._append(note)

    def _append(self, record: FaultEvent | Note) -> None:
        with self.journal.lock:
            self.journal.append(record)


def _explain_missing(awaited: ScheduledFault | None) -> str:
    """Return why a fault that another one needs will never come."""
    return "is not in the schedule" if awaited is None else "was missed"


def _describe_crash(error: Exception) -> str:
    return one_line(as_plugin_error(error) or f"the nemesis crashed: {located_error(error)}")
