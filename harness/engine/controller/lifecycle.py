"""The order of a run's phases, and which of them still take place after a failure.

    phase            in `phases/`        after a failure or a stop
    up, install      provisioning.py     skipped
    setup            setup_phase.py      skipped
    main             main_phase.py       skipped
    heal             healing.py          performed
    settle, final    recovery.py         skipped
    collect          collect_phase.py    performed, unless the run was abandoned
    (epilogue)       epilogue.py         skipped; only after a test's `finish()`
    down             teardown.py         performed

So whatever happens, every fault is healed, the journal is kept and the cluster is torn down.
"""

from collections.abc import Callable, Mapping
from contextlib import nullcontext
from dataclasses import replace

from splitbrain.analysis.coverage.traced_messages import traced_messages
from splitbrain.core.errors import InterruptedRunError, UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.fault import Schedule
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.plugin import MemberSpec
from splitbrain.core.run import Monitor
from splitbrain.engine.controller.control import Control
from splitbrain.engine.controller.experiment import Experiment, RunOutcome
from splitbrain.engine.controller.hosts import FreshHosts, RunHosts
from splitbrain.engine.controller.phases.collect_phase import collect_evidence
from splitbrain.engine.controller.phases.epilogue import has_epilogue, play_epilogue
from splitbrain.engine.controller.phases.fault_selection import FaultSelection
from splitbrain.engine.controller.phases.healing import Healer
from splitbrain.engine.controller.phases.main_phase import MainPhase
from splitbrain.engine.controller.phases.pacing import Pacing
from splitbrain.engine.controller.phases.provisioning import Provisioning
from splitbrain.engine.controller.phases.recovery import check_recovery
from splitbrain.engine.controller.phases.replicas import ReplicaEvidence
from splitbrain.engine.controller.phases.run_clients import RunClients
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.phases.setup_phase import begin_setup, set_up_workload
from splitbrain.engine.controller.phases.teardown import tear_down
from splitbrain.engine.controller.phases.watches import Watches
from splitbrain.engine.controller.script.scripted_run import lend_sockets
from splitbrain.engine.controller.stuck_agents import StuckAgents
from splitbrain.engine.store.run_directory import MemoryRun, RunDirectory
from splitbrain.user_code.calls import Supervision, is_users, supervised, supervision
from splitbrain.user_code.watchdog import with_heartbeat


