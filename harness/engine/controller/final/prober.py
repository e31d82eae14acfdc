"""Chooses and performs the rounds of retries in the final phase.

After healing, a run must show that everything works again. The checklist lists the outages that
have not been seen to end. One is *pending* if further attempts can still decide it.

A *probe* is a goal for these attempts (see `recovery/probes.py`). A *node probe* is like "a write
must succeed at n2", and a *key probe* like "a write of key 7 must succeed".

For example, if n3 is slow to come back after the last fault, the rounds may be:

    round  what is known                 probes
    1, 2   n3 serves nothing             only reads, since a write could hide what n3 has lost
    3      n3 is back                    the untried kinds at each node, and the keys that were
                                         being written when a fault struck
           nothing is pending            none, so `sampler.py` takes its samples
    4      a write of key 7 has failed   that write

A probe has *examples*, which are earlier operations of its kind. The operations that an attempt
really sends are its *steps*. A probe is *direct* if its steps can be made here: it brings them
along, or the workload's `retry_steps` makes them from an example, or the example is a read and can
simply be repeated. For all other probes the load is resumed for a moment, in the hope that it sends
such an operation.
"""

import itertools
from collections.abc import Callable, Collection, Mapping, Sequence

from splitbrain.analysis.recovery import probes
from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.probes import Probe
from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.load_meter import NS
from splitbrain.core.operation import WRITE
from splitbrain.core.plugin import implemented
from splitbrain.core.value import canonical
from splitbrain.core.workload import Load
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.final.resumed_load import ResumedLoad
from splitbrain.engine.controller.final.retries import Retries, collect_keys
from splitbrain.engine.controller.timing import Workers

ROUND_S = 0.5
"""For how long a round begins new operations. Most healthy systems need only one round."""
RESUMED_OPERATIONS = 200
"""What the load sends in a round: enough to meet every shard, and leave little background work."""
BATCH = 100
"""How many attempts of a sample are handed to the clients at once."""
FIRST_TRIES = 2
"""Attempts at a node in the first round. They are few, so that little time is spent on a follower
that is right to refuse them."""
TRIES = 5
"""Attempts at a node in later rounds. A client may need several to find the leader."""


