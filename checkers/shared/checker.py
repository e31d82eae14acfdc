"""Base classes of checkers: their parameters are the fields of a dataclass."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, fields
from typing import ClassVar

from splitbrain.checkers.shared.phrases import listed
from splitbrain.checkers.shared.shapes import Shapes
from splitbrain.core.errors import UsageError
from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.value import Value
from splitbrain.core.verdict import Checker, Verdict, unknown


class UnsupportedHistoryError(ValueError):
    """The history has operations that the checker does not support."""


@dataclass(frozen=True)
class DataclassChecker(Checker):
    """A checker whose parameters are its fields."""

    relies_on_final_reads = False
    choices: ClassVar[Mapping[str, Sequence[str | None]]] = {}
    """The valid values of parameters, by name."""

    def __post_init__(self) -> None:
        """Raise UsageError for an invalid parameter."""
        for parameter, allowed in self.choices.items():
            value = getattr(self, parameter)
            if value not in allowed:
                names = listed([name for name in allowed if name is not None], "or")
                raise UsageError(f"{self.name}: {parameter} is {names}, not {value!r}")

    def parameters(self) -> Mapping[str, Value]:
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        return {name: [*item] if type(item) is tuple else item for name, item in values.items()}


@dataclass(frozen=True)
class HistoryChecker(DataclassChecker):
    """A checker that needs only a history."""

    functions: ClassVar[frozenset[str]] = frozenset()
    """The supported operations; empty for any. A history with others is unknown."""
    shapes: ClassVar[Shapes] = {}
    """The arguments and results that it understands, where that is not any value."""
    unchecked: ClassVar[str] = ""
    """The anomalies that it does not look for, for the report on a file."""

    def check(self, evidence: Evidence) -> Verdict:
        history = evidence.history
        assert history is not None
        others = sorted(set(history.functions) - self.functions)
        if others and self.functions:
            supported = listed(sorted(self.functions))
            return unknown(f"{self.name} checks {supported}, not {', '.join(others)}")
        try:
            return self.judge(history, evidence)
        except UnsupportedHistoryError as error:
            return unknown(str(error))

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        """Return the verdict on a history that has only supported operations.

        Raises: UnsupportedHistoryError if a closer look shows others.
        """
        raise NotImplementedError
