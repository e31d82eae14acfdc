"""Planted bugs of the reference store, each with the schedule that triggers it.

Most run on five nodes of which n1, n2 and n3 hold every key (simple replication), so that the
schedules can name the replicas; n4 and n5 only coordinate. A bug may disable what masks it (read
repair, hinted handoff, anti-entropy); comments say so.

The positional arguments of a bug are its name, the guarantee that it breaks, its defect, the
expected "checker: anomaly", and its schedule. Those of `fault` are its name, kind, start in
seconds, duration in seconds, and target nodes.
"""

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
"""Turns off all repair mechanisms, so that a replica that missed a write stays stale."""

_LONG_KEYS: Mapping[str, Value] = {"ops_per_key": 1500, "concurrent_keys": 1}
"""All workers use one key for a long time, so that they still read it when a replica that missed a
write comes back."""

_RARE_WRITES: Mapping[str, Value] = {**_LONG_KEYS, "reads": 20, "writes": 1}
"""A stale replica is updated by the next write, so rare writes leave more time to read from it."""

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
        is_option=True,  # no faulty code is switched on: the option `timestamps` is the defect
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
        # The load moves on to new keys quickly, so later writes do not replace those that n1 lost.
        parameters={"ops_per_key": 20},
        time_limit_s=5.0,
    ),
    _register(
        "no-write-back",
        "at the level strong, a read never returns an older value than an earlier read",
        "a read does not write its result back to W replicas (ABD without the second phase)",
        "linearizable: stale-read",
        # n4's writes reach n1 at once, and n2 and n3 late. The bug shows if meanwhile one read gets
        # the new value from n1, and a later read hears only from n2 and n3. The delay lasts nine
        # seconds because with five, one seed in a hundred produced no such pair of reads.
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
        # n1's writes do not reach n3, and the long `causal_sync_ms` keeps n3 from fetching them
        # elsewhere. Writes that depend on them, made at n2, n4 and n5, do reach n3. Each session
        # stays at one node, so a session at n3 reads such an effect and then misses its cause. With
        # fewer operations, some seeds have no such read, and show only a cycle of conflicting
        # writes (cyclic-cf).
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
        # After the first few writes to a cart, every writer's vector clock includes every actor,
        # and the bug loses no more items. So each cart gets only a few operations.
        parameters={"ops_per_cart": 8, "removals": 0, "reads": 0},
        time_limit_s=5.0,
        rate_hz=300.0,
    ),
    _cart(
        "dropped-hint",
        "writes that a stand-in acknowledged reach the replica that it replaces",
        "a hint is dropped once it was sent, not once it was acknowledged",
        "cart: lost-item",
        # n4 and n5 are isolated, and act as stand-ins: each keeps the writes for n1 as *hints*.
        # After the partition they send the hints over a delayed link, and n1 crashes before they
        # arrive. This happens twice: the first crash is timed for connections that work again at
        # once, and the second for those that must reconnect. The partitions are long because a
        # write that is still waiting at their end goes to other nodes, and is not lost.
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
            # Otherwise writes that time out would also leave hints for n2 and n3, which would mask
            # the loss. Anti-entropy can stay on, since stand-ins are not replicas.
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
