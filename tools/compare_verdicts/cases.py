"""An input that both commits judge."""

from collections.abc import Callable
from dataclasses import dataclass

from compare_verdicts.judgement import Judgement


@dataclass(frozen=True, kw_only=True)
class Case:
    """An input, and how to judge it."""

    name: str
    """Its group and its number, such as logs/17. `ONLY` selects cases by name."""
    description: str
    """The whole input, for people."""
    files_hash: str
    """A hash of the files that the judgement depends on, besides the commit's sources."""
    judge: Callable[[], Judgement]
    """It is pickled, and called in the worker of each commit."""
    index: str | None = None
    """For a row of an index, its folder."""
    right_verdicts: frozenset[str] = frozenset()
    """The verdicts that it should get, if they are known."""

    @property
    def group(self) -> str:
        return self.name.rpartition("/")[0]

    @property
    def definition(self) -> str:
        """All that the judgement depends on, besides the commit's sources."""
        return f"{self.files_hash} {self.description}"
