"""Show, without a search, that compare-and-sets were right not to apply.

Such a *refusal* only says that the register held some other value than the expected one. For
example, write(1) is followed by write(2), and cas(1, 9) is refused. If write(2) had ended before
the refusal did, the refusal is right in any order. If write(2) was still running, that depends on
when it took effect, so the refusal is *undecided*, and is left to slower methods.

A *cluster* is the operation that set a value, together with those that saw it. `first_end` and
`last_start` are the earliest end and the latest start among them. Times are shifted so that each
key has a *window* of its own, which lets one sorted array serve all keys.
"""

import numpy as np

from splitbrain.checkers.registers.linearizability.clusters import NO_CLUSTER, Clusters, RowsByKind
from splitbrain.checkers.shared.positions import KeyWindows
from splitbrain.core.columns import Booleans, Integers

_BEFORE_ALL = np.iinfo(np.int64).min


def find_undecided_refusals(parts: RowsByKind, clusters: Clusters, windows: KeyWindows) -> Integers:
    """Return the indexes in `parts.refusals` of those that need a search.

    A refusal says that at some moment while it ran, the value was not the expected one. It can be
    placed in any order of the other operations if another value was certainly present at such a
    moment:

    - the expected value was not set before the refusal began;
    - or another value must come after it, and was present before the refusal ended;
    - or another value must come before it, and was still present after the refusal began.

    parts: its `refusals` are the rows of the refused compare-and-sets.
    clusters: its `refusal_cluster` has, for each refusal, the cluster of the expected value.
    windows: has the shifted start and end of each row.
    """
    # A refusal is always right if its expected value need not have existed (`NO_CLUSTER`). It
    # always needs a search if that value was set several times.
    has_one_cluster = (clusters.refusal_cluster != NO_CLUSTER) & ~clusters.is_refusal_ambiguous
    candidates = np.flatnonzero(has_one_cluster)
    expected = clusters.refusal_cluster[candidates]
    rows = parts.refusals[candidates]
    begun = windows.begun[rows]
    ended = windows.ended[rows]

    not_set_yet = _find_setter_starts(clusters, expected, windows) > begun

    # Test the second and third condition. A value was present by its `first_end`, and still present
    # at its `last_start`. Value A must come before B if `first_end[A] < last_start[B]`.
    latest_start = _LatestStart(clusters)

    # Of the other values that were present before the refusal ended, must one follow the expected?
    newer_start = latest_start.find(ended_before=ended, excluded=expected)
    newer_was_present = newer_start > clusters.first_end[expected]

    # Of the values that must precede the expected one, was one present after the refusal began?
    older_start = latest_start.find(ended_before=clusters.last_start[expected], excluded=expected)
    older_was_present = older_start > begun

    is_justified = not_set_yet | newer_was_present | older_was_present
    ambiguous = np.flatnonzero(clusters.is_refusal_ambiguous)
    return np.concatenate([candidates[~is_justified], ambiguous])


def _find_setter_starts(clusters: Clusters, chosen: Integers, windows: KeyWindows) -> Integers:
    """Return when the operation that set each chosen cluster's value began."""
    # Initial values, whose clusters come last and have no row, are set when their window starts.
    starts = windows.first(clusters.key[chosen])
    has_row = chosen < len(clusters.row)
    starts[has_row] = windows.begun[clusters.row[chosen[has_row]]]
    return starts


class _LatestStart:
    """Finds the greatest `last_start` among the clusters whose `first_end` is before some time.

    The clusters are sorted by `first_end`, so a query is about a prefix of them. For each prefix,
    this keeps the latest start and its cluster. It also keeps the second latest start, which is the
    answer if the query excludes that cluster.
    """

    def __init__(self, clusters: Clusters) -> None:
        # Leave out writes of unknown outcome whose value nobody saw: they may not have happened.
        relevant = np.flatnonzero(clusters.is_relevant)
        sorted_clusters = relevant[np.argsort(clusters.first_end[relevant], kind="stable")]
        self._ends = clusters.first_end[sorted_clusters]
        starts = clusters.last_start[sorted_clusters]

        self._latest = np.maximum.accumulate(starts)
        index_if_latest = np.where(starts == self._latest, np.arange(len(starts)), 0)
        self._latest_cluster = sorted_clusters[np.maximum.accumulate(index_if_latest)]

        # Take the smaller of each start and the maximum before it. The running maximum of these is
        # the second latest start: the starts [3, 7, 5] give [none, 3, 5].
        latest_before = np.concatenate([[_BEFORE_ALL], self._latest[:-1]])
        smaller_starts = np.minimum(starts, latest_before)
        self._second_latest = np.maximum.accumulate(smaller_starts)

    def find(self, *, ended_before: Integers, excluded: Integers) -> Integers:
        """Answer each query, ignoring one cluster. The answer is `_BEFORE_ALL` if none is left."""
        prefix_end = np.searchsorted(self._ends, ended_before) - 1
        is_excluded: Booleans = self._latest_cluster[prefix_end] == excluded
        latest = np.where(is_excluded, self._second_latest[prefix_end], self._latest[prefix_end])
        return np.where(prefix_end >= 0, latest, _BEFORE_ALL)
