"""The defective store with conflicts, leaders or a load balancer.

None of these is a defect. They make a healthy store refuse requests, or hide which node has failed,
so that a real defect is harder to tell from normal service.
"""

import random
from dataclasses import replace
from functools import partial

from analysis.recovery.defective_store import SERVERS, DefectiveStore, _Client, find_shard

from splitbrain.core.client import Ok

WITH_LEADERS = ("primary", "shard-leaders")
"""Only the leader of a key serves it. What n1 leads moves to n2 for good when n1 dies."""
WITH_BALANCER = ("balancer", "anonymous-balancer")
"""Each request goes to a random node. Only the first kind says which node has answered."""
LAYOUTS = ("peers", *WITH_LEADERS, *WITH_BALANCER)


def find_server(layout: str, node: str, key, *, has_failed_over: bool) -> str:
    """Return the node that has to serve a request which arrives at `node`."""
    if layout not in WITH_LEADERS:
        return node

    leader = "n1" if layout == "primary" else SERVERS[find_shard(key)]
    if leader == "n1" and has_failed_over:
        return "n2"
    return leader


class DeployedStore(DefectiveStore):
    """layout: one of `LAYOUTS`.

    conflict_s: a transaction aborts if another session has written one of its keys this recently.
    """

    def __init__(self, *, defect, aliases, has_idle_role=False, layout="peers", conflict_s=0.0):
        super().__init__(defect=defect, aliases=aliases, has_idle_role=has_idle_role)
        if layout == "shard-leaders":
            # A takeover cannot be observed on keys that are used once.
            self.facts["followers_refuse"] = True
        self._layout = layout
        self._conflict_ns = conflict_s * 1e9
        self._last_writes = {}
        self._rng = random.Random(0)
        self._has_failed_over = False

    def ask_by(self, ask):
        self._ask = ask

    def _perform(self, now_ns, node, session, f, key, argument):
        if self._layout in WITH_LEADERS and "n1" not in self._ask("status"):
            self._has_failed_over = True

        if node != find_server(self._layout, node, key, has_failed_over=self._has_failed_over):
            return {"refused": "not the leader"}
        return super()._perform(now_ns, node, session, f, key, argument)

    def _apply(self, now_ns, session, f, key, argument):
        if f == "txn":
            written = [name for step, name, _ in argument if step != "r"]
            if any(self._conflicts(now_ns, session, name) for name in written):
                return {"refused": "could not serialize access"}
            self._last_writes.update(dict.fromkeys(written, (session, now_ns)))
        return super()._apply(now_ns, session, f, key, argument)

    def _conflicts(self, now_ns, session, key) -> bool:
        writer, written_ns = self._last_writes.get(key, (session, 0))
        return writer != session and abs(now_ns - written_ns) < self._conflict_ns

    def client_core(self, vocabulary, topology):
        if self._layout not in WITH_BALANCER:
            return _Client

        names_server = self._layout == "balancer"
        return partial(RoutedClient, self._choose_server, names_server=names_server)

    def _choose_server(self):
        return self._rng.choice(SERVERS)


class RoutedClient(_Client):
    """A client that ignores its own node, and asks `choose_server` where each request goes."""

    def __init__(self, choose_server, *, names_server=True):
        self._choose_server = choose_server
        self._names_server = names_server

    def exchange(self, f, key, argument):
        self.node = self._choose_server()
        reply = yield from super().exchange(f, key, argument)
        if isinstance(reply, Ok) and self._names_server:
            return replace(reply, served_by=self.node)
        return reply