class Lifecycle:
    """One run, from bringing up the cluster to tearing it down; call `perform` once.

    hosts: where the run gets its hosts; by default it creates new ones.
    before_load: called once the system is set up. It returns the experiment to continue with,
        which may have another seed, another load and other nemeses. The system must stay the same,
        and so must any nemeses that have prepared the cluster.
    """

    def __init__(
        self,
        experiment: Experiment,
        run: RunDirectory | MemoryRun,
        monitor: Monitor,
        control: Control,
        hosts: RunHosts | None = None,
        *,
        before_load: Callable[[], Experiment] | None = None,
    ) -> None:
        self._hosts = hosts or FreshHosts(experiment.cluster)
        self._before_load = before_load

        # What all phases share: the inputs, the journal, and the failures so far.
        self._run = RunState(experiment, run, monitor, control)
        self._clients = RunClients(self._run)
        # Gathers what the history does not show, such as who leads and which files are written.
        self._watches = Watches(self._run)
        # Narrows the nemeses and the schedule to what works on these hosts.
        self._faults = FaultSelection(self._run, self._watches.observer)
        # Keeps the reading of the replicas' data that the checkers get.
        self._replicas = ReplicaEvidence(self._run)
        self._healer = Healer(self._run)
        # Chooses what adds faults during the load: a script, scenarios or episodes.
        self._pacing = Pacing(self._run, self._faults, self._watches, self._replicas)
        self._main = MainPhase(self._run, self._faults, self._watches, self._pacing, self._healer)
        # Gives up agents that do not answer, so that the run can end.
        self._agents = StuckAgents(
            is_loading=lambda: self._main.is_loading,
            is_stopped=lambda: control.stopped,
            say=monitor.message,
            fail=self._run.failures.add,
        )

    def add_faults(self, draw: Callable[[Mapping[str, Nemesis], float], Schedule]) -> None:
        """Add faults during the load. draw: gets the usable nemeses, and the time so far."""
        scheduler = self._run.scheduler
        assert scheduler is not None
        assert self._faults.schedule is not None
        new_faults = draw(self._faults.nemeses, scheduler.elapsed_s())
        scheduler.add(new_faults)
        self._faults.store_schedule(Schedule((*self._faults.schedule, *new_faults)))

    def perform(self) -> RunOutcome:
        """Perform the run, with time limits on all calls into users' code; return its outcome.

        Call it in a separate thread: Ctrl-C reaches the main thread, which then stops the run.
        """
        run = self._run
        # A `Supervision` sets how long calls into users' code may take, when they are given up, and
        # where their errors go. That of the run builds on the one that is already in force.
        callers_supervision = supervision()
        run_supervision = Supervision(
            timeout_s=run.plan.plugin_timeout_s or callers_supervision.timeout_s,
            pace=lambda: run.cluster.topology.pace,
            is_stopped=lambda: run.control.stopped or callers_supervision.is_stopped(),
            is_interrupted=lambda: run.control.is_interrupted,
            report=run.failures.plugins.add,
            say=run.monitor.message,
            agent_command=self._agents.watching,
        )
        # If the user wrote the system or the workload, the watchdog also limits for how long their
        # code may hold the interpreter lock. An empty `MemberSpec` selects the default limits.
        has_users_clients = is_users(run.system) or is_users(run.experiment.workload)
        heartbeat = (
            with_heartbeat(run_supervision.limits(MemberSpec()))
            if has_users_clients
            else nullcontext()
        )
        with supervised(run_supervision), heartbeat:
            return self._perform_phases()

    def _perform_phases(self) -> RunOutcome:
        run = self._run
        run.records.append(run.timing.make_header(run.directory.path.name, run.plan.seed))
        was_interrupted = False
        node_evidence = Evidence()
        shows_progress = not isinstance(run.directory, MemoryRun)
        reporting = run.progress.reporting() if shows_progress else nullcontext()

        try:
            # Note in the journal when the controller itself is paused, overloaded or debugged.
            pauses = run.timing.detecting_pauses(
                run.records.note_controller_pause, run.records.append
            )
            # `catching_errors` records an exception as a failure of the run, and swallows it, so
            # that the evidence so far is still checked.
            with (
                run.failures.catching_errors(),
                reporting,
                pauses,
                self._hosts.entered(run.cluster),
                lend_sockets(run),
            ):
                try:
                    was_interrupted = self._try_to_test_system()
                    node_evidence = self._heal_and_collect()
                finally:
                    tear_down(run, self._hosts, self._clients, self._agents)
        finally:
            run.failures.plugins.close()
            run.enter_phase("done", reason=run.failures.explain_early_end())
            run.journal.close()

        return self._make_outcome(node_evidence, was_interrupted=was_interrupted)

    def _try_to_test_system(self) -> bool:
        """Test the system and record any failure; return whether the run was interrupted."""
        failures = self._run.failures
        with failures.catching_errors():
            try:
                self._test_system()
            except InterruptedRunError as error:
                failures.note_interruption(error)
                return True
        return failures.error is None and self._run.control.stopped

    def _test_system(self) -> None:
        """Perform the phases from `up` to `final`."""
        run = self._run
        Provisioning(run, self._hosts, self._clients, self._faults, self._watches).perform()

        begin_setup(run, self._clients, self._faults)
        read_traffic_facts = self._clients.watch_traffic()  # which nodes the clients reach
        set_up_workload(run)
        if self._before_load is not None:
            run.experiment = replace(self._before_load(), cluster=run.cluster)
            self._faults.select_nemeses(run.specs, self._faults.make_testbed())
            self._faults.select_schedule()

        load = self._main.perform()
        self._watches.files.end()
        if traffic_facts := read_traffic_facts():
            run.store_facts(traffic_facts)
        run.failures.plugins.raise_if_fatal()

        if run.needs_final_phase and not run.control.stopped and run.failures.error is None:
            check_recovery(run, load, self._replicas, self._watches.leaks)

    def _heal_and_collect(self) -> Evidence:
        with self._run.failures.catching_errors():
            self._healer.heal_all()
            self._watches.end()
        if not has_epilogue(self._run):
            return collect_evidence(self._run, self._stop_daemons, self._watches, self._replicas)

        evidence = collect_evidence(self._run, lambda: None, self._watches, self._replicas)
        with self._run.failures.catching_errors():
            play_epilogue(self._run, self._faults.nemeses, self._stop_daemons)
        return evidence

    def _stop_daemons(self) -> None:
        run = self._run
        run.timing.run_nodes(lambda: self._hosts.stop(run.cluster, run.specs))

    def _make_outcome(self, node_evidence: Evidence, *, was_interrupted: bool) -> RunOutcome:
        """Combine the journal with the evidence from the nodes."""
        run = self._run
        failure = run.failures.get_reported_error()
        evidence = replace(
            run.directory.read_evidence(),
            traces=node_evidence.traces,
            dumps=node_evidence.dumps,
            logs=node_evidence.logs,
            messages=run.timing.messages(),
            facts=run.collect_facts(),
        )
        if evidence.messages is None:  # no simulator has recorded them, but traces may show them
            evidence = replace(evidence, messages=traced_messages(evidence))

        return RunOutcome(
            evidence=evidence,
            schedule=self._faults.schedule,
            failure=None if failure is None else str(failure),
            refused=isinstance(failure, UsageError),
            interrupted=was_interrupted,
            # A test records its steps in the plan as it runs. Otherwise the plan is unchanged.
            plan=None if self._pacing.script_player is None else run.plan,
        )
