"""Explain why a key is not linearizable, with a name, a sentence and a small counterexample.

A search only reports that no linearization exists, and usually a *culprit*: the operation whose
completion first made the history illegal. The rules in `diagnosis` can often name what the culprit
did wrong. Otherwise the history is shrunk by delta debugging, and the rules are tried on what is
left, the *counterexample*. If no rule names that either, it is shown as `nonlinearizable`. If it is
too large, or could not be found, the report says how far the search got.

A history is *illegal* if it has no linearization. The *suspects* are the operations that the rules
may accuse. The rules look for evidence against them in the rest of the history.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace

from splitbrain.checkers.registers.linearizability import longest_order
from splitbrain.checkers.registers.linearizability.append_diagnosis import AppendCase
from splitbrain.checkers.registers.linearizability.diagnosis import SMALL_KEY_LIMIT, RegisterCase
from splitbrain.checkers.registers.linearizability.encoding import EncodedKey
from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.linearizability.register_route import ClusterResults
from splitbrain.checkers.registers.linearizability.shrinking import shrink
from splitbrain.checkers.registers.linearizability.witness import Witness
from splitbrain.checkers.registers.models import KeyedStore, Model
from splitbrain.checkers.registers.porcupine.process import Answer
from splitbrain.checkers.shared.observations import (
    drop_end_if_unknown,
    get_end_index,
    get_observed_value,
    get_written_value,
    is_well_formed,
    select_nearby_operations,
)
from splitbrain.checkers.shared.phrases import Phrases, listed, shown
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly
from splitbrain.user_code.tracebacks import error_text

_MAX_STATES = 150_000
"""How many search states may be visited to shrink one key. This takes some seconds."""

_MAX_STATE_BITS = 1_000_000_000
"""The limit on states times operations, since each state has a bit for each operation."""

_MAX_COUNTEREXAMPLE = 50
"""A larger counterexample is not shown, unless a rule names its violation."""

_OPERATIONS_SHOWN = 12
_CHOICES_SHOWN = 6


def explain_by_clusters(
    history: History, judged: ClusterResults, initial: Value, phrases: Phrases, key: int
) -> Anomaly:
    """Explain a key that `register_route` proved not linearizable, without a search.

    This is for the method that `linearizable.py` calls `clusters`, which decides keys on which each
    observed value was written only once.
    """
    return _explain_safely(
        lambda: Witness(history, judged, initial, phrases, key).anomaly(),
        lambda: history.take(judged.parts.key == key),
    )


def explain_by_search(
    encoded: EncodedKey, answer: Answer, initial: Value, phrases: Phrases
) -> Anomaly:
    """Return the anomaly of a key that a search found not linearizable."""
    return _explain_safely(
        lambda: anomaly(encoded, answer, initial, phrases), lambda: encoded.used_history
    )


def _explain_safely(explain: Callable[[], Anomaly], history: Callable[[], History]) -> Anomaly:
    """Call `explain`. If it raises, still report the key, with its first operations."""
    try:
        return explain()
    except Exception as error:  # noqa: BLE001 - an error here must not lose the verdict
        why = (
            "the first of them are shown, since the search for those that prove it failed: "
            f"{error_text(error)}"
        )
        return _report_unexplained(history(), why)


def anomaly(encoded: EncodedKey, answer: Answer, initial: Value, phrases: Phrases) -> Anomaly:
    """Return a small counterexample for a key, with a name for the violation."""
    originals = {operation.invoke_index: operation for operation in encoded.history}
    history = [
        drop_end_if_unknown(operation)
        for operation in originals.values()
        if is_well_formed(operation)
    ]
    violation = _Explanation(encoded, answer, encoded.model, initial, phrases, history).build()

    # The explanation worked on modified copies. Report the operations as they were recorded.
    operations = tuple(originals[operation.invoke_index] for operation in violation.operations)
    order = violation.order and violation.order.with_operations(
        lambda operation: originals[operation.invoke_index]
    )
    return replace(violation, operations=operations, order=order)


def _report_unexplained(history: History, why: str) -> Anomaly:
    """Return the anomaly of a key without a small counterexample."""
    key = shown(history.key.value(0))
    return Anomaly(
        name="nonlinearizable",
        explanation=f"no order explains the {len(history)} operations of key {key}; {why}",
        operations=tuple(history[row] for row in range(min(len(history), _OPERATIONS_SHOWN))),
    )


@dataclass(frozen=True, slots=True)
class _Explanation:
    """Names the violation in a key."""

    encoded: EncodedKey
    """The key as the search received it. `rows` and `used_history` are the operations that it
    considered."""
    answer: Answer
    """The result of the search. Its `culprit` is an index in `encoded.rows`, or -1 if unknown."""
    model: Model
    initial: Value
    phrases: Phrases
    history: Sequence[Operation]
    """The operations of the key. Those with an unknown outcome are treated as never ending."""

    def build(self) -> Anomaly:
        """Try the rules on the culprit, then on a shrunk history, and else describe the search."""
        searched = [drop_end_if_unknown(self.encoded.history[row]) for row in self.encoded.rows]
        culprit = None
        if self.answer.culprit >= 0:
            # A rule usually names what the culprit did, which makes shrinking unnecessary.
            culprit = searched[self.answer.culprit]

            # In a short history, examine every operation, to find the most severe violation.
            suspects = self.history if len(self.history) <= SMALL_KEY_LIMIT else [culprit]
            named = self._apply_rules(suspects, are_illegal_alone=False)
            if named is not None:
                return named

            # The history is already illegal when the culprit ends, so cut off what follows.
            searched = _truncate(searched, get_end_index(culprit))

        budget = Budget(min(_MAX_STATES, _MAX_STATE_BITS // max(1, len(searched))))
        counterexample = shrink(searched, self.model, self.initial, budget)
        if counterexample is None:
            return self._describe_search_progress(culprit)

        named = self._apply_rules(counterexample, are_illegal_alone=True)
        if named is not None:
            return named
        if len(counterexample) > _MAX_COUNTEREXAMPLE:
            return self._describe_search_progress(culprit)
        return self._describe_counterexample(counterexample, budget)

    def _apply_rules(
        self, suspects: Sequence[Operation], *, are_illegal_alone: bool
    ) -> Anomaly | None:
        """Return a violation that a rule names, or None.

        are_illegal_alone: the suspects are known to have no linearization.
        """
        functions = {
            operation.f for operation in self.history if operation.outcome is not Outcome.FAIL
        }
        if isinstance(self.model, KeyedStore) and "append" in functions:
            # The rules for appends assume that nothing ever replaces the list.
            if not functions <= {"read", "append"}:
                return None
            appends = AppendCase(suspects, self.history, self.model, self.initial, self.phrases)
            return next(appends.find_violations(), None)

        whole = RegisterCase(suspects, self.history, self.initial, self.phrases)
        violations = whole.find_violations()
        if not violations and are_illegal_alone:
            # The suspects are illegal by themselves, so try the rules without the other operations.
            # `is_cut` turns off the rules that need to know all writers of a value.
            shrunk = RegisterCase(suspects, suspects, self.initial, self.phrases, is_cut=True)
            violations = shrunk.find_violations()
        return violations[0] if violations else None

    def _describe_counterexample(
        self, counterexample: Sequence[Operation], budget: Budget
    ) -> Anomaly:
        """Describe a violation that no rule names."""
        # Tell the story from the operation that completed last: it fits no order of the others.
        last = max(
            (operation for operation in counterexample if operation.outcome is Outcome.OK),
            key=get_end_index,
        )
        rest = [operation for operation in counterexample if operation is not last]
        explanation = self._describe_impossible(last, rest, budget)
        if rest:
            explanation += f", whatever the order of the other {self._describe_others(rest)}"

        order = longest_order.find_longest_order(counterexample, self.model, self.initial)
        return Anomaly(
            name="nonlinearizable",
            explanation=explanation,
            operations=tuple(counterexample),
            order=order,
        )

    def _describe_others(self, others: Sequence[Operation]) -> str:
        """Count the operations, and describe the first of them."""
        # Truncation made some outcomes unknown, so describe the recorded operations.
        recorded = {operation.invoke_index: operation for operation in self.history}
        described = [
            self.phrases.describe(recorded[operation.invoke_index])
            for operation in others[:_CHOICES_SHOWN]
        ]
        omitted = len(others) - len(described)
        if omitted:
            described.append(f"{omitted} more")
        count = "1 operation" if len(others) == 1 else f"{len(others)} operations"
        return f"{count}: {listed(described)}"

    def _describe_search_progress(self, culprit: Operation | None) -> Anomaly:
        """Describe how far the search got, for a key without a small counterexample."""
        if culprit is None:
            why = "time ran out before fewer were found that prove it"
            return _report_unexplained(self.encoded.used_history, why)

        used = self.encoded.used_history
        linearized = (drop_end_if_unknown(used[row]) for row in self.answer.linearized)
        return Anomaly(
            name="nonlinearizable",
            explanation=f"{self.phrases.describe(culprit)}{self.phrases.at(culprit)}, and no order "
            f"of the operations up to there explains it: {len(self.answer.linearized)} of them "
            "fit into one order; the operations around it are shown",
            operations=select_nearby_operations(
                culprit, map(drop_end_if_unknown, used), _OPERATIONS_SHOWN
            ),
            order=longest_order.replay_on_register(linearized, culprit, self.model, self.initial),
        )

    def _describe_impossible(
        self, last: Operation, rest: Sequence[Operation], budget: Budget
    ) -> str:
        """Describe what the last operation did, and what it could have seen instead."""
        description = f"{self.phrases.describe(last)}{self.phrases.at(last)}"
        if last.f not in ("read", "cas"):
            return f"{description}, which cannot be"
        if not last.applied:
            expected = shown(get_observed_value(last))
            return f"{description}, although the value can only have been {expected}"

        choices = self._find_possible_values(last, rest, budget)
        if not choices or len(choices) > _CHOICES_SHOWN:
            return f"{description}, which cannot be"
        values = listed([shown(choice) for choice in choices], "or")
        if last.f == "read":
            return f"{description}, but only {values} was possible"
        return f"{description}, but the value can only have been {values}"

    def _find_possible_values(
        self, last: Operation, rest: Sequence[Operation], budget: Budget
    ) -> Sequence[Value]:
        """Return the values that the last operation could have seen; none if that is unknown."""
        if any(operation.f == "append" for operation in rest):
            return []

        values = {canonical(self.initial): self.initial}
        values |= {
            canonical(get_written_value(setter)): get_written_value(setter)
            for setter in (*rest, last)
            if setter.f != "read"
        }

        # Pretend that the last operation saw each value in turn, and search for a linearization.
        choices = []
        for value in values.values():
            if last.f == "read":
                variant = replace(last, result=value)
            else:
                variant = replace(last, argument=[value, get_written_value(last)])
            possible = linearizable([*rest, variant], self.model, self.initial, budget)
            if possible is None:  # the budget ran out
                return []
            if possible:
                choices.append(value)
        return choices


def _truncate(operations: Sequence[Operation], end: float) -> list[Operation]:
    """Return the history as it was at index `end`. Updates in progress get an unknown outcome."""
    prefix = []
    for operation in operations:
        if operation.invoke_index >= end:
            continue
        if operation.complete_index is None or operation.complete_index <= end:
            prefix.append(operation)
        elif operation.f != "read" and operation.applied:
            prefix.append(
                replace(operation, outcome=Outcome.INFO, complete_index=None, end_ns=None)
            )
    return prefix
