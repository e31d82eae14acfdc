"""Common parts of the register checkers except `linearizable`.

They match each read to the write that it read from, and judge the order of the operations.

An *entry* is the index of an operation in `Accesses`, which holds only the operations that can
be ordered. A *row* is the index of an operation in the history.
"""

from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import cast

import numpy as np

from splitbrain.checkers.registers.causal_order.clocks import ClocksTooLarge
from splitbrain.checkers.registers.causal_order.reads_from import FUNCTIONS, Accesses, match_reads
from splitbrain.checkers.registers.register_keys import (
    DELETE,
    RegisterKeys,
    check_enough_successes,
    get_required_successes,
    select_registers,
)
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.findings import PROOFS_SHOWN, AnomalyCollector, anomaly
from splitbrain.checkers.shared.key_batches import sum_stats
from splitbrain.checkers.shared.other_form import format_other_form_hint
from splitbrain.checkers.shared.phrases import Phrases, shown
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.operation import Operation
from splitbrain.core.value import Value
from splitbrain.core.verdict import Anomaly, Verdict, unknown

_KEYS_NAMED = 5


@dataclass(frozen=True, slots=True, kw_only=True)
class RegisterHistory:
    """A history of registers, with each read matched to the write that it read from."""

    accesses: Accesses
    """Arrays by entry. `row` has its row, and `source` the entry whose value it read. `unknown`
    marks a write whose outcome is unknown, but which took effect, since its value was read."""
    initial: Value
    """The initial value of each key."""
    phrases: Phrases
    """Puts operations into words, for explanations."""
    registers: RegisterKeys
    """The part of the history that can be judged, and the `reasons` for leaving out the rest."""

    @property
    def history(self) -> History:
        return self.accesses.history

    def anomaly(
        self, name: str, explanation: str, entries: Iterable[int], rows: Iterable[int] = ()
    ) -> Anomaly:
        """Return an anomaly that the operations of these entries and rows prove.

        For each operation with an unknown outcome, an operation that read its value is added to
        show that it took effect. That reader may itself be a compare-and-set with an unknown
        outcome, and then needs a reader too.
        """
        included = {int(entry) for entry in entries}
        pending = list(included)
        while pending:
            entry = pending.pop()
            readers = self.readers(entry) if self.accesses.unknown[entry] else []
            if readers and not included & set(readers):
                included.add(readers[0])
                pending.append(readers[0])

        proof = {int(self.accesses.row[entry]) for entry in included} | set(rows)
        return anomaly(name, explanation, map(self.history.__getitem__, proof))

    def readers(self, entry: int) -> list[int]:
        """Return the entries that read the value which this entry wrote."""
        return np.flatnonzero(self.accesses.source == entry).tolist()

    def name(self, entry: int) -> str:
        return self.phrases.name(self.accesses.operation(entry))

    def describe(self, entry: int) -> str:
        """Name the operation of an entry, and say how it ended."""
        operation = self.accesses.operation(entry)
        if self.accesses.unknown[entry]:
            reader = self.name(self.readers(entry)[0])
            return f"{self.phrases.name(operation)} took effect, since {reader} saw it"
        if operation.f == "cas" and not operation.applied:
            return f"{self.phrases.name(operation)}, refused, returned {shown(operation.result)}"
        return self.phrases.describe(operation)

    def describe_read(self, entry: int) -> str:
        """Describe an operation with the value that it read."""
        operation = self.accesses.operation(entry)
        is_update = operation.f == "cas" and operation.applied
        suffix = f", and so found {shown(_get_value_read(operation))}" if is_update else ""
        return f"{self.describe(entry)}{suffix}"

    def stats(self) -> Mapping[str, Value]:
        return {
            "operations": len(self.history),
            "judged": len(self.accesses),
            "keys": int((np.bincount(self.accesses.key) > 0).sum()),
            "sessions": self.accesses.session_count,
            "not_used": dict(sorted(self.accesses.unused.items())),
        }


class RegisterChecker(DataclassChecker):
    """Base class: selects the registers, and reports reads of values that were never written.

    Subclasses define `_judge`, which adds anomalies, reasons and statistics.
    """

    needs = frozenset({Need.HISTORY})

    def check(self, evidence: Evidence) -> Verdict:
        registers = _select_checkable_registers(evidence)
        if isinstance(registers, Verdict):
            return registers
        initial = Facts(evidence.facts).initial
        phrases = Phrases(evidence.origin_ns or 0)
        return self._check(
            RegisterHistory(
                accesses=match_reads(part, initial),
                initial=initial,
                phrases=phrases,
                registers=registers,
            )
            for part in self._split_history(registers.history)
        )

    def _split_history(self, history: History) -> Iterable[History]:
        """Return the parts to judge one by one. Checkers that judge each key alone may split."""
        return (history,)

    def _check(self, cases: Iterable[RegisterHistory]) -> Verdict:
        """Judge each part of the history, and combine the findings into one verdict.

        Without anomalies, any of `findings.reasons` makes the verdict unknown. `notes` do not.
        """
        findings = AnomalyCollector()
        stats = dict[str, Value]()
        read_count = 0
        session_count = 0
        has_split_session = False
        for case in cases:
            findings.reasons += [*case.registers.reasons, *_describe_ambiguous_reads(case)]
            _add_unwritten_values(case, findings)
            try:
                self._judge(case, findings)
            except ClocksTooLarge as limit:  # ordering so many sessions needs too much memory
                findings.reasons.append(str(limit))

            read_count += int(case.accesses.reads.sum())
            has_split_session |= case.accesses.has_split_session
            session_count = max(session_count, case.accesses.session_count)
            stats = {**sum_stats(stats, case.stats()), "sessions": session_count}

        require_reads(read_count, findings)
        if has_split_session:
            findings.notes.append(
                "operations of one session overlap: there each process counts as a session"
            )

        # Deletes were checked as writes of null: show them as deletes again. All parts share
        # `registers` and `phrases`, so those of the last part will do.
        anomalies = case.registers.restore_deletes(findings.anomalies, case.phrases)
        findings.anomalies = [*anomalies]
        findings.stats |= stats
        return findings.verdict()

    def _judge(self, case: RegisterHistory, findings: AnomalyCollector) -> None:
        raise NotImplementedError


