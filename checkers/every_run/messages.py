"""Messages: how many the nodes sent for each operation of the clients."""

import math
from collections.abc import Iterator
from dataclasses import dataclass, replace
from itertools import pairwise
from statistics import median

from splitbrain.checkers.shared.checker import HistoryChecker
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.verdict import Verdict, figures, unknown
from splitbrain.util.plurals import count_text

_LATE_MS = 20
"""A message that is delayed by more than this, beyond its drawn latency, causes a warning."""


@dataclass(frozen=True)
class Messages(HistoryChecker):
    """Counts the recorded messages, without those from and to clients; it judges nothing."""

    name = "messages"
    # Include in the history the writes that test recovery after the final reads.
    judges_retries = True

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        if not len(history):
            return unknown("the history has no operations")
        reasons = (*_warn_of_late_messages(evidence), *_warn_of_low_rate(history, evidence))
        # `figures` makes a verdict that holds only statistics. Its reasons serve as warnings.
        if evidence.messages is None:
            return replace(figures(), reasons=reasons)

        clients = {f"p{process}" for process in history.process.tolist()}
        sent = [
            message
            for message in evidence.messages
            if clients.isdisjoint((message.sender, message.receiver))
        ]
        delays = [
            message.arrived_ns - message.sent_ns
            for message in sent
            if message.arrived_ns is not None
        ]
        verdict = figures(
            msgs_per_op=round(len(sent) / len(history), 2),
            sent=len(sent),
            lost=len(sent) - len(delays),
            **({"delay_median_ms": round(median(delays) / 1e6, 1)} if delays else {}),
        )
        return replace(verdict, reasons=reasons)


def _warn_of_late_messages(evidence: Evidence) -> Iterator[str]:
    """Yield a warning if messages took longer than the latency that was drawn for them."""
    traces = (evidence.traces or {}).values()
    delays_ms = (record.get("late_ms") for trace in traces for record in trace.records)
    if late := [ms for ms in delays_ms if isinstance(ms, int) and ms > _LATE_MS]:
        yield (
            "latencies may be too high: a busy machine or a fault added up to "
            f"{max(late)} ms to {count_text(len(late), 'message')}"
        )


def _warn_of_low_rate(history: History, evidence: Evidence) -> Iterator[str]:
    """Yield a warning if the load fell further below its requested rate than chance explains."""
    rate_hz = Facts(evidence.facts).rate_hz
    for (_, phase), (_, next_phase) in pairwise(evidence.phases or ()):
        if phase.name == "main" and rate_hz is not None:
            # These times count from the start of the load, so earlier operations are negative.
            starts = history.start_ns[history.start_ns < next_phase.time_ns] - phase.time_ns
            count = int((starts >= 0).sum())
            load_s = int(starts.max(initial=0)) / 1e9
            # Allow 10% less than the expected count, and three standard deviations.
            if count < 0.9 * rate_hz * load_s - 3 * math.sqrt(rate_hz * load_s):
                yield (
                    f"the statistics are for {count / load_s:,.1f} operations a second, not "
                    f"{rate_hz:g}: all clients waited for replies, or the machine was busy"
                )
