"""A store that declares `tolerates = 1`, and has its defect while the primary n1 is away.

The store is not told about faults. Before a node answers a request, it probes n1, and n1 probes the
others. So the defect begins with the first request after a kill, a pause or a partition, and ends
with the fault at the latest. Nothing is wrong after healing.
"""

import json
from functools import partial

from analysis.recovery.defective_store import SERVERS, _Node
from analysis.recovery.deployed_store import DeployedStore, RoutedClient

from splitbrain import System
from splitbrain.core.simulated import Booted, ReceivedBytes, RequestedBytes, Step

PRIMARY = "n1"
PROBE_TIMEOUT_NS = 10_000_000
"""Enough for a round trip if the simulator runs with `swarm=False`."""


class FailoverStore(DeployedStore, System):
    """The duration of its defect is the time that the failover takes."""

    tolerates = 1
    _away_since_ns = None

    def boot(self, node, topology, disk, moment, number):
        return Booted(life=_ProbingNode(node, self._answer), disk=disk)

    def _answer(self, now_ns, node, request, *, is_connected):
        if is_connected:
            self._away_since_ns = None
        elif self._away_since_ns is None:
            self._away_since_ns = now_ns

        if node == PRIMARY and not is_connected:
            return self._answer_in_isolation(now_ns, request)
        return self._perform(now_ns, node, **request)

    def _answer_in_isolation(self, now_ns, request):
        return {"refused": "no quorum"}

    def _choose_server(self):
        """Leave out n1 while it is away: `tolerates` needs clients that find the healthy nodes."""
        return self._rng.choice(SERVERS if self._away_since_ns is None else SERVERS[1:])

    def _is_defective(self, now_ns):
        return self._defect.is_active(self._away_since_ns, now_ns)


class StubbornPrimary(FailoverStore):
    """All clients talk to n1, which serves even when it is cut off, until n2 is promoted."""

    _primary = PRIMARY

    def _answer_in_isolation(self, now_ns, request):
        if not self._is_defective(now_ns):
            self._primary = "n2"

        f = self._aliases.get(request["f"], request["f"])
        return self._apply(now_ns, **{**request, "f": f})

    def client_core(self, vocabulary, topology):
        return partial(RoutedClient, lambda: self._primary)


class _ProbingNode(_Node):
    """Holds requests until a peer has answered a probe, or the probe has timed out."""

    def __init__(self, name, perform):
        super().__init__(name, perform)
        self._peers = SERVERS[1:] if name == PRIMARY else (PRIMARY,)
        self._requests = []
        self._deadline_ns = None

    def handle(self, moment, events=()):
        messages = [event for event in events if isinstance(event, ReceivedBytes)]
        sends = [(message.sender, b"pong") for message in messages if message.payload == b"ping"]
        is_connected = any(message.payload == b"pong" for message in messages)

        replies = []
        if self._requests and (is_connected or moment.now_ns >= self._deadline_ns):
            replies = self._answer_requests(moment, is_connected=is_connected)

        self._requests += [event for event in events if isinstance(event, RequestedBytes)]
        if self._requests and self._deadline_ns is None:
            self._deadline_ns = moment.now_ns + PROBE_TIMEOUT_NS
            sends += [(peer, b"ping") for peer in self._peers]
        return Step(sends=sends, replies=replies, timer_ns=self._deadline_ns, sets_timer=True)

    def _answer_requests(self, moment, *, is_connected):
        replies = []
        for event in self._requests:
            request = json.loads(event.payload)
            reply = self.perform(moment.wall_ns, self.name, request, is_connected=is_connected)
            if reply is not None:
                replies.append((event.token, json.dumps(reply).encode()))

        self._requests = []
        self._deadline_ns = None
        return replies
