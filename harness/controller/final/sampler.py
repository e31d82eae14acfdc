"""Lets the load go on until it shows whether the system serves as before the faults.

The problem: the load ends at an arbitrary moment. It may have had too few operations since the last
healing, or still fail in a way that the recovery bound allows.

The method: the same clients send the further stretches that `sample_search.py` asks for.

The same search is then made for the keys that the load has not used since the last healing. Its
stretches are probes (see `service/probes.py`). They also stand in for a load that cannot go on.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass
from typing import TypeAlias

from splitbrain.controller.experiment import Experiment
from splitbrain.controller.final.brake import Brake
from splitbrain.controller.final.prober import Prober
from splitbrain.controller.final.sample_search import (
    IN_HUNT,
    SIMULATED,
    USUAL,
    Sample,
    SampleSearch,
)
from splitbrain.core.script import read_transcript
from splitbrain.service import legacy
from splitbrain.service.comparison import CLIENT_SAMPLE
from splitbrain.service.exemptions import Circumstances
from splitbrain.service.kinds import LEAST_SAMPLE
from splitbrain.service.model import Service
from splitbrain.service.probes import Probe, list_kinds_to_retry
from splitbrain.service.record import FinalRecord

Stretch: TypeAlias = Callable[[], AbstractContextManager[None]]
"""Returns the context in which the final phase lets some operations be sent."""
_Send: TypeAlias = Callable[[int, float, bool], bool]
"""Takes the most operations, the most seconds and whether to hurry; returns whether it could."""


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

        is_sampled = not (experiment.workload_with_clients or legacy.skips_retries(experiment.plan))
        self._sizes = _choose_sizes(service, self._effort.size) if is_sampled else {}
        self._is_as_before = True
        self.keeps_clients = self._is_load_due = bool(self._sizes) and service.had_faults
        """Whether the clients must stay those of the load, because it has yet to go on."""

        # Usual refusals say nothing about haste. They may be conflicts, which haste would multiply.
        self._has_usual_refusals = service.has_many_refusals(service.select_usual(None))
        self.brake = Brake(
            service.usual_interval_ns if is_sampled and not self._has_usual_refusals else 0,
            len(service.node_masks),
        )

    @property
    def may_precede_reads(self) -> bool:
        """Whether the load has written so much since healing that more of it hides nothing new."""
        service = self._service
        writes = service.meanings.rows(service.history, lambda function: function.writes)
        recent = writes & service.history.took_effect & (service.started_ns >= service.healed_ns)
        is_safe = recent.sum() >= LEAST_SAMPLE and not service.has_restarted_daemon
        is_old_plan = legacy.reads_before_sample(self.experiment.plan)
        return self._is_load_due and is_safe and not is_old_plan

    def sample_load(self, stretch: Stretch) -> None:
        """Let the load go on, for as long as its end does not show whether the system is well."""

        def send(operations: int, limit_s: float, is_hurried: bool) -> bool:
            if can_send := self.prober.can_resume and not self.must_end():
                with stretch():
                    self.prober.resume_load(operations, limit_s, is_hurried=is_hurried)
            return can_send

        nodes = Circumstances(self._service).nodes.expected_to_serve
        self._search(send, max(1, sum(self._sizes.values()) * len(nodes)), from_ns=0)
        if not self._is_as_before and self.keeps_clients:
            self.give_up_clients()
            send(CLIENT_SAMPLE, self._effort.patience_s, False)
        self.keeps_clients = self._is_load_due = False

    def give_up_clients(self) -> None:
        """Replace the load's clients, which have failed beyond the bound. New ones may succeed."""
        self.keeps_clients = False
        self.record(FinalRecord(new_clients_ns=self.now_ns()))
        self.renew_clients()

    def sample_rest(self, stretch: Stretch) -> bool:
        """Take the samples that are still due; return whether the system serves as before."""
        # The load would overwrite the keys whose replicas a dump is to compare.
        spares_load = self._is_load_due and self.prober.spares_keys and self.prober.direct_kinds
        has_load = self._service.had_faults and self.prober.can_resume and not spares_load
        if self._is_load_due and has_load:
            self.sample_load(stretch)
        if self._is_as_before and not (has_load and self._effort is IN_HUNT):
            self._sample_keys(stretch, has_load=has_load)
        self.keeps_clients = False
        return self._is_as_before

    def _sample_keys(self, stretch: Stretch, *, has_load: bool) -> None:
        def plan() -> list[Probe]:
            run = Circumstances(self._service)
            return self.prober.plan_sample(run, self._sizes, has_load=has_load)

        def send(operations: int, limit_s: float, is_hurried: bool) -> bool:
            if probes := [] if self.must_end() else plan()[:operations]:
                with stretch():
                    interval_ns = 0 if is_hurried else self._service.usual_interval_ns
                    self.prober.attempt_once(probes, limit_s, interval_ns)
            return bool(probes)

        self._service = self.build_service()
        if size := len(plan()):
            self.record(FinalRecord(older_keys_ns=self.now_ns()))
            self._search(send, size, self.now_ns())

    def _search(self, send: _Send, size: int, from_ns: int) -> None:
        """Send stretches until a sample decides, and record that one."""

        def renew_service() -> Service:
            self._service = self.build_service()
            return self._service

        began_ns = self.now_ns()
        search = SampleSearch(
            effort=self._effort,
            build_service=renew_service,
            now_ns=self.now_ns,
            may_hurry=not (self._is_simulated or self._has_usual_refusals),
            brake=self.brake,
        )
        for stretch in search.plan(size, from_ns):
            if not send(*stretch):
                break
        self._conclude(search.sample, began_ns)

    def _conclude(self, sample: Sample, began_ns: int) -> None:
        self._is_as_before = not sample.is_worse
        if len(sample.rows):
            span_ns = int(self._service.started_ns[sample.rows[0]]), self.now_ns()
            is_late = span_ns[0] >= self._service.healed_ns + self._service.bound_ns
            self.record(
                FinalRecord(
                    first_sample_ns=began_ns,
                    last_sample_ns=span_ns,
                    slow_sample_ns=span_ns if sample.is_slow and is_late else None,
                )
            )


def _choose_sizes(service: Service, most: int) -> Mapping[str, int]:
    """Return how many attempts each node needs, for each kind of the load.

    A short load needs down to a third of `most`. A test of steps gets no more operations than it
    has asked for, and none if those were too few to compare. Without faults there is nothing to
    compare, and probes only find the keys that keep failing.
    """
    counts = {
        kind: int(service.is_in_load[is_kind].sum())
        for kind, is_kind in list_kinds_to_retry(service)
        if service.had_faults or service.shows_outage[is_kind].any()
    }
    if read_transcript(service.evidence.facts) is None:
        return {kind: min(most, max(most // 3, count)) for kind, count in counts.items() if count}
    sizes = {kind: min(most, count // len(service.node_masks)) for kind, count in counts.items()}
    return sizes if sum(counts.values()) >= LEAST_SAMPLE else {}
