"""Rename what must not matter to a verdict: values, keys, processes and indexes.

Tests generate histories of small integers and compare checkers with simple definitions. The
checkers get the same histories with values that are easily confused: the limits of 64 bits and
larger numbers, lists, 1, 1.0 and true, and equal numbers that are written differently.
"""

import random
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

from splitbrain.core.operation import Operation

LEAST, MOST = -(2**63), 2**63 - 1

BOOLEANS = ([True], [False])
ODD = (
    # Each line has the representations of one value.
    *([0], [0.0, -0.0], [1], [1.0], [-1], [1e300], [5e-324], ["1"], ["0"], ["null"], ["-0.0"]),
    *([LEAST], [MOST], [MOST + 1], [LEAST - 1], [2**53], [2**53 + 1], [-(2**70)], [2.0**53]),
    *([[]], [[0]], [[0.0], [-0.0]], [[None]], [[LEAST, MOST]], [[[1], [2]]], [["[1]"]]),
    *([{}], [{"a": 0.0, "b": 1}, {"b": 1, "a": -0.0}], [{"a": 0, "b": 1}]),
)

SHAPES: tuple[Callable[[int], Any], ...] = (
    lambda number: number,
    lambda number: LEAST + number,
    lambda number: MOST - number,
    lambda number: LEAST + number if number % 2 else MOST - number,
    lambda number: MOST + 1 + number,
    lambda number: [number],
    lambda number: [LEAST + number, number],
    lambda number: [MOST] * number,
)
"""Functions that convert small integers, so that all types of columns occur."""


@dataclass
class Disguise:
    """Replaces values one to one. null stays null."""

    rng: random.Random
    with_booleans: bool = True
    _looks: dict[Any, list[Any]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self._odd: list[list[Any]] = []
        self._shape = self.rng.choice(SHAPES)
        if self.rng.random() < 0.5:
            odd = [*ODD, *(BOOLEANS if self.with_booleans else ())]
            self._odd = self.rng.sample(odd, len(odd))
            self._shape = lambda number: ["one more", number]

    def value(self, value: Any) -> Any:
        """Return the replacement of a value. Lists are replaced by item, strings are kept."""
        if value is None or isinstance(value, str):
            return value
        if isinstance(value, list):
            return [self.value(item) for item in value]
        if value not in self._looks:
            self._looks[value] = self._odd.pop() if self._odd else [self._shape(value)]
        return self.rng.choice(self._looks[value])


def disguised(rows: Sequence[Operation], initial: Any = None) -> tuple[list[Operation], Any]:
    """Return the same operations and initial value with other values and keys.

    The result depends only on the rows, so that Hypothesis can reproduce failures.
    """
    rng = random.Random(repr(rows))
    # Results of refused operations are values too, unless they are booleans.
    has_refusal_results = any(o.f == "cas" and o.result is not None for o in rows)
    values, keys = Disguise(rng, with_booleans=not has_refusal_results), Disguise(rng)
    names: dict[Any, int] = {}
    return [
        replace(
            o,
            key=None if o.key is None else keys.value(names.setdefault(o.key, len(names))),
            argument=values.value(o.argument),
            result=values.value(o.result),
        )
        for o in rows
    ], values.value(initial)


def bare(operations: Iterable[Operation], rows: Sequence[Operation]) -> list[Operation]:
    """Return operations of a disguised history with their original values."""
    known = {o.invoke_index: o for o in rows}
    return [
        replace(o, key=own.key, argument=own.argument, result=own.result)
        for o in operations
        for own in [known[o.invoke_index]]
    ]


def moved(rng: random.Random, rows: Sequence[Operation]) -> list[Operation]:
    """Return the same operations with other processes, sessions, indexes and times."""
    shift = {
        name: rng.choice([0, 1, -7, LEAST // 2, MOST // 4]) for name in ("index", "time", "version")
    }

    def renamed(numbers: set[int]) -> dict[int, int]:
        least = rng.choice([0, 5, 2**62, MOST - len(numbers)])
        return dict(
            zip(rng.sample(sorted(numbers), len(numbers)), range(least, MOST), strict=False)
        )

    process = renamed({o.process for o in rows})
    session = renamed({o.session for o in rows})

    def later(number: int | None, what: str) -> int | None:
        return None if number is None else number + shift[what]

    return [
        replace(
            o,
            process=process[o.process],
            session=session[o.session],
            invoke_index=o.invoke_index + shift["index"],
            complete_index=later(o.complete_index, "index"),
            start_ns=o.start_ns + shift["time"],
            end_ns=later(o.end_ns, "time"),
            version=later(o.version, "version"),
        )
        for o in rows
    ]
