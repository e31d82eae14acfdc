"""Guesses which of two nodes leads, from the sizes of the packets between them.

The problem: a leader stands out by talking to all followers. When only one follower is left, as in
a chain of failovers on three nodes, both ends of the last link are equally busy.

The method: leaders and followers send different messages, such as entries and acknowledgements.
While a leader does stand out, count the sizes of the packets in both directions. Later, take the
node whose packets are more like a leader's, and whose peer's are more like a follower's (naive
Bayes). This needs no knowledge of the protocol, and works on encrypted links too.
"""

import math
from collections import Counter
from collections.abc import Mapping

PacketSizes = Mapping[tuple[str, str], Mapping[int, int]]
"""For each sender and receiver, the number of recent packets of each size."""

_BUCKETS_PER_DOUBLING = 8
"""Similar sizes count as one, since the numbers in a message grow during a run."""
_RARE_SHARE = 0.02
"""Added to the share of each size, so that one that was hardly seen decides nothing."""
_LEAST_LOG_ODDS = 1.0


class LeaderProfile:
    """The packets that the leaders of one role have sent and received."""

    def __init__(self) -> None:
        self._sent = Counter[int]()
        self._received = Counter[int]()

    def learn(self, packets: PacketSizes, leader: str) -> None:
        """Count the packets of a moment in which the leader is clear."""
        for (sender, receiver), counts in packets.items():
            for size, count in counts.items():
                if sender == leader:
                    self._sent[_find_bucket(size)] += count
                elif receiver == leader:
                    self._received[_find_bucket(size)] += count

    def choose_leader(self, packets: PacketSizes) -> str | None:
        """Return the likely leader if only two nodes talk, and their packets tell them apart."""
        nodes = sorted({node for link in packets for node in link})
        if len(nodes) != 2:
            return None

        first, second = nodes
        log_odds = self._score(packets.get((first, second), {}))
        log_odds -= self._score(packets.get((second, first), {}))
        if abs(log_odds) < _LEAST_LOG_ODDS:
            return None
        return first if log_odds > 0 else second

    def _score(self, counts: Mapping[int, int]) -> float:
        """Return the log odds that a leader has sent these packets, and not a follower."""
        log_odds = 0.0
        for size, count in counts.items():
            ratio = _find_share(self._sent, size) / _find_share(self._received, size)
            log_odds += count * math.log(ratio)
        return log_odds


def _find_share(buckets: Counter[int], size: int) -> float:
    return buckets[_find_bucket(size)] / max(1, buckets.total()) + _RARE_SHARE


def _find_bucket(size: int) -> int:
    return round(_BUCKETS_PER_DOUBLING * math.log2(size))
