"""Decides which trials get a used cluster, and tells the user what the others cost."""

from collections.abc import Mapping, Sequence
from enum import StrEnum

from splitbrain.engine.report.durations import NS_PER_S, duration_text
from splitbrain.engine.store.sweep_file import Trial
from splitbrain.util.plurals import count_text

_WORTH_MENTIONING = 0.5
"""The share of the trials from which on the user is told."""


class Reuse(StrEnum):
    """The values of `--splitbrain-sweep-clusters`."""

    AUTO = "auto"
    """Only trials that cannot read leftovers get a used cluster."""
    KEPT = "kept"
    """The user knows that the test cleans up."""
    NEW = "new"


def choose_reusing(trials: Sequence[Trial], readers: Mapping[str, str], reuse: Reuse) -> list[bool]:
    """Return for each trial whether it may have a used cluster. readers: as in a `Survey`."""
    return [it.point in readers and (reuse is Reuse.KEPT or not readers[it.point]) for it in trials]


def describe_cost(
    trials: Sequence[Trial],
    is_reusing: Sequence[bool],
    readers: Mapping[str, str],
    why_not_kept: str,
    each_s: float,
) -> list[str]:
    """Return a warning if most trials need a new cluster. each_s: what the test takes with one."""
    others = [trial for trial, reuses in zip(trials, is_reusing, strict=True) if not reuses]
    if len(others) <= max(1, _WORTH_MENTIONING * len(trials)):
        return []
    reasons = (readers[trial.point] for trial in reversed(others) if trial.point in readers)
    if reader := next(reasons, None):
        why = f"{reader}; use new keys, or --splitbrain-sweep-clusters=kept if the test cleans up"
    else:
        why = why_not_kept or "their messages come only in the test's first run on it"
    each = duration_text(max(1, round(each_s)) * NS_PER_S)
    return [f"{count_text(len(others), 'trial')} of {each} each need a new cluster, since {why}"]
