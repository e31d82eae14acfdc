"""Measures what clients get while one node is down.

A write that succeeds does not show that the system is back: other shards may have served all along.
So once writes succeed, the probe takes samples of the requests to the other nodes, until these are
answered as they were before any fault, or its time is over. The result is only used to choose the
targets of later faults, and no verdict depends on it.
"""

from collections.abc import Collection
from dataclasses import dataclass

from splitbrain.core.scenario import Service
from splitbrain.engine.controller.faults.pacer import Pacer, Waiting

SAMPLE_SIZE = 60
"""The requests in a sample: enough that one dead shard among five is nearly always noticed."""
SAMPLE_S = 1.0
"""For how long requests join a sample, and again for how long their answers are awaited."""
TOLERATED_FAILURES = 0.1
"""By how much the share of failed requests may exceed the usual one by chance."""
LEAST_STALL_S = 0.2
"""The shortest gap between successful writes that counts as a *stall*, the sign of a failover.
Shorter gaps also occur on a busy machine, whereas almost every election takes longer."""
STALL_IN_WRITES = 10
"""Under a slow load, a stall must also last this many times the usual gap between writes."""
MOST_CONFIRMATIONS = 3
"""The limit on the extra good samples that are required after bad ones. A sample may be good only
because the workload has moved on to the keys of a healthy shard. So each bad sample raises the
required number of consecutive good samples by one."""


@dataclass(frozen=True, slots=True)
class OutageProbe:
    """Measures one outage. Its methods yield to wait, and multiply their times by the pace."""

    pacer: Pacer

    def measure(self, down: Collection[str], within_s: float) -> Waiting[Service]:
        """Return how the system serves without these nodes, which have just gone down.

        - `STOPS`: no write has succeeded in time.
        - `PARTIAL`: writes succeed, but too many requests still fail when the time is up.
        - `FAILS_OVER`: writes stalled for a while, and then the service was as before.
        - `UNCLEAR`: writes did not stall, but too many requests failed for a while.
        - `GOES_ON`: the clients of the other nodes noticed nothing.
        """
        meter = self.pacer.service
        pace = self.pacer.pace
        deadline_s = self.pacer.now_s() + within_s * pace
        meter.count_from_now()
        if not (yield from self.pacer.wait_until(lambda: meter.writes > 0, within_s)):
            return Service.STOPS

        # `calm` describes the time before any fault.
        least_stall_s = max(LEAST_STALL_S * pace, STALL_IN_WRITES * meter.calm.write_gap_s)
        has_stalled = meter.longest_write_gap_s >= least_stall_s

        # One good sample is enough at first. After one bad sample it takes two in a row, and so on.
        bad_samples = 0
        good_in_a_row = 0
        while good_in_a_row <= min(bad_samples, MOST_CONFIRMATIONS):
            if (yield from self._serves_fully(down)):
                good_in_a_row += 1
            elif self.pacer.now_s() > deadline_s and bad_samples:
                return Service.PARTIAL
            else:
                bad_samples += 1
                good_in_a_row = 0

        if has_stalled:
            return Service.FAILS_OVER
        return Service.UNCLEAR if bad_samples else Service.GOES_ON

    def _serves_fully(self, down: Collection[str]) -> Waiting[bool]:
        """Take a sample of requests; return whether about as few fail as without faults."""
        sample = self.pacer.service.begin_sample(down)
        yield from self.pacer.wait_until(lambda: sample.size >= SAMPLE_SIZE, SAMPLE_S)
        sample.is_open = False
        yield from self.pacer.wait_until(lambda: not sample.pending, SAMPLE_S)

        tolerated = self.pacer.service.calm.failed_share + TOLERATED_FAILURES
        return sample.size > 0 and sample.failed + len(sample.pending) <= tolerated * sample.size
