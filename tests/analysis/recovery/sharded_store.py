"""A simulated store with three shards, which behaves in one of several ways while n3 is down."""

import random
import zlib

from analysis.recovery.defective_store import DefectiveStore

from splitbrain.core.client import Answer, Fail

FAILURES = {"refusal": {"refused": "no leader"}, "error": {"error": "no leader"}, "timeout": None}
SLOW_FAILOVER_S = 2.0


def find_shard(key) -> int:
    return zlib.crc32(str(key).encode()) % 3


class ShardedStore(DefectiveStore):
    """behaviour: the name of the method that says whether a request fails. symptom: how."""

    def __init__(self, *, behaviour, symptom):
        super().__init__(defect={"symptom": "error"}, aliases={}, has_idle_role=False)
        self.facts = {**self.facts, "tolerates": "minority"}
        self._fails = getattr(self, f"_{behaviour}")
        self._failure = FAILURES[symptom]
        self._rng = random.Random(0)
        self._now_s = 0.0
        self._down_since_s = None
        self._first_request_s = {}

    def client_core(self, vocabulary, topology):
        """Return clients that serve as the store's failure detector."""
        store = self

        class Client(super().client_core(vocabulary, topology)):
            def exchange(self, f, key, argument):
                steps = super().exchange(f, key, argument)
                response = yield next(steps)
                is_refused = not isinstance(response, Answer) and "refused" in response.reason
                if is_refused and self.node == "n3" and not store._is_down:
                    store._down_since_s = store._now_s
                try:
                    steps.send(response)
                except StopIteration as end:
                    return Fail(response.reason) if is_refused else end.value

        return Client

    def _perform(self, now_ns, node, session, f, key, argument):
        self._now_s = now_ns / 1e9
        if node == "n3":
            self._down_since_s = None

        f = {"order": "add", "audit": "read"}.get(f, f)
        steps = argument if f == "txn" else [[f, key]]
        if any(self._fails(node, step[0] in ("r", "read"), step[1]) for step in steps):
            return self._failure
        return getattr(self._data, f)(key, argument, session)

    @property
    def _is_down(self):
        return self._down_since_s is not None

    # Defects.

    def _dead_shard(self, node, is_read, key):
        return self._is_down and find_shard(key) == 2

    def _read_only_shard(self, node, is_read, key):
        return self._dead_shard(node, is_read, key) and not is_read

    # Correct systems.

    def _slow_shard(self, node, is_read, key):
        is_dead = self._dead_shard(node, is_read, key)
        return is_dead and self._now_s < self._down_since_s + SLOW_FAILOVER_S

    def _lazy_keys(self, node, is_read, key):
        """Each key that n3 has led fails over half a second after somebody asks for it."""
        if not self._is_down:
            self._first_request_s[key] = None
        if not self._dead_shard(node, is_read, key) or key not in self._first_request_s:
            return False
        if self._first_request_s[key] is None:
            self._first_request_s[key] = self._now_s
        return self._now_s < self._first_request_s[key] + 0.5

    def _only_owners(self, node, is_read, key):
        owners = ("n1", "n2", "n1" if self._is_down else "n3")
        return node != owners[find_shard(key)]

    def _hot_keys(self, node, is_read, key):
        share = 0.6 if find_shard(key) == 2 else 0.02
        return not is_read and self._rng.random() < share

    def _load_balancer(self, node, is_read, key):
        return self._is_down and self._rng.random() < 1 / 3
