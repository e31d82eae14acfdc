"""Lists the weaker consistency levels to try when a history file is invalid.

For example, a history that is not linearizable may still be sequentially consistent. The caller
runs these checks in order, and reports the first level that holds. Checkers of transactions are
not listed, because they report the levels that hold as part of their own verdict.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from splitbrain.core.guarantee import ANY_VERSION, level_name
from splitbrain.engine.verdicts.options import CheckOptions

OPERATION_LIMIT = 20_000
"""A history with more operations than this is not checked at weaker levels."""
TIME_LIMIT_S = 2.0
"""The time for each weaker check. It is short, so as not to delay a verdict that is known."""

_ONLY_LAST_READS_CURRENT = ("eventual", "--final-reads last", CheckOptions(final_reads="last"))
"""The level at which reads may be stale, except for the last reads of each process."""

_WEAKER_LEVELS: Mapping[str, Sequence[tuple[str, str, CheckOptions]]] = {
    "linearizable": (
        ("sequential", "--checker sequential", CheckOptions(checkers=("sequential",))),
        (
            "eventual",
            f"--checker staleness --parameter k={ANY_VERSION}",
            CheckOptions(checkers=("staleness",), parameters={"k": ANY_VERSION}),
        ),
    ),
    "set": (_ONLY_LAST_READS_CURRENT,),
    "counter": (_ONLY_LAST_READS_CURRENT,),
    "monotonic": (
        ("session", "--parameter order=session", CheckOptions(parameters={"order": "session"})),
    ),
}
"""The levels below the default of each checker, the strongest first. Each tuple has the name of
the level, the command-line arguments that select it, and the same arguments as `CheckOptions`."""


class WeakerCheck(NamedTuple):
    """The check of a file at a weaker level."""

    level: str
    option: str
    """What a user would type to repeat it."""
    options: CheckOptions


def list_weaker_checks(checker: str, options: CheckOptions) -> list[WeakerCheck]:
    """Return the checks at the levels below a checker's default, the strongest first."""
    limits = replace(options.limits, time_s=TIME_LIMIT_S)
    checks = []
    for level, option, overrides in _WEAKER_LEVELS.get(checker, ()):
        weaker_options = replace(
            options,
            checkers=overrides.checkers,
            parameters=overrides.parameters,
            final_reads=overrides.final_reads,
            limits=limits,
        )
        checks.append(WeakerCheck(level_name(level), option, weaker_options))
    return checks
