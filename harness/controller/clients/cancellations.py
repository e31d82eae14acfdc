"""Chooses the requests that clients give up early, for the fault `cancel`."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence

from splitbrain.controller.clients.event_interpreter import Worker
from splitbrain.core.journal import Complete
from splitbrain.core.randomness import Keyed

SHORTEST_S = 0.001
"""Some drivers round a timeout to milliseconds, and take 0 for none."""
LATE_S = 1.0
"""A timeout that comes so much later is the client's usual one, under another fault."""
_TIMEOUT = re.compile(r"(?i)time.?.?out|time limit|deadline|cancel|no (reply|answer|response)")


class Cancellations:
    """The facet `cancels`. Faults call it from their threads, and the interpreter with its lock."""

    def __init__(self, cannot_cancel: Callable[[], str | None] = lambda: None) -> None:
        self.cannot_cancel = cannot_cancel
        self._layers: Mapping[str, tuple[Sequence[str], int]] = {}
        """Replaced, never changed, so that it needs no lock."""
        self._chosen: dict[int, tuple[str, float]] = {}
        self._given_up = Counter[str]()

    def cancel(self, layer: str, nodes: Sequence[str], every: int) -> int:
        self._layers = {**self._layers, layer: (nodes, every)}
        return self._given_up[layer]

    def heal(self, layer: str) -> None:
        self._layers = {name: one for name, one in self._layers.items() if name != layer}

    def timeout_s(self, index: int, worker: Worker) -> float:
        """Return after how long an operation is to be given up; 0 for its usual timeout.

        Only a client whose last operation succeeded is chosen. It has a connection, so the request
        is sent, and the time of that operation says when the system will be busy with this one.
        """
        for layer, (nodes, every) in self._layers.items():
            rng = Keyed.of(index, "cancel", layer)
            if worker.succeeded_in_s and worker.node in nodes and rng.integer(every) == 0:
                timeout_s = max(SHORTEST_S, rng.uniform(0, worker.succeeded_in_s, 1))
                self._chosen[index] = layer, timeout_s
                return timeout_s
        return 0.0

    def completed(self, record: Complete, took_s: float) -> None:
        """Count an operation that was chosen, if its short timeout ended it, and no other fault."""
        layer, timeout_s = self._chosen.pop(record.invoke, (None, 0.0))
        if layer and 0 <= took_s - timeout_s < LATE_S and _TIMEOUT.search(record.error or ""):
            self._given_up[layer] += 1
