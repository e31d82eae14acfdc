"""The rule of recovery: after its bound, the system must serve as it did before the faults.

The problem: a single success shows that something is not dead, but not that it is well. After one
restart, a store may fail six requests in ten for ever.

The method: a *sample* of operations after healing is compared with the *baseline*, the load before
the first fault. There is a `Comparison` of the shares of failures for each kind of operation, and
for each kind at each node. Nodes are matched by rank, not by name, since a failover may swap their
parts (`servers.py`). Unknown outcomes are also compared by themselves, so that the usual conflicts
cannot hide new errors.

The sample is the load itself: wherever it went on beyond the bound without a fault, and at its end,
which `controller/final/sampler.py` puts off until it is good or the bound has passed. Two further
comparisons only warn: that of the latencies, and that of the refusals which a workload declares.

For example, none of 300 writes failed before the faults. Then a sample of 200 writes at n1 with

- up to 2 failures *is as good*, and needs no further sample;
- 9 or more *is worse*, and cannot be valid if it is the last sample of the final phase;
- 10 or more *is clearly worse*, which is an anomaly: the statistical test rules out a coincidence.

What fails completely is the business of `checklist.py`, which needs only a few attempts for it.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from functools import cached_property
from itertools import product
from typing import NamedTuple

import numpy as np

from splitbrain.analysis.recovery.chance import Shares, Tally, estimate_chance
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.kinds import (
    LEAST_SAMPLE,
    MIN_ATTEMPTS,
    MIN_FAILURES_IN_A_ROW,
    UNUSUAL_CHANCE,
)
from splitbrain.analysis.recovery.model import NEVER, Outage, QuietPeriod
from splitbrain.analysis.recovery.servers import find_baseline
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.meanings import is_declared_by_workload
from splitbrain.core.rules import Rule
from splitbrain.core.verdict import MIN_SAMPLES

WORSE_SHARE = Rule.UNPROVED_OUTAGE["worse_share"]
FALSE_ALARMS = Rule.UNPROVED_OUTAGE["false_alarms"]
HARMLESS_SHARE = 0.01
"""So many new failures need no further sample."""
LAST_PART = 0.2
"""The part of the recovery bound that shows whether failures were still going on as it ended."""
PARTS = 3
"""A sample is slow only if each of so many parts is, so that a single stall is not enough."""
MIN_PART_SAMPLES = 3
CLIENT_SAMPLE = 200
"""How many operations of the old clients are compared with how many of the new ones."""


class Slowdown(NamedTuple):
    """How many times worse throughput or latency has become, with a text for the warning."""

    factor: float
    text: str


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """The failures of a sample, beside those before the faults."""

    kind: str | None
    """None for operations of all kinds."""
    node: str | None
    """None for the clients of all nodes."""
    failed_rows: Integers
    sample: Tally
    baseline: Tally

    @property
    def is_as_good(self) -> bool:
        return self.sample.share <= self._allow(HARMLESS_SHARE)

    @property
    def is_worse(self) -> bool:
        # All nodes together have several times the attempts, so a smaller difference counts.
        new_share = WORSE_SHARE if self.node else WORSE_SHARE / 2
        return self.sample.failures >= MIN_ATTEMPTS and self.sample.share >= self._allow(new_share)

    @property
    def is_clearly_worse(self) -> bool:
        is_large = self.is_worse and self.sample.share >= self._allow(WORSE_SHARE)
        return is_large and self.chance <= FALSE_ALARMS

    @cached_property
    def chance(self) -> float:
        """The p-value of Fisher's exact test, which is `estimate_chance` with one answer fewer."""
        failures, attempts = self.baseline
        return estimate_chance(self.sample, Tally(failures, max(failures, attempts - 1)))

    def _allow(self, new_share: float) -> float:
        """Return the share of failures if each request met the usual ones twice, and some new ones.

        Conflicts vary with the keys and with the speed of the nodes, so they get that much room.
        """
        return 1 - (1 - self.baseline.share) ** 2 * (1 - new_share)


