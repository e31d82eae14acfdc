"""Keeps embedded hosts from one run to the next, and the system's daemons where that is safe.

The next run uses the same daemons if it tests the same system with the same options, if its
operations have keys, which are then new ones, and if the run before ended well: all faults healed,
the system settled, and none of them could have left damage. Otherwise the hosts are restarted with
empty disks. After anything odd they are removed, and the next run creates others.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from splitbrain.cluster.embedded.cluster import Embedded
from splitbrain.core.abilities import abilities_of
from splitbrain.core.cluster import daemons_of
from splitbrain.core.effects import TRANSIENT
from splitbrain.core.errors import HarnessError
from splitbrain.core.fault import Prepares
from splitbrain.core.operation import TXN, Vocabulary
from splitbrain.core.system import System
from splitbrain.core.value import canonical
from splitbrain.runtime.experiment import Experiment
from splitbrain.runtime.hosts import CleanEnd, RunHosts, Specs
from splitbrain.workloads.derived import Names, NewKeys

KEYS_BETWEEN_RUNS = 10**9


@dataclass(slots=True)
class KeptHosts(RunHosts):
    """The hosts of the latest run, as `RunHosts`. Use it in one thread, and `close` it."""

    _cluster: Embedded | None = None
    _network: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    _system: System | None = None
    """The system of the latest run."""
    _has_daemons: bool = False
    """Whether its daemons may serve the next run."""
    _setup: str = ""
    """What the next run must have in common with it."""
    _runs: int = 0
    """The number of runs that its daemons have served."""

    def placed(self, experiment: Experiment) -> Experiment:
        """Return an experiment on the kept hosts, with new keys if their daemons are used again."""
        cluster = experiment.cluster
        assert isinstance(cluster, Embedded)
        if self._cluster is None or self._cluster.shape != cluster.shape:
            self.close()
            cluster.needs_lease = False  # saves a Python process, and a connection to each host
            self._cluster = cluster
            self._network.enter_context(cluster.entered())
        setup = _setup_of(experiment)
        self._has_daemons &= self._setup == setup and _has_keys(experiment.vocabulary)
        self._setup = setup
        if self._system is not None and self._has_daemons:
            workload = NewKeys(experiment.workload, Names(self._runs * KEYS_BETWEEN_RUNS))
            experiment = replace(experiment, system=self._system, workload=workload)
        else:
            self._system, self._runs = experiment.system, 0
        # Traces and dumps are complete only once the daemons have stopped.
        abilities = abilities_of(self._system)
        self._cluster.keeps_daemons = not (abilities.trace_path or abilities.dump)
        return replace(experiment, cluster=self._cluster)

    def bring_up(self, note: Callable[[str], None]) -> Specs | None:
        cluster = self._placed_on()
        if self._system is not None and self._has_daemons:
            specs = daemons_of(self._system, cluster)
            try:
                cluster.continue_daemons(specs)
            except HarnessError as error:
                note(f"the daemons of the run before are not used: {error}")
            else:
                return specs
        if cluster.is_up:
            cluster.renew()
        else:
            cluster.up()
        return None

    def start(self, specs: Specs) -> Mapping[str, float] | None:
        return self._placed_on().start(specs)

    def take_down(self, clean: CleanEnd | None) -> None:
        cluster = self._placed_on()
        self._runs += 1
        self._has_daemons = clean is not None and cluster.keeps_daemons and _is_harmless(clean)
        if clean is None:
            cluster.down()

    def _placed_on(self) -> Embedded:
        assert self._cluster is not None, "call `placed` first"
        return self._cluster

    def close(self) -> None:
        """Remove the hosts. Raises: SetupError when something cannot be removed."""
        cluster, self._cluster, self._has_daemons = self._cluster, None, False
        with self._network:
            if cluster is not None:
                cluster.down()


def _is_harmless(run: CleanEnd) -> bool:
    # Log files that a system names itself cannot be emptied for the next run.
    has_own_logs = any(spec.logs for specs in run.specs.values() for spec in specs)
    return not has_own_logs and run.effects <= TRANSIENT


def _setup_of(experiment: Experiment) -> str:
    """Return what two experiments must have in common to use the same daemons."""
    plan = experiment.plan
    arms = any(isinstance(nemesis, Prepares) for nemesis in experiment.nemeses.values())
    return canonical([plan.system, {**plan.options}, plan.home, plan.release, arms])


def _has_keys(vocabulary: Vocabulary) -> bool:
    """Return whether operations have keys, so that another run can use new ones."""
    return vocabulary.keyed or TXN.name in vocabulary
