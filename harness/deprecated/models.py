"""The methods that the built-in models of registers used to have."""

import functools
from typing import Any

from splitbrain.core.former_names import warn_once
from splitbrain.core.operation import Operation, Outcome


def with_former_methods[T: type](model: T) -> T:
    """Let a model class have `initial(value)`, and `step(state, f, argument, result, applied)`."""
    cls: Any = model
    step = cls.step

    @functools.wraps(step)
    def compatible_step(self: object, state: object, *args: Any, **kwargs: Any) -> object:  # noqa: ANN401
        if len(args) + len(kwargs) == 1:
            return step(self, state, *args, **kwargs)
        warn_once("step(state, f, argument, result, applied)", "step(state, operation)")
        kwargs |= zip(("f", "argument", "result", "applied"), args, strict=False)
        return step(
            self,
            state,
            Operation(process=0, session=0, outcome=Outcome.OK, invoke_index=0, **kwargs),
        )

    cls.step = compatible_step
    cls.initial = lambda self, value: self.state_of(value)
    return model
