"""Finds out whether a shared cluster serves as before, after a test that has disturbed it.

The problem: after one restart, a system may fail every third request for ever. A few reads with
retries do not show that, so a later test would suffer from it and get the blame.

The method: that of the final phase (`final/sample_search.py`), on the test's part of the run. The
baseline is what tests have sent before they disturbed the nodes. If the test had a load, that goes
on for the sample. Otherwise nothing may be written, and a key is read at one node after the other.
"""

import itertools
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from functools import cached_property

import numpy as np

from splitbrain.analysis.recovery.kinds import LEAST_SAMPLE
from splitbrain.analysis.recovery.model import NEVER, Service
from splitbrain.analysis.recovery.onset import measure_rough_start
from splitbrain.core.columns import Booleans
from splitbrain.core.evidence import Evidence
from splitbrain.core.generator import Invocation
from splitbrain.core.history import History, join_history_parts
from splitbrain.core.load_meter import NS
from splitbrain.engine.controller.clients.event_interpreter import EventInterpreter
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting
from splitbrain.engine.controller.final.sample_search import AFTER_TEST, NextStretch, SampleSearch
from splitbrain.engine.controller.script.client_steps import ClientSteps

BASELINE_LIMIT = 1000
"""So many operations of earlier tests are kept, so that each sample costs the same."""
LONGEST_GAP_S = 0.2
"""Between two reads. The usual interval may be longer, since it includes the time between tests."""


class _ServiceOfPart(Service):
    """Its baseline ends with the first disturbing step, which need not be a fault."""

    baseline_end_ns = NEVER

    @cached_property
    def is_before_faults(self) -> Booleans:
        is_early: Booleans = self.has_ended & (self.ended_ns <= self.baseline_end_ns)
        rows = np.flatnonzero(is_early)
        is_early[rows[: measure_rough_start(~self.is_proper_reply[rows])]] = False
        return is_early


@dataclass(kw_only=True)
class ServiceSample:
    """Takes the samples of one run, while no fault is active."""

    pacer: Pacer
    workers: EventInterpreter
    clients: ClientSteps
    read_part: Callable[[], Evidence]
    """Returns the history and the faults of the current test so far."""
    is_simulated: bool
    _baseline: History = field(default_factory=lambda: History.of([]))
    """The operations that earlier tests have added to the baseline."""
    _disturbances_ns: list[int] = field(default_factory=list)
    """When the steps of the current test began that may have harmed the nodes."""
    is_due: bool = False
    """Whether there was such a step since the last sample."""

    def note_disturbance(self) -> None:
        self._disturbances_ns.append(self.pacer.scheduler.now_ns())
        self.is_due = True

    def end_part(self, history: History) -> None:
        """Keep the baseline among the operations of a test that is over."""
        if (room := BASELINE_LIMIT - len(self._baseline)) > 0:
            end_ns = min(self._disturbances_ns, default=NEVER)
            rows = np.flatnonzero(history.end_ns.present & (history.end_ns.items <= end_ns))
            self._baseline = join_history_parts([self._baseline, history.take(rows[:room])])
        self._disturbances_ns.clear()

    def check(
        self, read: Invocation | None, nodes: Sequence[str], *, had_load: bool
    ) -> Waiting[str | None]:
        """Return how the system serves worse than before, if it still does after its bound.

        read: what may be sent to each of the nodes instead of the load.
        """
        began_ns = self.pacer.scheduler.now_ns()
        service = self._analyze()
        # Without a baseline, the usual conflicts of a load would look like new failures.
        uses_load = had_load and service.is_before_faults.sum() >= LEAST_SAMPLE
        if not nodes or (not uses_load and read is None):
            return None

        search = SampleSearch(
            effort=AFTER_TEST,
            build_service=self._analyze,
            now_ns=self.pacer.scheduler.now_ns,
            may_hurry=not (uses_load or self.is_simulated),
        )
        from_ns = max(self._disturbances_ns, default=0) if uses_load else began_ns
        gap_s = min(LONGEST_GAP_S, service.usual_interval_ns / NS) / self.pacer.pace
        turns = itertools.cycle(nodes)
        for stretch in search.plan(AFTER_TEST.size * len(nodes), from_ns):
            if uses_load:
                yield from self.send_load(stretch)
            elif read is not None:
                yield from self._send_reads(stretch, read, turns, gap_s)

        worse = [found for found in search.sample.comparisons if found.is_worse]
        if not worse:
            return "operations went on failing" if search.sample.is_worse else None
        worst = min(worse, key=lambda found: found.chance)
        where = "" if worst.node is None else f" at {worst.node}"
        return f"{worst.sample.failures} of {worst.sample.attempts} operations{where} still failed"

    def _analyze(self) -> Service:
        part = self.read_part()
        history = join_history_parts([self._baseline, part.history])
        evidence = replace(part, history=history)
        service = _ServiceOfPart(history, evidence, self.pacer.recovery_bound_s)
        service.baseline_end_ns = min(self._disturbances_ns, default=0)
        return service

    def send_load(self, stretch: NextStretch) -> Waiting[None]:
        """Let the load send a stretch, and hold it again."""

        def count() -> int:
            return sum(self.workers.count_outcomes().values())

        enough = count() + stretch.operations
        self.clients.resume_load()
        yield from self.pacer.wait_until(
            lambda: count() >= enough, stretch.limit_s / self.pacer.pace
        )
        yield from self.clients.end_test()

    def _send_reads(
        self, stretch: NextStretch, read: Invocation, turns: Iterator[str], gap_s: float
    ) -> Waiting[None]:
        deadline_s = self.pacer.now_s() + stretch.limit_s
        for node in itertools.islice(turns, max(1, stretch.operations)):
            yield from self.clients.perform(node, read)
            if not stretch.is_hurried:
                yield from self.pacer.sleep(gap_s)
            if self.pacer.now_s() >= deadline_s:
                break
