"""Chooses the player that adds faults during the load, and records what it did.

    the plan has                        the player
    a test's script                     `ScriptPlayer`
    scenarios                           `ScenarioPlayer`
    a time limit that may be exceeded   `EpisodePlayer`
    none of these                       none: the faults and the load have fixed times

A *player* decides while the load runs which faults come next. The *pacer* watches how the system
responds, and drives the player; see `faults/pacer.py`. *Overtime* is load beyond the time limit.
It lets a run go on that has tested too little. `experiment.overtime` holds the settings for that,
and is None if the limit is strict.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field

from splitbrain.analysis.recovery.blocking import list_needed_groups
from splitbrain.analysis.recovery.watch import ServiceWatch
from splitbrain.core.episode import failover_s
from splitbrain.core.evidence import OVERTIME_FACT
from splitbrain.core.fault import Schedule
from splitbrain.core.meanings import Meanings
from splitbrain.core.plugin import implemented
from splitbrain.core.quorum import Quorum
from splitbrain.core.scenario import (
    PLAYED_SCENARIOS_FACT,
    CheckService,
    CompareReplicas,
    Played,
    Step,
)
from splitbrain.core.system import compares_replicas, recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.core.workload import Load
from splitbrain.engine.controller.faults.episode_player import EpisodePlayer, Overtime
from splitbrain.engine.controller.faults.old_data import OldData
from splitbrain.engine.controller.faults.pacer import Pacer
from splitbrain.engine.controller.faults.scenario_player import Check, ScenarioPlayer
from splitbrain.engine.controller.final.replica_check import ReplicaCheck
from splitbrain.engine.controller.final.service_check import ServiceCheck
from splitbrain.engine.controller.phases.fault_selection import FaultSelection
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.phases.watches import Watches
from splitbrain.engine.controller.script.player import ScriptPlayer
from splitbrain.engine.controller.script.scripted_run import finish_script, make_script_player


@dataclass(slots=True)
class Pacing:
    """Builds the pacer and the player of one run."""

    run: RunState
    faults: FaultSelection
    """Has the run's nemeses, and stores the schedule of their faults."""
    watches: Watches
    """Gather what the history does not show, such as where threads were paused."""
    replicas: ReplicaEvidence
    """Reads the data of the replicas, for scenarios that compare them."""
    script_player: ScriptPlayer | None = None
    old_data: OldData = field(init=False)
    """Reads data from before an upgrade after each of its steps."""

    def __post_init__(self) -> None:
        self.old_data = OldData(self.run.experiment)

    def get_time_limit_s(self, load: Load) -> float:
        """Return the time after which the load ends, unless a player keeps it going.

        This is 0 for a test's script, so that the script alone decides how long the load lasts.
        """
        return load.time_limit_s if self.run.plan.script is None else 0.0

    def make_pacer(self, load: Load, played: Played) -> Pacer | None:
        """Return the pacer with its player, or None if the run needs no player.

        played: where a player of scenarios writes its measurements.
        """
        run = self.run
        overtime = run.experiment.overtime
        pacer = Pacer(
            service=self._make_service_watch(),
            time_limit_s=self.get_time_limit_s(load),
            pace=run.cluster.topology.pace,
            recovery_bound_s=run.recovery_bound_s(),
            outage_proof_s=self._compute_outage_proof_s(),
            has_down_daemon=run.has_down_daemon,
        )

        if run.plan.script is not None:
            # The player of a script passes its steps for faults on to a player of scenarios.
            scenario_player = self._make_scenario_player(pacer, played)
            self.script_player = make_script_player(
                run, scenario_player, self.watches.threads, self.replicas
            )
            pacer.set_player(self.script_player)
        elif run.plan.plays_scenarios:
            pacer.set_player(self._make_scenario_player(pacer, played))
        elif overtime is not None:
            self._set_episode_player(pacer, overtime, load)
        else:
            return None
        return pacer

    def _set_episode_player(self, pacer: Pacer, overtime: Overtime, load: Load) -> None:
        run = self.run
        player = EpisodePlayer(
            pacer,
            overtime,
            overtime.episodes([*self.faults.nemeses.values()], pacer.pace),
            concurrency=load.concurrency,
            count_successes=lambda: run.count_outcomes()["ok"],
        )
        # `awaits_kinds` prolongs the load if some kind of operation has never succeeded.
        pacer.set_player(player, awaits_kinds=self._is_service_judged())

    def record(self, pacer: Pacer, played: Played, schedule: Schedule) -> None:
        """Store the actual times of the faults, and by how much the load exceeded its limit."""
        run = self.run
        self.faults.store_schedule(schedule)

        measured: dict[str, Value] = {}
        if self.script_player is not None:
            measured |= finish_script(run, self.script_player)
        elif pacer.overtime_reason is not None:
            text = f"the load went on for {pacer.overtime_s:g} s more: {pacer.overtime_reason}"
            run.records.note("info", text)
            run.monitor.message(text)
            measured[OVERTIME_FACT] = pacer.overtime_s

        # A hunt reads this fact to learn which situations came about, and how long they took.
        if run.plan.plays_scenarios:
            played.writes = pacer.service.all_writes
            measured[PLAYED_SCENARIOS_FACT] = played.to_value()
        run.store_facts(measured)

    def _is_service_judged(self) -> bool:
        """Return whether the run holds the system to its promises of availability.

        These promises do not apply if the workload uses its own clients instead of the system's.
        """
        return self.run.experiment.workload_with_clients is None

    def _make_service_watch(self) -> ServiceWatch:
        """Return the pacer's view of the system: it reads from the journal what succeeds where."""
        run = self.run
        groups = list_needed_groups(run.cluster.topology.client_nodes, run.experiment.roles)
        return ServiceWatch(
            run.directory.follow_journal(),
            groups=groups,
            quorum=Quorum.of(run.experiment.facts if self._is_service_judged() else {}),
            meanings=Meanings.of(run.experiment.facts),
        )

    def _compute_outage_proof_s(self) -> float:
        """Return how long an outage must be watched to prove that it exceeds the recovery bound.

        That is the bound itself, plus the time for further operations to begin and time out.
        """
        run = self.run
        timeout_s = max(1.0, run.plan.operation_timeout_s) * run.cluster.topology.pace
        return run.recovery_bound_s() + 2 * timeout_s

    def _make_scenario_player(self, pacer: Pacer, played: Played) -> ScenarioPlayer:
        run = self.run
        overtime = run.experiment.overtime
        facts = run.system.facts
        primaries = implemented(run.system.primaries)  # None if the system cannot name its leaders
        topology = run.cluster.topology

        def ask_leaders() -> tuple[str, ...]:
            # An error counts as "no leader". It need not be reported here: a fault that needs the
            # leader is then recorded as missed, with the reason.
            with suppress(Exception):
                return primaries(topology) if primaries else ()
            return ()

        # `wrap_leader_query` keeps a slow answer from holding up the player. `lacks_rejoin_proof`
        # says whether some node may still be unable to vote or take over after a fault.
        return ScenarioPlayer(
            scenarios=run.plan.scenarios,
            pacer=pacer,
            failover_s=failover_s(facts, recovery_bound_s(facts)),
            min_successes=overtime.min_successes if overtime else None,
            ask_leaders=run.timing.wrap_leader_query(ask_leaders) if primaries else lambda: (),
            has_exited_daemon=run.daemon_watch.has_exited if run.daemon_watch else lambda: False,
            lacks_rejoin_proof=self.watches.lacks_rejoin_proof,
            has_proved_violation=self._make_violation_check(),
            is_old_data_read=self.old_data.is_up_to_date,
            checks=self._make_checks(pacer),
            played=played,
        )

    def _make_violation_check(self) -> Callable[[], bool]:
        """Return a function that tells whether the load may end because a violation is proved."""
        run = self.run
        if run.experiment.watch_for_violation is None:
            return lambda: False
        find_violation = run.experiment.watch_for_violation(run.directory.follow_journal())
        explanation: str | None = None

        def has_proved_violation() -> bool:
            nonlocal explanation
            if explanation is None and (explanation := find_violation()):
                run.records.note("info", f"the load ends early: {explanation}")
            return explanation is not None

        return has_proved_violation

    def _make_checks(self, pacer: Pacer) -> Mapping[type[Step], Check]:
        """Return what scenarios can check during the load of this run."""
        run = self.run
        # Checks could prolong the load. Other people may be using an attached system (one that the
        # harness did not install), so there the time limit holds unless overtime is allowed.
        must_end_in_time = run.cluster.is_attached and run.experiment.overtime is None
        if must_end_in_time or not self._is_service_judged():
            return {}

        service_check = ServiceCheck(pacer, run.directory.follow_journal(), run.collect_facts)
        checks: dict[type[Step], Check] = {CheckService: service_check.perform}
        if compares_replicas(run.system, run.cluster.topology):
            checks[CompareReplicas] = ReplicaCheck(pacer, run, self.replicas).perform
        return checks
