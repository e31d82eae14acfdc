"""Combine the results of all methods: anomalies, statistics, and operations that were not used.

A long history is checked in batches of keys. `DecidedKeys` holds the results of one batch, and
`Totals` adds up the batches. A *route* is the method that decided a key: clusters
(`register_route`), versions (`version_route`), or one of the two searches. A key is *illegal* if it
is not linearizable.

A *cluster* is the operation that set a value, together with the operations that saw that value.

The route by clusters runs first, and gives each key a `Judgement`. It may leave a key to the
other routes. A *refusal* is a compare-and-set that did not match.

A search receives each key as an `EncodedKey`, and its `Answer` is "ok", "illegal" or "unknown".
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np

from splitbrain.checkers.registers.linearizability.encoding import UNSEEN, EncodedKey
from splitbrain.checkers.registers.linearizability.register_route import ClusterResults, Judgement
from splitbrain.checkers.registers.linearizability.searches import OWN_SEARCH, PORCUPINE, KeyResult
from splitbrain.checkers.registers.models import Model
from splitbrain.checkers.registers.porcupine.process import MISMATCHED_CAS, PENDING, Answer
from splitbrain.checkers.registers.version_order import find_stale_by_version
from splitbrain.checkers.shared.key_batches import sum_stats
from splitbrain.checkers.shared.observations import get_observed_value
from splitbrain.checkers.shared.other_form import format_other_form_hint
from splitbrain.checkers.shared.phrases import Phrases
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.value import Value
from splitbrain.core.verdict import LOST_WRITES, Anomaly

_ANOMALY_LIMIT = 10
_NO_SUCCESS = "no operation succeeded, so that none can contradict another"
_NOTHING_SEEN = "no read and no compare-and-set succeeded: nothing was seen that could be wrong"
_ROUTES = ("clusters", "versions", OWN_SEARCH, PORCUPINE)
_REFUSED = "refused compare-and-sets"


def _count_refusals(encoded: EncodedKey) -> int:
    """Count the refusals in a key's `partition`, which has its operations as parallel lists."""
    return encoded.partition.kind.count(MISMATCHED_CAS)


