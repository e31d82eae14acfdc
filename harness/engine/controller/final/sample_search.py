"""Decides how many more operations it takes to show whether a system serves as before.

The problem: the operations since the last healing may be too few, or still fail in a way that the
recovery bound allows.

The method: the *sample* is the end of the load, which `recovery/comparison.py` compares with the
load before the faults. While that is not enough, the same clients send further *stretches*:

    the sample is              the next stretch
    good and complete          none: the system has recovered
    good so far                what is missing, in a hurry if nothing has failed
    worse, or slow             a short one at the load's rate, with which a new sample begins

Once the bound has passed, all further stretches add up to the sample that decides. What went wrong
in a hurry is no evidence: that sample is dropped, and nothing is hurried again.
"""

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import NamedTuple

from splitbrain.analysis.recovery.comparison import Comparer, Comparison
from splitbrain.analysis.recovery.exemptions import Circumstances
from splitbrain.analysis.recovery.kinds import LEAST_SAMPLE
from splitbrain.analysis.recovery.model import NEVER, Service
from splitbrain.core.columns import Integers
from splitbrain.core.load_meter import NS
from splitbrain.core.rules import Rule
from splitbrain.engine.controller.final.brake import Brake

SIZE = 66
"""The attempts at a kind at a node. If a tenth of them fail, one sample in 1,000 has no failure."""
STRETCH_S = (0.1, 2.0)
"""The time limit of a stretch grows between these, since a look at the history follows each."""
LARGEST_SAMPLES = 4
LATE_LIMIT_S = 30.0
"""After the bound, the sample grows to so many times its size, or for so long on plain hardware."""


class Effort(NamedTuple):
    """How much time a kind of run spends on its samples."""

    size: int
    patience_s: float
    """After this time on plain hardware, a sample in which nothing went wrong is enough."""
    awaits_speed: bool = True
    """Whether a slow system gets time to speed up. That can only spare it a warning."""


USUAL = Effort(SIZE, patience_s=2)
SIMULATED = Effort(SIZE, patience_s=20)
"""Virtual time costs little, so a simulated run also never hurries its sample."""
IN_HUNT = Effort(SIZE // 3, patience_s=0.25, awaits_speed=False)
"""What one run of a hunt misses, one of the next finds. It also leaves out the older keys."""
AFTER_TEST = Effort(SIZE // 2, patience_s=1, awaits_speed=False)
"""For a test of a shared cluster. What that misses, the final phase finds."""


class NextStretch(NamedTuple):
    """What to send before the next look at the history."""

    operations: int
    limit_s: float
    is_hurried: bool


class Sample(NamedTuple):
    """The operations since some time, and how they compare."""

    rows: Integers
    comparisons: list[Comparison]
    is_slow: bool
    is_load_worse: bool
    """Whether the load has already been clearly worse beyond the bound."""

    @property
    def is_good(self) -> bool:
        return not self.is_slow and all(found.is_as_good for found in self.comparisons)

    @property
    def is_worse(self) -> bool:
        return self.is_load_worse or any(found.is_worse for found in self.comparisons)


@dataclass(kw_only=True)
class SampleSearch:
    """One search, in the final phase or after a test of a shared cluster."""

    effort: Effort
    build_service: Callable[[], Service]
    """Returns an analysis of the operations so far."""
    now_ns: Callable[[], int]
    may_hurry: bool
    brake: Brake = field(default_factory=lambda: Brake(0, 0))
    sample: Sample = field(init=False)
    """The latest one."""

    def plan(self, size: int, from_ns: int) -> Iterator[NextStretch]:
        """Yield the stretches that the caller is to send, until `sample` decides.

        size: the operations of a complete sample. from_ns: when it may begin at the earliest.
        """
        self.began_ns = began_ns = self.now_ns()
        sample = self._take(from_ns, size)
        pace = self.service.meter.pace
        due_ns = began_ns + self.service.bound_ns
        last_ns = due_ns + LATE_LIMIT_S * pace * NS
        enough_ns = began_ns + self.effort.patience_s * pace * NS
        has_grown = True
        while not self._decides(sample, size, from_ns >= due_ns, enough_ns, last_ns):
            if not sample.is_good and from_ns < due_ns:
                enough_ns = last_ns  # only a complete sample shows that the trouble is over
                if sample.is_worse or sample.is_slow or self.now_ns() >= due_ns:
                    from_ns = self.now_ns()

            is_hurried = sample.is_good and from_ns < due_ns and self._may_hurry(sample)
            missing = size - len(sample.rows) if sample.is_good else size
            if not has_grown:
                # The first clients get all of a short stretch, and their node may be left out. If
                # all nodes are, single operations would take thousands of looks to use up the time.
                missing = max(size, SIZE)
            shortest_s, longest_s = (limit_s * pace for limit_s in STRETCH_S)
            limit_s = min(longest_s, shortest_s + (self.now_ns() - began_ns) / NS / 2)
            yield NextStretch(missing, limit_s, is_hurried)

            earlier_rows = sample.rows
            sample = self._take(from_ns, size if from_ns < due_ns else NEVER)
            has_grown = len(sample.rows) != len(earlier_rows)
            if is_hurried and (self.brake.is_engaged or not sample.is_good):
                self.brake.is_engaged = True
                from_ns, enough_ns = self.now_ns(), last_ns
                sample = self._take(from_ns, size)

    def _decides(
        self, sample: Sample, size: int, is_late: bool, enough_ns: float, last_ns: float
    ) -> bool:
        """Return whether more operations would not change the verdict, or time is up."""
        if sample.is_load_worse or self.now_ns() >= last_ns:
            return True
        if sample.is_good:
            return len(sample.rows) >= min(
                size, NEVER if self.now_ns() < enough_ns else LEAST_SAMPLE
            )
        is_proved = any(found.is_clearly_worse for found in sample.comparisons)
        is_only_slow = all(found.is_as_good for found in sample.comparisons)
        return is_late and (is_proved or is_only_slow or len(sample.rows) >= LARGEST_SAMPLES * size)

    def _take(self, from_ns: int, size: int) -> Sample:
        """Return the last operations since a time, at most so many."""
        self.service = self.build_service()
        comparer = Comparer(Circumstances(self.service))
        rows = comparer.select(max(from_ns, self.service.rejoined_ns), NEVER)[-size:]
        slowdown = comparer.find_slowdown(rows).factor if self.effort.awaits_speed else 0
        self.sample = Sample(
            rows,
            [*comparer.compare(rows)],
            is_slow=slowdown >= Rule.LASTING_DEGRADATION["latency_factor"],
            is_load_worse=any(comparer.find_late_outages(self.service.quiet_periods[1:][-1:])),
        )
        return self.sample

    def _may_hurry(self, sample: Sample) -> bool:
        is_ruled_out = not self.may_hurry or self.brake.is_engaged
        return not is_ruled_out and bool(self.service.is_proper_reply[sample.rows].all())
