"""Look up the operations that belong to the clusters of one key, in order to explain a violation.

A *cluster* is the operation that set a value (its *setter*), with the *observers*, which saw that
value and did not change it. A compare-and-set that replaced the value is its *taker*. For example,
in write(1), read 1, cas(1, 2), these are the setter, an observer and the taker of the cluster of 1.
The compare-and-set is also the setter of the cluster of 2.

Operations are given as *rows* of the history, and clusters as numbers. If the three operations
above are the rows 0, 1 and 2, the arrays of `Clusters` hold this:

    cluster   value     `row` (its setter)   `taken` (the cluster that its setter replaced)
    0         1         0                    0 (itself, since a write takes nothing)
    1         2         2                    0
    2         initial   no entry             2

The clusters of initial values come last, beyond the end of `row`. If a compare-and-set expected a
value that nobody set, `taken` has `NO_CLUSTER`.
"""

from collections.abc import Iterable
from itertools import chain

import numpy as np

from splitbrain.checkers.registers.linearizability.clusters import NO_CLUSTER
from splitbrain.checkers.registers.linearizability.register_route import ClusterResults
from splitbrain.core.columns import Integers
from splitbrain.core.history import OPEN, History


class ClusterLookup:
    """The clusters of the key with this number.

    judged: the result of the check, with the clusters of all keys.
    """

    def __init__(self, history: History, judged: ClusterResults, key: int) -> None:
        self._history = history
        self._is_unknown_by_row = judged.parts.is_unknown
        self._clusters = judged.clusters
        self._key = key

        # `observer` has the rows of all observers, and `observed` the cluster that each one saw.
        # Keep those of this key.
        key_by_row = judged.parts.key
        in_key = np.flatnonzero(key_by_row[judged.clusters.observer] == key)
        self._observer_rows = judged.clusters.observer[in_key]
        self._cluster_by_observer = judged.clusters.observed[in_key]

    def filter_by_key(self, clusters: Integers) -> list[int]:
        """Return the clusters that belong to the key."""
        in_key: list[int] = clusters[self._clusters.key[clusters] == self._key].tolist()
        return in_key

    def list_setter_if_any(self, cluster: int) -> list[int]:
        """Return a list with the row that set a cluster's value; empty for the initial value."""
        return [int(self._clusters.row[cluster])] if cluster < len(self._clusters.row) else []

    def get_setters(self, clusters: Iterable[int]) -> list[int]:
        return [*chain.from_iterable(map(self.list_setter_if_any, clusters))]

    def find_takers(self, cluster: int) -> list[int]:
        """Return the rows of the compare-and-sets that took the value of a cluster."""
        takers = np.flatnonzero(self._clusters.taken == cluster)
        return [int(self._clusters.row[taker]) for taker in takers.tolist() if taker != cluster]

    def find_observers(self, cluster: int) -> list[int]:
        """Return the rows of operations that saw a cluster's value, but did not take it."""
        rows: list[int] = self._observer_rows[self._cluster_by_observer == cluster].tolist()
        return rows

    def find_cluster_rows(self, cluster: int) -> Integers:
        """Return the rows of a cluster's setter and observers."""
        return np.array(
            [*self.list_setter_if_any(cluster), *self.find_observers(cluster)], np.int64
        )

    def find_clusters(self, row: int) -> set[int]:
        """Return the clusters whose value an operation set, saw or took."""
        set_clusters = np.flatnonzero(self._clusters.row == row)
        observed = self._cluster_by_observer[self._observer_rows == row]
        return {
            *set_clusters.tolist(),
            *self._clusters.taken[set_clusters].tolist(),
            *observed.tolist(),
        } - {NO_CLUSTER}

    def get_ends(self, rows: Integers) -> Integers:
        """Return where operations end in the history. Those with an unknown outcome end last."""
        return np.where(self._is_unknown_by_row[rows], OPEN, self._history.complete_index[rows])

    def find_proof_of_effect(self, row: int) -> list[int]:
        """Return the rows which prove that an operation with an unknown outcome took effect.

        For example, if write(1) and cas(1, 2) both timed out and a read returned 2, the proof of
        the write is the compare-and-set followed by the read.

        The list is empty for an operation with a known outcome, which needs no proof.
        """
        proof = [row]
        while self._is_unknown_by_row[proof[-1]]:
            cluster = int(np.flatnonzero(self._clusters.row == proof[-1])[0])
            # One witness is enough. An observer is preferred to a taker.
            witnesses = [*self.find_observers(cluster)[:1], *self.find_takers(cluster)[:1]]
            if not witnesses or witnesses[0] in proof:
                break
            proof.append(witnesses[0])
        return proof[1:]

    def add_proofs(self, rows: Iterable[int]) -> list[int]:
        """Return the rows, plus the evidence that those with an unknown outcome took effect."""
        included: set[int] = set()
        for row in rows:
            included.update([row, *self.find_proof_of_effect(row)])
        return sorted(included)