def require_reads(count: int, findings: AnomalyCollector) -> None:
    """Make the verdict unknown if it would be valid although no read was checked."""
    if not (count or findings.reasons or findings.anomalies):
        findings.reasons.append("no read and no compare-and-set was seen that could be wrong")


def _select_checkable_registers(evidence: Evidence) -> RegisterKeys | Verdict:
    """Return the registers of a history, or a verdict that says why there are none."""
    history = evidence.history
    initial = Facts(evidence.facts).initial
    if history is None:
        return unknown("there is no history")
    too_few_reason = check_enough_successes(history, max(1, get_required_successes(evidence)))
    if too_few_reason is not None:
        return unknown(too_few_reason, operations=len(history))

    unsupported_prefix = "only read, write, cas and delete are supported, not"
    # `needs_pairs` requires the argument of each compare-and-set to be [old, new].
    registers = select_registers(
        history, {*FUNCTIONS, DELETE}, initial, needs_pairs=True, why=unsupported_prefix
    )
    if not len(registers.history):
        return unknown(*registers.reasons, operations=len(history))
    return registers


def _get_value_read(operation: Operation) -> Value:
    """Return the value that an operation found in its register.

    An applied compare-and-set found the value that it expected. Otherwise it is the result.
    """
    if operation.f == "cas" and operation.applied and isinstance(operation.argument, list):
        return cast("Value", operation.argument[0])
    return cast("Value", operation.result)


def _add_unwritten_values(case: RegisterHistory, findings: AnomalyCollector) -> None:
    """Add the reads of values never written, or only by operations that failed or were refused."""
    # The two kinds are counted and shown separately. `attempt` is the row of an operation that
    # tried to write the value, or -1 if none did.
    unwritten = case.accesses.thin_air
    from_thin_air = [(row, attempt) for row, attempt in unwritten if attempt < 0]
    from_failed_writes = [(row, attempt) for row, attempt in unwritten if attempt >= 0]
    for reads in (from_thin_air, from_failed_writes):
        anomalies = [_explain_unwritten_value(case, *pair) for pair in reads[:PROOFS_SHOWN]]
        findings.extend(anomalies, len(reads))


def _explain_unwritten_value(case: RegisterHistory, row: int, attempt_row: int) -> Anomaly:
    """Explain a read of a value that was never written.

    attempt_row: the row of a failed or refused attempt to write that value, or -1 if there is none.
    """
    operation = case.history[row]
    value = shown(_get_value_read(operation))

    # A plain read of such a value has no entry. An applied compare-and-set has one, for its write.
    entries = np.flatnonzero(case.accesses.row == row).tolist()
    described = case.describe(entries[0]) if entries else case.phrases.describe(operation)
    described += case.phrases.at(operation)
    if operation.f == "cas":
        described += f", and so found {value}"

    if attempt_row >= 0:
        why = case.phrases.describe_failure(case.history[attempt_row])
        return case.anomaly(
            "failed-write-observed",
            f"{described}, but {why}, and nobody else wrote {value}",
            entries,
            [row, attempt_row],
        )

    wrote = f"ever wrote {value}"
    if operation.f == "cas":  # a compare-and-set that depends on this one may have written it
        wrote = f"had written {value} before it"
    type_mismatch_hint = format_other_form_hint(case.history, operation, _get_value_read(operation))
    explanation = f"{described}, but nobody {wrote}{type_mismatch_hint}"
    return case.anomaly("thin-air-read", explanation, entries, [row])


def _describe_ambiguous_reads(case: RegisterHistory) -> list[str]:
    """Return a reason if some reads are not used because their values are not unique."""
    rows = case.accesses.ambiguous
    if not len(rows):
        return []

    example = case.history[int(rows[0])]
    keys = Counter(shown(case.history.key.value(row)) for row in rows[:1000].tolist())
    where = "" if example.key is None else f" of key {', '.join([*keys][:_KEYS_NAMED])}"
    more = f" and {len(keys) - _KEYS_NAMED} keys more" if len(keys) > _KEYS_NAMED else ""
    noun = "read" if len(rows) == 1 else "reads"
    reads = f"{len(rows)} {noun}{where}{more}"
    why = f"the value {shown(_get_value_read(example))}, for one, may be from several writes"
    return [f"{reads} cannot be used: {why}"]
