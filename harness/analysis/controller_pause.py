"""Time that a run lost: to a paused controller, as by SIGSTOP, to a debugger, or to overload.

Each such period is recorded as a note in the journal. This module creates those notes and reads
them back, so that the system under test is not blamed for delays that it did not cause.
"""

import math

from splitbrain.core.evidence import Evidence
from splitbrain.core.journal import Note

NS = 1_000_000_000
_FROM = "paused_from_ns"
_UNTIL = "paused_until_ns"
_OVERLOADED_FROM = "overloaded_from_ns"
_DEBUGGER = "debugger"


def pause_note(from_ns: int, until_ns: int) -> Note:
    """Return the journal record of a pause. from_ns, until_ns: controller's monotonic clock."""
    return Note(
        text=f"the controller was paused for {(until_ns - from_ns) / NS:.1f} s",
        time_ns=until_ns,
        level="warning",
        data={_FROM: from_ns, _UNTIL: until_ns},
    )


def overload_note(from_ns: int, until_ns: int) -> Note:
    """Return the journal record of a time in which this machine starved its processes."""
    text = f"this machine was overloaded for {(until_ns - from_ns) / NS:.1f} s"
    return Note(text=text, time_ns=until_ns, level="info", data={_OVERLOADED_FROM: from_ns})


def debugger_note(from_ns: int, until_ns: int) -> Note:
    """Return the journal record of a wait for a debugger, which is counted as overload."""
    text = f"the run waited for a debugger for {(until_ns - from_ns) / NS:.1f} s"
    return Note(text=text, time_ns=until_ns, data={_OVERLOADED_FROM: from_ns, _DEBUGGER: True})


def was_in_debugger(evidence: Evidence) -> bool:
    """Return whether a run has waited for a debugger."""
    return any(isinstance(note.data, dict) and _DEBUGGER in note.data for _, note in evidence.notes)


def starved_s(evidence: Evidence, begin_ns: float = 0, end_ns: float = math.inf) -> float:
    """Return the seconds of a period in which the machine was overloaded or the controller paused.

    Time in which both were the case is counted once.
    """
    spans = sorted(
        (from_ns, min(note.time_ns, end_ns))
        for _, note in evidence.notes
        if isinstance(note.data, dict)
        and isinstance(from_ns := note.data.get(_OVERLOADED_FROM, note.data.get(_FROM)), int)
    )
    lost_ns = 0.0
    for since_ns, until_ns in spans:
        lost_ns += max(0, until_ns - max(since_ns, begin_ns))

        # Spans may overlap, so the next one counts only from the end of this one.
        begin_ns = max(begin_ns, until_ns)
    return lost_ns / NS


def paused_load_s(evidence: Evidence) -> tuple[float, float]:
    """Return how long the controller was paused during the main phase, and that phase's length."""
    phases = [phase for _, phase in evidence.phases or ()]
    position = next(
        (position for position, phase in enumerate(phases) if phase.name == "main"), None
    )
    if position is None or position + 1 == len(phases):
        return 0.0, 0.0
    begin_ns = phases[position].time_ns
    end_ns = phases[position + 1].time_ns
    paused_ns = 0
    for _, note in evidence.notes:
        data = note.data if isinstance(note.data, dict) else {}
        from_ns = data.get(_FROM)
        until_ns = data.get(_UNTIL)
        if isinstance(from_ns, int) and isinstance(until_ns, int):
            paused_ns += max(0, min(until_ns, end_ns) - max(from_ns, begin_ns))
    return paused_ns / NS, (end_ns - begin_ns) / NS
