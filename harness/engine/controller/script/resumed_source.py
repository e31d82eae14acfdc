"""The steps of a test after its `finish()`, for a player that knows nothing of the earlier ones."""

from collections.abc import Sequence
from itertools import takewhile

from msgspec import structs

from splitbrain.core.operating import SpecChanges
from splitbrain.core.scenario import Heal, Inject, Sleep
from splitbrain.core.script import (
    Answer,
    BeginObjectives,
    Call,
    ClusterDescription,
    End,
    EndObjectives,
    ScriptStep,
)
from splitbrain.engine.controller.hosts import Specs
from splitbrain.engine.controller.script.setting import CallSource


class ResumedSource:
    """A `CallSource` that goes on where another has stopped.

    script: the calls so far. A stored script also has the later ones.
    elapsed_s: the time of the last answer, after which the new player's clock begins at 0.
    """

    def __init__(self, source: CallSource, script: Sequence[Call], elapsed_s: float) -> None:
        self._source = source
        self._elapsed_s = elapsed_s
        self.is_live = source.is_live
        self.folder = source.folder
        earlier = [*takewhile(lambda step: not isinstance(step, End), (c.step for c in script))]
        self._faults = {step.id for step in earlier if isinstance(step, Inject)}
        self._objectives = {step.id for step in earlier if isinstance(step, BeginObjectives)}

    @property
    def is_awaiting_call(self) -> bool:
        return self._source.is_awaiting_call

    def configure(self, specs: Specs) -> SpecChanges:
        return self._source.configure(specs)

    def begin(self, cluster: ClusterDescription) -> None:
        """Do nothing: the test knows its cluster."""

    def next_call(self, timeout_s: float | None) -> Call | None:
        call = self._source.next_call(timeout_s)
        if call is not None and self._is_done_already(call.step):
            return structs.replace(call, step=Sleep(0))
        return call

    def answer(self, answer: Answer) -> None:
        self._source.answer(structs.replace(answer, now_s=answer.now_s + self._elapsed_s))

    def _is_done_already(self, step: ScriptStep) -> bool:
        """Return whether a step ends a `with` block in which the test has called `finish()`."""
        if isinstance(step, Heal):
            return step.fault in self._faults
        return isinstance(step, EndObjectives) and step.block in self._objectives
