"""The block of `cluster.attempt`, which marks the calls that a sweep may make fail."""

from dataclasses import dataclass, field
from typing import Protocol, Self

from splitbrain.core.errors import UsageError
from splitbrain.pytest_plugin.steps.handle import Handle

__tracebackhide__ = True


class Follower(Protocol):
    """What a cluster tells the sweep that follows its test: see `sweeping/witness.py`."""

    def begin_attempt(self) -> None: ...

    def end_attempt(self, error: BaseException | None, ignored: tuple[type, ...]) -> bool: ...

    def end_probe(self) -> None: ...

    def release(self) -> None: ...


@dataclass(slots=True, eq=False)
class Attempt(Handle):
    """A part of a test that may give up under a sweep. Without a sweep it catches nothing."""

    _witness: Follower | None = field(repr=False)
    _ignored: tuple[type[Exception], ...] = field(repr=False)
    error: BaseException | None = None
    """The exception with which the block has given up."""
    _has_ended: bool = False
    _noun = "an attempt"
    _advice = "ask its .ok"

    @property
    def ok(self) -> bool:
        """Whether the block has run to its end. If not, its calls may still have taken effect."""
        if not self._has_ended:
            raise UsageError("this attempt has not ended", advice="ask .ok after its `with` block")
        return self.error is None

    def __bool__(self) -> bool:
        return self.ok

    def __enter__(self) -> Self:
        if self._witness is not None:
            self._witness.begin_attempt()
        return self

    def __exit__(self, _type: object, error: BaseException | None, _traceback: object) -> bool:
        self.error = error
        self._has_ended = True
        return self._witness is not None and self._witness.end_attempt(error, self._ignored)
