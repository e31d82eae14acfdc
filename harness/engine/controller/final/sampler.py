"""Lets the load go on until it shows whether the system serves as before the faults.

The problem: the load ends at an arbitrary moment. It may have had too few operations since the last
healing, or still fail in a way that the recovery bound allows.

The method: the same clients send the further stretches that `sample_search.py` asks for.

The same search is then made for the keys that the load has not used since the last healing. Its
stretches are probes (see `recovery/probes.py`). They also stand in for a load that cannot go on.

A test without a load is sampled by probes that follow its own operations, however few those were.
The load would be no fair sample: its clients may conflict, which the test's never did.
"""

import math
from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass

from splitbrain.analysis.recovery.comparison import CLIENT_SAMPLE
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.kinds import LEAST_SAMPLE
from splitbrain.analysis.recovery.model import Service
from splitbrain.analysis.recovery.probes import Probe, list_kinds_to_retry
from splitbrain.analysis.recovery.record import FinalRecord
from splitbrain.core.load_meter import NS
from splitbrain.core.script import read_transcript
from splitbrain.engine.controller.experiment import Experiment
from splitbrain.engine.controller.final.brake import Brake
from splitbrain.engine.controller.final.prober import Prober
from splitbrain.engine.controller.final.sample_search import (
    IN_HUNT,
    SIMULATED,
    USUAL,
    NextStretch,
    SampleSearch,
)

STEP_INTERVAL_NS = NS // 100
"""The least time between two unhurried operations that follow those of a test without a load."""

type Stretch = Callable[[], AbstractContextManager[None]]
"""Returns the context in which the final phase lets some operations be sent."""


