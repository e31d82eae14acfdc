"""Plays the scenarios of a run, by telling its scheduler which fault to inject or heal next.

A *scenario* is a list of steps that brings about one situation, such as: cut off the leader, wait
for a failover, kill the new leader. After each scenario the player heals its faults, and waits
until the system serves again. It writes what it measures to `played`, from which a hunt plans later
runs. Methods that return `Waiting` yield whenever they have to wait; see `pacer.py`.

A scenario *came about* if it reached its situation; `played.took_hold` records that. The one above
does not come about if no new leader is elected. Most scenarios are *optional*, and are played in
turn for as long as there is time. There are three special kinds:

- A *required* scenario, such as an upgrade, is one that later ones depend on. If one of its faults
  is missed, no further scenario is played.
- With `when="throughout"`, the faults are not healed, and stay during the later scenarios.
- With `when="last"`, it is the *closing* scenario, which is played even if the time is over.

Both `pacer.wait_until` and `pacer.sleep` multiply their times by the pace. So a measured time
is divided by the pace before it is passed to them.

`pacer.service` follows the clients' operations. Its `writes` counts the successful writes since the
last `count_from_now`. Its `longest_write_gap_s` starts anew whenever a fault is injected.
"""

import contextlib
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from splitbrain.core.fault import Fault
from splitbrain.core.journal import FaultState
from splitbrain.core.scenario import (
    AwaitFailover,
    AwaitFault,
    AwaitOldData,
    AwaitQuorum,
    AwaitRecovery,
    AwaitRejoin,
    AwaitWrites,
    CheckService,
    CompareReplicas,
    Heal,
    Inject,
    Played,
    ProbeOutage,
    Scenario,
    Sleep,
    Step,
)
from splitbrain.engine.controller.faults.outage_probe import OutageProbe
from splitbrain.engine.controller.faults.pacer import ASK_EVERY_S, FINISHED_STATES, Pacer, Waiting

SERVED_WRITES = 5
"""The number of writes after which the system counts as serving again."""
REST_S = 0.3
"""The shortest time for which the system serves between two scenarios."""
LEAD_IN = 0.5
"""The time before the first fault, as a share of the failover time."""
REST_SHARE = 0.3
"""The time between two scenarios, as a share of the last outage. A system that fails over slowly
would otherwise hardly get operations, or data to lose."""
NOTICE_FAILOVERS = 1.5
"""How long to wait for a new leader while writes succeed despite the fault, as a multiple of the
usual failover time."""
LEAST_SCENARIOS_IF_SLOW = 3
"""How many optional scenarios a slow cluster should get. On emulated processors a single scenario
may use up the time limit, so the load is extended to fit more."""
REQUIRED_FAULT_S = 120.0
"""How long the load goes on at most for a required fault to take hold, such as a slow upgrade."""
LEAST_OUTAGE_S = 0.15
"""A shorter gap between two successful writes does not count as an outage."""
LEAST_REJOIN_S = 3.0
REJOIN_FAILOVERS = 3
"""How long to wait for all nodes to rejoin, as a multiple of the failover time. The wait may always
take `LEAST_REJOIN_S`."""
_BEGINNING = (FaultState.PLANNED, FaultState.INJECTING)

Check = Callable[[Waiting[bool]], Waiting[None]]
"""Performs a step that checks the system. Its argument is a wait that heals the scenario's faults
and returns whether no fault is left. The check runs that wait before it looks at the system."""


