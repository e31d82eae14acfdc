"""Decides which dumps of the replicas the checkers get.

A *reading* fetches the data of every replica, to compare them. Replicas have *diverged* if their
contents conflict, and one is *stuck* if it stays behind the others without advancing.

A later write may overwrite a difference. So the checkers get the first of these that exists:

1. A reading during the load that found such a problem (`keep_failed_check`).
2. The reading before the final phase retries writes (`read_before_writes`).
3. A reading at the end of the run (`collect`).

After such a problem the system is not `is_reusable`: the next run must start it afresh.
"""

from collections.abc import Mapping

from splitbrain.core.fault_history import fault_lives
from splitbrain.core.system import compares_replicas
from splitbrain.core.value import Value
from splitbrain.engine.controller.evidence.replica_reader import ReplicaReader
from splitbrain.engine.controller.final.settler import Settler
from splitbrain.engine.controller.phases.run_state import RunState
from splitbrain.user_code.calls import is_users

_OWN_LAYOUT = "splitbrain had stopped waiting for the system to settle"


class ReplicaEvidence:
    """The dumps of the replicas in one run."""

    def __init__(self, run: RunState) -> None:
        self._run = run
        self._dumps: Mapping[str, Value] = {}

    def keep_failed_check(self, dumps: Mapping[str, Value]) -> None:
        """Keep a reading from the load in which replicas had diverged or were stuck."""
        self._dumps = dumps
        self._run.is_reusable = False

    def read_before_writes(self) -> None:
        """Read the replicas now, since a retried write may overwrite what differs."""
        run = self._run
        # Replicas are compared only if there are several, and the system offers `read_replica`.
        if not self._dumps and compares_replicas(run.system, run.cluster.topology):
            with run.failures.catching_errors():
                self._dumps = self._read()

    def collect(self) -> Mapping[str, Value]:
        """Return the reading that was kept, or else a new one."""
        return self._dumps or self._read()

    def make_reader(self) -> ReplicaReader:
        """Return a reader that polls the replicas until they are equal or certainly differ."""
        run = self._run
        return ReplicaReader(
            # Calls into a user's own code need a time limit.
            has_users_system=is_users(run.system),
            # Before this time, no replica counts as stuck unless the system says it has settled.
            settled_by_s=run.healed_s + Settler(run).declared_limit_s(),
            system=run.system,
            topology=run.cluster.topology.without(run.node_setup.stopped),
            bound_s=run.recovery_bound_s(),
            now_s=run.now_s,
            wait=run.wait,
            # Replicas cannot be expected to agree in a layout that the test has made itself.
            stopped=lambda: run.failures.is_cut_short() or run.probes.has_given_up,
            why_stopped=_OWN_LAYOUT if run.probes.has_given_up else "the run ended early",
            faults=fault_lives(enumerate(run.scheduler.events if run.scheduler else ())),
            has_down_daemon=run.has_down_daemon,
        )

    def _read(self) -> Mapping[str, Value]:
        reader = self.make_reader()
        dumps = reader.read_dumps()
        if reader.has_diverged or reader.has_stuck_replica:
            self._run.is_reusable = False  # the next run would be accused of it
        return dumps
