"""Estimates how long things take in a system, and from that the length and timeouts of a load."""

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from statistics import fmean, median

from splitbrain.core.facts import Facts
from splitbrain.core.system import System, recovery_bound_s
from splitbrain.runs.preparation.run_faults import get_failover_s
from splitbrain.search.hunt.trial import TrialResult
from splitbrain.search.planner.experience import Experience

LEAST_FAILOVER_S = 0.3
LEAST_RESTART_S = 0.1
"""The lowest estimates of both times. Faults over SSH cannot be timed more finely."""
WITHOUT_FAILOVER_S = 1.0
"""The failover time that is assumed for a system that never fails over. Scenarios use that time as
the unit of their waits, so here it stands for the timeouts between nodes."""
SINGLE_FAILOVER_S = 2.0
"""The longest failover time that is assumed for a single node. Such a node never fails over, but
scenarios use the failover time as the unit of their waits."""
VAIN_WAITS = 2
"""If scenarios have waited this often for a failover, and have never seen one, the system is
assumed not to fail over, and later waits are short."""
LOAD_PER_OVERHEAD = 4.0
"""How many times as long as the overhead a load should be, so that most of a hunt's time goes into
testing. The *overhead* is the rest of a run, such as starting the system."""
BEYOND_OVERHEAD_S = 35.0
"""`LOAD_PER_OVERHEAD` lengthens a load to at most the overhead plus this time. Otherwise a system
that starts slowly would get such long runs that a hunt could try only a few workloads."""
LOAD_FAILOVERS = 5.0
"""How many failovers a load has time for. One scenario may need two or three."""
MAX_LOAD_SHARE_OF_HUNT = 0.25
"""No load is lengthened beyond this share of the hunt, so that there are several runs."""
SHORTEST_LOAD_S = 4.0
"""A shorter load has no time for a fault and the recovery from it."""
RECENT_RUNS = 7
RECENT_SCENARIOS = 40
"""Averages use only this many runs and scenarios, since the machine's speed changes with the number
of clusters."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Times:
    """How long things take in the system, on plain hardware."""

    failover_s: float
    failover_limit_s: float
    """After this time no failover is expected any more."""
    recovery_bound_s: float
    restart_s: float
    writes_hz: float = 1.0
    """How many successful writes per second are expected in this run."""
    snapshot_periods: Sequence[int] = ()
    """After how many writes of clients the system has been seen to replace files."""

    def for_one_node(self) -> Times:
        return replace(self, failover_s=min(self.failover_s, SINGLE_FAILOVER_S))


def estimate_times(system: System, experience: Experience, *, may_fail_over: bool) -> Times:
    """Return the times that a system declares, or else those that runs have measured."""
    failover_s = get_failover_s(system)
    bound_s = recovery_bound_s(system.facts)
    is_declared = Facts(system.facts).declares_failover
    # `limit_s` is how long to wait for a failover. Whether it comes from the declared time or,
    # below, from measured ones, it has a margin for a second round of the election.
    limit_s = 2 * failover_s + 2 if is_declared else bound_s
    has_waited_in_vain = experience.no_failovers >= VAIN_WAITS and not experience.failovers_s
    expects_failovers = (may_fail_over or is_declared) and not has_waited_in_vain
    if not expects_failovers:
        limit_s = min(failover_s, 2 * WITHOUT_FAILOVER_S)
        failover_s = min(failover_s, WITHOUT_FAILOVER_S)
    elif experience.failovers_s and not is_declared:
        failover_s = median(experience.failovers_s)
        limit_s = min(limit_s, 1.5 * max(experience.failovers_s) + 3)

    return Times(
        failover_s=round(max(LEAST_FAILOVER_S, failover_s), 3),
        failover_limit_s=round(limit_s, 3),
        recovery_bound_s=bound_s,
        restart_s=round(max(LEAST_RESTART_S, median(experience.restarts_s or [failover_s])), 3),
        snapshot_periods=(*experience.snapshot_periods,),
    )


@dataclass(slots=True)
class RunCosts:
    """What the recent runs of this hunt took on this machine."""

    _overheads_s: dict[bool, deque[float]] = field(default_factory=dict)
    """The overheads of recent runs: under True for runs with one node, under False for the
    others."""
    _scenarios_s: deque[float] = field(default_factory=lambda: deque(maxlen=RECENT_SCENARIOS))
    _write_shares: deque[float] = field(default_factory=lambda: deque(maxlen=RECENT_RUNS))
    """For each recent run, its successful writes per second divided by its planned operations per
    second."""

    def add(self, result: TrialResult) -> None:
        plan = result.plan
        played = result.played
        overheads_s = self._overheads_s.setdefault(plan.node_count == 1, deque(maxlen=RECENT_RUNS))
        overheads_s.append(result.took_s - result.load_s)
        writes_hz = played.writes / max(1.0, result.load_s)
        self._write_shares.append(writes_hz / (plan.rate_hz or 1))
        self._scenarios_s.extend(
            took_s
            for index, took_s in played.took_s.items()
            if plan.scenarios[index].when != "throughout"  # those may last for most of the load
        )

    def estimate_writes_hz(self, rate_hz: float | None) -> float:
        """Return how many writes a second are likely to succeed at a rate of operations."""
        return max(1.0, (rate_hz or 1) * median(self._write_shares or [0.0]))

    def estimate_scenario_s(self, times: Times) -> float:
        """Return the mean time of recent scenarios.

        Until one has been timed, assume one second each, plus a failover in half of them.
        """
        return max(LEAST_FAILOVER_S, fmean(self._scenarios_s or [1 + times.failover_s / 2]))

    def choose_load_s(
        self, drawn_s: float, times: Times, *, node_count: int, hunt_s: float, left_s: float
    ) -> float:
        """Return a length of a load that is worth the set-up, and fits the time that is left.

        drawn_s: the length that the plan has so far. It is raised if the load would be short
        compared with the rest of a run, or with a failover.
        hunt_s, left_s: the hunt's whole time, and what remains of it.
        """
        overhead_s = median(self._overheads_s.get(node_count == 1) or [0.0])
        for_overhead_s = min(LOAD_PER_OVERHEAD * overhead_s, overhead_s + BEYOND_OVERHEAD_S)
        for_failovers_s = LOAD_FAILOVERS * times.failover_s
        worthwhile_s = min(max(for_overhead_s, for_failovers_s), MAX_LOAD_SHARE_OF_HUNT * hunt_s)
        wanted_s = max(drawn_s, worthwhile_s)

        # The last scenario and the last crash come after the time limit.
        overtime_s = 2 * max(self.estimate_scenario_s(times), times.failover_s)
        available_s = left_s - overhead_s - overtime_s
        return round(max(SHORTEST_LOAD_S, min(wanted_s, available_s)), 1)