@dataclass(kw_only=True)
class ScenarioPlayer:
    """The `Player` of a run with scenarios."""

    scenarios: Sequence[Scenario]
    pacer: Pacer
    failover_s: float
    """The failover time that the system declares, not multiplied by the pace."""
    min_successes: int | None = None
    """How many operations must succeed during faults for the run to have tested enough. None if the
    load must not exceed its time limit, and so cannot wait for them."""
    ask_leaders: Callable[[], Sequence[str]] = lambda: ()
    """Returns the current leaders, or none if the system cannot tell."""
    has_exited_daemon: Callable[[], bool] = lambda: False
    """Returns whether a daemon is not running right now. In contrast, `pacer.has_down_daemon` is
    true only once a daemon has stayed down beyond its grace period. Either can be passed to
    `pacer.await_recovery`, which stops waiting as soon as it is true."""
    lacks_rejoin_proof: Callable[[], bool] = lambda: False
    """Returns whether the system has yet to confirm that some node rejoined after an earlier fault.
    Until it does, checkers may be unable to judge the next failover."""
    has_proved_violation: Callable[[], bool] = lambda: False
    """Returns whether the history so far is known to be invalid, so that the load may end. It is
    asked only after healing. If a fault were cut short at the violation, its replay might be too
    short to repeat it."""
    is_old_data_read: Callable[[], bool] = lambda: True
    """Returns whether the keys that an upgrade must keep are written, and were read since."""
    checks: Mapping[type[Step], Check] = field(default_factory=dict)
    """The checks that are possible in this run, by the type of their step."""
    played: Played = field(default_factory=Played)
    _is_over: bool = False
    _has_missed_rejoin: bool = False
    """Whether the last wait for all nodes to rejoin has timed out."""

    @property
    def _may_exceed_time_limit(self) -> bool:
        return self.min_successes is not None

    def note_fault_state(self, fault: Fault, state: FaultState) -> None:
        """Do nothing: the player asks the scheduler for the faults that it waits for."""

    def explain_unfinished(self) -> str | None:
        if self._is_over or not self._may_exceed_time_limit:
            return None
        return "the last scenario was not over"

    def latest_end_s(self) -> float:
        """Return the time by which the load must end, even if a scenario is unfinished."""
        pacer = self.pacer
        steps = (step for scenario in self.scenarios for step in scenario.steps)
        # A node may take longer to rejoin than the system takes to recover.
        rejoins_s = [step.within_s for step in steps if isinstance(step, AwaitRejoin)]
        usual_s = 2 * (pacer.time_limit_s + pacer.recovery_bound_s)
        usual_s += max(rejoins_s, default=0.0) * pacer.pace

        required_faults = sum(
            len(scenario.injects) for scenario in self.scenarios if scenario.is_required
        )
        each_s = REQUIRED_FAULT_S * pacer.pace + 2 * pacer.recovery_bound_s
        return usual_s + required_faults * each_s

    def play(self) -> Waiting[None]:
        """Play the scenarios in order, for as long as the system recovers from each.

        Once it stops serving, no more faults are injected: a restart, for example, might repair it
        and hide the outage. A proved violation ends the load.
        """
        pacer = self.pacer
        may_inject = yield from self.await_service()
        lead_in_s = min(LEAD_IN * self.failover_s, pacer.time_limit_s / 3 / pacer.pace)
        yield from pacer.sleep(lead_in_s)

        for index, scenario in enumerate(self.scenarios):
            if may_inject and self._can_play(scenario):
                may_inject = yield from self._play_and_recover(index, scenario)
                if self.has_proved_violation():
                    pacer.should_end_load = True
                    break

        self._is_over = True
        has_played_any = bool(self.played.took_hold)
        if not may_inject and has_played_any and self._may_exceed_time_limit:
            pacer.should_end_load = True

    def _can_play(self, scenario: Scenario) -> bool:
        """Return whether the run has the time and the nemeses for a scenario."""
        is_closing_scenario = scenario.when == "last"
        if not is_closing_scenario and not self._has_time():
            return False
        return all(step.kind in self.pacer.scheduler.nemeses for step in scenario.injects)

    def _play_and_recover(self, index: int, scenario: Scenario) -> Waiting[bool]:
        """Play one scenario and record how it went; return whether another one may follow."""
        began_s = self.pacer.now_s()
        self.played.took_hold[index] = yield from self._take_steps(scenario)
        can_take_more = yield from self._recover_from(scenario)
        self.played.took_s[index] = round(self.pacer.now_s() - began_s, 3)

        # Later scenarios depend on a required one. They might also hide why its fault was missed,
        # as a rollback would hide a failed upgrade.
        if scenario.is_required and not self._have_all_faults_taken_hold(scenario):
            return False
        return can_take_more

    def _recover_from(self, scenario: Scenario) -> Waiting[bool]:
        """Heal a scenario's faults; return whether the system can take further ones."""
        if scenario.when == "throughout":  # its faults stay for the whole load
            return True
        is_healed = yield from self._heal_scenario(scenario)
        if not is_healed:
            return False
        return (yield from self.await_service())

    def _have_all_faults_taken_hold(self, scenario: Scenario) -> bool:
        """Return whether each fault of a scenario has taken hold."""
        events = self.pacer.scheduler.events
        active = {event.fault for event in events if event.state == FaultState.ACTIVE}
        return all(step.id in active for step in scenario.injects)

    def _has_time(self) -> bool:
        """Return whether another scenario may begin. A run that has tested little gets longer."""
        pacer = self.pacer
        took_s = self.played.took_s
        if not self._may_exceed_time_limit:
            # There must be time for two more scenarios: this one and the closing one.
            longest_s = max(took_s.values(), default=0.0)
            return pacer.now_s() + 2 * longest_s < pacer.time_limit_s

        # The time that required scenarios have taken does not count.
        required = {index for index in took_s if self.scenarios[index].is_required}
        used_s = pacer.now_s() - sum(took_s[index] for index in required)
        extra_s = 0.0 if self._has_tested_enough() else pacer.recovery_bound_s
        return used_s < pacer.time_limit_s + extra_s

    def _has_tested_enough(self) -> bool:
        """Return whether enough optional scenarios came about, with enough successes in faults."""
        assert self.min_successes is not None
        least_scenarios = LEAST_SCENARIOS_IF_SLOW if self.pacer.pace > 1 else 1
        came_about = [
            index
            for index, took_hold in self.played.took_hold.items()
            if took_hold and not self.scenarios[index].is_required
        ]
        has_enough_successes = self.pacer.service.successes_during_faults >= self.min_successes
        return len(came_about) >= least_scenarios and has_enough_successes

    def _take_steps(self, scenario: Scenario) -> Waiting[bool]:
        """Take the steps of a scenario until one fails; return whether its situation came about."""
        steps = scenario.steps
        needs_failover = scenario.needs_failover
        for index, step in enumerate(steps):
            # Do not wait before every step, since a fault may be meant to hit a rejoining node.
            expects_healthy_system = index == 0 or isinstance(steps[index - 1], AwaitRecovery)
            if expects_healthy_system:
                yield from self._await_all_rejoined(steps[index:])

            if isinstance(step, CheckService | CompareReplicas):
                can_go_on = yield from self._check(step, scenario)
            elif isinstance(step, AwaitFailover):
                has_failed_over = yield from self._await_failover(step)
                can_go_on = has_failed_over or not needs_failover
                # A scenario depends at most on its first failover.
                needs_failover = False
            elif isinstance(step, AwaitOldData):
                yield from self.pacer.wait_until(self.is_old_data_read, step.within_s)
                can_go_on = True  # the final phase reads all keys in any case
            else:
                can_go_on = yield from self.take_step(step)

            if not can_go_on:
                return (yield from self._end_early(scenario, index))
            if isinstance(step, Heal) and self.has_proved_violation():
                break
        return True

    def _end_early(self, scenario: Scenario, failed_index: int) -> Waiting[bool]:
        """End a scenario at a step that has failed; return whether its situation came about."""
        steps = scenario.steps
        # A failed check means that the system can take no more faults. The situation still came
        # about if all faults of the scenario had been injected before that check.
        if isinstance(steps[failed_index], CheckService | CompareReplicas):
            has_faults_left = any(isinstance(step, Inject) for step in steps[failed_index:])
            return not has_faults_left

        # A comparison at the end is made all the same, since a stuck replica may be the very
        # reason why the scenario could not go on.
        if isinstance(steps[-1], CompareReplicas) and not self.pacer.has_outage:
            yield from self._check(steps[-1], scenario)
        return False

    def _await_all_rejoined(self, next_steps: Sequence[Step]) -> Waiting[None]:
        """Wait until all nodes have rejoined, if `next_steps` test a failover.

        The wait is skipped if the previous one timed out, if a fault is still active, or if the
        load must end at its time limit.
        """
        if not self.lacks_rejoin_proof():
            self._has_missed_rejoin = False
            return

        tests_failover = any(isinstance(step, AwaitFailover | AwaitQuorum) for step in next_steps)
        is_futile = self._has_missed_rejoin or self.pacer.service.has_faults
        if tests_failover and self._may_exceed_time_limit and not is_futile:
            limit_s = max(LEAST_REJOIN_S, REJOIN_FAILOVERS * self.failover_s)
            yield from self.pacer.wait_until(lambda: not self.lacks_rejoin_proof(), limit_s)
            self._has_missed_rejoin = self.lacks_rejoin_proof()

    def _check(self, step: Step, scenario: Scenario) -> Waiting[bool]:
        """Heal the faults of a scenario, and check the system; return whether it can take more."""
        pacer = self.pacer

        def heal() -> Waiting[bool]:
            yield from self._heal_scenario(scenario)
            pacer.service.read_new_records()  # brings `has_faults` up to date
            return not pacer.service.has_faults

        if check := self.checks.get(type(step)):
            pacer.is_checking = True
            yield from check(heal())
            pacer.is_checking = False
        else:
            yield from heal()
        return not (pacer.has_outage or pacer.should_end_load)

    def take_step(self, step: Step) -> Waiting[bool]:
        """Take one step; return whether the scenario can go on.

        Checks and `AwaitFailover` depend on their scenario, so `_take_steps` handles those.
        """
        scheduler = self.pacer.scheduler
        match step:
            case Inject():
                scheduler.inject_now(step.fault(self.pacer.now_s()))
            case Heal(fault, within_s):
                scheduler.heal_now(fault)
                entry = scheduler.get_entry(fault)
                yield from self.pacer.wait_until(lambda: entry.state in FINISHED_STATES, within_s)
                self.pacer.service.count_from_now()
            case AwaitFault(fault, within_s):
                entry = scheduler.get_entry(fault)
                yield from self.pacer.wait_until(lambda: entry.state not in _BEGINNING, within_s)
                return entry.took_hold_s is not None
            case AwaitWrites():
                return (yield from self._await_writes(step))
            case AwaitQuorum():
                return (yield from self._await_quorum(samples_keys=True))
            case ProbeOutage():
                yield from self._probe(step)
            case AwaitRecovery():
                yield from self.pacer.await_recovery(self.has_exited_daemon)
                return not self.pacer.has_outage
            case AwaitRejoin(fault, within_s):
                nodes = scheduler.get_entry(fault).nodes
                service = self.pacer.service
                yield from self.pacer.wait_until(lambda: service.writes_again_on(nodes), within_s)
            case Sleep(s):
                yield from self.pacer.sleep(s)
        return True

    def _await_writes(self, step: AwaitWrites) -> Waiting[bool]:
        """Wait for writes; return False if they stall, and the step does not allow for that."""
        service = self.pacer.service
        pace = self.pacer.pace
        service.count_from_now()
        deadline_s = self.pacer.now_s() + step.within_s * pace
        seen_writes = 0
        last_write_s = self.pacer.now_s()
        while service.writes < step.count and self.pacer.now_s() < deadline_s:
            if service.writes > seen_writes:
                seen_writes = service.writes
                last_write_s = self.pacer.now_s()
            if step.stall_s is not None and self.pacer.now_s() - last_write_s > step.stall_s * pace:
                return False
            yield
        return True

    def _probe(self, step: ProbeOutage) -> Waiting[None]:
        """Measure and record how the system serves while the node that a fault has hit is down."""
        down = self.pacer.scheduler.get_entry(step.fault).nodes
        probe = OutageProbe(self.pacer)
        self.played.service_without[down[0]] = yield from probe.measure(down, step.within_s)
        yield from self._await_quorum()

    def _await_quorum(self, *, samples_keys: bool = False) -> Waiting[bool]:
        """Wait until the healthy nodes serve, or are proved not to.

        Return whether the system has promised to serve under the active faults at all.

        samples_keys: also wait until the load has used enough keys to reach every shard, and for as
        long as operations fail in a way that they did not on the healthy system.
        """
        while self.pacer.awaits_failover(samples_keys=samples_keys):
            yield
        return self.pacer.service.current_absence() is not None

    def _await_failover(self, step: AwaitFailover) -> Waiting[bool]:
        """Wait for a failover and record how long it took; return whether there was one.

        `step.is_silenced` says that the old leader cannot take part, so that service after an
        outage proves a failover. `step.is_timed` is False if other faults prolong the outage, whose
        length then says nothing about the time that a failover takes.
        """
        service = self.pacer.service
        pace = self.pacer.pace
        began_s = self.pacer.now_s()
        service.count_from_now()
        has_written = yield from self.pacer.wait_until(lambda: service.writes > 0, step.within_s)
        if not has_written:
            if step.is_silenced and step.is_timed:
                self.played.no_failovers += 1
            yield from self._await_quorum()
            return False

        # Writes succeed, but the old leader may be the one that takes them.
        patience_s = min(NOTICE_FAILOVERS * step.usual_s, step.within_s) * pace
        while not self._has_failed_over(step):
            if self.pacer.now_s() - began_s > patience_s:
                return False
            yield from self.pacer.sleep(ASK_EVERY_S)

        self._record_failover(step, began_s)
        return True

    def _has_failed_over(self, step: AwaitFailover) -> bool:
        """Return whether a system that takes writes does so with a new leader."""
        outage_s = self.pacer.service.longest_write_gap_s / self.pacer.pace
        had_outage = outage_s >= max(LEAST_OUTAGE_S, step.usual_s / 5)
        return (had_outage and step.is_silenced) or self._has_other_leader(step.fault)

    def _record_failover(self, step: AwaitFailover, began_s: float) -> None:
        if step.is_timed:
            took_s = max(self.pacer.service.longest_write_gap_s, self.pacer.now_s() - began_s)
            self.played.failovers_s.append(round(took_s / self.pacer.pace, 3))
        else:
            self.played.untimed_failovers += 1

    def _has_other_leader(self, fault: str) -> bool:
        # `ask_leaders` runs the system's plug-in, which may fail or find no leader during a fault.
        with contextlib.suppress(Exception):
            return self.ask_leaders()[0] not in self.pacer.scheduler.get_entry(fault).nodes
        return False

    def _heal_scenario(self, scenario: Scenario) -> Waiting[bool]:
        """Heal the faults of a scenario; return whether that worked within the recovery bound."""
        scheduler = self.pacer.scheduler
        began_s = self.pacer.now_s()
        scheduled_ids = {fault.id for fault in scheduler.get_full_schedule()}
        entries = [
            scheduler.get_entry(step.id) for step in scenario.injects if step.id in scheduled_ids
        ]
        for entry in reversed(entries):
            scheduler.heal_now(entry.fault.id)

        restarts_daemons = any(entry.awaits_daemons for entry in entries)
        is_healed = yield from self.pacer.wait_until(
            lambda: all(entry.state in FINISHED_STATES for entry in entries),
            self.pacer.recovery_bound_s / self.pacer.pace,
        )
        if restarts_daemons and is_healed:
            restart_s = (self.pacer.now_s() - began_s) / self.pacer.pace
            self.played.restarts_s.append(round(restart_s, 3))
        return is_healed

    def await_service(self) -> Waiting[bool]:
        """Let the system serve for a moment; return whether it can take further faults."""
        pacer = self.pacer
        if pacer.has_outage or pacer.should_end_load:
            return False
        yield from self.take_step(AwaitWrites(SERVED_WRITES, 2 * self.failover_s))
        yield from pacer.await_recovery(pacer.has_down_daemon)

        outage_s = min(pacer.service.longest_write_gap_s / pacer.pace, self.failover_s)
        yield from pacer.sleep(max(REST_S, REST_SHARE * outage_s))
        # Wait once more, since rare kinds of operation may have been tried only during the sleep.
        yield from pacer.await_recovery(pacer.has_down_daemon)
        return pacer.service.replies > 0 and not pacer.has_outage
