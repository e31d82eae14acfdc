"""Checks linearizability by searching for an order that a specification (a model) allows.

This is used for a user's own models, and for histories that no faster method can decide.

Each key gets a `LinearizationSearch`. The searches take turns with growing time slices, and
share one limit on time and one on memory. A key that is not decided within the limits is unknown.
"""

import time
from collections.abc import Sequence
from dataclasses import dataclass

from splitbrain.checkers.registers.linearizability.linearization_search import LinearizationSearch
from splitbrain.checkers.registers.linearizability.longest_order import replay_order
from splitbrain.checkers.registers.models import Specification, get_model_name
from splitbrain.checkers.shared.findings import decide_status
from splitbrain.checkers.shared.observations import select_nearby_operations
from splitbrain.checkers.shared.phrases import Phrases, listed, shown
from splitbrain.core.errors import CheckerError
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict

QUANTA_S = (0.2, 2.0)
"""Time limits of a key in the first two rounds. The third round has no limit of its own."""

_STEPS_BETWEEN_CHECKS = 500
"""How many steps a search takes between two checks of the time and the memory."""
_KEYS_SHOWN = 10
_STATES_SHOWN = 4
_STATE_LENGTH = 60
_OPERATIONS_SHOWN = 8


@dataclass(slots=True)
class _KeySearch:
    """The search for one key's linearization."""

    key: Value
    search: LinearizationSearch
    answer: bool | None = None
    """Whether the key is linearizable, or None while that is unknown."""
    problem: str | None = None
    """What the model cannot check, or how it failed."""
    is_out_of_memory: bool = False
    """The memory ran out."""
    longest: Sequence[Operation] = ()
    """The longest legal order, if there is no linearization."""

    def run(self, until_s: float, memory_bytes: int) -> None:
        """Continue the search until `time.process_time()` reaches `until_s` or memory runs out."""
        try:
            while (
                self.answer is None and not self.is_out_of_memory and time.process_time() < until_s
            ):
                self.answer = self.search.run(_STEPS_BETWEEN_CHECKS)
                self.is_out_of_memory = self.search.memory_bytes > memory_bytes
        except CheckerError as error:
            self.problem = str(error)

        if self.answer is False:
            self.longest = self.search.longest_order()
        if self.answer is not None:
            self.search.forget()

    @property
    def blocked_function(self) -> str:
        """The name, such as "read", of the operation at which every order gets stuck."""
        return self.search.completed[self.search.blocked].f


def judge_by_specification(
    specification: Specification,
    history: History,
    phrases: Phrases,
    *,
    time_s: float,
    memory_mb: int,
) -> Verdict:
    """Check each key of a history. Keys that are not decided within the limits are unknown."""
    searches = _search(specification, history, time_s, memory_mb)
    invalid = [key_search for key_search in searches if key_search.answer is False]
    undecided = [key_search for key_search in searches if key_search.answer is None]
    model = get_model_name(specification)
    reasons = [
        _describe_undecided(key_search, time_s, memory_mb) for key_search in undecided[:_KEYS_SHOWN]
    ]
    if len(undecided) > _KEYS_SHOWN:
        reasons.append(f"and {len(undecided) - _KEYS_SHOWN} keys more")

    anomalies = tuple(
        _explain_violation(key_search, specification, phrases)
        for key_search in invalid[:_KEYS_SHOWN]
    )
    return Verdict(
        status=decide_status(anomalies, is_in_doubt=bool(undecided)),
        anomalies=anomalies,
        reasons=tuple(reasons),
        stats={
            "model": model,
            "keys": len(searches),
            "not_linearizable": len(invalid),
            "undecided": len(undecided),
        },
    )


def _search(
    specification: Specification, history: History, time_s: float, memory_mb: int
) -> Sequence[_KeySearch]:
    """Search every key for a short time, then longer, so that hard keys do not delay easy ones."""
    deadline = time.process_time() + time_s
    step = specification.step
    initial = specification.initial
    searches = [
        _KeySearch(key, LinearizationSearch(list(part), step, initial))
        for key, part in history.by_key()
    ]

    for quantum_s in (*QUANTA_S, time_s):
        for key_search in searches:
            if key_search.answer is None and key_search.problem is None:
                bytes_in_use = sum(
                    other.search.memory_bytes for other in searches if other is not key_search
                )
                until_s = min(deadline, time.process_time() + quantum_s)
                key_search.run(until_s, memory_mb * 1024**2 - bytes_in_use)

    if not hasattr(specification, "functions"):
        _doubt_unknown_operations(get_model_name(specification), searches)
    return searches


def _doubt_unknown_operations(model: str, searches: Sequence[_KeySearch]) -> None:
    """Change invalid keys to unknown if the model may not support the offending operation.

    A model's `step` returns None both for an impossible operation and for one that its author
    forgot to handle. If it never allowed any operation of that name, the second is likely, and the
    system is not accused. A model that lists its operations in `functions` needs no such guess.
    """
    invalid = [key_search for key_search in searches if key_search.answer is False]
    for f in {key_search.blocked_function for key_search in invalid}:
        if any(key_search.search.allows(f) for key_search in searches):
            continue
        for key_search in invalid:
            if key_search.blocked_function == f:
                key_search.answer = None
                key_search.problem = (
                    f"the model {model} allows {f} in none of the states reached: if it does not "
                    f"support {f}, let its `step` handle it; if it does, list it in `functions` of "
                    "the model"
                )


def _describe_undecided(key_search: _KeySearch, time_s: float, memory_mb: int) -> str:
    """Return how far a key was checked, and why no further."""
    search = key_search.search
    name = "the history" if key_search.key is None else f"key {shown(key_search.key)}"
    if key_search.problem is not None:
        return f"{name}: {key_search.problem}"
    why = (
        f"memory limit of {memory_mb} MB"
        if key_search.is_out_of_memory
        else f"time limit of {time_s:g} s"
    )
    return (
        f"{name}: the {why} ran out; the operations up to completion {search.checked} of "
        f"{len(search.completed)} are linearizable"
    )


def _explain_violation(
    key_search: _KeySearch, specification: Specification, phrases: Phrases
) -> Anomaly:
    """Describe the operation that no order explains, with those that overlap or precede it."""
    search = key_search.search
    model = get_model_name(specification)
    culprit = search.completed[search.blocked]
    states = [_shorten(repr(state)) for state in search.states[:_STATES_SHOWN]]
    omitted = len(search.states) - len(states)
    if omitted:
        states.append(f"{omitted} others")

    return Anomaly(
        name="nonlinearizable",
        explanation=f"{phrases.describe(culprit)}{phrases.at(culprit)}, which the model {model} "
        f"does not allow: whatever the order of what had ended before, the state was "
        f"{listed(states, 'or')}",
        operations=select_nearby_operations(
            culprit, [*search.completed, *search.uncertain], _OPERATIONS_SHOWN
        ),
        order=replay_order(key_search.longest, culprit, specification.step, specification.initial),
    )


def _shorten(text: str) -> str:
    return text if len(text) <= _STATE_LENGTH else f"{text[:_STATE_LENGTH]}..."
