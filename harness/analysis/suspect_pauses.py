"""Ranks the pauses of threads by how likely each has led to an anomaly. That is only a guess.

A run has hundreds of pauses. In a race, other requests overtake the paused thread, so the pause
that matters has an operation of the proof entirely within it. Failing that, the paused thread was
serving one of them, and failing that, it has left wrong state behind shortly before.
"""

from collections.abc import Sequence
from math import inf

from splitbrain.analysis.suspects import nodes_of
from splitbrain.core.places import Pause
from splitbrain.core.verdict import Anomaly

_SLACK_NS = 2_000_000
"""The times of pauses come from the nodes, and are off by about this much."""


def suspect_pauses(anomaly: Anomaly, pauses: Sequence[Pause]) -> Sequence[Pause]:
    """Return the pauses before the end of an anomaly, the likeliest first."""
    spans = _spans(anomaly)
    if not spans:
        # The proof has no times. Prefer pauses on its nodes, and among those the last ones.
        nodes = nodes_of(anomaly)
        return sorted(pauses, key=lambda pause: pause.node in nodes)[::-1]

    def likelihood(pause: Pause) -> tuple[int, int, float]:
        """Return a sort key: how many operations the pause contains, and how many it overlaps.

        Ties go to the longer pause or, if it overlaps none, to the one that ended most shortly
        before an operation.
        """
        begin_ns = pause.time_ns - _SLACK_NS
        end_ns = pause.end_ns + _SLACK_NS
        within = sum(begin_ns <= start and end <= end_ns for start, end in spans)
        touched = sum(start <= end_ns and begin_ns <= end for start, end in spans)
        gaps_ns = [start - pause.end_ns for start, _ in spans if start > pause.end_ns]
        return within, touched, pause.length_ns if touched else -min(gaps_ns, default=inf)

    last_ns = max(end for _, end in spans)
    earlier = (pause for pause in pauses if pause.time_ns - _SLACK_NS <= last_ns)
    return sorted(earlier, key=likelihood, reverse=True)


def _spans(anomaly: Anomaly) -> Sequence[tuple[int, int]]:
    """Return when the operations of a proof began and ended, or else when a daemon exited."""
    spans = [(item.start_ns, item.end_ns or item.start_ns) for item in anomaly.operations]
    times = [item.get("time_ns") for item in anomaly.evidence if isinstance(item, dict)]
    return spans or [(time_ns, time_ns) for time_ns in times if isinstance(time_ns, int)][:1]
