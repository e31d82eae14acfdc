"""Chooses and performs the rounds of retries in the final phase.

After healing, a run must show that everything works again. The checklist lists the outages that
have not been seen to end. One is *pending* if further attempts can still decide it.

A *probe* is a goal for these attempts (see `service/probes.py`). A *node probe* is like "a write
must succeed at n2", and a *key probe* like "a write of key 7 must succeed". Trying every key would
take as long as the load, so only a *sample* of the untried keys gets probes.

For example, if n3 is slow to come back after the last fault, the rounds may be:

    round  what is known                 probes
    1, 2   n3 serves nothing             only reads, since a write could hide what n3 has lost
    3      n3 is back                    the untried kinds at each node, and the sample of keys
    4      a write of key 7 has failed   that write, and the probes for which round 3 had no time
    5      nothing is pending            none, which ends the retries

A probe has *examples*, which are earlier operations of its kind. The operations that an attempt
really sends are its *steps*. A probe is *direct* if its steps can be made here: it brings them
along, or the workload's `retry_steps` makes them from an example, or the example is a read and can
simply be repeated. For all other probes the load is resumed for a moment, in the hope that it sends
such an operation.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Sequence

from splitbrain.controller.experiment import Experiment
from splitbrain.controller.final.resumed_load import ResumedLoad
from splitbrain.controller.final.retries import Retries, collect_keys
from splitbrain.controller.timing import Workers
from splitbrain.core.generator import Generator, Invocation
from splitbrain.core.plugin import implemented
from splitbrain.core.workload import Load
from splitbrain.service import legacy, probes
from splitbrain.service.checklist import Checklist
from splitbrain.service.model import Service
from splitbrain.service.probes import Probe

ROUND_S = 0.5
"""For how long a round begins new operations. Most healthy systems need only one round."""
NEW_KEYS = 24
"""How many attempts a round spends on probes that take a new key each time."""
FIRST_TRIES = 2
"""Attempts at a node in the first round. They are few, so that little time is spent on a follower
that is right to refuse them."""
TRIES = 5
"""Attempts at a node in later rounds. A client may need several to find the leader."""


class Prober:
    """The retries of one run. Create it right after the load.

    run: performs a generator, with a time limit.
    """

    def __init__(
        self,
        experiment: Experiment,
        load: Load,
        workers: Workers,
        run: Callable[[Generator, float], None],
    ) -> None:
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
        self._resumed_load = ResumedLoad(workers.unfinished, self._meanings, self._nodes)
        # Retried writes need values that the load has not written. Built-in workloads number their
        # values, and make no more of them than operations, so these start well above that count.
        self._unused_numbers = itertools.count(2 * sum(workers.count_outcomes().values()) + 1000, 2)
        self._postponed: list[Probe] = []
        """The probes for which the last round had no time."""
        self._rejoined_ns_at_sampling: int | None = None
        """The value of `Service.rejoined_ns` when keys were last sampled; None if they never
        were."""
        self.direct_kinds: set[str] = set()
        """The kinds that write, and were retried with the workload's `retry_steps`."""
        self.rounds = 0
        self.rounds_at_sampling = 0
        """How many rounds had been performed when keys were last sampled."""

    @property
    def has_sampled(self) -> bool:
        return self._rejoined_ns_at_sampling is not None

    def choose_probes(self, checklist: Checklist) -> Sequence[Probe]:
        """Return the probes of the next round; none if nothing is left that it could decide.

        While a node is still expected back, a round only reads. The first round after that has all
        node probes and the sample of keys. Later rounds repeat what still fails, and what the round
        before had no time for.
        """
        # `service` is the history so far, classified by which node served what, and when.
        service = checklist.service
        node_probes = [*probes.plan_node_probes(checklist)]
        key_probes = [*probes.plan_failing_key_probes(checklist)]
        read_probes = [probe for probe in node_probes if self._is_direct_read(probe)]
        failing_reads = _select_failing(read_probes, checklist)

        # Stored plans of early releases must replay as they were, without retried writes.
        if legacy.retries_only_reads(service.evidence):
            return failing_reads
        # A node serves nothing, but may come back. A write now could hide what that node has lost.
        if not self.has_sampled and checklist.awaits_node and failing_reads:
            return read_probes

        if self._needs_new_sample(service):
            chosen = [*node_probes, *key_probes, *self._sample_keys(service)]
        elif _has_pending_final_failure(checklist):
            chosen = [*node_probes, *key_probes]
        else:
            chosen = self._select_still_useful(node_probes, key_probes, service)

        # A lock is stuck if it is still refused after its confirmed release.
        chosen += probes.plan_stuck_lock_probes(checklist)
        chosen += [probe for probe in self._postponed if probe not in chosen]
        return [probe for probe in chosen if self._can_perform(probe)]

    def _select_still_useful(
        self, node_probes: Sequence[Probe], key_probes: Sequence[Probe], service: Service
    ) -> list[Probe]:
        """Return the probes that are worth a round if no pending outage has failed since the load.

        A key probe is useful only if it would use the very keys that failed. The node probes are
        useful only if no write has been tried since healing.
        """
        on_failed_keys = [probe for probe in key_probes if self._reaches_failed_keys(probe)]
        if probes.find_untried_writes(service):
            return [*node_probes, *on_failed_keys]
        return on_failed_keys

    def _needs_new_sample(self, service: Service) -> bool:
        """Return whether keys were never sampled, or a node has come back since.

        The return of a node may break keys that worked without it, so earlier successes prove
        nothing. `rejoined_ns` is when the last node came back.
        """
        return self._rejoined_ns_at_sampling != service.rejoined_ns

    def _sample_keys(self, service: Service) -> list[Probe]:
        """Return probes for a new sample of untried keys, which replace the postponed probes."""
        self._rejoined_ns_at_sampling = service.rejoined_ns
        self.rounds_at_sampling = self.rounds
        self._postponed = []
        # If the system has a dump, retry writes only on keys that have failed. Overwriting other
        # keys could make differing replicas equal before the dump reveals the difference.
        has_dump = implemented(self._experiment.system.dump) is not None
        return list(probes.plan_untried_key_probes(service, only_failed=has_dump))

    def perform(
        self, round_probes: Sequence[Probe], now_ns: Callable[[], int], limit_s: float
    ) -> None:
        """Perform a round: first resume the load for the indirect probes, then the direct ones.

        limit_s: the hard limit for the direct probes. Their attempts begin only within `ROUND_S`,
            but may take much longer to fail.
        """
        round_s = ROUND_S * self._experiment.cluster.topology.pace
        direct = [probe for probe in round_probes if self._is_direct(probe)]
        if indirect := [probe for probe in round_probes if not self._is_direct(probe)]:
            self._resumed_load.begin(indirect, now_ns())
            self._run(self._resumed_load, round_s)
            self._resumed_load.end(self._workers.unfinished)

        self._postponed = []
        if direct:
            self._perform_direct(direct, round_s, limit_s)
        self.rounds += 1

    def _perform_direct(self, direct: Sequence[Probe], round_s: float, limit_s: float) -> None:
        """Attempt direct probes, and postpone those for which the round has no time."""
        kinds = {probe.kind for probe in direct if not probe.steps}
        self.direct_kinds |= {kind for kind in kinds if self._meanings[kind].writes}

        # `Retries` is the generator that hands the attempts to the clients.
        retries = Retries(
            self._repeat_on_new_keys(direct),
            self._make_retry,
            self._meanings,
            nodes=self._nodes,
            tries=max(TRIES, len(self._nodes) + 1) if self.rounds else FIRST_TRIES,
            limit_s=round_s,
            first_example=self.rounds * TRIES,  # each round begins with other examples
        )
        self._run(retries, limit_s)

        if self._workers.has_failed:
            # Some attempt failed, so timeouts may have used up the round. Keep all probes that were
            # not reached, since one of them may be for a broken key.
            self._postponed = list(retries.unreached_probes)
        else:
            # Every attempt succeeded, so the system is only slow. Drop the remaining key probes.
            self._postponed = [probe for probe in retries.unreached_probes if not probe.keys]

    def _repeat_on_new_keys(self, direct: Sequence[Probe]) -> Sequence[Probe]:
        """Repeat the probes that go to a new key each time, so that they meet every shard."""
        on_new_keys = [probe for probe in direct if self._gets_new_keys(probe)]
        on_fixed_keys = [probe for probe in direct if probe not in on_new_keys]
        return [*on_fixed_keys, *itertools.islice(itertools.cycle(on_new_keys), NEW_KEYS)]

    def _is_direct(self, probe: Probe) -> bool:
        return bool(self._preview_steps(probe))

    def _is_direct_read(self, probe: Probe) -> bool:
        return self._meanings[probe.kind].only_reads and self._is_direct(probe)

    def _can_perform(self, probe: Probe) -> bool:
        can_resume = self._experiment.workload.can_resume and not self._resumed_load.is_exhausted
        return can_resume or self._is_direct(probe)

    def _reaches_failed_keys(self, probe: Probe) -> bool:
        return bool(probe.keys) and not self._gets_new_keys(probe)

    def _gets_new_keys(self, probe: Probe) -> bool:
        """Return whether the workload would attempt a probe on other keys than it asks for."""
        attempted_keys = collect_keys(self._preview_steps(probe), self._meanings)
        return not probe.keys.issubset(attempted_keys)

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
