"""The methods that the built-in models of registers used to have."""

from __future__ import annotations

import functools
from typing import Any, TypeVar

from splitbrain.core.former_names import warn_once
from splitbrain.core.operation import Operation, Outcome

T = TypeVar("T", bound=type)


def with_former_methods(model: T) -> T:
    """Let a model class have `initial(value)`, and `step(state, f, argument, result, applied)`."""
    cls: Any = model
    step = cls.step

    @functools.wraps(step)
    def either(self: object, state: object, *given: Any, **named: Any) -> object:  # noqa: ANN401
        if len(given) + len(named) == 1:
            return step(self, state, *given, **named)
        warn_once("step(state, f, argument, result, applied)", "step(state, operation)")
        named |= zip(("f", "argument", "result", "applied"), given, strict=False)
        return step(
            self,
            state,
            Operation(process=0, session=0, outcome=Outcome.OK, invoke_index=0, **named),
        )

    cls.step, cls.initial = either, lambda self, value: self.state_of(value)
    return model
