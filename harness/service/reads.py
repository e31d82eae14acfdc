"""What the final reads have covered, and whether their answers are still changing."""

from __future__ import annotations

from collections import defaultdict

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.value import Value, canonical
from splitbrain.service.model import Service


def unread_keys(service: Service) -> tuple[int, int]:
    """Return how many written keys the final reads never came to, and how many were written."""

    def keys(rows: Booleans) -> set[str]:
        found = np.flatnonzero(rows)
        if all(service.meanings[f].keys == "key" for f in service.history.functions):
            found = found[np.unique(service.keys[found], return_index=True)[1]]
        return {canonical(key) for row in found.tolist() for key in service.keys_at(row)}

    writes = service.meanings.rows(service.history, lambda function: function.writes)
    written = keys(writes & service.history.took_effect & ~service.is_final)
    read = keys(service.is_final & (service.started < service.retry_ns))
    return len(written - read), len(written)


def last_change_ns(service: Service) -> int:
    """Return when a repeated final read last had a new answer; 0 if none had.

    That shows background work. Nodes may differ for good, so each is compared with itself. Of a
    list or a map only the size counts, since it may come in any order, or have the time in it.
    """
    history, changed_ns = service.history, 0
    answers: dict[str, set[object]] = defaultdict(set)
    for read in history.take(service.is_final & service.ok):
        seen = answers[canonical([read.f, read.key, read.argument, read.node])]
        answer = _size(read.result) if isinstance(read.result, list | dict) else read.result
        if seen and answer not in seen:
            changed_ns = read.start_ns
        seen.add(answer)
    return changed_ns


def _size(value: Value) -> int:
    parts = value.values() if isinstance(value, dict) else value if isinstance(value, list) else ()
    return 1 + sum(map(_size, parts))
