"""Lets consecutive tests of one database share a started cluster, as the runs of a hunt do.

Starting a database often takes longer than a test's load. `KeptHosts` decides whether the running
daemons can serve the next run, and gives that run unused keys. After a run that was not valid, the
cluster is removed, so that one failure does not cause another.
"""

from dataclasses import replace
from pathlib import Path

from left_states import list_own_states

from splitbrain.core.run import Plan, RunResult
from splitbrain.engine.report.null_monitor import NullMonitor
from splitbrain.runs.execute import execute
from splitbrain.runs.hosts.kept_hosts import KeptHosts
from splitbrain.runs.preparation.prepare import prepare


class SharedCluster:
    """Embedded hosts for several runs. Until `close`, this thread is in their private network."""

    def __init__(self) -> None:
        self._hosts = KeptHosts()
        self._plans: list[Plan] = []
        self._known_states = list_own_states()

    def execute(self, plan: Plan, store: Path) -> RunResult:
        """Execute a plan, on the cluster of the previous run if that has the same system."""
        if self._plans and self._plans[-1].system != plan.system:
            self._remove()  # `prepare` may have to fetch a release, outside of the private network
        print("earlier workloads on these hosts:", [earlier.workload for earlier in self._plans])
        self._plans.append(plan)
        try:
            ready = prepare(plan)
            experiment = self._hosts.place_experiment(ready.experiment, shares_daemons=True)
            placed = replace(ready, experiment=experiment)
            result = execute(
                plan, store=store, monitor=NullMonitor(), prepared=placed, hosts=self._hosts
            )
        except BaseException:  # pytest's timeouts are no `Exception`
            self._remove()
            raise
        if not result.valid:
            self._remove()
        return result

    def close(self) -> None:
        """Remove the hosts, and check that nothing is left of them. Another run may follow."""
        self._remove()
        left = list_own_states() - self._known_states
        self._known_states |= left
        assert not left, f"left behind: {sorted(left)}"

    def _remove(self) -> None:
        hosts, self._hosts, self._plans = self._hosts, KeptHosts(), []
        hosts.close()
