"""What the final reads have covered."""

from __future__ import annotations

import numpy as np

from splitbrain.core.columns import Booleans
from splitbrain.core.value import canonical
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
