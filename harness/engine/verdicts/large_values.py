"""Adds a remark to anomalies if only large values were lost or corrupt.

A value has *failed* if it was lost or corrupt. Suppose that 4 values failed, the smallest has 1 MB,
and 10 % of the values written at about the same time have 1 MB or more. If size did not matter, all
4 would be that large with a probability of 0.1 ** 4. The remark is added if this probability is at
most `MOST_CHANCE`.
"""

import re
from array import array
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

import numpy as np

from splitbrain.core.evidence import Evidence
from splitbrain.core.history import History
from splitbrain.core.value import from_canonical
from splitbrain.core.value_sizes.recorded import Name, Sent, sent_values, settings_in
from splitbrain.core.value_sizes.translation import CORRUPT
from splitbrain.core.verdict import LOST_WRITES, Verdict

MOST_CHANCE = 0.001
LEAST_VALUES = 2
NEIGHBOURS = 100
"""The failed values are compared with all values written between them, and with this many before
the first and after the last of them."""
MOST_OPERATIONS = 1_000_000
"""Sizes are computed operation by operation, which would take too long for more."""

_LOSSES = ("lost-write", "lost-element", "lost-message")
_DAMAGED = re.compile(rf"{CORRUPT}(?:cut|mixed): key (.+?) has the value (-?\d{{1,20}}) of ")
"""Matches the error of a read whose value was cut short or mixed with another. It captures the key
and the number that the value stands for, which together are its `Name`."""


class _FailedValues(NamedTuple):
    """The values that were lost or corrupt."""

    includes: Callable[[Sent], bool]
    """Tells whether a value that a client sent is one of them."""
    claim: str
    """What the report says if they were all large."""


def annotate_large_value_anomalies(verdict: Verdict, evidence: Evidence) -> Verdict:
    """Return a verdict whose worst anomalies say if they concern only large values."""
    history = evidence.history
    if not (verdict.anomalies and history and len(history) <= MOST_OPERATIONS):
        return verdict
    worst_name = verdict.anomalies[0].name
    settings = settings_in(evidence.facts)
    if settings is None:
        return verdict
    failed = _identify_failed_values(worst_name, verdict, history)
    if failed is None:
        return verdict

    remark = _compare_sizes(sent_values(settings, history), failed.includes, failed.claim)
    anomalies = (
        replace(anomaly, explanation=anomaly.explanation + remark)
        if anomaly.name == worst_name
        else anomaly
        for anomaly in verdict.anomalies
    )
    return replace(verdict, anomalies=tuple(anomalies))


def _identify_failed_values(
    anomaly_name: str, verdict: Verdict, history: History
) -> _FailedValues | None:
    """Return the values that anomalies of this name concern; None if that is not known."""
    if anomaly_name == "corrupt-value":
        damaged = _find_damaged_values(history)
        return _FailedValues(lambda sent: sent.name in damaged, "only large values were corrupt")
    if anomaly_name not in _LOSSES:
        return None

    # Some checkers list the invocation indexes of all lost writes in their figures.
    if isinstance(listed := verdict.stats.get(LOST_WRITES), list):
        lost = {index for index in listed if type(index) is int}
        claim = "only large values were lost"
        if np.isin(history.invoke_index[history.is_f("delete")], [*lost]).any():
            return None  # a lost delete has no value, large or small
    else:
        # Treat all operations that the anomalies show as lost. Some may not be, but a small value
        # among them only lowers the smallest size, which weakens the claim.
        proofs = (
            anomaly.operations for anomaly in verdict.anomalies if anomaly.name == anomaly_name
        )
        lost = {operation.invoke_index for proof in proofs for operation in proof}
        claim = "only large values are among the losses shown"
    return _FailedValues(lambda sent: sent.operation.invoke_index in lost, claim)


def _find_damaged_values(history: History) -> set[Name]:
    """Return the key and number of each value that was cut short or mixed with another one.

    The result is empty if some corrupt value cannot be identified.
    """
    names = set()
    for error in (str(from_canonical(text)) for text in history.error.dictionary):
        if match := _DAMAGED.match(error):
            names.add((match[1], int(match[2])))
        elif error.startswith(CORRUPT):
            return set()
    return names


def _compare_sizes(values: Iterable[Sent], has_failed: Callable[[Sent], bool], claim: str) -> str:
    """Return the end of an explanation, which is empty if size does not seem to matter."""
    # Collect the sizes of the values that failed or were written, and where the failed ones are.
    sizes = array("q")
    position_by_failed_value: dict[Name, int] = {}
    for sent in values:
        if has_failed(sent):
            position_by_failed_value[sent.name] = len(sizes)
            sizes.append(sent.size)
        elif sent.operation.took_effect:
            sizes.append(sent.size)

    failed_positions = sorted(position_by_failed_value.values())
    if len(failed_positions) < LEAST_VALUES:
        return ""

    smallest_size = min(sizes[position] for position in failed_positions)
    begin = max(0, failed_positions[0] - NEIGHBOURS)
    end = failed_positions[-1] + 1 + NEIGHBOURS
    nearby_sizes = np.array(sizes[begin:end])
    large_share = float((nearby_sizes >= smallest_size).mean())
    if large_share ** len(failed_positions) > MOST_CHANCE:
        return ""
    return (
        f"; {claim}: each of the {len(failed_positions):,} had {smallest_size:,} bytes or more, "
        f"unlike {int(100 * (1 - large_share))} % of the values written"
    )
