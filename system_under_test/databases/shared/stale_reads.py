"""The levels of a database that puts all changes in one order, and may answer from an old state."""

from collections.abc import Mapping

STALE_READS: Mapping[str, str | None] = {
    "register": "linearizable-writes",
    "quorum-register": "eventual",
    "set": "eventual",
    "counter": "eventual",
    **dict.fromkeys(("deletions", "sessions", "causal-chains", "monotonic")),
}
"""The consistency level of each single-key workload whose default level needs fresh reads.

None means that nothing is promised to the workload: even one session may read an older state than
before. The level `eventual` still requires fresh final reads, so a system that uses this table must
wait for lagging replicas in its method `unsettled`."""
