"""Chooses the requests that clients give up early, for the fault `cancel`.

A chosen request gets a random timeout that is shorter than the client's last operation took. Each
active fault has a *layer*, named after it, which says whose requests are chosen and how often. The
number of requests that really timed out is the proof that the fault took hold.
"""

import re
from collections import Counter
from collections.abc import Callable, Mapping, Sequence

from splitbrain.core.journal import Complete
from splitbrain.core.randomness import Keyed
from splitbrain.engine.controller.clients.event_interpreter import Worker

SHORTEST_S = 0.001
"""Some drivers round a timeout to milliseconds, and take 0 for none."""
LATE_S = 1.0
"""A request that ends this long after its short timeout was ended by the usual timeout instead."""
_TIMEOUT = re.compile(r"(?i)time.?.?out|time limit|deadline|cancel|no (reply|answer|response)")


class Cancellations:
    """The facet `cancels`. Faults call it from their threads, and the interpreter with its lock."""

    def __init__(self, cannot_cancel: Callable[[], str | None] = lambda: None) -> None:
        self.cannot_cancel = cannot_cancel
        self._layers: Mapping[str, tuple[Sequence[str], int]] = {}
        """The nodes and `every` of each layer. It is replaced as a whole, and so needs no lock."""
        self._chosen: dict[int, tuple[str, float]] = {}
        """The layer and the timeout of each chosen operation, by its index in the journal."""
        self._given_up = Counter[str]()

    def cancel(self, layer: str, nodes: Sequence[str], every: int) -> int:
        """Cancel one in `every` requests to these nodes; return how many were given up so far."""
        self._layers = {**self._layers, layer: (nodes, every)}
        return self._given_up[layer]

    def heal(self, layer: str) -> None:
        self._layers = {name: setting for name, setting in self._layers.items() if name != layer}

    def timeout_s(self, index: int, worker: Worker) -> float:
        """Return after how long an operation is to be given up; 0 for its usual timeout.

        Only a client whose last operation succeeded is chosen. It has a connection, so the request
        is sent, and the time of that operation says when the system will be busy with this one.
        """
        for layer, (nodes, every) in self._layers.items():
            rng = Keyed.of(index, "cancel", layer)
            if worker.last_ok_latency_s and worker.node in nodes and rng.integer(every) == 0:
                # The last argument of `uniform` only labels the draw.
                timeout_s = max(SHORTEST_S, rng.uniform(0, worker.last_ok_latency_s, 1))
                self._chosen[index] = layer, timeout_s
                return timeout_s
        return 0.0

    def on_completion(self, record: Complete, took_s: float) -> None:
        """Count an operation that was chosen, if its short timeout ended it, and no other fault."""
        layer, timeout_s = self._chosen.pop(record.invoke, (None, 0.0))
        ended_at_timeout = 0 <= took_s - timeout_s < LATE_S
        if layer and ended_at_timeout and _TIMEOUT.search(record.error or ""):
            self._given_up[layer] += 1
