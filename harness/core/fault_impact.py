"""What each fault cost the clients: their failures and latencies before, during and after it.

"During" is the fault's window, from the start of its injection to the end of its healing. It counts
every request that was under way at any moment in that time. "Before" and "after" reach to the
nearest start or end of another fault, and count only the requests that lie entirely inside. No
period reaches beyond the load.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Mapping, Sequence
from dataclasses import asdict, dataclass, fields
from typing import TYPE_CHECKING

from splitbrain.core.evidence import Evidence
from splitbrain.core.fault_history import FaultLife, fault_lives, sort_by_beginning
from splitbrain.core.load_meter import LoadMeter, Period
from splitbrain.core.real_dates import using_real_dates

if TYPE_CHECKING:
    import pandas as pd

NOTABLE_OUTAGE_S = 0.1
"""A shorter time without a success is ordinary latency."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeriodFigures:
    """What clients got in one period. `LoadMeter` defines the figures."""

    duration_s: float
    requests: int
    failed: int
    unsent: int | None
    """An estimate of the requests that clients did not send because they were waiting for
    answers."""
    ok_per_s: float | None
    longest_outage_s: float
    p50_ms: float | None
    p99_ms: float | None
    max_ms: float | None
    other_faults: int
    """How many other faults there were at some time in the period."""


@dataclass(frozen=True, slots=True)
class FaultImpact:
    """The impact of one fault."""

    fault: FaultLife
    periods: Mapping[str, PeriodFigures]
    """The figures for "before", "during" and "after". "before" is missing if the fault was active
    from the start of the load, and "after" if it lasted until the end."""
    outage_s: float
    """The longest outage during and after the fault, also one that outlasts its healing."""
    harm: PeriodFigures
    """The figures from the start of the fault until its end, or until the end of that outage."""


def measure_impact(evidence: Evidence) -> list[FaultImpact]:
    """Return the impact of each fault that took hold during the load, in the order of time."""
    if not (evidence.history and evidence.faults):
        return []
    meter = LoadMeter(evidence)
    windows = clip_windows(sort_by_beginning(fault_lives(evidence.faults)), meter.load)
    timeline = _Timeline([window for _, window in windows], meter.load)
    return [_measure_fault(fault, window, meter, timeline) for fault, window in windows]


class _Timeline:
    """The windows of all faults. An edge is a time at which a window or the load starts or ends."""

    def __init__(self, windows: Sequence[Period], load: Period) -> None:
        self._starts_ns = sorted(window.start_ns for window in windows)
        self._ends_ns = sorted(window.end_ns for window in windows)
        self._edges_ns = sorted({load.start_ns, load.end_ns, *self._starts_ns, *self._ends_ns})

    def find_edge_before(self, time_ns: int) -> int:
        return self._edges_ns[bisect_left(self._edges_ns, time_ns) - 1]

    def find_edge_after(self, time_ns: int) -> int:
        return self._edges_ns[bisect_right(self._edges_ns, time_ns)]

    def count_faults(self, period: Period) -> int:
        """Return how many windows overlap a period, without those that only touch it."""
        begun_before_end = bisect_left(self._starts_ns, period.end_ns)
        over_by_start = bisect_right(self._ends_ns, period.start_ns)
        return begun_before_end - over_by_start


def _measure_fault(
    fault: FaultLife, window: Period, meter: LoadMeter, timeline: _Timeline
) -> FaultImpact:
    periods = {}
    if window.start_ns > meter.load.start_ns:
        before = Period(timeline.find_edge_before(window.start_ns), window.start_ns)
        periods["before"] = _measure(meter, before, timeline.count_faults(before), only_inside=True)

    other_faults = max(0, timeline.count_faults(window) - 1)  # without this fault
    periods["during"] = _measure(meter, window, other_faults, only_inside=False)

    during_and_after = window
    if window.end_ns < meter.load.end_ns:
        after = Period(window.end_ns, timeline.find_edge_after(window.end_ns))
        periods["after"] = _measure(meter, after, timeline.count_faults(after), only_inside=True)
        during_and_after = Period(window.start_ns, after.end_ns)

    outage = meter.find_longest_outage(during_and_after)
    harm = periods["during"]
    if outage.period.end_ns > window.end_ns and outage.duration_s >= NOTABLE_OUTAGE_S:
        until_served = Period(window.start_ns, outage.period.end_ns)
        harm = _measure(meter, until_served, other_faults, only_inside=False)
    return FaultImpact(fault, periods, round(outage.duration_s, 3), harm)


def clip_windows(faults: Sequence[FaultLife], load: Period) -> list[tuple[FaultLife, Period]]:
    """Return the faults that took hold during the load, with windows cut to fit the load."""
    windows = []
    for fault in faults:
        window = fault.window
        if window is not None and window.overlaps(*load):
            end_ns = load.end_ns if window.end_ns is None else min(window.end_ns, load.end_ns)
            windows.append((fault, Period(max(window.start_ns, load.start_ns), end_ns)))
    return windows


def build_impact_frame(impacts: Sequence[FaultImpact]) -> pd.DataFrame:
    """Return a frame with one row for each fault and period."""
    with using_real_dates():
        import pandas as pd  # noqa: PLC0415 - slow to import

    rows = [
        [impact.fault.id, impact.fault.kind, impact.fault.nodes, period, *asdict(figures).values()]
        for impact in impacts
        for period, figures in impact.periods.items()
    ]
    figure_names = [field.name for field in fields(PeriodFigures)]
    return pd.DataFrame(rows, columns=["fault", "kind", "nodes", "period", *figure_names])


def _measure(
    meter: LoadMeter, period: Period, other_faults: int, *, only_inside: bool
) -> PeriodFigures:
    """Return the figures of one period.

    only_inside: leave out the requests that touch an edge of the period, unless that edge is the
    start or the end of the whole load.
    """
    requests = meter.find_requests(period)
    if only_inside:
        starts_with_load = period.start_ns == meter.load.start_ns
        ends_with_load = period.end_ns == meter.load.end_ns
        starts_inside = (requests.start_ns > period.start_ns) | starts_with_load
        ends_inside = (requests.end_ns < period.end_ns) | ends_with_load
        requests = requests.select(starts_inside & ends_inside)

    def compute_latency_ms(percent: int) -> float | None:
        return round(requests.compute_percentile_ms(percent), 3) if requests else None

    duration_s = meter.measure_duration_s(period)
    return PeriodFigures(
        duration_s=round(duration_s, 3),
        requests=len(requests),
        failed=requests.failed,
        unsent=meter.estimate_unsent(period),
        ok_per_s=round(meter.measure_throughput(period), 1) if duration_s else None,
        longest_outage_s=round(meter.find_longest_outage(period).duration_s, 3),
        p50_ms=compute_latency_ms(50),
        p99_ms=compute_latency_ms(99),
        max_ms=compute_latency_ms(100),
        other_faults=other_faults,
    )
