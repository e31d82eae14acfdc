"""The phases `main` and `heal`: clients perform the load while a scheduler injects the faults.

The scheduler begins with the faults that are known in advance. A run may also have a pacer, which
gives the scheduler further faults during the load, and may prolong the load or end it early.
"""

from dataclasses import dataclass, replace
from functools import partial

from splitbrain.core.facts import Facts
from splitbrain.core.fault import When
from splitbrain.core.scenario import Played
from splitbrain.core.workload import Load
from splitbrain.engine.controller.clients.interpreter import RealTimeInterpreter
from splitbrain.engine.controller.evidence.daemon_watch import DaemonWatch
from splitbrain.engine.controller.faults.conditions import Watch, make_watch
from splitbrain.engine.controller.faults.episode_player import without_time_limit
from splitbrain.engine.controller.faults.fault_scheduler import ActiveSchedule
from splitbrain.engine.controller.faults.key_retries import add_key_retries
from splitbrain.engine.controller.faults.memory_limit import MemoryLimit
from splitbrain.engine.controller.faults.pacer import Pacer
from splitbrain.engine.controller.faults.scheduler import Scheduler, VirtualScheduler
from splitbrain.engine.controller.phases.fault_selection import FaultSelection
from splitbrain.engine.controller.phases.healing import Healer
from splitbrain.engine.controller.phases.pacing import Pacing
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.phases.watches import Watches


@dataclass(slots=True)
class MainPhase:
    """Performs the load of one run. However the load ends, its faults are healed."""

    run: RunState
    faults: FaultSelection
    """The nemeses that work on this cluster, and their schedule."""
    watches: Watches
    """Gather what the history does not show, such as who leads."""
    pacing: Pacing
    """Creates the pacer, if the run needs one."""
    healer: Healer
    is_loading: bool = False
    """Whether the clients are performing the load right now."""

    def perform(self) -> Load:
        """Perform the load, and return its settings.

        Their time limit includes the *overtime*: the seconds by which the pacer prolonged the load.
        """
        run = self.run
        assert run.workers is not None
        load = run.experiment.load
        run.daemon_watch = self._make_daemon_watch()
        limit_s = self.pacing.get_time_limit_s(load)
        # `played` collects the results of the scenarios. At first it only lists the kinds of faults
        # that cannot work on this cluster.
        played = Played(left_out={**self.faults.left_out})
        pacer = self.pacing.make_pacer(load, played)

        # Start recording which files the daemons write, and where faults pause their threads.
        self.watches.observer.begin(run.specs)
        self.watches.threads.begin(
            self.faults.nemeses.values(), run.experiment.system.code_packages
        )
        self._set_worker_timeouts()

        run.enter_phase("main", limit_s=limit_s or None)
        scheduler = self._make_scheduler(pacer)
        run.scheduler = scheduler
        self.watches.watch_leaders()
        self.watches.watch_rejoins(scheduler)

        self.is_loading = True
        scheduler.start()
        try:
            self._run_workload(load, limit_s, scheduler, pacer)
        finally:
            self.is_loading = False
            run.workers.should_prolong = None
            scheduler.stop()

            run.enter_phase("heal")
            self.healer.heal_all()
            run.healed_s = run.now_s()
            if pacer is not None:
                self.pacing.record(pacer, played, scheduler.get_full_schedule())

        if scheduler.failure is not None:
            raise scheduler.failure
        overtime_s = 0.0 if pacer is None else pacer.overtime_s
        return replace(load, time_limit_s=limit_s + overtime_s)

    def _run_workload(
        self, load: Load, limit_s: float, scheduler: ActiveSchedule, pacer: Pacer | None
    ) -> None:
        run = self.run
        assert run.workers is not None
        generator = run.experiment.workload.main(load)
        if pacer is not None:  # the pacer decides when the load ends
            generator = without_time_limit(generator, load.time_limit_s)
            run.workers.should_prolong = lambda: pacer.should_prolong(scheduler.elapsed_s())
        # Keep reading a key that fails during a fault, to see whether its shard ever fails over.
        generator = add_key_retries(generator, run.experiment, load, scheduler.events)
        generator = self.pacing.old_data.add_reads(generator, scheduler.events)

        def should_end_early() -> bool:
            if run.failures.plugins.ends_load or scheduler.failure is not None:
                return True
            return pacer is not None and pacer.should_end_load

        run.run_generator(generator, limit_s, should_end_early)

    def _make_daemon_watch(self) -> DaemonWatch:
        run = self.run
        return DaemonWatch(
            cluster=run.cluster,
            specs=run.specs,
            bound_s=run.recovery_bound_s(),
            now_s=run.now_s,
            wait=run.wait,
            stopped=run.failures.is_cut_short,
            record=run.records.note_rule,
            on_nodes=run.timing.on_nodes,
            stopped_nodes=run.node_setup.stopped,
        )

    def _set_worker_timeouts(self) -> None:
        """Pass on the timeouts that individual workers have, multiplied by the cluster's pace."""
        run = self.run
        if isinstance(run.workers, RealTimeInterpreter):
            pace = run.cluster.topology.pace
            run.workers.worker_timeouts_s = {
                worker: timeout_s * pace
                for worker, timeout_s in run.experiment.worker_timeouts_s.items()
            }

    def _make_scheduler(self, pacer: Pacer | None) -> Scheduler | VirtualScheduler:
        run = self.run
        testbed = self.faults.make_testbed()
        memory_limit = None
        if (most := Facts(run.system.facts).tolerates_memory_loss) is not None:
            is_written = run.plan.schedule_is_written or run.plan.script is not None
            memory_limit = MemoryLimit(
                most=most, testbed=testbed, is_enforced=not is_written, seed=run.plan.seed
            )
        return run.timing.make_scheduler(
            testbed=testbed,
            memory_limit=memory_limit,
            nemeses=self.faults.nemeses,
            schedule=self.faults.get_fixed_faults(),
            pace=run.cluster.topology.pace,
            director=pacer,
            journal=run.journal,
            seed=run.plan.seed,
            make_watch=self._watch_condition,
            # A plan for a replay may say which nodes each fault has hit before.
            recorded_targets={resolved.fault.id: resolved for resolved in run.plan.resolved or ()},
            periodic_work=partial(self.watches.poll, lambda: self.is_loading),
            skips_readiness_wait=lambda: run.control.stopped,
        )

    def _watch_condition(self, start: When) -> Watch:
        """Return the watch for a fault that starts when a condition holds, instead of at a time."""
        run = self.run
        journal = run.directory.follow_journal()
        return make_watch(start, run.system, run.cluster, run.specs, journal)
