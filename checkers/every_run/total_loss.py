"""Finds keys that held acknowledged writes, and whose stream, topic or table no longer exists.

A *denial* is an operation whose error says that its key is absent. Denials count only once every
fault is healed and the system has settled, or the time limit has passed. Before that, a server that
does not know the key may merely be lagging behind.
"""

from collections.abc import Iterator

import numpy as np

from splitbrain.analysis.recovery.model import select_errors
from splitbrain.core.client import ABSENT_ERROR_PREFIX
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.meanings import (
    BUILT_IN_MEANINGS,
    Meanings,
)
from splitbrain.core.operation import Operation
from splitbrain.core.value import canonical
from splitbrain.core.verdict import Anomaly


def find_total_losses(
    history: History, from_ns: int, meanings: Meanings = BUILT_IN_MEANINGS
) -> Iterator[Anomaly]:
    """Yield an anomaly for each key that every node has called absent since its last success.

    from_ns: the time from which denials count.
    """
    key_codes = history.key.codes().items
    is_denial = select_errors(history, lambda error: error.startswith(ABSENT_ERROR_PREFIX))
    denied_keys = key_codes[is_denial & (history.start_ns >= from_ns)]
    if not len(denied_keys):
        return

    node_count = len(np.unique(history.node.items))
    for key, key_history in history.take(np.isin(key_codes, denied_keys)).by_key():
        denials = _find_last_denials(key_history, from_ns)
        write = _find_first_write(key_history, meanings)
        if write is not None and len(denials) == node_count:
            what = "the data" if key is None else f"the key {canonical(key)}"
            yield Anomaly(
                name="total-loss",
                explanation=(
                    f"{what} held acknowledged writes, and is lost: after all faults were healed, "
                    f"every node answered {canonical(denials[0].error)}"
                ),
                operations=(write, *denials),
            )


def _find_last_denials(key_history: History, from_ns: int) -> list[Operation]:
    """Return each node's last denial that began after `from_ns` and after every success."""
    success_ends_ns = key_history.end_ns.items[key_history.outcome == OK_CODE]
    after_ns = success_ends_ns.max(initial=from_ns)
    denial_by_node = {
        operation.node: operation
        for operation in key_history.take(key_history.start_ns >= after_ns)
        if (operation.error or "").startswith(ABSENT_ERROR_PREFIX)
    }
    return [*denial_by_node.values()]


def _find_first_write(key_history: History, meanings: Meanings) -> Operation | None:
    applied = key_history.take(key_history.took_effect)
    return next((it for it in applied if _shows_stored_data(it, meanings)), None)


def _shows_stored_data(operation: Operation, meanings: Meanings) -> bool:
    """Return whether a successful operation shows that its key held data."""
    if meanings[operation.f].is_declared:
        return meanings.stores_data(operation.f, operation.argument)
    # Any undeclared operation is taken to need the key, except `fetch` from a stream.
    return operation.f != "fetch"
