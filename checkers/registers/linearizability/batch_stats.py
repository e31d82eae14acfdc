"""Counts the keys and operations of one batch, for the statistics of the verdict.

A *route* is the method that decided a key: clusters, versions, or one of two searches. A key is
*illegal* if it is not linearizable.

An operation is *used* if it constrains the order. A search counts these for its own keys; for the
other keys they are counted here. No operation is both used and unused.

`parts.key` has the key's number for each row, so indexing with it turns an array by key into an
array by row.
"""

from collections import Counter

import numpy as np

from splitbrain.checkers.registers.linearizability.decided_keys import (
    NOT_APPLIED_LABEL,
    DecidedKeys,
    count_not_applied,
)
from splitbrain.checkers.registers.linearizability.encoding import UNSEEN
from splitbrain.checkers.registers.linearizability.register_route import Judgement
from splitbrain.checkers.registers.linearizability.searches import OWN_SEARCH, PORCUPINE
from splitbrain.core.columns import Booleans
from splitbrain.core.value import Value


def compute_stats(batch: DecidedKeys) -> dict[str, Value]:
    """Return the figures that `Totals` adds up."""
    verdicts = Counter(answer.answer for _, answer in batch.searched.answers)
    illegal = len(batch.list_illegal_by_clusters()) + verdicts["illegal"]
    is_key_in_use = batch.clusters.judgement != Judgement.UNUSED
    return {
        "routes": _count_routes(batch),
        "keys": int(is_key_in_use.sum()),
        "operations": len(batch.history),
        "judged": _count_used(batch),
        "keys_illegal": illegal,
        "keys_unknown": len(batch.searched.keys) - verdicts["illegal"] - verdicts["ok"],
        "not_used": dict(_count_unused(batch)),
        "seconds": batch.searched.seconds,
    }


def _count_routes(batch: DecidedKeys) -> dict[str, Value]:
    """Count keys and operations by the route that decided them."""
    sizes = np.bincount(batch.clusters.parts.key, minlength=len(batch.clusters.judgement))
    by_clusters = _mask_decided_by_clusters(batch)
    counts = {
        "clusters": (int(by_clusters.sum()), int(sizes[by_clusters].sum())),
        "versions": (len(batch.confirmed), int(sizes[batch.confirmed].sum())),
    }
    for route in (OWN_SEARCH, PORCUPINE):
        lengths = [
            len(key.history)
            for key, key_result in batch.searched.results
            if key_result.route == route
        ]
        counts[route] = len(lengths), sum(lengths)
    return {
        name: {"keys": keys, "operations": operations}
        for name, (keys, operations) in counts.items()
        if keys
    }


def _mask_decided_by_clusters(batch: DecidedKeys) -> Booleans:
    """Return the keys that clusters decided."""
    return np.isin(batch.clusters.judgement, (Judgement.LINEARIZABLE, Judgement.ILLEGAL))


def _mask_decided_without_search(batch: DecidedKeys) -> Booleans:
    """Return the keys that clusters or versions decided."""
    keys = _mask_decided_by_clusters(batch)
    keys[batch.confirmed] = True
    return keys


def _count_used(batch: DecidedKeys) -> int:
    """Count the operations that constrain the order, and so played a part in the verdict."""
    all_without_search = int(_mask_decided_without_search(batch)[batch.clusters.parts.key].sum())
    used_without_search = all_without_search - _count_unused_without_search(batch).total()
    used_by_search = sum(len(encoded.rows) for encoded, _ in batch.searched.answers)
    return used_without_search + used_by_search - _count_unused_not_applied(batch)


def _count_unused(batch: DecidedKeys) -> Counter[str]:
    """Count the operations that were not used, by reason."""
    unused = _count_unused_without_search(batch)
    for encoded in batch.searched.keys:
        unused += encoded.unused
    return unused + Counter({NOT_APPLIED_LABEL: _count_unused_not_applied(batch)})


def _count_unused_without_search(batch: DecidedKeys) -> Counter[str]:
    """Count the operations that constrain nothing, except in keys that were searched."""
    parts = batch.clusters.parts
    # An *unseen* operation has an unknown outcome, and nobody can have seen its value.
    unused_rows_by_reason = {
        **parts.unused_rows_by_reason,
        UNSEEN: batch.clusters.find_unseen_rows(),
    }
    needed_no_search = _mask_decided_without_search(batch)[parts.key]

    counts: Counter[str] = Counter()
    for reason, rows in unused_rows_by_reason.items():
        if count := int(needed_no_search[rows].sum()):
            counts[reason] = count
    return counts


def _count_unused_not_applied(batch: DecidedKeys) -> int:
    """Count the compare-and-sets that were not applied and played no part in the verdict.

    They are in keys that clusters found illegal without them, or whose search gave up.
    """
    parts = batch.clusters.parts
    judgements = batch.clusters.judgement[parts.key[parts.refusals]]
    count = int((judgements == Judgement.ILLEGAL).sum())
    for encoded, answer in batch.searched.answers:
        if answer.answer == "unknown":
            count += count_not_applied(encoded)
    return count
