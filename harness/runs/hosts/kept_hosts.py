"""Keeps hosts from one run to the next, and in hunts the system's daemons where that is safe.

Setting hosts up can take longer than a run. So the runs of one process share them: on Vagrant and
SSH hosts all runs within `keeping_hosts`, and on embedded hosts the runs of a hunt.

The next run of a hunt uses the same daemons if all of these hold:

- It tests the same system with the same options.
- Its operations have keys, so that it can avoid the old data by using new keys.
- The run before ended well: all faults were healed, no fault can have left damage, and the system
  settled.

For every other run, the hosts are *renewed*: made ready for new daemons that start without data. If
that fails, they are taken down and set up anew.

A node may still suffer from a healed fault, as a paused Redis Sentinel does for 30 s. So a run on
kept daemons is told which nodes had faults, and judges failovers as if it had caused the faults.

A user's workload shares no daemons unless it sets `tolerates_old_data`: an application may remember
more than keys, such as the tokens of requests.

Each run uses `KeptHosts` in three steps, which one flag, `_can_reuse_daemons`, connects:

1. `place_experiment` clears the flag if the new run does not fit the running daemons.
2. `bring_up` continues with those daemons if the flag is still set, and else starts afresh.
3. `take_down` sets the flag for the next run if this one has ended well.
"""

import contextlib
import sys
from collections.abc import Callable, Iterator, Mapping
from contextvars import ContextVar
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, cast

from msgspec import json, structs

from splitbrain.analysis.recovery.absences import find_disturbed_nodes
from splitbrain.core.cluster import Cluster, collect_daemon_specs
from splitbrain.core.effects import TRANSIENT_EFFECTS
from splitbrain.core.errors import HarnessError, InterruptedRunError, UsageError
from splitbrain.core.evidence import OLD_DATA, Evidence
from splitbrain.core.fault_history import FaultLife
from splitbrain.core.meanings import Meanings
from splitbrain.core.observed import read_observed
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import implemented
from splitbrain.core.quorum import QUORUM, Quorum
from splitbrain.core.run import Plan
from splitbrain.core.system import System
from splitbrain.core.value import Value, canonical
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.hosts import CleanEnd, RunHosts, Specs
from splitbrain.runs.preparation.prepare import Prepared
from splitbrain.workloads.shared.derived import KeyRenaming, NewKeys

if TYPE_CHECKING:  # it loads SSH, which simulated runs do not need
    from splitbrain.cluster.ssh_cluster import SshCluster

KEYS_BETWEEN_RUNS = 10**9
"""The distance between the first keys of consecutive runs on the same daemons."""
MOST_KEPT_BYTES = 128 * 1024 * 1024
"""The limit on the large values that all runs together write to the same daemons. A run that could
exceed it gets new daemons."""

_IN_USE: ContextVar[KeptHosts | None] = ContextVar("kept_hosts", default=None)