@dataclass(kw_only=True)
class Sampler:
    """The samples of one run. Create it right after the load."""

    experiment: Experiment
    prober: Prober
    build_service: Callable[[], Service]
    """Returns an analysis of the operations so far."""
    now_ns: Callable[[], int]
    record: Callable[[FinalRecord], None]
    renew_clients: Callable[[], None]
    must_end: Callable[[], bool]

    def __post_init__(self) -> None:
        experiment = self.experiment
        self._service = service = self.build_service()
        self._is_simulated = experiment.cluster.cluster_kind.is_simulated
        self._effort = SIMULATED if self._is_simulated else USUAL
        if experiment.patience_s is not None:
            self._effort = IN_HUNT

        is_sampled = not experiment.workload_with_clients and experiment.plan.operations is None
        self._sizes = _choose_sizes(service, self._effort.size) if is_sampled else {}
        self._is_as_before = True
        script = experiment.plan.script
        self._lacks_load = script is not None and not script.has_load
        self._uses_load = service.had_faults and (
            not self._lacks_load or self.prober.needs_load_for(Circumstances(service), self._sizes)
        )
        self.keeps_clients = self._is_load_due = bool(self._sizes) and self._uses_load
        """Whether the clients must stay those of the load, because it has yet to go on."""

        # Usual refusals say nothing about haste. They may be conflicts, which haste would multiply.
        self._has_usual_refusals = service.has_many_refusals(service.select_usual(None))
        self.brake = Brake(
            self._choose_interval_ns(service) if is_sampled and not self._has_usual_refusals else 0,
            len(service.node_masks),
        )

    @property
    def may_precede_reads(self) -> bool:
        """Whether the load has written so much since healing that more of it hides nothing new."""
        service = self._service
        recent = (
            service.is_write
            & service.history.took_effect
            & (service.started_ns >= service.healed_ns)
        )
        is_safe = int(recent.sum()) >= LEAST_SAMPLE and not service.has_restarted_daemon
        return self._is_load_due and is_safe

    def sample_load(self, stretch: Stretch) -> None:
        """Let the load go on, for as long as its end does not show whether the system is well."""
        nodes = Circumstances(self._service).nodes.expected_to_serve
        search = self._begin_search()
        for wanted in search.plan(max(1, sum(self._sizes.values()) * len(nodes)), from_ns=0):
            if not self._send_load(stretch, wanted):
                break
        self._conclude(search)

        if not self._is_as_before and self.keeps_clients:
            self.give_up_clients()
            self._send_load(stretch, NextStretch(CLIENT_SAMPLE, self._effort.patience_s, False))
        self.keeps_clients = self._is_load_due = False

    def _send_load(self, stretch: Stretch, wanted: NextStretch) -> bool:
        """Let the load send a stretch; return whether it could."""
        if can_send := self.prober.can_resume and not self.must_end():
            with stretch():
                self.prober.resume_load(
                    wanted.operations, wanted.limit_s, is_hurried=wanted.is_hurried
                )
        return can_send

    def give_up_clients(self) -> None:
        """Replace the load's clients, which have failed beyond the bound. New ones may succeed."""
        self.keeps_clients = False
        self.record(FinalRecord(new_clients_ns=self.now_ns()))
        self.renew_clients()

    def sample_rest(self, stretch: Stretch) -> bool:
        """Take the samples that are still due; return whether the system serves as before."""
        # The load would overwrite the keys whose replicas a dump is to compare.
        spares_load = self._is_load_due and self.prober.spares_keys and self.prober.direct_kinds
        has_load = self._uses_load and self.prober.can_resume and not spares_load
        if self._is_load_due and has_load:
            self.sample_load(stretch)
        if self._is_as_before and not (has_load and self._effort is IN_HUNT):
            self._sample_keys(stretch, has_load=has_load)
        self.keeps_clients = False
        return self._is_as_before

    def _sample_keys(self, stretch: Stretch, *, has_load: bool) -> None:
        def plan(service: Service) -> list[Probe]:
            return self.prober.plan_sample(Circumstances(service), self._sizes, has_load=has_load)

        if not (size := len(plan(self.build_service()))):
            return
        self.record(FinalRecord(older_keys_ns=self.now_ns()))
        search = self._begin_search()
        for operations, limit_s, is_hurried in search.plan(size, self.now_ns()):
            if self.must_end() or not (probes := plan(search.service)[:operations]):
                break
            with stretch():
                interval_ns = 0 if is_hurried else self._choose_interval_ns(search.service)
                self.prober.attempt_once(probes, limit_s, interval_ns)
        self._conclude(search)

    def _choose_interval_ns(self, service: Service) -> int:
        """Return the time between two operations that are not hurried."""
        if not self._lacks_load:
            return service.usual_interval_ns
        # A few steps have no rate: they may come in a burst, or with a whole fault between them.
        has_rate = service.is_before_faults.sum() >= LEAST_SAMPLE
        planned_ns = int(NS / (self.experiment.plan.rate_hz or math.inf))
        return max(STEP_INTERVAL_NS, planned_ns, service.usual_interval_ns if has_rate else 0)

    def _begin_search(self) -> SampleSearch:
        return SampleSearch(
            effort=self._effort,
            build_service=self.build_service,
            now_ns=self.now_ns,
            may_hurry=not (self._is_simulated or self._has_usual_refusals),
            brake=self.brake,
        )

    def _conclude(self, search: SampleSearch) -> None:
        """Record the sample that has decided a search."""
        sample = search.sample
        self._is_as_before = not sample.is_worse
        if len(sample.rows):
            span_ns = int(search.service.started_ns[sample.rows[0]]), self.now_ns()
            is_late = span_ns[0] >= search.service.deadline_ns
            self.record(
                FinalRecord(
                    first_sample_ns=search.began_ns,
                    last_sample_ns=span_ns,
                    slow_sample_ns=span_ns if sample.is_slow and is_late else None,
                )
            )


def _choose_sizes(service: Service, most: int) -> Mapping[str, int]:
    """Return how many attempts each node needs, for each kind of the load.

    A short load needs down to a third of `most`. Beyond that, a test of steps gets no more
    operations than it has asked for. Without faults there is nothing to compare, and probes only
    find the keys that keep failing. A test of a few steps then gets none.
    """
    counts = {
        kind: int(service.is_in_load[is_kind].sum())
        for kind, is_kind in list_kinds_to_retry(service)
        if service.had_faults or service.shows_outage[is_kind].any()
    }
    if read_transcript(service.evidence.facts) is not None:
        if not service.had_faults and sum(counts.values()) < LEAST_SAMPLE:
            return {}
        counts = {
            kind: math.ceil(count / len(service.node_masks)) for kind, count in counts.items()
        }
    return {kind: min(most, max(most // 3, count)) for kind, count in counts.items() if count}
