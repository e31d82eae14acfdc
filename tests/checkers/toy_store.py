"""A simple replicated store that produces correct evidence."""

import random

from splitbrain.checkers.replicas.ring import compute_points, replicas_of
from splitbrain.core.evidence import Evidence, Trace
from splitbrain.core.history import History
from splitbrain.core.journal import Phase
from splitbrain.core.operation import Operation, Outcome

NODES = ("n1", "n2", "n3", "n4")
BITS, VNODES, N, W = 32, 32, 3, 2


class Store:
    """Each write goes to all replicas at once. Its context is what its session had seen.

    An absent replica receives a write when the store settles, unless it was deleted meanwhile.
    Tombstones that all replicas have are dropped one by one. Writes are kept as sets of dots, which
    shares no code with the checkers.
    """

    def __init__(self, seed, conflict="siblings"):
        self.random = random.Random(seed)
        self.conflict = conflict
        self.points = compute_points(NODES, VNODES, BITS)
        self.numbers = dict.fromkeys(NODES, 0)
        self.records = {node: [] for node in NODES}
        self.boots = dict.fromkeys(NODES, 0)
        self.versions = {}
        self.seen = {}
        self.present = {}
        self.behind = {}
        self.operations = []
        self.clock = 0
        for node in NODES:
            self.boot(node)

    def record(self, node, event, **fields):
        boot = f"{node}-{self.boots[node]}"
        seq = sum(item["boot"] == boot for item in self.records[node])
        self.records[node].append({"boot": boot, "seq": seq, "event": event, **fields})

    def boot(self, node):
        self.boots[node] += 1
        self.record(node, "boot", bugs=[], number=self.numbers[node])

    def replicas(self, key):
        return replicas_of(key, self.points, NODES, BITS, N)

    def write(self, key, session_seen=None, deleted=False, away=None):
        """Write as a session that had seen these dots, by default all present ones.

        away: the replica that does not receive it.
        """
        node = self.random.choice(NODES)
        self.numbers[node] += self.random.randint(1, 3)
        dot = (node, self.numbers[node])
        held = self.versions.setdefault(key, {})
        context = set(self.seen.get(key, ())) if session_seen is None else set(session_seen)
        begun, self.clock = self.clock, self.clock + 2
        value = None if deleted else f"v{begun}"
        stamp = max((stamp for stamp, *_ in held.values()), default=0) + 1
        seen = self.seen.setdefault(key, set())
        seen |= context | {dot}
        if self.conflict == "siblings":
            for gone in [other for other in held if other in context]:
                del held[gone]
        else:
            held.clear()
        held[dot] = (stamp, context, value, deleted)
        here = [replica for replica in self.replicas(key) if replica != away]
        for replica in here:
            self.store(replica, key)
        self.behind.setdefault(key, set()).update({away} & self.present[key])
        acks = sorted(self.random.sample(here, self.random.randint(W, len(here))))
        self.record(
            node, "acked", **self.level_and_key(key), dot=list(dot), stamp=stamp,
            context=causal_context(context), value=value, deleted=deleted,
            asked=self.replicas(key), acks=acks, hints={}, needed=W,
        )  # fmt: skip
        self.operations.append(
            Operation(
                process=len(self.operations),
                session=0,
                f="delete" if deleted else "write",
                key=key,
                argument=value,
                outcome=Outcome.OK,
                invoke_index=begun,
                complete_index=begun + 1,
            )
        )
        return dot

    def store(self, replica, key):
        """Store all versions of a key on a replica."""
        versions = [[*name, fields[0]] for name, fields in self.versions[key].items()]
        self.record(replica, "stored", **self.level_and_key(key),
                    seen=causal_context(self.seen[key]), versions=versions,
                    **{"for": None})  # fmt: skip
        self.present.setdefault(key, set()).add(replica)
        self.behind.setdefault(key, set()).discard(replica)

    def settle(self):
        """Send missed writes to all replicas. Without a cell it accepts no tombstones."""
        for key, held in self.versions.items():
            lacking = set(self.replicas(key)) - self.present[key]
            is_alive = not all(deleted for *_, deleted in held.values())
            for replica in sorted(self.behind[key] | (lacking if is_alive else set())):
                self.store(replica, key)

    def bury(self, key, replica):
        """Drop a key on a replica after all replicas have its tombstones, and nothing else."""
        self.settle()
        held = self.versions.get(key, {})
        if replica in self.present.get(key, ()) and all(gone for *_, gone in held.values()):
            self.record(replica, "buried", **self.level_and_key(key))
            self.present[key].discard(replica)
            if not self.present[key]:
                del self.versions[key], self.seen[key]

    def level_and_key(self, key):
        return {"level": "eventual", "key": key}

    def cell(self, key):
        versions = [
            {"dot": list(d), "stamp": s, "context": causal_context(c), "value": v, "deleted": gone}
            for d, (s, c, v, gone) in sorted(self.versions[key].items())
        ]
        return {
            **self.level_and_key(key), "conflict": self.conflict, "replicas": self.replicas(key),
            "seen": causal_context(self.seen[key]), "versions": versions,
        }  # fmt: skip

    def evidence(self):
        self.settle()
        ring = {"bits": BITS, "vnodes": VNODES, "n": N}
        dumps = {
            node: {
                "cells": [self.cell(key) for key in self.versions if node in self.present[key]],
                "hints": [],
                "causal": {"applied": {}},
                "ring": {**ring, "points": [list(point) for point in self.points]},
                "members": list(NODES),
            }
            for node in NODES
        }
        traces = {
            node: Trace(node=node, records=tuple(records)) for node, records in self.records.items()
        }
        return Evidence(
            history=History.of(self.operations),
            dumps=dumps,
            traces=traces,
            phases=((0, Phase(name="final", time_ns=0, settled=True)),),
            facts={"n": N, "r": 2, "w": W, "level": "eventual", "levels": ["eventual"]},
        )


def causal_context(dots):
    """Return the record of seen writes: a clock for those without gaps, and single dots."""
    return {"clock": {}, "dots": [list(dot) for dot in sorted(dots)]}


def correct_evidence(seed, conflict="siblings", writes=12):
    store = Store(seed, conflict)
    for _ in range(writes):
        key = store.random.choice(["a", "b"])
        known = sorted(store.seen.get(key, ()))
        partly = store.random.sample(known, store.random.randint(0, len(known)))
        store.write(key, store.random.choice([None, partly]))
        if store.random.random() < 0.2:
            store.boot(store.random.choice(NODES))
    return store


def store_with_deletions(seed, conflict="siblings", writes=12):
    """Return a store with deleted and dropped keys, absent replicas, and one remaining key."""
    store = Store(seed, conflict)
    for _ in range(writes):
        key = store.random.choice(["a", "b"])
        known = sorted(store.seen.get(key, ()))
        partly = store.random.sample(known, store.random.randint(0, len(known)))
        away = store.random.choice([None, None, *store.replicas(key)])
        store.write(key, store.random.choice([None, partly]), store.random.random() < 0.5, away)
        for replica in store.replicas(key):
            if store.random.random() < 0.4:
                store.bury(key, replica)
    store.write("z")
    return store
