"""Explain why a key is not linearizable: a name, a sentence, and a few operations as proof.

The history is first reduced to few operations that have no linearization. Each step is sound: if
the rest is illegal, so is the whole. Observers can always be removed. An operation that changed the
state can be removed only if no remaining operation can have seen its effect; those that can are
removed with it. A value that is still seen keeps a writer, so that it does not look like a value
that was never written.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from math import inf

from splitbrain.checkers.registers.linearizability import longest_order
from splitbrain.checkers.registers.linearizability.append_diagnosis import AppendCase
from splitbrain.checkers.registers.linearizability.diagnosis import SMALL, RegisterCase
from splitbrain.checkers.registers.linearizability.encoding import Encoded
from splitbrain.checkers.registers.linearizability.linearization_search import Budget, linearizable
from splitbrain.checkers.registers.linearizability.register_route import Judged
from splitbrain.checkers.registers.linearizability.witness import Witness
from splitbrain.checkers.registers.models import KeyedStore, Model, State
from splitbrain.checkers.registers.porcupine.process import Answer
from splitbrain.checkers.shared.observations import (
    around,
    effect,
    end_of,
    is_match,
    is_well_formed,
    observation,
    without_end,
)
from splitbrain.checkers.shared.phrases import Phrases, listed, shown
from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly
from splitbrain.util.delta_debugging import reduced

_CONFIGURATIONS = 150_000
"""Limit on the configurations that the search for few operations visits for one key (seconds)."""

_WORK = 1_000_000_000
"""Limit on the bits in all of them, one per operation. They determine time and memory."""

_FEW = 50
_OPERATIONS_SHOWN = 12
_CHOICES_SHOWN = 6


def by_clusters(
    history: History, judged: Judged, initial: Value, phrases: Phrases, key: int
) -> Anomaly:
    """Return the anomaly of a key that its clusters prove not linearizable."""
    return _explained(
        lambda: Witness(history, judged, initial, phrases, key).anomaly(),
        lambda: history.take(judged.parts.key == key),
    )


def by_search(encoded: Encoded, answer: Answer, initial: Value, phrases: Phrases) -> Anomaly:
    """Return the anomaly of a key that a search found not linearizable."""
    return _explained(lambda: anomaly(encoded, answer, initial, phrases), lambda: encoded.used)


def _explained(explain: Callable[[], Anomaly], history: Callable[[], History]) -> Anomaly:
    """Explain one key. An error in the explanation does not lose the verdict."""
    try:
        return explain()
    except Exception as error:  # noqa: BLE001 - an error here must not lose the verdict
        why = (
            "the first of them are shown, since the search for those that prove it failed: "
            f"{type(error).__name__}: {error}"
        )
        return _unexplained(history(), why)


def anomaly(encoded: Encoded, answer: Answer, initial: Value, phrases: Phrases) -> Anomaly:
    """Return few operations that prove a key not linearizable, with a name for the violation."""
    originals = {item.invoke_index: item for item in encoded.history}
    history = [without_end(item) for item in originals.values() if is_well_formed(item)]
    found = _Explanation(encoded, answer, encoded.model, initial, phrases, history).anomaly()
    operations = tuple(originals[item.invoke_index] for item in found.operations)
    order = found.order and found.order.with_operations(lambda item: originals[item.invoke_index])
    return replace(found, operations=operations, order=order)


def _unexplained(history: History, why: str) -> Anomaly:
    """Return the anomaly of a key for which no few operations were found that prove it."""
    key = shown(history.key.value(0))
    return Anomaly(
        name="nonlinearizable",
        explanation=f"no order explains the {len(history)} operations of key {key}; {why}",
        operations=tuple(history[row] for row in range(min(len(history), _OPERATIONS_SHOWN))),
    )


@dataclass(frozen=True, slots=True)
class _Explanation:
    """Names the violation in a key."""

    encoded: Encoded
    answer: Answer
    model: Model
    initial: Value
    phrases: Phrases
    history: Sequence[Operation]
    """Its operations, without ends of unknown outcomes."""

    def anomaly(self) -> Anomaly:
        operations = [without_end(self.encoded.history[row]) for row in self.encoded.rows]
        culprit = None
        if self.answer.culprit >= 0:
            # A rule usually names what the last operation did, which avoids the search.
            culprit = operations[self.answer.culprit]
            suspects = self.history if len(self.history) <= SMALL else [culprit]
            named = self._named(suspects, is_proof=False)
            if named is not None:
                return named
            operations = _prefix(operations, end_of(culprit))
        budget = Budget(min(_CONFIGURATIONS, _WORK // max(1, len(operations))))
        few = shrink(operations, self.model, self.initial, budget)
        named = None if few is None else self._named(few, is_proof=True)
        if few is None or (named is None and len(few) > _FEW):
            return self._unnamed_many(culprit)
        return named or self._unnamed_few(few, budget)

    def _named(self, suspects: Sequence[Operation], *, is_proof: bool) -> Anomaly | None:
        """Return a violation that a rule names, or None.

        is_proof: the suspects are known to have no linearization.
        """
        used = {item.f for item in self.history if item.outcome is not Outcome.FAIL}
        if isinstance(self.model, KeyedStore) and "append" in used:
            if not used <= {"read", "append"}:
                return None
            appends = AppendCase(suspects, self.history, self.model, self.initial, self.phrases)
            return next(appends.violations(), None)
        whole = RegisterCase(suspects, self.history, self.initial, self.phrases)
        found = whole.violations()
        if not found and is_proof:
            found = RegisterCase(
                suspects, suspects, self.initial, self.phrases, is_cut=True
            ).violations()
        return found[0] if found else None

    def _unnamed_few(self, few: Sequence[Operation], budget: Budget) -> Anomaly:
        """Describe a violation that no rule names."""
        last = max((item for item in few if item.outcome is Outcome.OK), key=end_of)
        rest = [item for item in few if item is not last]
        explanation = self._impossible(last, rest, budget)
        if rest:
            recorded = {item.invoke_index: item for item in self.history}  # not as of a prefix
            shown_ones = (recorded[item.invoke_index] for item in rest[:_CHOICES_SHOWN])
            described = [self.phrases.describe(item) for item in shown_ones]
            more = len(rest) - len(described)
            described += [f"{more} more"] if more else []
            others = f"{len(rest)} operation{'s' * (len(rest) != 1)}"
            explanation += f", whatever the order of the other {others}: {listed(described)}"
        order = longest_order.searched(few, self.model, self.initial)
        return Anomaly(
            name="nonlinearizable", explanation=explanation, operations=tuple(few), order=order
        )

    def _unnamed_many(self, culprit: Operation | None) -> Anomaly:
        """Describe how far the search came, if finding few operations took too long."""
        if culprit is None:
            why = "time ran out before fewer were found that prove it"
            return _unexplained(self.encoded.used, why)
        used = self.encoded.used
        linearized = (without_end(used[row]) for row in self.answer.linearized)
        return Anomaly(
            name="nonlinearizable",
            explanation=f"{self.phrases.describe(culprit)}{self.phrases.at(culprit)}, and no order "
            f"of the operations up to there explains it: {len(self.answer.linearized)} of them "
            "fit into one order; the operations around it are shown",
            operations=around(culprit, map(without_end, used), _OPERATIONS_SHOWN),
            order=longest_order.of_register(linearized, culprit, self.model, self.initial),
        )

    def _impossible(self, last: Operation, rest: Sequence[Operation], budget: Budget) -> str:
        """Describe what the last operation did, and what it could have seen instead."""
        did = f"{self.phrases.describe(last)}{self.phrases.at(last)}"
        if last.f in ("read", "cas") and not last.applied:
            return f"{did}, although the value can only have been {shown(observation(last))}"
        choices = self._choices(last, rest, budget) if last.f in ("read", "cas") else []
        if not choices or len(choices) > _CHOICES_SHOWN:
            return f"{did}, which cannot be"
        values = listed([shown(item) for item in choices], "or")
        if last.f == "read":
            return f"{did}, but only {values} was possible"
        return f"{did}, but the value can only have been {values}"

    def _choices(
        self, last: Operation, rest: Sequence[Operation], budget: Budget
    ) -> Sequence[Value]:
        """Return the values that the last operation could have seen; none if that is unknown."""
        if any(item.f == "append" for item in rest):
            return []
        values = {canonical(self.initial): self.initial}
        values |= {canonical(effect(o)): effect(o) for o in (*rest, last) if o.f != "read"}
        choices = []
        for value in values.values():
            if last.f == "read":
                seeing = replace(last, result=value)
            else:
                seeing = replace(last, argument=[value, effect(last)])
            possible = linearizable([*rest, seeing], self.model, self.initial, budget)
            if possible is None:
                return []
            if possible:
                choices.append(value)
        return choices


def _prefix(operations: Sequence[Operation], end: float) -> list[Operation]:
    """Return the operations that began before an index, as they were known then."""
    prefix = []
    for item in operations:
        if item.invoke_index >= end:
            continue
        if item.complete_index is None or item.complete_index <= end:
            prefix.append(item)
        elif item.f != "read" and item.applied:
            prefix.append(replace(item, outcome=Outcome.INFO, complete_index=None, end_ns=None))
    return prefix


_APPENDS_LIMIT = 300
"""Limit on the operations if there are appends, since then every read sees every append."""


def shrink(
    operations: Sequence[Operation], model: Model, initial: Value, budget: Budget
) -> tuple[Operation, ...] | None:
    """Return few of these operations that have no linearization; None if the budget is too small.

    No operation can be removed from the result alone, unless the budget ran out.
    """

    def is_illegal(rest: Sequence[Operation]) -> bool:
        return bool(rest) and linearizable(rest, model, initial, budget) is False

    def without(kept: tuple[Operation, ...], dropped: range) -> tuple[Operation, ...] | None:
        gone = effects.closure(kept, dropped)
        rest = tuple(item for number, item in enumerate(kept) if number not in gone)
        return rest if is_illegal(rest) else None

    kept = tuple(sorted(operations, key=lambda operation: operation.invoke_index))
    has_appends = any(item.f == "append" for item in kept)
    if (has_appends and len(kept) > _APPENDS_LIMIT) or not is_illegal(kept):
        return None
    effects = _Effects(model, has_appends)
    # Remove all refusals at once if they are not needed: each may have seen many writes.
    matches = tuple(item for item in kept if is_match(item))
    if len(matches) < len(kept) and is_illegal(matches):
        kept = matches
    return reduced(kept, without, lambda: budget.left > 0)


@dataclass(frozen=True, slots=True)
class _Effects:
    """Determines which operations can have seen the effect of others."""

    model: Model
    has_appends: bool

    def closure(self, kept: Sequence[Operation], dropped: Iterable[int]) -> set[int]:
        """Return the indexes of the operations that must be removed together with these."""
        gone = set(dropped)
        by_value, others = self._observers(kept)
        while True:
            overwritten = _overwriting(kept, gone)
            more = self._without_writer(kept, gone)
            for number in gone:
                setter = kept[number]
                if setter.f == "read" or not setter.applied:
                    continue
                until = overwritten(setter)
                value = None if self.has_appends else self.model.state_of(effect(setter))
                more |= {
                    index
                    for index in (*by_value[value], *others)
                    if index not in gone
                    and end_of(kept[index]) > setter.invoke_index
                    and kept[index].invoke_index < until
                    and self._sees(setter, kept[index])
                }
            if not more:
                return gone
            gone |= more

    def _observers(self, kept: Sequence[Operation]) -> tuple[dict[State, list[int]], list[int]]:
        """Return the observers by the value that they need, and those that fit several values."""
        by_value: dict[State, list[int]] = defaultdict(list)
        others: list[int] = []
        for number, item in enumerate(kept):
            if item.f in ("read", "cas"):
                is_exact = is_match(item) and not self.has_appends
                same = by_value[self.model.state_of(observation(item))] if is_exact else others
                same.append(number)
        return by_value, others

    def _without_writer(self, kept: Sequence[Operation], gone: set[int]) -> set[int]:
        """Return the remaining observers of a value whose earlier writers would all be removed."""
        if self.has_appends:
            return set()
        writers: dict[State, list[int]] = defaultdict(list)
        for number, item in enumerate(kept):
            if item.f in ("write", "cas") and item.applied:
                writers[self.model.state_of(effect(item))].append(number)
        found = set()
        for number, item in enumerate(kept):
            if number not in gone and item.f != "write" and is_match(item):
                same = writers[self.model.state_of(observation(item))]
                earlier = [index for index in same if kept[index].invoke_index < end_of(item)]
                if earlier and gone.issuperset(earlier):
                    found.add(number)
        return found

    def _sees(self, setter: Operation, observer: Operation) -> bool:
        """Return whether the observer's outcome fits the state that the setter left."""
        if not self.has_appends:
            left = self.model.state_of(effect(setter))
            return (left == self.model.state_of(observation(observer))) is is_match(observer)
        # An append stays visible until all is overwritten.
        if setter.f != "append" or observer.f != "read":
            return True
        assert isinstance(self.model, KeyedStore)
        return self.model.may_contain(observer.result, setter.argument)


def _overwriting(kept: Sequence[Operation], gone: set[int]) -> Callable[[Operation], float]:
    """Return a function that says when a setter's effect was certainly overwritten by the rest."""
    remaining = [
        item
        for number, item in enumerate(kept)
        if number not in gone
        and item.f in ("write", "cas")
        and item.applied
        and item.outcome is Outcome.OK
        and item.complete_index is not None
    ]
    invoked = [item.invoke_index for item in remaining]
    earliest_end = [inf]
    for item in reversed(remaining):
        earliest_end.append(min(earliest_end[-1], end_of(item)))
    return lambda setter: earliest_end[len(invoked) - bisect_right(invoked, end_of(setter))]
