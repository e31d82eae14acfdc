"""Says when a daemon crashed, and which faults were active then.

The best source is the time that the node recorded when the daemon exited. Without one, the last
timestamp in the log up to the crash is used. Both come from the node's wall clock, so they are
converted to the controller's monotonic clock, on which faults are recorded.
"""

from dataclasses import replace
from itertools import islice

from splitbrain.analysis import node_time
from splitbrain.analysis.controller_pause import NS
from splitbrain.analysis.node_time import NodeTime
from splitbrain.checkers.every_run.daemon_exits import Exit, log_lines
from splitbrain.core.evidence import Evidence, Log
from splitbrain.core.fault_history import FaultLife, fault_lives
from splitbrain.core.moves import read_failed_move

_SEARCHED_LINES = 200
"""How many lines before and after a crash are searched for a timestamp. A more distant timestamp
says little about the time of the crash."""


def describe_crash_time(evidence: Evidence, log: Log, line: int, ending: Exit | None) -> str:
    """Return a text such as " (at 3.20 s, during disk full on n1)"; empty if no time is known.

    line: where the crash is in the log. ending: the exit that it led to.
    """
    # Reports count time from `origin_ns`, the start of the load.
    if evidence.origin_ns is None:
        return ""

    lives = [life for life in fault_lives(evidence.faults) if life.begun_ns is not None]
    prefix = "at"
    time_ns = find_exit_time_ns(evidence, log.node, ending)
    if time_ns is None:
        prefix = "last timestamp at"
        time_ns, _ = bracket_line_time(evidence, log, line)
    if time_ns is None:
        return ""
    if time_ns < evidence.origin_ns:
        return f" ({prefix} start-up)"
    time_s = (time_ns - evidence.origin_ns) / 1e9
    return f" ({prefix} {time_s:.2f} s, {_describe_faults(lives, time_ns)})"


def bracket_line_time(evidence: Evidence, log: Log, line: int) -> tuple[int | None, int | None]:
    """Return the times between which a line was written, by the timestamps at it or around it.

    line: its number, counted from 1. Either time is None if no timestamp gives it.
    """
    skipped_lines = max(0, line - _SEARCHED_LINES)
    lines = islice(log_lines(log), skipped_lines, line + _SEARCHED_LINES)
    # The line number counts only "\n" as a line break. Replace other breaks, such as "\r", with
    # spaces, so that the text has the same lines when it is split again below.
    text = "".join(" ".join(raw.splitlines()) + "\n" for raw in lines)

    # Parse the timestamps of only these lines. The parser also gets the `whole` log, since it
    # guesses the time zone from the first lines. `NodeTime` converts to the controller's clock.
    excerpt = replace(log, text=text, whole=log.pieces())
    nearby_lines = list(node_time.log_lines(excerpt, NodeTime(evidence)))

    # A line without a timestamp has the time of the last timestamp before it. The line number of an
    # exit may lie beyond the end of the log, in which case the last line is used.
    from_line_on = nearby_lines[line - skipped_lines - 1 :] or nearby_lines[-1:]
    earliest_ns = from_line_on[0].time_ns
    next_dated = next((entry for entry in from_line_on if entry.is_dated), None)
    if next_dated is None or next_dated.time_ns is None:
        return earliest_ns, None
    if next_dated.is_coarse:  # its timestamp has only whole seconds
        return earliest_ns, next_dated.time_ns + NS
    return earliest_ns, next_dated.time_ns


def find_exit_time_ns(evidence: Evidence, node: str, ending: Exit | None) -> int | None:
    """Return when a daemon exited, by the controller's clock; None if that was not recorded."""
    if ending is None or ending.wall_ns is None or evidence.epoch_ns is None:
        return None

    # `epoch_ns` is the wall-clock time at which the controller's monotonic clock showed 0. The
    # exit's time does not include the skew of clock faults, so only the node's usual offset is
    # subtracted.
    offset_ns = _find_clock_offset_ns(evidence, node, [*fault_lives(evidence.faults)])
    return ending.wall_ns - evidence.epoch_ns - offset_ns


def _find_clock_offset_ns(evidence: Evidence, node: str, lives: list[FaultLife]) -> int:
    """Return how far a node's clock is ahead of the controller's while no fault is active.

    The first such measurement is used. An offset within its margin of error counts as 0.
    """
    for _, sample in evidence.clocks or ():
        if sample.node == node and not _list_active_faults(lives, sample.time_ns):
            return sample.offset_ns if abs(sample.offset_ns) > sample.uncertainty_ns else 0
    return 0


def _list_active_faults(lives: list[FaultLife], time_ns: int) -> list[FaultLife]:
    return [life for life in lives if life.overlaps(time_ns, time_ns)]


def _describe_faults(lives: list[FaultLife], time_ns: int) -> str:
    """Describe the faults that were active at a time, or else the one that was healed last."""
    for life in lives:
        is_under_way = life.earliest_ns <= time_ns <= (life.healed_ns or time_ns)
        if is_under_way and read_failed_move(life):
            return "in a failed rollback" if life.is_rollback else "in a failed upgrade"
    if active := _list_active_faults(lives, time_ns):
        return "during " + " and ".join(map(_describe_fault, active))

    healed = {
        life.healed_ns: life
        for life in lives
        if life.took_hold and life.healed_ns is not None and life.healed_ns < time_ns
    }
    if not healed:
        return "before any fault took hold"
    last_ns = max(healed)
    return f"{(time_ns - last_ns) / 1e9:.2f} s after {_describe_fault(healed[last_ns])} was healed"


def _describe_fault(life: FaultLife) -> str:
    name = f"{life.kind} {life.variant}".strip()
    return f"{name} on {' '.join(life.nodes)}" if life.nodes else name
