"""Check registers whose observed values were set once: exact, and one pass over all keys.

Gibbons & Korach, "Testing Shared Memories", 1997. Keys are independent (Herlihy & Wing 1990). Times
are shifted so that each key has a *window* that no other overlaps, and all are checked together.

A *cluster* is the operation that set a value together with the operations that saw that value. They
must be adjacent in any linearization. A successful compare-and-set *takes* the value that it
expected, which means that it replaces it. So nothing can come between the cluster of the old value
and that of the new one: they form a *chain*. The history of a key is linearizable exactly if

- each value that was seen was set by an operation that began before the observer ended;
- no two compare-and-sets took the same value, and they form no cycle;
- within a chain, no operation ended before an operation of an earlier cluster began;
- the blocks (chains, and clusters outside of chains) can be ordered, see `_find_conflicts`.

For example, write(1), cas(1, 2) and a read of 2 are two clusters that form one chain. If write(3)
began after write(1) had ended, and ended before the read began, it must come both after and before
that chain, so the key is not linearizable.

Keys with values that were seen and set several times, with appends or with invalid arguments are
left to other methods, and so are some with *refusals*: compare-and-sets that did not match (see
`cas_refusals.py`).

`Clusters` consists of arrays. For write(1), cas(1, 2) and a read of 2, in rows 0 to 2 of a history:

    cluster  value    row of its setter  taken
    0        1        0                  0      a cluster that took no value refers to itself
    1        2        1                  0      this would be `NO_CLUSTER` if nobody had set 1
    2        initial  -                  2

Each cluster also has its `key`, and the `first_end` and `last_start` among its operations.
"""

from dataclasses import dataclass
from enum import IntEnum

import numpy as np
from numpy.typing import NDArray

from splitbrain.checkers.registers.linearizability.cas_refusals import find_undecided_refusals
from splitbrain.checkers.registers.linearizability.clusters import (
    NO_CLUSTER,
    Clusters,
    RowsByKind,
    build_clusters,
    group_by_kind,
)
from splitbrain.checkers.registers.models import Model
from splitbrain.checkers.shared.positions import KeyWindows, running_maximum
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import History
from splitbrain.core.value import Value

_BEFORE_ALL = np.iinfo(np.int64).min