@dataclass(slots=True)
class KeptHosts(RunHosts):
    """The hosts of the latest run, as `RunHosts`. Use it in one thread, and `close` it."""

    _cluster: SshCluster[Any] | None = None
    _network: contextlib.ExitStack = field(default_factory=contextlib.ExitStack)
    _is_set_up: bool = False
    """Whether the cluster has come up completely."""
    _is_busy: bool = False
    """Whether a run is using the hosts now."""
    _system: System | None = None
    """The system of the latest run."""
    _can_reuse_daemons: bool = False
    """Whether the running daemons may serve the next run."""
    _daemons_signature: str = ""
    """What the next run must have in common with the latest one to reuse its daemons."""
    _runs: int = 0
    """The number of runs that the current daemons have served."""
    _value_bytes: int = 0
    """What those runs have written in large values."""
    _faults: list[FaultLife] = field(default_factory=list)
    """The faults of those runs."""
    _data_dirs: dict[str, Mapping[str, tuple[str, ...]]] = field(default_factory=dict)
    """For each system, the data directories that runs have found by watching its daemons."""

    def in_use(self) -> contextlib.AbstractContextManager[object]:
        """Let the runs that this thread executes on Vagrant and SSH hosts share these."""
        return _IN_USE.set(self)

    def place_experiment(self, experiment: Experiment, *, shares_daemons: bool) -> Experiment:
        """Return an experiment that is changed to run on the kept hosts.

        If it can also reuse the running daemons, it gets unused keys and is told about earlier
        faults. Otherwise the record of the earlier runs is reset.

        shares_daemons: whether the caller allows runs to share daemons, as hunts do.
        """
        if self._is_busy:
            message = "another cluster of this session is using these hosts"
            raise UsageError(message, advice="end it first, or give one cluster two roles")
        cluster = self._reuse_or_replace_cluster(cast("SshCluster[Any]", experiment.cluster))
        may_share = shares_daemons and experiment.tolerates_old_data and not cluster.is_attached
        if not (may_share and self._fits_running_daemons(experiment)):
            self._can_reuse_daemons = False
        self._daemons_signature = _make_daemons_signature(experiment)

        if self._system is not None and self._can_reuse_daemons:
            experiment = self._adapt_to_running_daemons(experiment, self._system)
        else:
            self._system = experiment.system
            self._runs = 0
            self._value_bytes = 0
            self._faults = []

        # Traces and dumps are complete only once the daemons have stopped.
        must_stop_daemons = implemented(self._system.trace_path) or implemented(self._system.dump)
        cluster.keeps_daemons = may_share and not must_stop_daemons
        return replace(experiment, cluster=cluster, plan=self._with_data_dirs(experiment.plan))

    def _fits_running_daemons(self, experiment: Experiment) -> bool:
        """Return whether a run wants the same daemons, can use new keys, and has room for data."""
        wants_same_daemons = _make_daemons_signature(experiment) == self._daemons_signature
        budget_bytes = experiment.values.budget_bytes if experiment.values else 0
        most_bytes = min(MOST_KEPT_BYTES, experiment.system.max_fill_bytes or MOST_KEPT_BYTES)
        has_room = self._value_bytes + budget_bytes <= most_bytes
        return wants_same_daemons and has_keys(experiment.vocabulary) and has_room

    def _adapt_to_running_daemons(self, experiment: Experiment, system: System) -> Experiment:
        """Return an experiment that has unused keys, and knows the faults of the earlier runs."""
        first_key = self._runs * KEYS_BETWEEN_RUNS
        return replace(
            experiment,
            system=system,
            workload=NewKeys(experiment.workload, KeyRenaming(first_key)),
            facts=self._add_inherited_facts(experiment),
            earlier_faults=tuple(self._faults),
        )

    def _add_inherited_facts(self, experiment: Experiment) -> Mapping[str, Value]:
        """Return an experiment's facts, with what earlier runs have left in the kept daemons."""
        facts = dict(experiment.facts)
        if experiment.has_users_workload:
            facts[OLD_DATA] = True

        if QUORUM in facts:
            quorum = Quorum.of(facts)
            nodes = {node for fault in self._faults for node in find_disturbed_nodes(fault, quorum)}
            quorum = structs.replace(quorum, hit_in_earlier_runs=tuple(sorted(nodes)))
            facts[QUORUM] = json.decode(json.encode(quorum))
        return facts

    def _reuse_or_replace_cluster(self, wanted: SshCluster[Any]) -> SshCluster[Any]:
        """Return the kept cluster if it fits; otherwise take it down, and keep `wanted` instead."""
        if self._cluster is not None and self._cluster.can_stand_in_for(wanted):
            self._cluster.stand_in_for(wanted)
            return self._cluster
        self.close()
        self._cluster = wanted
        wanted.is_kept = True
        # Embedded hosts exist only within the context `entered()`, so it stays open until `close`.
        if not wanted.outlives_run:
            self._network.enter_context(wanted.entered())
        return wanted

    def note_data_dirs(self, plan: Plan, evidence: Evidence) -> None:
        """Remember where a run has traced the daemons' data, so that later runs need not."""
        observed = read_observed(evidence)
        if observed.data_dirs and not observed.on_lasting_hosts:
            self._data_dirs[_make_system_signature(plan)] = observed.data_dirs

    def _with_data_dirs(self, plan: Plan) -> Plan:
        """Add the data directories that earlier runs have traced, if the plan asks to infer them.

        A plan lacks them if it was made before the first run of its hunt had ended.
        """
        traced_dirs = self._data_dirs.get(_make_system_signature(plan), {})
        return replace(plan, data_dirs={**traced_dirs, **plan.data_dirs}) if plan.observes else plan

    def bring_up(self, note: Callable[[str], None]) -> Specs | None:
        """Make the hosts ready. Return the daemons if they are reused, and otherwise None.

        The cheapest way is tried first: continuing with the running daemons, then renewing the
        hosts for a run without data, and finally setting them up from scratch.
        """
        cluster = self._get_cluster()
        self._is_busy = True
        if self._system is not None and self._can_reuse_daemons:
            specs = collect_daemon_specs(self._system, cluster)
            try:
                cluster.continue_daemons(specs)
            except HarnessError as error:
                note(f"the daemons of the run before are not used: {error}")
            else:
                return specs

        was_set_up = self._is_set_up
        self._is_set_up = False  # in case one of the next calls raises
        is_renewed = was_set_up and _try_to_renew(cluster, note)
        if not is_renewed:
            cluster.up()
        self._is_set_up = True
        return None

    def start(self, specs: Specs) -> Mapping[str, float] | None:
        return self._get_cluster().start(specs)

    def take_down(self, clean: CleanEnd | None) -> None:
        """End a run, and keep as much as is safe: the daemons, only the hosts, or nothing.

        clean: a summary of the run if it healed all faults and the system settled; otherwise None.
        """
        cluster = self._get_cluster()
        self._runs += 1
        if clean is not None:
            self._value_bytes += clean.value_bytes
            self._faults += clean.faults

        self._can_reuse_daemons = (
            clean is not None and cluster.keeps_daemons and _is_harmless(clean)
        )
        try:
            if not self._can_reuse_daemons:
                self._end_daemons(is_clean=clean is not None)
        finally:
            self._is_busy = False

    def _end_daemons(self, *, is_clean: bool) -> None:
        """End the run on the hosts. Take them down too, unless they can be renewed for another."""
        cluster = self._get_cluster()
        was_set_up = self._is_set_up
        self._is_set_up = False  # in case `end_run` raises
        can_be_renewed = was_set_up and cluster.end_run(is_clean=is_clean)
        if can_be_renewed:
            self._is_set_up = True
        else:
            cluster.down()

    def _get_cluster(self) -> SshCluster[Any]:
        assert self._cluster is not None, "call `place_experiment` first"
        return self._cluster

    def close(self) -> None:
        """Remove the hosts, or restore them if they are the user's; warn if that fails."""
        # A run still uses the hosts only if the user has pressed Ctrl-C repeatedly, to exit without
        # cleaning up.
        if self._is_busy:
            return
        cluster = self._cluster
        self._cluster = None
        self._can_reuse_daemons = self._is_set_up = False
        try:
            with self._network:
                if cluster is not None:
                    cluster.down()
        except HarnessError as error:
            sys.stderr.write(f"splitbrain: teardown: {error}\n")


