"""Counts the written keys that the final reads had no time for."""

import numpy as np

from splitbrain.analysis.recovery.model import Service, keep_last_of_each
from splitbrain.core.columns import Booleans
from splitbrain.core.value import canonical


def count_unread_keys(service: Service) -> tuple[int, int]:
    """Return how many written keys the final reads never came to, and how many were written."""

    def collect_keys(selected: Booleans) -> set[str]:
        rows = np.flatnonzero(selected)
        if all(service.meanings[f].keys == "key" for f in service.history.functions):
            # No keys are in arguments, so one operation on each key is enough, and much faster.
            rows = keep_last_of_each(rows, service.key_codes)
        return {canonical(key) for row in rows.tolist() for key in service.list_keys(row)}

    written = collect_keys(service.is_write & service.history.took_effect & ~service.is_final)
    read = collect_keys(service.is_final & ~service.is_retry)
    return len(written - read), len(written)
