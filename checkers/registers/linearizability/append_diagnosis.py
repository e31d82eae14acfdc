"""Name the violation in the history of a key with appends.

The rules assume that the key had only reads and appends, so that its value can only grow. Of any
two reads, one must then be a prefix of the other, and a read must contain every append that
completed before the read began. Breaking one of these rules proves a violation.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from functools import partial
from itertools import islice

from splitbrain.checkers.registers.linearizability.lost_writes import find_lost_write
from splitbrain.checkers.registers.models import KeyedStore
from splitbrain.checkers.shared.findings import anomaly
from splitbrain.checkers.shared.observations import precedes
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Anomaly

_MAX_LOSS_CANDIDATES = 8
"""If the last read lacks some appends, at most this many of them are checked for being lost."""


class AppendCase:
    """The reads and appends of one key that had no other operations.

    suspects: the operations that the rules examine.
    everything: the whole history of the key, in which the rules look for evidence.

    If `model.text` is true, appends concatenate strings. The elements of a read are then characters
    rather than whole appends, so the rules that look up an element's append are skipped.
    """

    def __init__(
        self,
        suspects: Sequence[Operation],
        everything: Sequence[Operation],
        model: KeyedStore,
        initial: Value,
        phrases: Phrases,
    ) -> None:
        self.model = model
        state = model.state_of(initial)
        self.initial = state if isinstance(state, tuple) else None
        """The elements of the initial value, or None if it is not something that can be appended
        to."""
        self.phrases = phrases
        self.suspects = [operation for operation in suspects if _is_read(operation)]
        self.reads = [operation for operation in everything if _is_read(operation)]
        self.appends = [
            operation
            for operation in everything
            if operation.f == "append"
            and operation.applied
            and operation.outcome is not Outcome.FAIL
        ]

    def find_violations(self) -> Iterator[Anomaly]:
        """Yield the lost appends, and then the violations of each other rule, simplest rule first.

        Each of those rules reports at most one violation per suspect read.
        """
        yield from self._find_lost_appends()
        for rule in (
            self._find_thin_air,
            self._find_future_reads,
            self._find_missing_appends,
            self._find_longer_reads,
            self._find_forks,
        ):
            for read in self.suspects:
                yield from islice(rule(read), 1)

    def _get_elements(self, read: Operation) -> tuple[str, ...]:
        state = self.model.state_of(read.result)
        return state if isinstance(state, tuple) else ()

    def _find_thin_air(self, read: Operation) -> Iterator[Anomaly]:
        """Find elements that were never appended."""
        if self.model.text or self.initial is None:
            return
        appended = {canonical(append.argument) for append in self.appends} | set(self.initial)
        for element in self._get_elements(read):
            if element not in appended:
                saw = f"{self.phrases.describe(read)}{self.phrases.at(read)}"
                explanation = f"{saw}, but nobody ever appended {element}"
                yield anomaly("thin-air-read", explanation, [read])

    def _find_future_reads(self, read: Operation) -> Iterator[Anomaly]:
        """Find elements whose appends all began after the read."""
        if self.model.text:
            return
        for element in self._get_elements(read):
            appends = [append for append in self.appends if canonical(append.argument) == element]
            is_late = appends and all(precedes(read, append) for append in appends)
            if is_late and element not in (self.initial or ()):
                yield anomaly(
                    "future-read",
                    f"{self.phrases.describe(read)}, and ended "
                    f"{self.phrases.describe_gap(read, appends[0])} "
                    f"{self.phrases.name(appends[0])} began: nobody else appended {element}",
                    [read, appends[0]],
                )

    def _find_lost_appends(self) -> Iterator[Anomaly]:
        """Yield the acknowledged appends that are missing until the end of the history.

        For each append that the last read lacks, the key is viewed as a register that is False at
        first, and that the append sets to True. The rule for lost writes of registers then applies.
        """
        last_read = max(self.reads, key=lambda operation: operation.invoke_index, default=None)
        if last_read is None:
            return
        # `may_contain` is also true for a result of an unexpected type, so these appends are
        # certainly missing.
        missed = (
            operation
            for operation in self.appends
            if precedes(operation, last_read)
            and not self.model.may_contain(last_read.result, operation.argument)
        )
        for append in islice(missed, _MAX_LOSS_CANDIDATES):
            as_register = partial(self._as_register, append)
            lost = find_lost_write([append, *self.reads], as_register, initial=False)
            if lost is not None:
                yield lost.anomaly(self.phrases)

    def _as_register(self, append: Operation, operation: Operation) -> Operation:
        """Translate an operation to one on a boolean register: "the list has this append"."""
        if operation is append:
            return replace(operation, f="write", argument=True)
        return replace(operation, result=self.model.may_contain(operation.result, append.argument))

    def _find_missing_appends(self, read: Operation) -> Iterator[Anomaly]:
        """Find appends that completed before the read began and are missing from it."""
        for append in self.appends:
            if precedes(append, read) and not self.model.may_contain(read.result, append.argument):
                what = f"without {shown(append.argument)}, although {self.phrases.name(append)}"
                yield self._explain_stale_read(read, append, f"{what} had completed")

    def _find_longer_reads(self, read: Operation) -> Iterator[Anomaly]:
        """Find longer reads that had ended before this one began."""
        elements = self._get_elements(read)
        for other in self.reads:
            other_elements = self._get_elements(other)
            if precedes(other, read) and _is_proper_prefix(elements, other_elements):
                what = f"although {self.phrases.describe(other)}, which is longer,"
                yield self._explain_stale_read(read, other, what)

    def _explain_stale_read(
        self, read: Operation, earlier: Operation, contradiction: str
    ) -> Anomaly:
        described = self.phrases.describe(read)
        how_long_before = self.phrases.describe_gap(earlier, read)
        return anomaly(
            "stale-read",
            f"{described}, {contradiction} {how_long_before} the read began",
            [earlier, read],
        )

    def _find_forks(self, read: Operation) -> Iterator[Anomaly]:
        """Find reads that diverge from this one, as [1, 3] does from [1, 2]."""
        elements = self._get_elements(read)
        for other in self.reads:
            other_elements = self._get_elements(other)
            common_length = _measure_common_prefix(elements, other_elements)
            if common_length < min(len(elements), len(other_elements)):
                first, second = sorted((read, other), key=lambda operation: operation.invoke_index)
                yield anomaly(
                    "incompatible-order",
                    f"{self.phrases.describe(first)} and {self.phrases.describe(second)}: they "
                    f"agree in the first {common_length} only, and nothing but appends happened",
                    [first, second],
                )


def _is_read(operation: Operation) -> bool:
    return operation.f == "read" and operation.took_effect


def _is_proper_prefix(prefix: Sequence[str], whole: Sequence[str]) -> bool:
    return len(prefix) < len(whole) and _measure_common_prefix(prefix, whole) == len(prefix)


def _measure_common_prefix(left: Sequence[str], right: Sequence[str]) -> int:
    """Return the length of the common prefix."""
    shorter_length = min(len(left), len(right))
    for index in range(shorter_length):
        if left[index] != right[index]:
            return index
    return shorter_length
