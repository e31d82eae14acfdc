"""The steps of a stored script, for a replay.

The problem: the test asked for the leader, got n2, and cut off n2. On real hosts, the replay may
elect n3. Cutting off n2 again would test something else.

The method: the script has the nodes that each step returned. If the replay gets another node, the
two swap their names in all later steps. So a node that the test chose as "not the leader" is again
not the leader, however its code made that choice.

A step is handed out once all earlier ones have ended, except those that it overlapped in the test.
"""

from pathlib import Path
from typing import Any

from msgspec import structs

from splitbrain.core.errors import UsageError
from splitbrain.core.operating import SpecChanges
from splitbrain.core.script import Answer, Call, ClusterDescription, Script
from splitbrain.engine.controller.hosts import Specs

_FIELDS_WITH_NODES = ("node", "other_than", "target", "params", "nodes")


class StoredScript:
    """The `CallSource` of a replay."""

    is_live = False
    is_awaiting_call = False
    folder: Path | None = None

    def __init__(self, script: Script) -> None:
        self._calls = script.calls
        self._position = 0
        self._unanswered: dict[int, Call] = {}
        self._names: dict[str, str] = {}
        """For each node of the script, the node that plays its part in this run."""

    def configure(self, specs: Specs) -> SpecChanges:
        raise UsageError("the test was interrupted before it had configured the daemons")

    def begin(self, cluster: ClusterDescription) -> None:
        self._position = 0
        self._unanswered = {}
        self._names = {node: node for node in cluster.nodes}

    def next_call(self, timeout_s: float | None) -> Call | None:
        if self._position == len(self._calls):
            if self._unanswered:
                return None
            raise EOFError
        call = self._calls[self._position]
        if not self._unanswered.keys() <= set(call.beside):
            return None

        self._position += 1
        self._unanswered[call.id] = call
        renamed = {
            field: self._rename(getattr(call.step, field))
            for field in _FIELDS_WITH_NODES
            if hasattr(call.step, field)
        }
        return structs.replace(call, step=structs.replace(call.step, **renamed))

    def answer(self, answer: Answer) -> None:
        recorded = self._unanswered.pop(answer.call).nodes
        expected = [self._names[node] for node in recorded if node in self._names]
        missing = [node for node in expected if node not in answer.nodes]
        unexpected = [node for node in answer.nodes if node not in expected]
        for first, second in zip(missing, unexpected, strict=False):
            swap = {first: second, second: first}
            self._names = {part: swap.get(node, node) for part, node in self._names.items()}

    def _rename(self, value: Any) -> Any:  # noqa: ANN401 - any field of a step
        if isinstance(value, str):
            return self._names.get(value, value)
        if isinstance(value, list | tuple):
            return type(value)(self._rename(item) for item in value)
        if isinstance(value, dict):
            return {self._rename(key): self._rename(item) for key, item in value.items()}
        return value