class Prober:
    """The retries of one run. Create it right after the load.

    run: performs a generator, with a time limit; 0 stands for the usual one.
    """

    def __init__(
        self,
        experiment: Experiment,
        load: Load,
        workers: Workers,
        run: Callable[[Generator, float], None],
        now_ns: Callable[[], int],
    ) -> None:
        self._now_ns = now_ns
        self._experiment = experiment
        self._load = load
        self._workers = workers
        self._run = run
        self._meanings = workers.meanings
        """By kind of operation, whether it reads or writes. A *kind* is an operation's name, except
        that read-only and writing transactions are separate kinds."""
        # With fewer clients than nodes, only the first nodes have a client.
        self._nodes = load.nodes[: load.concurrency]
        # `unfinished` has the load's generator as it was when the main phase ended.
        self._resumed_load = ResumedLoad(workers.unfinished)
        # Retried writes need values that the load has not written. Built-in workloads number their
        # values, and make no more of them than operations, so these start well above that count,
        # even if the load goes on.
        first_number = 2 * sum(workers.count_outcomes().values()) + 10_000_000
        self._unused_numbers = itertools.count(first_number, 2)
        self._plain_keys: Collection[str] = ()
        """The keys to which a plain `write` may be sent although the workload has no steps."""
        self.direct_kinds: set[str] = set()
        """The kinds that write, and were retried with the workload's `retry_steps`."""
        self.spares_keys = implemented(experiment.system.dump) is not None
        """Whether writes go to as few keys as possible. Overwriting others could make differing
        replicas equal before the system's dump reveals the difference."""
        self.rounds = 0
        self.first_writing_round: int | None = None
        """The number of the first round that was not limited to reads; None until it is chosen."""

    def choose_probes(self, checklist: Checklist) -> Sequence[Probe]:
        """Return the probes of the next round; none if nothing is left that it could decide.

        While a node is still expected back, a round only reads. The first round after that has all
        node probes. Later rounds repeat what still fails.
        """
        node_probes = [*probes.plan_node_probes(checklist)]
        read_probes = [probe for probe in node_probes if self._is_direct_read(probe)]
        failing_reads = _select_failing(read_probes, checklist)

        if self.first_writing_round is not None:
            chosen = self._choose_repeats(checklist, node_probes)
        elif checklist.awaits_node and failing_reads:
            # A node serves nothing, but may come back. A write now could hide what it has lost.
            return read_probes
        else:
            chosen = self._begin_writing(checklist, node_probes)

        # A lock is stuck if it is still refused after its confirmed release.
        chosen += probes.plan_stuck_lock_probes(checklist)
        return [probe for probe in chosen if self.can_resume or self._is_direct(probe)]

    def _begin_writing(self, checklist: Checklist, node_probes: list[Probe]) -> list[Probe]:
        """Return the probes of the first round that may write."""
        self.first_writing_round = self.rounds
        service = checklist.service
        struck = [] if self.spares_keys else [*probes.plan_struck_key_probes(service)]
        if struck and self.can_resume and probes.has_plain_writes(service):
            self._plain_keys = collect_keys((probe.examples[0] for probe in struck), self._meanings)
        key_probes = probes.plan_failing_key_probes(checklist)
        return [*node_probes, *key_probes, *filter(self._is_direct, struck)]

    def _choose_repeats(self, checklist: Checklist, node_probes: list[Probe]) -> list[Probe]:
        key_probes = [*probes.plan_failing_key_probes(checklist)]
        if _has_pending_final_failure(checklist):
            repeats = [*node_probes, *key_probes]
            can_repeat = any(self.can_resume or self._is_direct(probe) for probe in repeats)
            return [*repeats, *probes.plan_control(checklist.service)] if can_repeat else []
        # Without a pending failure, another round is worth it only for the very keys that failed,
        # and for the nodes if no write has been tried since healing.
        untried = node_probes if probes.find_untried_writes(checklist.service) else []
        return [*untried, *filter(self._reaches_failed_keys, key_probes)]

    def perform(self, round_probes: Sequence[Probe], limit_s: float) -> None:
        """Perform a round: first resume the load for the indirect probes, then the direct ones.

        limit_s: the hard limit for the direct probes. Their attempts begin only within `ROUND_S`,
            but may take much longer to fail.
        """
        round_s = ROUND_S * self._experiment.cluster.topology.pace
        direct = [probe for probe in round_probes if self._is_direct(probe)]
        if len(direct) < len(round_probes):
            self.resume_load(RESUMED_OPERATIONS, round_s, is_hurried=True)

        if direct:
            tries = max(TRIES, len(self._nodes) + 1) if self.rounds else FIRST_TRIES
            self._run(self._plan_attempts(direct, tries, round_s), limit_s)
        self.rounds += 1

    def plan_sample(
        self, run: Circumstances, sizes: Mapping[str, int], *, has_load: bool
    ) -> list[Probe]:
        """Return the direct probes for what the load has not reached; see `probes.plan_sample`."""
        repeats = self._experiment.plan.script is not None and not has_load
        sample = probes.plan_sample(
            run, sizes, has_load=has_load, spares_keys=self.spares_keys, repeats=repeats
        )
        return [*filter(self._is_direct, sample)]

    def needs_load_for(self, run: Circumstances, sizes: Mapping[str, int]) -> bool:
        """Return whether a sample has operations that only the load can send."""
        sample = probes.plan_sample(run, sizes, has_load=False, spares_keys=False)
        return not all(map(self._is_direct, sample))

    def attempt_once(self, direct: Sequence[Probe], limit_s: float, interval_ns: int) -> None:
        """Attempt each probe once, until the time is up. interval_ns: 0 to be quick."""
        # Attempts on one key wait for each other. Batches keep one node from getting all the turns.
        until_ns = self._now_ns() + limit_s * NS
        for first in range(0, len(direct), BATCH):
            if (left_s := (until_ns - self._now_ns()) / NS) > 0:
                batch = direct[first : first + BATCH]
                self._run(self._plan_attempts(batch, 1, left_s, interval_ns=interval_ns), 0)

    def resume_load(self, operations: int, limit_s: float, *, is_hurried: bool) -> None:
        self._resumed_load.begin(operations, self._now_ns(), is_hurried=is_hurried)
        self._run(self._resumed_load, limit_s)
        self._resumed_load.end(self._workers.unfinished)

    def _plan_attempts(
        self, direct: Sequence[Probe], tries: int, limit_s: float, *, interval_ns: int = 0
    ) -> Retries:
        """Return the generator that hands the attempts at direct probes to the clients."""
        kinds = {probe.kind for probe in direct if not probe.steps}
        self.direct_kinds |= {kind for kind in kinds if self._meanings[kind].writes}
        return Retries(
            direct,
            self._make_retry,
            self._meanings,
            nodes=self._nodes,
            tries=tries,
            limit_s=limit_s,
            first_example=self.rounds * TRIES,  # each round begins with other examples
            interval_ns=interval_ns,
        )

    def _is_direct(self, probe: Probe) -> bool:
        return bool(self._preview_steps(probe))

    def _is_direct_read(self, probe: Probe) -> bool:
        return self._meanings[probe.kind].only_reads and self._is_direct(probe)

    @property
    def can_resume(self) -> bool:
        return self._experiment.workload.can_resume and not self._resumed_load.is_exhausted

    def _reaches_failed_keys(self, probe: Probe) -> bool:
        """Return False if the workload would attempt a probe on other keys than it asks for."""
        attempted_keys = collect_keys(self._preview_steps(probe), self._meanings)
        return bool(probe.keys) and probe.keys <= attempted_keys

    def _preview_steps(self, probe: Probe) -> Sequence[Invocation]:
        """Return what an attempt would send, without using up one of the unused numbers."""
        return probe.steps or self._make_steps(probe.examples[0], unused_number=0)

    def _make_retry(self, operation: Invocation) -> Sequence[Invocation]:
        return self._make_steps(operation, next(self._unused_numbers))

    def _make_steps(self, operation: Invocation, unused_number: int) -> Sequence[Invocation]:
        """Return the operations that retry an earlier one; none if only the load can do that.

        unused_number: a value that was never written.
        """
        steps = self._experiment.workload.retry_steps(self._load, operation, unused_number)
        if steps is None:
            function = self._meanings[self._meanings.kind(operation.f, operation.argument)]
            if operation.f == WRITE.name and canonical(operation.key) in self._plain_keys:
                return [Invocation(WRITE.name, operation.key, unused_number)]
            return [operation] if function.only_reads else []
        return steps


def _select_failing(node_probes: Sequence[Probe], checklist: Checklist) -> list[Probe]:
    """Return the node probes whose kind of operation has a pending outage at their node."""
    outages = [item.outage for item in checklist.items if item.is_pending]
    failing = {(outage.kind, outage.node) for outage in outages if outage.keys is None}
    return [probe for probe in node_probes if (probe.kind, probe.node) in failing]


def _has_pending_final_failure(checklist: Checklist) -> bool:
    """Return whether the last failure of any pending outage lies in the final phase."""
    last_failure_rows = [item.outage.rows[-1] for item in checklist.items if item.is_pending]
    return any(checklist.service.is_final[row] for row in last_failure_rows)
