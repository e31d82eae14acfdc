"""The phases `up` and `install`: brings up the hosts, installs the system, and starts it.

Hosts may be kept from an earlier run, even with their daemons running. Installing and starting are
then skipped. Either way, `run.specs` ends up with the `Specs`: the daemons of each node.

The user may stop the run at any time, so `raise_if_stopped` is called between the slow steps.
"""

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial

from splitbrain.core.evidence import OWN_CLIENTS, READY_TIMES_FACT
from splitbrain.core.plugin import implemented
from splitbrain.core.quorum import Quorum
from splitbrain.core.run import Activity
from splitbrain.core.system import needed_packages
from splitbrain.engine.controller.final.settler import Settler
from splitbrain.engine.controller.hosts import RunHosts, Specs
from splitbrain.engine.controller.phases.fault_selection import FaultSelection
from splitbrain.engine.controller.phases.run_clients import RunClients
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.engine.controller.phases.watches import Watches
from splitbrain.engine.controller.script.scripted_run import apply_test_setup
from splitbrain.engine.controller.start_up import StartUp
from splitbrain.util.masking import add_names, learn_secrets
from splitbrain.util.plurals import count_text

STEP_GRACE_S = 3.0
"""How long to wait for a slow step, such as the installation, once the run is told to stop."""


@dataclass(frozen=True, slots=True)
class Provisioning:
    """Takes a run from its start to daemons that are ready."""

    run: RunState
    hosts: RunHosts
    clients: RunClients
    faults: FaultSelection
    watches: Watches
    """Gather what the history does not show, such as the files that daemons write."""

    def perform(self) -> None:
        self.run.enter_phase("up")
        running_daemons = self._bring_up_hosts()

        self.run.enter_phase("install")
        if running_daemons is None:
            self._start_system()
        else:
            _learn_secrets(running_daemons)
            self.run.specs = running_daemons
            self._prepare_nodes(running_daemons)

    def _bring_up_hosts(self) -> Specs | None:
        """Make the hosts usable. Return the system's daemons if they are running already."""
        run = self.run
        run.control.raise_if_stopped()
        count = run.plan.node_count
        description = count_text(count, f"{run.cluster.name} host")
        # A *home* is a directory with the system's programs, which changes the packages needed.
        packages = needed_packages(run.system, has_home=run.plan.home is not None)
        self._run_step(lambda: run.cluster.require_packages(packages), grace_s=STEP_GRACE_S)

        run.monitor.message(Activity(f"bringing up {description}"))
        # This is set only if the workload brings its own clients, instead of using the system's.
        workload_with_clients = run.experiment.workload_with_clients
        if workload_with_clients is not None:
            workload_with_clients.before_up(run.cluster)
            run.measured_facts[OWN_CLIENTS] = True
        note = partial(run.records.note, "info")
        running_daemons = self._run_step(lambda: self.hosts.bring_up(note))

        if run.experiment.roles:
            run.cluster.assign_roles(run.experiment.roles)
        if workload_with_clients is not None:
            self.clients.open_workload_clients(workload_with_clients)
        run.directory.begin()
        run.control.raise_if_stopped()
        return running_daemons

    def _start_system(self) -> None:
        run = self.run
        # `timing` hides whether the nodes are real or simulated. `deploy` installs the system, and
        # returns the daemons to start on each node.
        specs = self._run_step(lambda: run.timing.deploy(run.experiment), grace_s=STEP_GRACE_S)
        run.control.raise_if_stopped()
        _learn_secrets(specs)
        specs = apply_test_setup(run, specs)
        self._prepare_nodes(specs)
        self.watches.files.begin(specs)

        def note_daemons(started: Specs) -> None:
            run.specs = started  # if the start fails, only these can have logs to collect

        # `StartUp` starts the daemons, and returns how long each node took to become ready.
        limit_s = Settler(run).settle_limit_s()
        start_up = StartUp(
            run.cluster,
            self.hosts,
            run.control,
            limit_s,
            run.progress.show_wait,
            note_daemons,
            run.node_setup,
            Quorum.of(run.experiment.facts),
            run.probes,
        )
        ready_s_by_node = self._run_step(
            lambda: run.timing.run_nodes(lambda: start_up.perform(run.system, specs)),
            grace_s=STEP_GRACE_S,
        )
        if ready_s_by_node:
            run.measured_facts[READY_TIMES_FACT] = {
                node: round(taken_s, 1) for node, taken_s in ready_s_by_node.items()
            }
        run.control.raise_if_stopped()

    def _prepare_nodes(self, specs: Specs) -> None:
        """Let the watches and the usable nemeses do what has to come before the daemons start."""
        self.watches.own_logs.begin(specs)  # follows the log files that daemons write themselves
        self.watches.observer.prepare()  # finds their data files, and guesses the leader

        testbed = self.faults.make_testbed()
        self.faults.select_nemeses(specs, testbed)
        for nemesis in self.faults.nemeses.values():
            if implemented(nemesis.prepare):
                nemesis.prepare(testbed)

    def _run_step[T](self, step: Callable[[], T], *, grace_s: float | None = None) -> T:
        """Run a slow step, and interrupt it if the run is stopped and the cluster supports that.

        grace_s: how long to wait for an interrupted step before leaving it running in the
        background. None waits until it ends.
        """
        interrupt = self.run.cluster.interrupt
        if interrupt is None:
            return step()
        return self.run.control.run_interruptibly(step, interrupt, grace_s=grace_s)


def _learn_secrets(specs: Specs) -> None:
    """Have the secrets in the daemons' arguments and variables masked wherever they turn up."""
    for node, daemons in specs.items():
        for spec in daemons:
            add_names(map(str, (node, spec.name, *spec.argv[:1], *spec.data_dirs, *spec.logs)))
            learn_secrets([spec.argv, spec.env])
