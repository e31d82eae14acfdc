"""Names the strongest level that holds for a file that is invalid at its checker's default level.

The checkers of transactions do that themselves.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace

from splitbrain.core.guarantee import ANY_VERSION, level_name
from splitbrain.verdicts.options import CheckOptions

OPERATION_LIMIT = 20_000
TIME_LIMIT_S = 2.0
"""Limits of each further check: the verdict is known, and should not wait."""

_LAGGING = ("eventual", "--final-reads last", CheckOptions(final_reads="last"))
_WEAKER: Mapping[str, Sequence[tuple[str, str, CheckOptions]]] = {
    "linearizable": (
        ("sequential", "--checker sequential", CheckOptions(checkers=("sequential",))),
        (
            "eventual",
            f"--checker staleness --parameter k={ANY_VERSION}",
            CheckOptions(checkers=("staleness",), parameters={"k": ANY_VERSION}),
        ),
    ),
    "set": (_LAGGING,),
    "counter": (_LAGGING,),
    "monotonic": (
        ("session", "--parameter order=session", CheckOptions(parameters={"order": "session"})),
    ),
}


def weaker_checks(checker: str, options: CheckOptions) -> list[tuple[str, str, CheckOptions]]:
    """Return the weaker levels, the strongest first: each with its option as text, and as such."""
    limits = replace(options.limits, time_s=TIME_LIMIT_S)
    return [
        (
            level_name(level),
            option,
            replace(
                options,
                checkers=own.checkers,
                parameters=own.parameters,
                final_reads=own.final_reads,
                limits=limits,
            ),
        )
        for level, option, own in _WEAKER.get(checker, ())
    ]
