"""The results of checking one batch of keys for linearizability.

A *route* is the method that decided a key: clusters, versions, or one of two searches. A key is
*illegal* if it is not linearizable.

A *cluster* is the operation that set a value, together with the operations that saw that value. The
route by clusters runs first, and gives each key a `Judgement`. It may leave a key to the other
routes. A search receives each key as an `EncodedKey`, and its `Answer` is "ok", "illegal" or
"unknown".
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.linearizability.encoding import EncodedKey
from splitbrain.checkers.registers.linearizability.register_route import ClusterResults, Judgement
from splitbrain.checkers.registers.linearizability.searches import KeyResult
from splitbrain.checkers.registers.models import Model
from splitbrain.checkers.registers.porcupine.process import MISMATCHED_CAS, PENDING, Answer
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.columns import Integers
from splitbrain.core.history import History
from splitbrain.core.value import Value

NOT_APPLIED_LABEL = "refused compare-and-sets"


@dataclass(frozen=True, slots=True, kw_only=True)
class SearchResults:
    """The keys that needed a search, and their results."""

    keys: Sequence[EncodedKey]
    """Includes the keys that cannot be checked at all (`EncodedKey.problem`), and so have no
    result."""
    results: Sequence[tuple[EncodedKey, KeyResult]]
    seconds: float

    @property
    def answers(self) -> Sequence[tuple[EncodedKey, Answer]]:
        return [(encoded, result.answer) for encoded, result in self.results]


@dataclass(frozen=True, slots=True)
class DecidedKeys:
    """The keys of a history, by the route that decided them."""

    history: History
    model: Model
    initial: Value
    """The value of a key before its first write."""
    phrases: Phrases
    """Puts operations into words for explanations."""
    clusters: ClusterResults
    """The result of the route by clusters, which also numbers the keys and classifies the rows:

        judgement                     by key number, its `Judgement`
        parts.key                     by row, the number of its key
        parts.is_unknown              by row, whether its outcome is unknown
        parts.reads                   the rows of reads
        parts.refusals                the rows of compare-and-sets that were not applied

    So indexing an array of keys with `parts.key` gives an array with one element for each row.
    """
    confirmed: Integers
    """The numbers of the keys that the route by versions has proved linearizable."""
    searched: SearchResults

    def has_observation(self) -> bool:
        """Return whether any operation saw something that could be wrong."""
        parts = self.clusters.parts
        # `swaps` are the compare-and-sets that were or may have been applied.
        has_applied_cas = bool((~parts.is_unknown[parts.swaps]).any())
        if len(parts.reads) or has_applied_cas or len(parts.refusals):
            return True
        return any(
            encoded.problem is None and encoded.has_observation for encoded in self.searched.keys
        )

    def describe_progress(self, encoded: EncodedKey, answer: Answer) -> str:
        """Return what is known of a key that no search decided."""
        if self.clusters.judgement[self.get_key_number(encoded)] == Judgement.REFUSALS_UNDECIDED:
            # Clusters have ordered everything else, and left only these to the search.
            number = count_not_applied(encoded)
            return f"all but its {number} {NOT_APPLIED_LABEL} is linearizable"
        ended = _count_completed(encoded)
        return f"the first {answer.checked} of {ended} completed operations are linearizable"

    def list_illegal_by_clusters(self) -> list[int]:
        """Return the keys that clusters prove not linearizable, in the order of their first use."""
        key = self.clusters.parts.key
        rows = np.flatnonzero(self.clusters.judgement[key] == Judgement.ILLEGAL)
        numbers, first = np.unique(key[rows], return_index=True)
        ordered: list[int] = numbers[np.argsort(first)].tolist()
        return ordered

    def get_key_number(self, encoded: EncodedKey) -> int:
        """Return the number of a searched key, by finding its first operation in the history."""
        row = int(np.searchsorted(self.history.invoke_index, encoded.history.invoke_index[0]))
        return int(self.clusters.parts.key[row])


def count_not_applied(encoded: EncodedKey) -> int:
    """Count the compare-and-sets of a searched key that were not applied."""
    return encoded.partition.kind.count(MISMATCHED_CAS)


def _count_completed(encoded: EncodedKey) -> int:
    """Count the operations of a searched key whose outcome is known."""
    return sum(1 for end in encoded.partition.return_ if end != PENDING)