class Judgement(IntEnum):
    """The result of this method for one key."""

    UNUSED = 0
    """The key has no operations."""
    LINEARIZABLE = 1
    ILLEGAL = 2
    NOT_APPLICABLE = 3
    """This method does not apply to the key, which is left to other methods."""
    REFUSALS_UNDECIDED = 4
    """The key is linearizable without its refusals, which other methods must check."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Chains:
    """The chains among some clusters, concatenated."""

    members: Integers
    """Clusters in the order of their chain."""
    starts: Integers
    """Index in `members` at which each chain begins."""
    cyclic: Integers
    """Clusters in a cycle, or that follow one."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Violations:
    """The violations found, including those in keys that are left to other methods."""

    unwritten: Integers
    """Rows of operations that saw or took a value that was never set, or set only later."""
    taken_twice: Integers
    """Clusters whose value was taken twice."""
    late: Integers
    """Indexes in `chains.members` of clusters that ended before an earlier one in their chain
    began."""
    blocks: tuple[Integers, Integers]
    """Pairs of blocks that must each precede the other. Blocks are numbered with the clusters of
    `ClusterResults.lone` first, and then the chains."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterResults:
    """A history with the result for each of its keys, by the number of the key."""

    parts: RowsByKind
    """The rows of reads, writes and compare-and-sets, and the `key` of each row."""
    clusters: Clusters
    chains: Chains
    lone: Integers
    """The clusters outside of chains."""
    violations: Violations
    judgement: NDArray[np.int8]

    def find_unseen_rows(self) -> Integers:
        """Return the operations with an unknown outcome whose value cannot have been seen.

        Such an operation may have taken effect after everything else, or never.
        """
        parts = self.parts
        clusters = self.clusters

        # `swaps` are the compare-and-sets that may have been applied. One like cas(1, 1) sets no
        # value, and so has no cluster of its own.
        keeps_value = parts.swap_old == parts.swap_new
        is_pending_without_change = keeps_value & parts.is_unknown[parts.swaps]

        # A cluster is relevant unless its setter has an unknown outcome and nobody saw its value.
        # The slice leaves out the clusters of initial values, which come last and have no row.
        is_unseen = ~clusters.is_relevant[: len(clusters.row)]
        return np.concatenate([clusters.row[is_unseen], parts.swaps[is_pending_without_change]])

    def find_violated_keys(self) -> Integers:
        violations = self.violations
        conflicting_blocks, _ = violations.blocks  # both blocks of a pair have the same key
        violated_clusters = np.concatenate(
            [
                violations.taken_twice,
                self.chains.cyclic,
                self.chains.members[violations.late],
                self.list_block_heads()[conflicting_blocks],
            ]
        )
        return np.concatenate(
            [self.parts.key[violations.unwritten], self.clusters.key[violated_clusters]]
        )

    def list_block_heads(self) -> Integers:
        """Return the first cluster of each block."""
        return np.concatenate([self.lone, self.chains.members[self.chains.starts]])

    def mask_undecided_keys(self) -> Booleans:
        """Return which keys are left to other methods."""
        return np.isin(self.judgement, (Judgement.NOT_APPLICABLE, Judgement.REFUSALS_UNDECIDED))


def judge_by_clusters(history: History, model: Model, initial: Value) -> ClusterResults:
    """Check every key of a history."""
    parts = group_by_kind(history, model, initial)
    windows = KeyWindows.of(history, parts.key)
    clusters = build_clusters(parts, windows)

    # Link the clusters into chains. Each remaining cluster is a block by itself.
    itself = np.arange(len(clusters.key))
    cas_chains = find_chains(np.where(clusters.taken == NO_CLUSTER, itself, clusters.taken))
    is_lone = clusters.is_relevant.copy()
    is_lone[cas_chains.members] = is_lone[cas_chains.cyclic] = False
    lone = np.flatnonzero(is_lone)

    # All keys start as UNUSED. The array is filled in below, after `judged` has received it.
    judgement = np.zeros(parts.key_count, np.int8)
    judged = ClusterResults(
        parts=parts,
        clusters=clusters,
        chains=cas_chains,
        lone=lone,
        violations=_find_violations(clusters, cas_chains, lone),
        judgement=judgement,
    )

    # Each assignment overrides the earlier ones. A violation proves nothing in a key to which this
    # method does not apply.
    judgement[parts.key] = Judgement.LINEARIZABLE
    if len(parts.refusals):
        undecided = find_undecided_refusals(parts, clusters, windows)
        judgement[parts.key[parts.refusals[undecided]]] = Judgement.REFUSALS_UNDECIDED
    judgement[judged.find_violated_keys()] = Judgement.ILLEGAL
    judgement[clusters.ambiguous_keys] = Judgement.NOT_APPLICABLE  # a seen value was set twice
    judgement[parts.key[parts.unsupported_rows]] = Judgement.NOT_APPLICABLE
    return judged


def _find_violations(clusters: Clusters, cas_chains: Chains, lone: Integers) -> Violations:
    """Check the conditions listed at the top of this module, except that for cycles."""
    taken = clusters.taken
    takers = np.flatnonzero(taken != np.arange(len(clusters.key)))
    has_setter = taken[takers] != NO_CLUSTER

    # `observer` has the rows that saw a value without changing it. For each, `observed` is that
    # value's cluster, and `premature` says whether the observer ended before the setter began.
    saw_unwritten = (clusters.observed == NO_CLUSTER) | clusters.premature
    unwritten_rows = np.concatenate(
        [clusters.observer[saw_unwritten], clusters.row[takers[~has_setter]]]
    )

    times_taken = np.bincount(taken[takers[has_setter]])
    block_first_end, block_last_start = _measure_blocks(clusters, cas_chains, lone)
    return Violations(
        unwritten=unwritten_rows,
        taken_twice=np.flatnonzero(times_taken > 1),
        late=_find_late_members(cas_chains, clusters.first_end, clusters.last_start),
        blocks=_find_conflicts(block_first_end, block_last_start),
    )


def _measure_blocks(
    clusters: Clusters, cas_chains: Chains, lone: Integers
) -> tuple[Integers, Integers]:
    """Return the earliest end and the latest start within each block."""
    lone_end = clusters.first_end[lone]
    lone_start = clusters.last_start[lone]
    if not len(cas_chains.starts):
        return lone_end, lone_start

    # `reduceat` takes the minimum or maximum from the start of each chain to that of the next.
    chain_end = np.minimum.reduceat(clusters.first_end[cas_chains.members], cas_chains.starts)
    chain_start = np.maximum.reduceat(clusters.last_start[cas_chains.members], cas_chains.starts)
    return np.concatenate([lone_end, chain_end]), np.concatenate([lone_start, chain_start])


def find_chains(parent: Integers) -> Chains:
    """Find the chains, given the cluster that each cluster follows. A *root* follows itself.

    For example, the parents [0, 1, 3, 0] form one chain, with the members [0, 3, 2].
    """
    followers = np.flatnonzero(parent != np.arange(len(parent)))
    root, depth = _find_roots(parent, followers)
    reached = root[followers]
    is_cyclic = parent[reached] != reached
    acyclic = followers[~is_cyclic]

    # List the roots that have followers, each followed by its chain in the order of depth.
    starts_chain = np.zeros(len(parent), np.bool_)
    starts_chain[root[acyclic]] = True
    members = np.concatenate([np.flatnonzero(starts_chain), acyclic])
    members = members[np.lexsort((depth[members], root[members]))]
    starts = np.flatnonzero(depth[members] == 0)
    return Chains(members=members, starts=starts, cyclic=followers[is_cyclic])


def _find_roots(parent: Integers, followers: Integers) -> tuple[Integers, Integers]:
    """Return the root of each cluster, and its distance from there.

    A cluster in or behind a cycle has no root, and gets some cluster of that cycle instead.
    """
    root = parent.copy()
    depth = np.zeros(len(parent), np.int64)
    depth[followers] = 1

    # This is pointer jumping: each round doubles how far `root` points back.
    rounds_for_longest_chain = max(1, len(followers)).bit_length() + 1
    for _ in range(rounds_for_longest_chain):
        ancestor = root[followers]
        ancestor_depth = depth[ancestor]
        if not ancestor_depth.any():
            break
        depth[followers] += ancestor_depth
        root[followers] = root[ancestor]
    return root, depth


def _find_late_members(cas_chains: Chains, first_end: Integers, last_start: Integers) -> Integers:
    """Return the indexes in `members` of clusters that end before an earlier one began.

    Each cluster is followed by at most one other: forks are violations already.
    """
    if not len(cas_chains.members):
        return np.zeros(0, np.int64)

    chain_lengths = np.diff(cas_chains.starts, append=len(cas_chains.members))
    chain_by_member = np.repeat(np.arange(len(chain_lengths)), chain_lengths)
    latest_start_so_far = running_maximum(last_start[cas_chains.members], chain_by_member)

    # Shift by one member, so that none is compared with itself.
    latest_start_before = np.roll(latest_start_so_far, 1)
    latest_start_before[cas_chains.starts] = _BEFORE_ALL
    return np.flatnonzero(first_end[cas_chains.members] < latest_start_before)


def _find_conflicts(first_end: Integers, last_start: Integers) -> tuple[Integers, Integers]:
    """Return pairs of blocks that must each precede the other, as two arrays of indexes.

    Block A must precede block B if `first_end[A] < last_start[B]`. Blocks can be ordered exactly if
    no two must precede each other, since any longer cycle contains such a pair.

    The *zone* of a block lies between its first end and its last start. If that end comes first,
    the block is *forward*, and occupies the register throughout its zone. Otherwise it is
    *backward*, and needs only one instant of its zone. So two forward blocks conflict if their
    zones overlap, and a backward block conflicts with a forward one whose zone contains its own.

    For example, if write(1) ends at time 2 and a read of 1 begins at 8, the register holds 1 from 2
    to 8. An unread write(2) from 4 to 5 is a backward block within that zone, so the two conflict.

    Not all pairs are returned, but at least one for each key that has any.
    """
    # Sort the forward blocks by their zones. If any two overlap, two neighbours do.
    forward = np.flatnonzero(first_end < last_start)
    forward = forward[np.argsort(first_end[forward], kind="stable")]
    zone_from = first_end[forward]
    zone_until = last_start[forward]
    overlaps_next = np.flatnonzero(zone_from[1:] < zone_until[:-1])

    backward = np.flatnonzero(first_end >= last_start)
    if not len(forward) or not len(backward):
        return forward[overlaps_next], forward[overlaps_next + 1]

    # For each backward block, test the last forward block that begins before it.
    enclosing = np.searchsorted(zone_from, last_start[backward]) - 1
    inside = np.flatnonzero((enclosing >= 0) & (first_end[backward] < zone_until[enclosing]))
    return (
        np.concatenate([forward[overlaps_next], forward[enclosing[inside]]]),
        np.concatenate([forward[overlaps_next + 1], backward[inside]]),
    )
