"""The view of a run in progress: a few lines that are updated in place, or one plain line."""

from collections import deque
from dataclasses import dataclass, field

from rich.text import Text

from splitbrain.core.operation import Outcome
from splitbrain.core.run import Progress
from splitbrain.engine.report.durations import clock_text
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.operation_text import OUTCOME_WORDS

# The number of recent rates that are kept for the sparkline.
RATES_KEPT = 240
# The greatest width of the progress bar and of the sparkline, in terminal cells.
BAR_LIMIT = 40
FAULTS_SHOWN = 6
# The greatest width of the text after "waiting for" in a plain line.
WAIT_LIMIT = 200
_COLOURS = {Outcome.OK: "green", Outcome.FAIL: "default", Outcome.INFO: "yellow"}
"""FAIL (refused) has no warning colour, since healthy followers refuse requests all the time."""


@dataclass(slots=True)
class LiveView:
    """The state of a run, as far as it is drawn."""

    glyphs: Glyphs
    moment: Progress | None = None
    """The latest snapshot; None before the first."""
    past: list[tuple[str, float]] = field(default_factory=list)
    """Completed phases with their seconds."""
    rates: deque[float] = field(default_factory=lambda: deque(maxlen=RATES_KEPT))
    """Rates of OK operations, oldest first."""
    _phase_began_s: float = 0.0

    def see(self, moment: Progress) -> bool:
        """Add a progress snapshot; return whether it begins a phase."""
        before = self.moment
        self.moment = moment
        self.rates.append(moment.rates_hz.get(Outcome.OK.value, 0.0))
        if before is not None and before.phase == moment.phase:
            return False
        began_s = moment.elapsed_s - moment.phase_elapsed_s
        if before is not None:
            self.past.append((before.phase, max(0.0, began_s - self._phase_began_s)))
        self._phase_began_s = began_s
        return True

    def lines(self, width: int) -> Text:
        """Draw the present state, in lines of at most `width` cells."""
        moment = self.moment
        if moment is None:
            return Text()
        lines = [self._draw_phases(moment, width), self._draw_bar(moment, width)]
        if any(moment.counts.values()) or moment.active:
            lines += [self._draw_operations(moment, width), self._draw_faults(moment, width)]
        if moment.waits_for:
            lines.append(Text(f" waiting for {self.glyphs.text(moment.waits_for, width)}", "dim"))
        for line in lines:
            line.truncate(width, overflow="crop")
        return Text("\n").join(lines)

    def plain(self) -> str:
        """Return the present state as one line of plain text."""
        moment = self.moment
        if moment is None:
            return ""
        limit = "" if moment.phase_limit_s is None else f" of {clock_text(moment.phase_limit_s)}"
        parts = [
            f"{clock_text(moment.elapsed_s):>8}",
            f"{self.glyphs.text(moment.phase, 20)} {clock_text(moment.phase_elapsed_s)}{limit}",
        ]
        if any(moment.counts.values()):
            counts = ((word, moment.counts.get(item, 0)) for item, word in OUTCOME_WORDS.items())
            parts.append(", ".join(f"{count:,} {word}" for word, count in counts if count))
            parts.append(f"{sum(moment.rates_hz.values()):,.0f}/s")
        if moment.active:
            parts.append("faults: " + "; ".join(self.glyphs.text(a, 60) for a in moment.active))
        if moment.waits_for:
            parts.append(f"waiting for {self.glyphs.text(moment.waits_for, WAIT_LIMIT)}")
        return "  ".join(parts)

    def _draw_phases(self, moment: Progress, width: int) -> Text:
        """Show the completed phases, as many as fit, and the present one."""
        mark = f" {self.glyphs.done} "
        current_phase = self.glyphs.text(moment.phase, 20)
        past_phases = "".join(
            f"{self.glyphs.text(phase, 20)} {seconds:.1f}{mark}" for phase, seconds in self.past
        )
        elapsed = clock_text(moment.elapsed_s)
        room = width - len(current_phase) - len(elapsed) - 3
        if len(past_phases) > room:
            # Keep the end, which has the latest phases.
            kept_length = max(0, room - len(self.glyphs.ellipsis))
            kept_end = past_phases[len(past_phases) - kept_length :]
            past_phases = (
                self.glyphs.ellipsis + kept_end if room > len(self.glyphs.ellipsis) else ""
            )
        line = Text(" ")
        line.append(past_phases, "dim").append(current_phase, "bold")
        line.append(" " * max(2, width - line.cell_len - len(elapsed) - 1))
        return line.append(elapsed, "dim")

    def _draw_bar(self, moment: Progress, width: int) -> Text:
        """Show a progress bar for the phase, or only its time if it has no limit."""
        spent = moment.phase_elapsed_s
        limit = moment.phase_limit_s
        if not limit:
            return Text(f" {clock_text(spent)} in this phase", style="dim")
        numbers = f"{min(spent, 9999):.1f} of {limit:g} s"
        length = max(4, min(BAR_LIMIT, width - len(numbers) - 4))
        full = round(length * min(1.0, max(0.0, spent / limit)))
        line = Text(" ")
        line.append(self.glyphs.bar_full * full, "cyan")
        line.append(self.glyphs.bar_rest * (length - full), "dim")
        return line.append(f"  {numbers}")

    def _draw_operations(self, moment: Progress, width: int) -> Text:
        """Show counts and rates by outcome, and if there is space a sparkline of the OK rate."""
        line = Text(" ")
        for outcome, word in OUTCOME_WORDS.items():
            count = moment.counts.get(outcome, 0)
            rate = moment.rates_hz.get(outcome, 0.0)
            style = _COLOURS[outcome] if count else "dim"
            line.append("" if outcome is Outcome.OK else "   ").append(f"{count:,} {word}", style)
            line.append(f" {rate:,.0f}/s", "dim")
        room = min(BAR_LIMIT, width - line.cell_len - 4)
        if room >= 8:
            line.append("   ").append(self._sparkline(room), "green")
        return line

    def _sparkline(self, room: int) -> str:
        rates = list(self.rates)[-room:]
        levels = self.glyphs.levels
        top = max(rates, default=0.0)
        if top <= 0:
            return levels[0] * len(rates)
        steps = (max(0.0, rate) / top * (len(levels) - 1) for rate in rates)
        return "".join(levels[round(step)] for step in steps)

    def _draw_faults(self, moment: Progress, width: int) -> Text:
        active = moment.active
        if not active:
            return Text(" no fault is active", style="dim")
        shown = [self.glyphs.text(line, 40) for line in active[:FAULTS_SHOWN]]
        if len(active) > FAULTS_SHOWN:
            shown.append(f"{len(active) - FAULTS_SHOWN} more")
        text = f" {self.glyphs.dot} ".join(shown)
        return Text(" ").append(self.glyphs.text(text, width - 2), "magenta")
