"""Narrows the nemeses and the schedule of a run to what works on its cluster.

Some of that is only known once the hosts are up, such as whether their kernel can delay packets.

The run's `experiment` has the nemeses and the schedule that were asked for. Provisioning calls
`select_nemeses`, and the setup phase then calls `select_schedule`. Both are called again if the
experiment is replaced before the load. The main phase starts with `get_fixed_faults`.
"""

from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, cast

from splitbrain.core.errors import ERRORS_AND_EXITS
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import Schedule
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.schedule_validation import without_kinds
from splitbrain.engine.controller.clients.cancellations import Cancellations
from splitbrain.engine.controller.clients.interpreter import RealTimeInterpreter
from splitbrain.engine.controller.evidence.observer import Observer
from splitbrain.engine.controller.faults.data_needs import find_kinds_without_data
from splitbrain.engine.controller.faults.testbed import find_unusable_kinds, make_testbed
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.user_code.calls import call_plugin


class FaultSelection:
    """The usable nemeses of one run, and its schedule."""

    def __init__(self, run: RunState, observer: Observer) -> None:
        self._run = run
        self._observer = observer
        self.nemeses: Mapping[str, Nemesis] = {}
        self.left_out: Mapping[str, str] = {}
        """The kinds of fault that cannot work here, each with its reason."""
        self.schedule: Schedule | None = None
        """The content of `schedule.json`; None until the system has started."""

    def make_testbed(self) -> Testbed:
        """Return what the nemeses act on, with the daemons and clients that exist by now."""
        run = self._run
        if isinstance(run.workers, RealTimeInterpreter):
            cancels = run.workers.cancellations
        else:
            # Without real-time workers there are no requests to cancel. This stand-in can still
            # tell nemeses whether the clients support cancelling.
            cancels = Cancellations(self._explain_cannot_cancel)
        testbed = make_testbed(run.system, run.cluster, run.timing.later, run.specs, cancels)
        # If the system does not report its leader, the observer may guess it from the traffic.
        return self._observer.add_leader_guesses(testbed, run.system)

    def select_nemeses(self, specs: Specs, testbed: Testbed) -> None:
        """Select the experiment's nemeses that can work, and report the others once.

        A nemesis that was selected before is kept, since it may have prepared the cluster.

        specs: the daemons of each node. Some faults of files need a declared data directory.
        Raises: UsageError for a nemesis that was requested by name and cannot work.
        """
        run = self._run
        requested = run.experiment.nemeses
        reasons = find_unusable_kinds(requested, run.experiment.optional, testbed, run.cluster)
        reasons = {**find_kinds_without_data(run.experiment, specs), **reasons}
        for kind, reason in reasons.items():
            if kind not in self.left_out:
                run.records.note("info", f"the nemesis {kind!r} is left out: {reason}")
                run.monitor.message(f"no {kind} here: {reason}")

        self.left_out = reasons
        self.nemeses = {
            kind: self.nemeses.get(kind, nemesis)
            for kind, nemesis in requested.items()
            if kind not in reasons
        }

    def select_schedule(self) -> None:
        """Store the experiment's schedule without the kinds of fault that are left out."""
        experiment = self._run.experiment
        missing_kinds = experiment.nemeses.keys() - self.nemeses.keys()
        self.store_schedule(without_kinds(experiment.schedule, missing_kinds))

    def store_schedule(self, schedule: Schedule) -> None:
        self.schedule = schedule
        self._run.directory.write_concealed("schedule.json", schedule.to_value())

    def get_fixed_faults(self) -> Schedule:
        """Return the faults that are known before the load. More may be added during it."""
        assert self.schedule is not None
        overtime = self._run.experiment.overtime
        # A run that may go on after its time limit has `overtime`, which supplies episodes of
        # faults that are timed during the load. With `replaces_schedule`, there are no others.
        if overtime and overtime.replaces_schedule:
            return Schedule()
        return self.schedule

    def _explain_cannot_cancel(self) -> str | None:
        """Return why the system's clients cannot give up a request early, if they say so."""
        run = self._run
        uses_system_clients = run.experiment.workload_with_clients is None
        if uses_system_clients:
            with suppress(Exception):  # some systems need running daemons to create clients
                factory = run.system.client(run.experiment.vocabulary, run.cluster.topology)
                reason: str | None = call_plugin("creating a client", lambda: _ask_client(factory))
                return reason
        return None


def _ask_client(factory: Callable[[], Any]) -> str | None:
    """Create a client and return its reason why it cannot cancel; None if anything fails."""
    # Most clients have no `cannot_cancel`, and some need the daemons.
    with suppress(*ERRORS_AND_EXITS):
        return cast("str | None", factory().cannot_cancel())
    return None
