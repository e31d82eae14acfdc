"""Planted bugs of the reference store, each with the schedule that triggers it.

Most run on five nodes of which n1, n2 and n3 hold every key (simple replication), so that the
schedules can name the replicas; n4 and n5 only coordinate. A bug may disable what masks it (read
repair, hinted handoff, anti-entropy); comments say so.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial

from splitbrain.core.fault import After
from splitbrain.core.value import Value
from splitbrain.system_under_test.reference.planted_bug import planted_bug
from splitbrain.system_under_test.schedules import fault, grudge, schedule

_SIMPLE: Mapping[str, Value] = {"replication": "simple", "r": 2, "w": 2}

_ONLY_QUORUMS: Mapping[str, Value] = {
    **_SIMPLE,
    "n": 3,
    "read_repair": False,
    "hinted_handoff": False,
    "anti_entropy_ms": None,
}
"""Nothing else updates a replica that missed a write."""

_LONG_KEYS: Mapping[str, Value] = {"ops_per_key": 1500, "concurrent_keys": 1}
"""One key for all workers, so that a write that a replica missed is still read when it is back."""

_RARE_WRITES: Mapping[str, Value] = {**_LONG_KEYS, "reads": 20, "writes": 1}
"""A replica that missed a write stays stale until the next."""

_N3_AWAY_OFTEN = schedule(
    *(fault(f"n3-away-{n}", "partition", 0.1 + 0.7 * n, 0.4, ["n3"]) for n in range(1, 9))
)

_N4_AND_N5_ALONE = grudge("n1 n2 n3", "n4", "n5")


def _delay(delay_ms: float, *peers: str) -> dict[str, Value]:
    """Return the parameters of a fault that delays packets to these nodes."""
    return {"shape": "delay", "delay_ms": delay_ms, "direction": "out", "peers": [*peers]}


_register = partial(planted_bug, system="store", workload="quorum-register", rate_hz=150.0)
_cart = partial(planted_bug, system="store", workload="cart")

BUGS = (
    _register(
        "first-answer",
        "with R+W>N a read returns the newest write that ended before it",
        "a read returns the first of R answers instead of the newest",
        "regular: stale-read",
        _N3_AWAY_OFTEN,
        options=_ONLY_QUORUMS,
        parameters=_RARE_WRITES,
        time_limit_s=7.0,
    ),
    _register(
        "first-replicas",
        "a write is sent to all N replicas, and needs W of them",
        "a write is sent only to the first W replicas",
        "quorum: replicas-left-out",
        schedule(fault("n2-away", "partition", 1.5, 1.0, ["n2"])),
        # Anti-entropy sends the other replicas what they missed, so only the traces show it.
        options=_SIMPLE,
        time_limit_s=4.0,
        rate_hz=100.0,
    ),
    _register(
        "exact-hit",
        "a key is stored on the first nodes at or after its point on the ring",
        "the ring lookup skips a virtual node that is exactly at the key's point",
        "ring: wrong-replicas",
        schedule(fault("n1-away", "partition", 1.5, 1.0, ["n1"])),
        # A ring of 256 points, so that some keys hash exactly to a virtual node.
        options={"ring_bits": 8, "vnodes": 8},
        parameters={"ops_per_key": 5},
        time_limit_s=4.0,
    ),
    _cart(
        "dominated-versions",
        "overwritten versions are removed",
        "merging two replicas' versions keeps those that were overwritten",
        "vector-clocks: dominated-version",
        schedule(fault("n3-away", "partition", 1.0, 1.0, ["n3"])),
        time_limit_s=4.0,
        rate_hz=60.0,
    ),
    _register(
        "arbitrary-repair",
        "read repair updates replicas to the newest version",
        "read repair writes back an arbitrary version as if it were new",
        "regular: stale-read",
        schedule(
            fault("n3-away", "partition", 1.0, 1.5, ["n3"]),
            fault("n3-again", "partition", 3.0, 1.0, ["n3"]),
        ),
        # Anti-entropy and hints would have updated n3 before any client reads there.
        options={**_ONLY_QUORUMS, "read_repair": True},
        parameters=_LONG_KEYS,
        time_limit_s=6.0,
    ),
    _register(
        "wall-clock",
        "an acknowledged write is returned until a later one replaces it",
        "the last write wins by the nodes' wall clocks, which disagree",
        "regular: stale-read",
        schedule(fault("n1-ahead", "clock", 1.5, 3.0, ["n1"], shape="jump", offset_s=30.0)),
        is_option=True,
        options={"timestamps": "wall", "replication": "simple"},
        parameters=_LONG_KEYS,
        time_limit_s=6.0,
    ),
    _register(
        "replicas-are-vnodes",
        "a key has N replicas, so that quorums with R+W>N overlap",
        "the number of virtual nodes is used as the number of replicas",
        "regular: stale-read",
        schedule(fault("two-sides", "partition", 1.5, 2.0, ["n1", "n2"])),
        # Five replicas and quorums of two: both sides of a partition continue alone.
        options={**_ONLY_QUORUMS, "replication": "quorum", "vnodes": 16},
        parameters=_LONG_KEYS,
        time_limit_s=6.0,
    ),
    _register(
        "unsynced-ack",
        "a replica that acknowledges a write still has it after a crash",
        "a replica acknowledges writes that are only in memory",
        "durability: forgotten-write",
        schedule(fault("n1-forgets", "kill", 2.0, 1.0, ["n1"])),
        options=_ONLY_QUORUMS,
        # Many keys: those that were retired before n1 lost its writes are not written again.
        parameters={"ops_per_key": 20},
        time_limit_s=5.0,
    ),
    _register(
        "no-write-back",
        "at the level strong, a read never returns an older value than an earlier read",
        "a read does not write its result back to W replicas (ABD without the second phase)",
        "linearizable: stale-read",
        # n4's writes reach n1 at once, and n2 and n3 late. Meanwhile reads at other nodes get
        # answers sometimes from n1, and sometimes only from n2 and n3. In five seconds one seed of
        # a hundred had no such read after another.
        schedule(
            fault("n4-is-far", "packets", 1.0, 9.0, ["n4"], **_delay(300.0, "n2", "n3")),
        ),
        options={**_ONLY_QUORUMS, "level": "strong"},
        parameters={**_RARE_WRITES, "promise": "strong"},
        time_limit_s=11.0,
    ),
    planted_bug(
        "early-effect",
        "a client that sees a write also sees its causes",
        "a causal write is applied when it arrives, before its cause",
        "causal: write-co-read",
        # n1's writes do not reach n3, not indirectly either; their effects, written at n2, n4 and
        # n5, do. A session that stays reads both at n3. With fewer operations some seeds show only
        # the cycle of conflicting writes (cyclic-cf), and no read of the effect without its cause.
        schedule(fault("n3-deaf-to-n1", "partition", 1.5, 5.0, grudge={"n3": ["n1"]})),
        system="store",
        workload="causal-chains",
        options={"sessions": "stay", "causal_sync_ms": 5000},
        parameters={"keys": 10, "ops_per_ring": 3000},
        time_limit_s=7.0,
        rate_hz=600.0,
    ),
    _cart(
        "absent-entries",
        "a write overwrites only versions that its writer had seen",
        "an actor that is missing in the writer's vector clock counts as seen",
        "cart: lost-item",
        # Both sides of the partition accept writes, and create versions unknown to the other side.
        schedule(fault("n1-with-n4", "partition", 1.0, 2.0, ["n1", "n4"])),
        options={"replication": "simple", "r": 1, "write_availability": "any"},
        # Soon every context includes every actor: items are lost only in the first writes of a
        # cart.
        parameters={"ops_per_cart": 8, "removals": 0, "reads": 0},
        time_limit_s=5.0,
        rate_hz=300.0,
    ),
    _cart(
        "dropped-hint",
        "writes that a stand-in acknowledged reach the replica that it replaces",
        "a hint is dropped once it was sent, not once it was acknowledged",
        "cart: lost-item",
        # n4 and n5 are isolated, and each keeps hints for n1. Then they reach n1 again and hand the
        # hints off, which takes time, and n1 crashes before they arrive. The first round is for
        # links that are up at once, the second for links that must reconnect. The partitions are
        # long: a write that is still waiting when one ends goes to other nodes. Anti-entropy does
        # not help, since stand-ins are not replicas; hints for n2 and n3, of writes that took too
        # long, would.
        schedule(
            fault("n1-is-far", "packets", 0.5, 10.0, ["n4", "n5"], **_delay(400.0, "n1")),
            fault("alone", "partition", 1.0, 2.5, grudge=_N4_AND_N5_ALONE),
            fault("n1-dies", "kill", After("alone", 0.3, healed=True, ready=False), 1.0, ["n1"]),
            fault("alone-again", "partition", 6.0, 2.5, grudge=_N4_AND_N5_ALONE),
            fault(
                "n1-dies-again",
                "kill",
                After("alone-again", 0.85, healed=True, ready=False),
                1.0,
                ["n1"],
            ),
        ),
        options={
            "replication": "simple",
            "r": 1,
            "sloppy": True,
            "write_availability": "any",
            "hinted_handoff": False,
        },
        time_limit_s=11.0,
        rate_hz=100.0,
    ),
    planted_bug(
        "forgotten-tombstone",
        "deleted values stay deleted, also if a replica missed the delete",
        "a delete leaves no tombstone",
        "deletions: resurrected-value",
        # n3 keeps a value that is deleted during a partition, and afterwards returns it to the
        # replicas that forgot the delete. That needs a key with a value when the partition starts,
        # without one when it ends, and a read before the next write: among ten keys and eight
        # partitions some qualify.
        _N3_AWAY_OFTEN,
        system="store",
        options=_SIMPLE,
        parameters={"ops_per_key": 1500, "concurrent_keys": 10},
        time_limit_s=7.0,
        rate_hz=300.0,
    ),
)