@contextlib.contextmanager
def keeping_hosts() -> Iterator[None]:
    """Set Vagrant and SSH hosts up once for all runs of this context, or of an outer one."""
    if _IN_USE.get() is not None:
        yield
        return
    with contextlib.closing(KeptHosts()) as hosts, hosts.in_use():
        yield


def move_to_kept_hosts(
    ready: Prepared, *, shares_daemons: bool = False
) -> tuple[Prepared, KeptHosts | None]:
    """Move a prepared run to the hosts of `keeping_hosts`, and return the run and the hosts.

    If no hosts are kept, or this cluster's cannot be, return the unchanged run and None.
    """
    hosts = _IN_USE.get()
    if hosts is None or not _is_lasting(ready.experiment.cluster):
        return ready, None
    experiment = hosts.place_experiment(ready.experiment, shares_daemons=shares_daemons)
    return replace(ready, experiment=experiment), hosts


def release_hosts() -> None:
    """Restore the hosts that this thread keeps, so that another process can reserve them."""
    if (hosts := _IN_USE.get()) is not None:
        hosts.close()


def has_keys(vocabulary: Vocabulary) -> bool:
    """Return whether operations have keys, so that another run can use new ones."""
    meanings = Meanings(vocabulary)
    # If `keys` is not "key", an operation carries keys in its argument, as a transaction does.
    return vocabulary.keyed or any(meanings[f].keys != "key" for f in vocabulary.functions)


def _is_lasting(cluster: Cluster) -> bool:
    """Return whether a cluster's hosts can be kept.

    Its kind alone does not tell: with `--attach`, the harness may never log in to the hosts.
    """
    return cluster.cluster_kind.has_lasting_hosts and cluster.outlives_run


def _try_to_renew(cluster: SshCluster[Any], note: Callable[[str], None]) -> bool:
    """Make kept hosts ready for a run, and return whether that worked.

    It fails if a host was restarted or halted since the last run. All hosts are then taken down.
    """
    try:
        cluster.renew()
    except InterruptedRunError:
        raise
    except HarnessError as error:
        note(f"the previous run's hosts are set up again: {error}")
        with contextlib.suppress(HarnessError):  # `up` removes what is left, or says why it cannot
            cluster.down()
        return False
    return True


def _is_harmless(run: CleanEnd) -> bool:
    """Return whether a run has left nothing in its daemons that would affect the next run."""
    # Log files that a system names itself cannot be emptied for the next run.
    has_own_logs = any(spec.logs for specs in run.specs.values() for spec in specs)
    # `TRANSIENT_EFFECTS` has the effects of faults that leave nothing behind once they are healed.
    return not has_own_logs and run.effects <= TRANSIENT_EFFECTS


def _make_system_signature(plan: Plan) -> str:
    return canonical([plan.system, plan.home, plan.release])


def _make_daemons_signature(experiment: Experiment) -> str:
    """Return what two experiments must have in common to use the same daemons."""
    plan = experiment.plan
    prepares_faults = any(implemented(nemesis.prepare) for nemesis in experiment.nemeses.values())
    return canonical([_make_system_signature(plan), {**plan.options}, prepares_faults])