def _count_completed(encoded: EncodedKey) -> int:
    """Count the operations of a searched key whose outcome is known."""
    return sum(1 for end in encoded.partition.return_ if end != PENDING)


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
    """The keys of a history, by the method that decided them."""

    history: History
    model: Model
    initial: Value
    """The value of a key before its first write."""
    phrases: Phrases
    """Puts operations into words for explanations."""
    judged: ClusterResults
    """The result of the route by clusters, which also numbers the keys and classifies the rows:

        judgement                     by key number, its `Judgement`
        parts.key                     by row, the number of its key
        parts.is_unknown              by row, whether its outcome is unknown
        parts.reads, parts.refusals   the rows of these operations

    So indexing an array of keys with `parts.key` gives an array with one element for each row.
    """
    confirmed: Integers
    """The numbers of the keys that the route by versions has proved linearizable."""
    searched: SearchResults

    def anomalies(self) -> tuple[Anomaly, ...]:
        """Return the anomalies of keys that are not linearizable, up to a limit.

        Keys that lost a write come first.
        """
        illegal_by_search = {
            self._get_key_number(encoded): (encoded, answer)
            for encoded, answer in self.searched.answers
            if answer.answer == "illegal"
        }
        illegal = [*self._list_illegal_by_clusters(), *illegal_by_search]
        if not illegal:
            # The values can be ordered, but the reported versions may still prove a read stale.
            return tuple(find_stale_by_version(self.history, self.initial, self.phrases))

        # Only illegal histories need the modules that explain them, which take time to import.
        from splitbrain.checkers.registers.linearizability import lost_writes  # noqa: PLC0415

        lost = lost_writes.find_lost_writes(self.history, self.judged.parts)
        with_lost_write = [key for key in lost.keys.tolist() if key in illegal]
        lost_first = list(dict.fromkeys([*with_lost_write, *illegal]))

        anomalies = []
        for key in lost_first[:_ANOMALY_LIMIT]:
            if key in with_lost_write:
                anomalies.append(lost.build_proof(key).anomaly(self.phrases))
            else:
                anomalies.append(self._explain_key(key, illegal_by_search))
        return tuple(anomalies)

    def _explain_key(
        self, key: int, illegal_by_search: dict[int, tuple[EncodedKey, Answer]]
    ) -> Anomaly:
        """Explain an illegal key with the results of the route that decided it."""
        from splitbrain.checkers.registers.linearizability import anomaly, blame  # noqa: PLC0415

        if key in illegal_by_search:
            encoded, answer = illegal_by_search[key]
            violation = anomaly.explain_by_search(encoded, answer, self.initial, self.phrases)
        else:
            violation = anomaly.explain_by_clusters(
                self.history, self.judged, self.initial, self.phrases, key
            )

        # If a stale read only made an update look wrong, accuse the read instead.
        key_history = self.history.take(self.judged.parts.key == key)
        violation = blame.blame_read(violation, key_history, self.model, self.initial, self.phrases)
        return self._add_hint(violation)

    def list_lost_indexes(self) -> list[Value]:
        """Return the invocations of all lost writes, whether or not they are shown."""
        from splitbrain.checkers.registers.linearizability import lost_writes  # noqa: PLC0415

        return lost_writes.find_lost_writes(self.history, self.judged.parts).invoke_indexes()

    def _add_hint(self, anomaly: Anomaly) -> Anomaly:
        """Add a hint to a read of an unwritten value, if that was written in another form."""
        if anomaly.name != "thin-air-read":
            return anomaly
        observer = anomaly.operations[-1]
        other_form = format_other_form_hint(self.history, observer, get_observed_value(observer))
        return replace(anomaly, explanation=f"{anomaly.explanation}{other_form}")

    def has_observation(self) -> bool:
        """Return whether any operation saw something that could be wrong."""
        parts = self.judged.parts
        # `swaps` are the compare-and-sets that were or may have been applied.
        has_applied_cas = bool((~parts.is_unknown[parts.swaps]).any())
        if len(parts.reads) or has_applied_cas or len(parts.refusals):
            return True
        return any(
            encoded.problem is None and encoded.has_observation for encoded in self.searched.keys
        )

    def describe_progress(self, encoded: EncodedKey, answer: Answer) -> str:
        """Return what is known of a key that no search decided."""
        if self.judged.judgement[self._get_key_number(encoded)] == Judgement.REFUSALS_UNDECIDED:
            # Clusters have ordered everything else, and left only the refusals to the search.
            number = _count_refusals(encoded)
            return f"all but its {number} {_REFUSED} is linearizable"
        ended = _count_completed(encoded)
        return f"the first {answer.checked} of {ended} completed operations are linearizable"

    def stats(self) -> dict[str, Value]:
        """Return the figures that `Totals` adds up."""
        verdicts = Counter(answer.answer for _, answer in self.searched.answers)
        illegal = len(self._list_illegal_by_clusters()) + verdicts["illegal"]
        return {
            "routes": self._count_routes(),
            "keys": int((self.judged.judgement != Judgement.UNUSED).sum()),
            "operations": len(self.history),
            # This is a number of operations, despite the field of the same name.
            "judged": self._count_used(),
            "keys_illegal": illegal,
            "keys_unknown": len(self.searched.keys) - verdicts["illegal"] - verdicts["ok"],
            "not_used": dict(self._count_unused()),
            "seconds": self.searched.seconds,
        }

    def _count_routes(self) -> dict[str, Value]:
        """Count keys and operations by the method that decided them."""
        sizes = np.bincount(self.judged.parts.key, minlength=len(self.judged.judgement))
        by_clusters = self._mask_decided_by_clusters()
        counts = {
            "clusters": (int(by_clusters.sum()), int(sizes[by_clusters].sum())),
            "versions": (len(self.confirmed), int(sizes[self.confirmed].sum())),
        }
        for route in (OWN_SEARCH, PORCUPINE):
            lengths = [
                len(key.history)
                for key, key_result in self.searched.results
                if key_result.route == route
            ]
            counts[route] = len(lengths), sum(lengths)
        return {
            name: {"keys": keys, "operations": operations}
            for name, (keys, operations) in counts.items()
            if keys
        }

    def _mask_decided_by_clusters(self) -> Booleans:
        """Return the keys that clusters decided."""
        return np.isin(self.judged.judgement, (Judgement.LINEARIZABLE, Judgement.ILLEGAL))

    def _mask_unsearched(self) -> Booleans:
        """Return the keys that were not searched."""
        keys = self._mask_decided_by_clusters()
        keys[self.confirmed] = True
        return keys

    def _count_used(self) -> int:
        """Count the operations that constrain the order, and so played a part in the verdict."""
        in_unsearched = int(self._mask_unsearched()[self.judged.parts.key].sum())
        used_in_unsearched = in_unsearched - self._count_unused_in_unsearched().total()
        used_in_searched = sum(len(encoded.rows) for encoded, _ in self.searched.answers)
        return used_in_unsearched + used_in_searched

    def _count_unused_in_unsearched(self) -> Counter[str]:
        """Count the operations that constrain nothing, except in keys that were searched."""
        parts = self.judged.parts
        # An *unseen* operation has an unknown outcome, and nobody can have seen its value.
        unused_rows_by_reason = {
            **parts.unused_rows_by_reason,
            UNSEEN: self.judged.find_unseen_rows(),
        }
        is_row_unsearched = self._mask_unsearched()[parts.key]

        counts: Counter[str] = Counter()
        for reason, rows in unused_rows_by_reason.items():
            if count := int(is_row_unsearched[rows].sum()):
                counts[reason] = count
        return counts

    def _count_unused(self) -> Counter[str]:
        """Count the operations that were not used, by reason."""
        unused = self._count_unused_in_unsearched()
        for encoded in self.searched.keys:
            unused += encoded.unused
        return unused + Counter({_REFUSED: self._count_unchecked_refusals()})

    def _count_unchecked_refusals(self) -> int:
        """Count the compare-and-sets that did not match and played no part in the verdict.

        They are in keys that clusters found illegal without them, or whose search gave up.
        """
        parts = self.judged.parts
        judgement_by_refusal = self.judged.judgement[parts.key[parts.refusals]]
        refused = int((judgement_by_refusal == Judgement.ILLEGAL).sum())
        for encoded, answer in self.searched.answers:
            if answer.answer == "unknown":
                refused += _count_refusals(encoded)
        return refused

    def _list_illegal_by_clusters(self) -> list[int]:
        """Return the keys that clusters prove not linearizable, in the order of their first use."""
        key = self.judged.parts.key
        rows = np.flatnonzero(self.judged.judgement[key] == Judgement.ILLEGAL)
        numbers, first = np.unique(key[rows], return_index=True)
        ordered: list[int] = numbers[np.argsort(first)].tolist()
        return ordered

    def _get_key_number(self, encoded: EncodedKey) -> int:
        """Return the number of a searched key, by finding its first operation in the history."""
        row = int(np.searchsorted(self.history.invoke_index, encoded.history.invoke_index[0]))
        return int(self.judged.parts.key[row])


