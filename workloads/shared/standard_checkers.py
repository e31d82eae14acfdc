"""Creates the checkers that several workloads share: of consistency levels, and of final states.

A weak level allows stale reads, so its checker cannot tell a lost write from a late one. Such a
workload also gets a checker of the *final state*, which the nodes return after healing.

Checkers are named as `module:Name` and imported on demand, because importing them is slow.
"""

from collections.abc import Mapping, Sequence
from importlib import import_module
from typing import Any

from splitbrain.core.guarantee import ANY_VERSION
from splitbrain.core.verdict import Checker

_CHECKER_BY_LEVEL: Mapping[str, tuple[str, Mapping[str, Any]]] = {
    "linearizable": ("splitbrain.checkers.registers.linearizable:Linearizable", {}),
    "strong": ("splitbrain.checkers.registers.linearizable:Linearizable", {}),
    "sequential": ("splitbrain.checkers.registers.sequential:Sequential", {}),
    # "ccv" is causal convergence.
    "causal": ("splitbrain.checkers.registers.causal:Causal", {"model": "ccv"}),
    "regular": ("splitbrain.checkers.registers.regular:Regular", {}),
    # With `ANY_VERSION`, a read may return any value that was written before, however old.
    "eventual": ("splitbrain.checkers.registers.staleness:Staleness", {"k": ANY_VERSION}),
}
"""The checker of registers for each consistency level, with its parameters."""
WITH_LINEARIZABLE_WRITES = {"linearizable-writes": "eventual", "ordered-sequential": "sequential"}
"""Levels at which writes are linearizable, each with the level of its reads."""

_EVENTUAL = "splitbrain.checkers.registers.eventual:Eventual"
_FINAL_STATE = "splitbrain.checkers.data_types.final_state:FinalState"
_SESSION_GUARANTEES = (
    "splitbrain.checkers.registers.session_guarantees:ReadYourWrites",
    "splitbrain.checkers.registers.session_guarantees:MonotonicReads",
    "splitbrain.checkers.registers.session_guarantees:MonotonicWrites",
    "splitbrain.checkers.registers.session_guarantees:WritesFollowReads",
)


def is_register_level(level: str | None) -> bool:
    """Return whether `level_checkers` has checkers for this level."""
    return level in _CHECKER_BY_LEVEL or level in WITH_LINEARIZABLE_WRITES


def level_checkers(level: str, *, sessions: bool = True) -> Sequence[Checker]:
    """Return the checkers of a level, and with `sessions` those of the session guarantees."""
    guarantees = [load_checker(path) for path in _SESSION_GUARANTEES] if sessions else []
    if level in WITH_LINEARIZABLE_WRITES:
        writes = load_checker(
            "splitbrain.checkers.registers.linearizable_writes:LinearizableWrites"
        )
        level_of_reads = WITH_LINEARIZABLE_WRITES[level]
        reads = load_checker(*_CHECKER_BY_LEVEL[level_of_reads])
        return [reads, writes, *guarantees]
    return [load_checker(*_CHECKER_BY_LEVEL[level]), *guarantees]


def make_eventual_checker(level: str | None) -> Checker:
    """Return the checker of registers' final values, for a level weaker than linearizability."""
    parameters = {
        "linearizable_writes": level in WITH_LINEARIZABLE_WRITES,
        # A regular register may keep a write of unknown outcome on only some nodes.
        "partial_writes": level == "regular",
    }
    return load_checker(_EVENTUAL, parameters)


def make_final_state_checker(
    data_type: str, *, only_divergence: bool = False, linearizable_writes: bool = False
) -> Checker:
    """Return the checker of the final state, for a data type other than registers.

    only_divergence: report only keys on which nodes differ, and leave keys that are wrong at all
    nodes to another checker.
    linearizable_writes: no fault excuses a lost change.
    """
    parameters = {
        "data_type": data_type,
        "only_divergence": only_divergence,
        "linearizable_writes": linearizable_writes,
    }
    return load_checker(_FINAL_STATE, parameters)


def load_checker(path: str, parameters: Mapping[str, Any] | None = None) -> Checker:
    """Return a checker, given as `module:Name`, with these parameters."""
    module, _, name = path.partition(":")
    checker: Checker = getattr(import_module(module), name)(**(parameters or {}))
    return checker