class Comparer:
    """Compares samples of one run with its baseline."""

    def __init__(self, run: Circumstances) -> None:
        self._run = run
        self._service = run.service
        self.has_failed = run.has_failed

    @cached_property
    def _must_be_served(self) -> Booleans:
        """The operations at nodes that have ever served their kind, and are not exempt."""
        service = self._service
        selected = np.zeros_like(service.is_ok)
        for node in self._run.nodes.expected_to_serve:
            for kind in service.kind_masks:
                attempts = service.select(kind, node) & service.has_ended
                selected |= attempts & service.is_proper_reply[attempts].any()
        return selected

    def select(self, from_ns: float, until_ns: float) -> Integers:
        """Return the operations that lie between two times, as a sample."""
        service = self._service
        is_within = (service.started_ns >= from_ns) & (service.ended_ns <= until_ns)
        return np.flatnonzero(is_within & self._must_be_served)

    def compare(self, sample: Integers) -> Iterator[Comparison]:
        """Yield the comparisons of a sample, for each kind and each kind at each node."""
        service = self._service
        servers = self._run.servers
        # In the baseline every refusal counts, since a probe may be refused for the same reasons.
        was_unserved = ~service.is_proper_reply
        is_error = self.has_failed & service.has_unknown_outcome
        for kind, is_kind in service.kind_masks.items():
            rows = servers.leave_out_followers(kind, sample[is_kind[sample]], self.has_failed)
            before = servers.leave_out_followers(kind, find_baseline(service, kind), was_unserved)
            yield from self._compare_nodes(kind, rows, self.has_failed, before, was_unserved)
            if was_unserved[before].any():
                had_error = service.has_unknown_outcome
                yield from self._compare_nodes(kind, rows, is_error, before, had_error)

        # If every node answered everything, the kinds can be pooled, which gives more evidence.
        before = np.flatnonzero(service.is_before_faults)
        counts = {servers.count_before_faults(kind) for kind in service.kind_masks}
        asked = service.rank_nodes(before, was_unserved)
        all_served = len(asked) == min(counts, default=0) == len(service.node_masks)
        if all_served and not was_unserved[before].any():
            yield from self._compare_nodes(None, sample, self.has_failed, before, was_unserved)

    def _compare_nodes(
        self,
        kind: str | None,
        rows: Integers,
        has_failed: Booleans,
        baseline_rows: Integers,
        had_failed: Booleans,
    ) -> Iterator[Comparison]:
        """Yield the comparison of all nodes together, and that of each node by its rank.

        The second best node is compared with the second best one of the baseline, together with all
        worse ones. That gives a larger baseline, and is never unfair to the system.
        """

        def compare(node: str | None, now: Integers, before: Integers) -> Comparison:
            return Comparison(
                kind=kind,
                node=node,
                failed_rows=now[has_failed[now]],
                sample=Tally.of(has_failed[now]),
                baseline=Tally.of(had_failed[before]),
            )

        yield compare(None, rows, baseline_rows)
        if had_failed[baseline_rows].any():
            ranked_before = [*self._service.rank_nodes(baseline_rows, had_failed).values()]
        else:
            ranked_before = [baseline_rows]  # all nodes share the first rank
        for rank, (node, node_rows) in enumerate(
            self._service.rank_nodes(rows, has_failed).items()
        ):
            yield compare(
                node, node_rows, np.concatenate(ranked_before[rank:] or ranked_before[-1:])
            )

    def find_slowdown(self, sample: Integers) -> Slowdown:
        """Compare the median latency of each kind, and of each at each node; return the worst.

        Only successes count: quick refusals would lower the median, and timeouts are failures.
        """
        service = self._service
        latencies_ms = (service.ended_ns - service.started_ns) / 1e6
        floor_ms = Rule.LASTING_DEGRADATION["floor_ms"] * service.meter.pace
        slowdowns = [Slowdown(0.0, "")]
        is_steady = not service.facts.fills_store  # or the load itself changes
        for kind, is_kind in service.kind_masks.items() if is_steady else ():
            before = np.flatnonzero(is_kind & service.is_ok & service.is_before_faults)
            rows = sample[(is_kind & service.is_ok)[sample]]
            groups = {"": (rows, [before])}
            # A failover may have made a node as slow as the slowest was before.
            before_by_node = [*service.rank_nodes(before, self.has_failed).values()]
            for node, node_rows in service.rank_nodes(rows, self.has_failed).items():
                groups[f" at {node}"] = node_rows, before_by_node
            for where, (now, baselines) in groups.items():
                if len(before) >= MIN_SAMPLES and len(now) >= PARTS * MIN_PART_SAMPLES:
                    earlier_ms = max(np.median(latencies_ms[part]) for part in baselines)
                    later_ms = min(map(np.median, np.array_split(latencies_ms[now], PARTS)))
                    expected_ms = max(floor_ms, earlier_ms * self._estimate_growth(kind, now))
                    text = f"{kind}{where} took {later_ms:,.0f} ms instead of {earlier_ms:,.1f}"
                    slowdowns.append(Slowdown(float(later_ms / expected_ms), f"the median {text}"))
        return max(slowdowns, key=lambda slowdown: round(slowdown.factor))

    def _estimate_growth(self, kind: str, sample: Integers) -> float:
        """Return how much slower a kind may be: a read may return all that was written so far."""
        start_ns, end_ns = self._service.meter.baseline
        growth = int(self._service.started_ns[sample[0]] - start_ns) / max(1, end_ns - start_ns)
        return growth if self._service.meanings[kind].only_reads else 1

    def find_partial_outages(self) -> Iterator[Outage]:
        """Yield the worst comparison of each sample that is worse than the baseline."""
        service = self._service
        period = service.quiet_periods[-1]
        late_outages = [*self.find_late_outages(service.quiet_periods[1:])]
        yield from late_outages
        if not service.had_faults or any(outage.period == period for outage in late_outages):
            return  # the last sample would only show the same failures again

        record = service.final_record
        if record.first_sample_ns and record.last_sample_ns:
            sample = self.select(*record.last_sample_ns)
            worse = [found for found in self.compare(sample) if found.is_worse]
            yield from self._describe_worst(worse, period, record.first_sample_ns)
            yield from self._find_declared_refusals(sample)
        elif service.facts.has_own_clients:
            worse = [it for it in self.compare(self._select_last_calls(period)) if it.is_worse]
            yield from self._describe_worst(worse, period, period.from_ns)

    def _select_last_calls(self, period: QuietPeriod) -> Integers:
        """Return the sample among the calls that a test has recorded, which cannot go on.

        A test may repeat a call until the system is back, so a kind at a node counts only from its
        first answer. The sample is the last part of the rest, and is larger if that has failures.
        """
        service = self._service
        rows = self.select(period.from_ns, NEVER)
        for kind, node in product(service.kind_masks, service.node_masks):
            own = rows[service.select(kind, node)[rows]]
            if len(answers := own[~self.has_failed[own]]):
                rows = np.setdiff1d(rows, own[own < answers[0]])
        last_part = np.array_split(rows, PARTS)[-1]
        has_failures = self.has_failed[last_part].any()
        return rows[-max(LEAST_SAMPLE, len(last_part)) :] if has_failures else last_part

    def find_late_outages(self, periods: Iterable[QuietPeriod]) -> Iterator[Outage]:
        """Yield where the load itself was clearly worse, beyond the bound and without a fault."""
        service = self._service
        for period in periods:
            if min(period.until_ns, service.final_start_ns) > period.from_ns + service.bound_ns:
                comparisons = self.compare(self._select_late_load(period))
                clearly_worse = [found for found in comparisons if found.is_clearly_worse]
                yield from self._describe_worst(clearly_worse, period, period.from_ns)

    def _find_declared_refusals(self, sample: Integers) -> Iterator[Outage]:
        """Yield the refusals that count as answers, if they stay clearly more frequent."""
        service = self._service
        # Whether a built-in operation applies, such as a compare-and-set, depends on the load.
        is_own = service.meanings.rows(service.history, is_declared_by_workload)
        is_refused = ~self.has_failed & ~np.where(
            is_own, service.history.took_effect, service.is_ok
        )
        for kind, is_kind in service.kind_masks.items():
            if service.meanings[kind].may_be_refused and is_refused[is_kind].any():
                last_half = np.array_split(sample[is_kind[sample]], 2)[-1]
                before = np.flatnonzero(is_kind & service.is_before_faults)
                found = next(self._compare_nodes(kind, last_half, is_refused, before, is_refused))
                worse = [found] if found.is_clearly_worse else []
                yield from self._describe_worst(worse, service.quiet_periods[-1], service.healed_ns)

    def do_only_new_clients_succeed(self) -> bool:
        """Return whether failures ended at the moment when the run replaced its clients."""
        renewed_ns = self._service.final_record.new_clients_ns
        if renewed_ns is None:
            return False
        old = self.select(self._service.healed_ns, renewed_ns)[-CLIENT_SAMPLE:]
        new = self.select(renewed_ns, NEVER)[:CLIENT_SAMPLE]
        found = next(self._compare_nodes(None, old, self.has_failed, new, self.has_failed))
        are_new_well = not any(other.is_worse for other in self.compare(new))
        # They must have gone on until that moment, or the system may just have recovered.
        usual_gap = len(old) // max(1, found.sample.failures)
        has_lasted = self.has_failed[old[-MIN_FAILURES_IN_A_ROW - 4 * usual_gap :]].any()
        return bool(are_new_well and has_lasted) and found.chance <= UNUSUAL_CHANCE

    def hits_most_keys(self, outage: Outage) -> bool:
        """Group the sample of a partial outage by key, and return whether most keys have failed."""
        service = self._service
        has_failed = self.has_failed
        if not has_failed[outage.rows].any():
            return False  # it consists of declared refusals
        # An operation without a key has a negative code.
        keys = service.key_codes
        rows = np.flatnonzero(service.select(outage.kind, outage.node) & (keys >= 0))

        def have_most_failed(among: Integers) -> bool:
            return 2 * len(np.unique(keys[among[has_failed[among]]])) > len(np.unique(keys[among]))

        # A load that uses one key at a time may have stayed on a dead one for the whole sample.
        meanwhile = rows[(rows >= outage.rows[0]) & (rows <= outage.rows[-1])]
        not_failed = meanwhile[~has_failed[meanwhile]]
        other_keys, failed_keys = keys[not_failed], keys[outage.rows]
        is_mixed = np.isin(other_keys, failed_keys).any()
        since_healing = rows[service.started_ns[rows] >= outage.period.from_ns]
        return have_most_failed(meanwhile) and bool(is_mixed or have_most_failed(since_healing))

    def _select_late_load(self, period: QuietPeriod) -> Integers:
        """Return the operations of the load after the recovery bound, without one disturbance.

        A system that has recovered may stumble again, as in an election, and then gets a bound of
        its own. So the stretch of that length with the most failures is left out.
        """
        service = self._service
        bound_ns = service.bound_ns
        due_ns = period.from_ns + bound_ns
        renewed_ns = service.final_record.new_clients_ns or NEVER
        rows = self.select(due_ns, min(period.until_ns, service.final_start_ns, renewed_ns))
        failures_ns = np.sort(service.started_ns[rows[self.has_failed[rows]]])
        last_part = self.select(due_ns - LAST_PART * bound_ns, due_ns)
        if not len(failures_ns) or any(found.is_worse for found in self.compare(last_part)):
            return rows

        counts = np.searchsorted(failures_ns, failures_ns + bound_ns) - np.arange(len(failures_ns))
        since_worst_ns = service.started_ns[rows] - failures_ns[counts.argmax()]
        others: Integers = rows[(since_worst_ns < 0) | (since_worst_ns >= bound_ns)]
        return others

    def _describe_worst(
        self, comparisons: list[Comparison], period: QuietPeriod, from_ns: int
    ) -> Iterator[Outage]:
        """Yield the comparison with the strongest evidence, if any, with its failures as an outage.

        from_ns: the time from which the recovery bound counts.
        """
        if comparisons:
            worst = min(comparisons, key=lambda found: (found.chance, -found.sample.share))
            outage = self._service.build_outage(
                worst.kind, worst.node, worst.failed_rows, period, from_ns, chance=worst.chance
            )
            yield replace(outage, shares=Shares(worst.sample, worst.baseline))