@dataclass(slots=True)
class Totals:
    """The results of all batches of keys."""

    _has_success: bool = False
    _has_observation: bool = False
    _stats: dict[str, Value] = field(default_factory=dict)
    _illegal_key_anomalies: list[Anomaly] = field(default_factory=list)
    _stale_by_version: list[Anomaly] = field(default_factory=list)
    """Stale reads that only versions prove. They are shown only if no key is illegal."""

    def add(self, results: DecidedKeys) -> None:
        """Add the figures of a batch, and explain its anomalies unless there are enough already."""
        stats = results.stats()
        self._stats = sum_stats(self._stats, stats)
        self._has_success |= bool((results.history.outcome == OK_CODE).any())
        self._has_observation |= results.has_observation()

        if stats["keys_illegal"]:
            if lost := results.list_lost_indexes():
                self._stats = sum_stats(
                    self._stats, {"found": {"lost-write": len(lost)}, LOST_WRITES: lost}
                )
            if len(self._illegal_key_anomalies) < _ANOMALY_LIMIT:
                self._illegal_key_anomalies += results.anomalies()
        elif not self._illegal_key_anomalies and len(self._stale_by_version) < _ANOMALY_LIMIT:
            # A batch without illegal keys can have no other anomalies than these.
            self._stale_by_version += results.anomalies()

    def explain_emptiness(self) -> str | None:
        """Return a reason if no operation of any batch saw anything that could be wrong."""
        if self._has_observation:
            return None
        return _NOTHING_SEEN if self._has_success else _NO_SUCCESS

    def anomalies(self) -> Sequence[Anomaly]:
        """Return the first anomalies; of these, lost writes come first."""
        collected = self._illegal_key_anomalies or self._stale_by_version
        return sorted(collected, key=lambda anomaly: anomaly.name != "lost-write")[:_ANOMALY_LIMIT]

    def stats(self) -> dict[str, Value]:
        stats: dict[str, Any] = self._stats
        routes = {name: stats["routes"][name] for name in _ROUTES if name in stats["routes"]}
        return {
            "route": ", ".join(routes) or "none",
            **stats,
            "routes": routes,
            "anomalies_not_shown": max(0, stats["keys_illegal"] - _ANOMALY_LIMIT),
            "not_used": dict(sorted(stats["not_used"].items())),
            "seconds": round(stats["seconds"], 3),
        }
