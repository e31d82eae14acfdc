"""Reports the progress of a run to its monitor, a few times a second of real time."""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from dataclasses import dataclass, field

from splitbrain.core.run import Monitor, Progress
from splitbrain.engine.controller.background import repeating

EVERY_S = 0.25


@dataclass(slots=True, kw_only=True)
class ProgressReporter:
    """Tracks the phase of a run, and queries everything else when a report is due."""

    monitor: Monitor
    now_s: Callable[[], float]
    """The run's clock."""
    count_outcomes: Callable[[], Mapping[str, int]]
    """Number of operations by outcome so far."""
    describe_faults: Callable[[], tuple[str, ...]]
    """One line for each active fault."""
    describe_boot_step: Callable[[], str] = str
    """Returns what the cluster waits for in the phase "up", in which its hosts are started. The
    default, `str`, returns an empty text."""
    awaited_daemons: Callable[[], str] = str
    """Which daemons the healing of faults waits for."""
    _waits_for: str = ""
    _began_s: float = field(init=False)
    _phase: tuple[str, float, float | None] = field(init=False)
    """The name, start and time limit of the phase. One tuple, since another thread reads it."""
    _last_report: tuple[float, Mapping[str, int]] = field(init=False)
    """The time and the counts of the last report, from which the rates are computed."""

    def __post_init__(self) -> None:
        self._began_s = self.now_s()
        self.enter_phase("start")

    def enter_phase(self, phase: str, limit_s: float | None = None) -> None:
        self._phase = phase, self.now_s(), limit_s
        self._waits_for = ""

    def show_wait(self, what: str) -> None:
        """Show what the run waits for, until the phase ends; "" for nothing."""
        self._waits_for = what

    def reporting(self) -> AbstractContextManager[None]:
        self._last_report = self.now_s(), {}
        return repeating(self._report, EVERY_S, name="progress")

    def _report(self) -> None:
        last_report_s, last_counts = self._last_report
        counts = self.count_outcomes()
        now = self.now_s()
        self._last_report = now, counts

        passed_s = max(1e-9, now - last_report_s)
        phase, phase_began_s, limit_s = self._phase
        waits_for = self._waits_for or self.awaited_daemons()
        self.monitor.progress(
            Progress(
                phase=phase,
                elapsed_s=now - self._began_s,
                phase_elapsed_s=now - phase_began_s,
                phase_limit_s=limit_s,
                counts=counts,
                rates_hz={
                    name: (count - last_counts.get(name, 0)) / passed_s
                    for name, count in counts.items()
                },
                active=self.describe_faults(),
                waits_for=self.describe_boot_step() if phase == "up" else waits_for,
            )
        )
