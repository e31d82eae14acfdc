"""Name the violation in a register's history if a few operations prove it by themselves.

Each rule, a `_find_` method of `RegisterCase`, looks for a few operations that have no
linearization, whatever else happened to the key. The anomalies are named as in the literature on
registers. Stale reads follow Gibbons & Korach 1997: in a linearization, the writer and the readers
of a value must follow each other with no operation on another value in between.

An *observer* is a read or an applied compare-and-set, which certainly saw a value. A *setter* is
an operation that may have written a value. A compare-and-set *takes* the value that it replaces.
Values are compared as canonical JSON text.
"""

from collections import defaultdict
from collections.abc import Callable, Sequence

from splitbrain.checkers.shared.findings import anomaly
from splitbrain.checkers.shared.observations import (
    get_end_index,
    get_observed_value,
    get_written_value,
    is_match,
    precedes,
)
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical, from_canonical
from splitbrain.core.verdict import Anomaly, severity_of

SMALL_KEY_LIMIT = 300
"""If a key has at most this many operations, callers apply the rules to all of them in order to
find the worst violation, and not only to the operation at which the check failed."""


class RegisterCase:
    """The history of one register, indexed by value, to which the rules are applied.

    suspects: the operations that the rules examine.
    everything: the history in which they look for evidence, including failed operations.
    is_cut: whether `everything` was shrunk, and lacks operations that cannot have mattered.

    Operations with an unknown outcome must have no end.
    """

    def __init__(
        self,
        suspects: Sequence[Operation],
        everything: Sequence[Operation],
        initial: Value,
        phrases: Phrases,
        *,
        is_cut: bool = False,
    ) -> None:
        self.is_cut = is_cut
        self.initial = canonical(initial)
        self.phrases = phrases
        latest_first = sorted(suspects, key=lambda operation: -operation.invoke_index)
        self.suspected_observers = [operation for operation in latest_first if _observes(operation)]

        # For each value: who may have written it, who certainly failed to, and who saw it.
        self.setters: dict[str, list[Operation]] = defaultdict(list)
        self.failed: dict[str, list[Operation]] = defaultdict(list)
        self.observers_by_value: dict[str, list[Operation]] = defaultdict(list)
        for operation in everything:
            # `applied` is false only if a condition did not hold. It does not imply success.
            if operation.applied and (operation.f == "write" or _is_changing_cas(operation)):
                written_value = canonical(get_written_value(operation))
                by_value = self.failed if operation.outcome is Outcome.FAIL else self.setters
                by_value[written_value].append(operation)
            if _observes(operation):
                self.observers_by_value[_get_value_seen(operation)].append(operation)

    def find_violations(self) -> Sequence[Anomaly]:
        """Return at most one violation for each observer, the most severe first.

        The rules are tried from the simplest on, and the first that matches names the violation.
        """
        rules: list[Callable[[Operation, str], Anomaly | None]] = []
        if not self.is_cut:  # these rules make claims about all writers of a value
            rules += [self._find_thin_air, self._find_future_read, self._find_value_taken_twice]
        rules += [self._find_stale_value, self._find_returning_value]

        by_observer: dict[int, Anomaly] = {}
        for rule in rules:
            for observer in self.suspected_observers:
                if observer.invoke_index not in by_observer:
                    violation = rule(observer, _get_value_seen(observer))
                    if violation is not None:
                        by_observer[observer.invoke_index] = violation
        return sorted(by_observer.values(), key=lambda candidate: severity_of(candidate.name))

    def _find_thin_air(self, observer: Operation, value: str) -> Anomaly | None:
        """Find a value that was never written."""
        if value == self.initial or self.setters[value]:
            return None

        saw = f"{self._describe(observer)}{self.phrases.at(observer)}"
        failed = [write for write in self.failed[value] if not precedes(observer, write)]
        if failed:
            return anomaly(
                "failed-write-observed",
                f"{saw}, but {self.phrases.name(failed[0])} had failed for certain, and nobody "
                f"else wrote {_format_value_seen(observer)}",
                [failed[0], observer],
            )

        wrote = f"ever wrote {_format_value_seen(observer)}"
        if self.failed[value]:
            wrote = f"had written {_format_value_seen(observer)} by then"
        return anomaly("thin-air-read", f"{saw}, but nobody {wrote}", [observer])

    def _find_future_read(self, observer: Operation, value: str) -> Anomaly | None:
        """Find a value whose writers all began after the observer."""
        setters = self.setters[value]
        if value == self.initial or not setters:
            return None
        if not all(precedes(observer, setter) for setter in setters):
            return None
        first = min(setters, key=lambda setter: setter.invoke_index)
        return anomaly(
            "future-read",
            f"{self._describe(observer)}, and ended {self.phrases.describe_gap(observer, first)} "
            f"{self.phrases.name(first)} began: nobody else wrote {_format_value_seen(observer)}",
            [observer, first],
        )

    def _find_value_taken_twice(self, observer: Operation, value: str) -> Anomaly | None:
        """Find two compare-and-sets that took the same value, which was set once."""
        takers = [
            operation for operation in self.observers_by_value[value] if _is_changing_cas(operation)
        ]

        # The first taker is allowed. Only the later ones are reported.
        if not self._is_set_once(value) or observer not in takers[1:]:
            return None
        return anomaly(
            "lost-update",
            f"{self.phrases.describe(takers[0])} and {self.phrases.describe(observer)}: both found "
            f"{_format_value_seen(observer)}, which was there only once",
            [*self.setters[value], takers[0], observer],
        )

    def _find_stale_value(self, observer: Operation, value: str) -> Anomaly | None:
        """Find a value that was overwritten before the observer began, and not written again."""
        setters = [
            operation for operation in self.setters[value] if not precedes(observer, operation)
        ]
        if not setters and value != self.initial:
            return None

        def follows_value(update: Operation) -> bool:
            """Return whether an update came after every write that the observer can have seen."""
            follows_in_time = all(precedes(setter, update) for setter in setters)
            return follows_in_time or self._has_taken(update, value)

        overwriters: list[Operation] = []
        for other_value, updates in self.setters.items():
            if other_value != value:
                overwriters += [
                    update
                    for update in updates
                    if precedes(update, observer) and follows_value(update)
                ]
        if not overwriters:
            return None

        newer = max(overwriters, key=lambda operation: operation.invoke_index)
        nothing = "nothing that can have happened" if self.is_cut else "nothing"
        return anomaly(
            _name_stale_anomaly(observer),
            f"{self._describe(observer)}, although {self.phrases.name(newer)} had completed "
            f"{self.phrases.describe_gap(newer, observer)} the {_name_kind(observer)} began and "
            f"{nothing} wrote {_format_value_seen(observer)} after it",
            [*setters[-1:], newer, observer],
        )

    def _has_taken(self, update: Operation, value: str) -> bool:
        """Return whether `update` is a compare-and-set that replaced a value which was set once.

        It then came after the writer of that value, even if the two overlapped in time.
        """
        return self._is_set_once(value) and _observes(update) and _get_value_seen(update) == value

    def _find_returning_value(self, observer: Operation, value: str) -> Anomaly | None:
        """Find a value that was replaced by another and then seen again, both written once.

        Unlike `_find_stale_value`, this rule also uses reads to order the values. For example, if
        three reads in a row return 1, 2 and 1, the last is wrong even if both writes are still
        running. The *cluster* of a value is its setter together with its observers.
        """
        if not self._is_set_once(value):
            return None

        cluster = [*self.setters[value], *self.observers_by_value[value]]
        other_values = [
            other for other in self.setters if other != value and self._is_set_once(other)
        ]
        for other_value in other_values:
            # The other value must have been present before the observer began. If it is the older
            # of the two, this observer is not the one to blame.
            other_cluster = [*self.setters[other_value], *self.observers_by_value[other_value]]
            first_on_other = min(other_cluster, key=get_end_index)
            if self._is_older(other_value, value) or not precedes(first_on_other, observer):
                continue

            # And the observed value must have been present before the other one.
            first_on_value = min(cluster, key=get_end_index)
            last_on_other = max(other_cluster, key=lambda candidate: candidate.invoke_index)
            if value == self.initial:
                return self._explain_replaced_value(observer, other_value, first_on_other, ())
            if precedes(first_on_value, last_on_other):
                return self._explain_replaced_value(
                    observer, other_value, first_on_other, (first_on_value, last_on_other)
                )
        return None

    def _is_older(self, first: str, second: str) -> bool:
        """Return whether the first of two values, each set once, must be older."""
        if first == self.initial:
            return True
        if second == self.initial:
            return False

        (first_setter,) = self.setters[first]
        (second_setter,) = self.setters[second]
        if precedes(first_setter, second_setter):
            return True
        return _is_changing_cas(second_setter) and _get_value_seen(second_setter) == first

    def _is_set_once(self, value: str) -> bool:
        """Return whether a value has exactly one origin: one setter, or the initial state."""
        setter_count = len(self.setters[value])
        return setter_count == 0 if value == self.initial else setter_count == 1

    def _explain_replaced_value(
        self, observer: Operation, other: str, visible: Operation, older: tuple[Operation, ...]
    ) -> Anomaly:
        """Describe an observer of a value that another one had replaced.

        visible: the operation that shows the other value.
        older: an operation on the observed value, and a later one on the other value, which show
        which of them is older; empty for an initial value.
        """
        since = ""
        if older:
            early, late = older
            since = (
                f", and {_format_value_seen(observer)} was older: {self.phrases.describe(early)} "
                f"{self.phrases.describe_gap(early, late)} {self.phrases.name(late)} began"
            )
        return anomaly(
            _name_stale_anomaly(observer),
            f"{self._describe(observer)}, although {shown(from_canonical(other))} had been there "
            f"before: {self.phrases.describe(visible)} "
            f"{self.phrases.describe_gap(visible, observer)} "
            f"the {_name_kind(observer)} began{since}",
            [
                *self.setters[_get_value_seen(observer)],
                *self.setters[other],
                *older,
                visible,
                observer,
            ],
        )

    def _describe(self, observer: Operation) -> str:
        suffix = "" if observer.f == "read" else f", and so found {_format_value_seen(observer)}"
        return f"{self.phrases.describe(observer)}{suffix}"


def _get_value_seen(operation: Operation) -> str:
    """Return the canonical text of the value that an observer saw."""
    return canonical(get_observed_value(operation))


def _observes(operation: Operation) -> bool:
    """Return whether an operation certainly saw a value: a read or an applied compare-and-set."""
    done = operation.outcome is Outcome.OK and operation.complete_index is not None
    return done and operation.f in ("read", "cas") and is_match(operation)


def _is_changing_cas(operation: Operation) -> bool:
    """Return whether a compare-and-set replaces the value that it expects."""
    return operation.f == "cas" and _get_value_seen(operation) != canonical(
        get_written_value(operation)
    )


def _name_stale_anomaly(observer: Operation) -> str:
    """Return the name of the anomaly in which an observer saw an outdated value.

    A compare-and-set that replaces the outdated value also discards the newer one: a lost update.
    """
    return "lost-update" if _is_changing_cas(observer) else "stale-read"


def _name_kind(operation: Operation) -> str:
    return "read" if operation.f == "read" else "compare-and-set"


def _format_value_seen(operation: Operation) -> str:
    return shown(get_observed_value(operation))
