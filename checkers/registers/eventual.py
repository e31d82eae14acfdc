"""Eventual registers: in the end all nodes agree, and a key that was written is not empty.

Every consistency level that allows stale reads needs this additional check, because its own checker
would accept reads that miss a write for ever.

A write *wins* if the key ends with its value. With last-write-wins and skewed clocks any write may
win, and a delete may win over a later write. If writes are linearizable, however, an acknowledged
write cannot win once another acknowledged write has followed it.

A node's *answer* for a key is its last successful final read that began after all writes of the key
had ended. A wrong answer may just mean that the node has not caught up yet. It proves an anomaly
only if it is *due*: it was read at least the recovery bound after both the last fault and the key's
last write.

A write of unknown outcome may take effect at any time, even between the reads of two nodes. If an
answer has the value of such a write, the recovery bound therefore starts no earlier than the first
read of that value.

For example, write(1) is acknowledged, and the recovery bound passes. If n1 then answers 1 and n2
null, the replicas have diverged. If both answer null, the write is lost.

A system can declare two *weaknesses* by setting a fact to false: `mends` if nothing repairs
replicas, and `keeps_writes` if acknowledged writes may be lost. The keys that a weakness excuses
only cause a warning.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.register_keys import select_registers
from splitbrain.checkers.shared.checker import DataclassChecker
from splitbrain.checkers.shared.erasure import mask_erasable
from splitbrain.checkers.shared.findings import (
    Description,
    Violations,
    build_vacuous_verdict,
    build_verdict,
    final_phase,
    has_settled,
)
from splitbrain.checkers.shared.numbering import number_column, number_values
from splitbrain.checkers.shared.phrases import Phrases, listed
from splitbrain.checkers.shared.weaknesses import find_weakness, warn_of_weakness
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.guarantee import KEEPS_WRITES, REPAIRS_REPLICAS_FACT
from splitbrain.core.history import INFO_CODE, OPEN, History
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.core.verdict import Verdict, figures
from splitbrain.util.plurals import count_text

_FUNCTIONS = frozenset({"read", "write", "cas", "delete"})
_NULL = 0
"""The number that `number_values` gives to null."""
_BEFORE_ALL = np.iinfo(np.int64).min


@dataclass(frozen=True)
class Eventual(DataclassChecker):
    """Checker for the final reads of registers that may be stale until then."""

    linearizable_writes: bool = False
    """Whether a key must not end with a value that an acknowledged write has replaced."""
    partial_writes: bool = False
    """Whether a write of unknown outcome may stay on only some nodes, as regularity allows."""

    name = "eventual"
    relies_on_final_reads = True
    judges_retries = True
    needs = frozenset({Need.HISTORY})

    def check(self, evidence: Evidence) -> Verdict:
        final_state = _FinalState(evidence, self)
        if find_weakness(evidence, REPAIRS_REPLICAS_FACT):
            excused = final_state.find_outdated_keys() | final_state.find_wrong_keys()
            return warn_of_weakness(figures(), REPAIRS_REPLICAS_FACT, int(excused.sum()))
        if not len(final_state.answers) and not final_state.unchecked:
            return build_vacuous_verdict(
                evidence, "no key was read at the end, after its last write"
            )

        # Only answers that are due prove an anomaly. Other wrong answers make the verdict unknown.
        due_answers = final_state.find_due_answers()
        lost = final_state.find_lost_keys() & final_state.mask_keys(due_answers)
        diverged = final_state.find_diverged_keys(due_answers) & ~lost
        reasons = [*final_state.unchecked]
        if unproved := int((final_state.find_wrong_keys() & ~lost & ~diverged).sum()):
            reasons.append(
                f"the last reads of {count_text(unproved, 'key')} differ between nodes or miss "
                "writes, but the system may not have had the time to converge"
            )

        violations = [
            Violations("lost-write", np.flatnonzero(lost), final_state.describe_loss),
            Violations(
                "diverged-replicas", np.flatnonzero(diverged), final_state.describe_divergence
            ),
        ]
        verdict = build_verdict(
            violations, {"keys": int(final_state.mask_keys(final_state.answers).sum())}, reasons
        )
        # Outdated keys that do not count as lost exist only if `keeps_writes` is declared false.
        excused = final_state.find_outdated_keys() & ~final_state.find_lost_keys()
        return warn_of_weakness(verdict, KEEPS_WRITES, int(excused.sum()))

    def keys_to_read_again(self, evidence: Evidence) -> Sequence[Value]:
        """Return the keys whose answers are wrong so far, whether or not they are due."""
        if find_weakness(evidence, REPAIRS_REPLICAS_FACT):
            return []
        final_state = _FinalState(evidence, self)
        return final_state.get_key_names(final_state.find_wrong_keys())


class _FinalState:
    """The final state of the registers of a history.

    A set of operations is an array of row numbers. A set of keys is a boolean mask, indexed by the
    number of the key.

    A key is *outdated* if all its answers miss an acknowledged write, and *lost* if no weakness
    excuses that. It has *diverged* if its answers differ, and is *wrong* if it is lost or has
    diverged. A value is *empty* if it is null or the initial value. The *winner* of a key is the
    write whose value it has in the end. Compare-and-sets and deletes count as writes.
    """

    def __init__(self, evidence: Evidence, checker: Eventual) -> None:
        self._checker = checker
        initial = Facts(evidence.facts).initial
        # Leave out keys with other operations, or with a compare-and-set whose argument is not
        # [old, new]. `why` begins the message about them, as in "registers have no append".
        registers = select_registers(
            evidence.history, _FUNCTIONS, initial, needs_pairs=True, why="registers have no"
        )
        history = registers.history
        self._evidence = evidence
        self._history = history
        self._phrases = Phrases(evidence.origin_ns or 0)

        self._key, self._key_count = number_column(history.key)
        self._reads = np.flatnonzero(history.is_f("read") & history.took_effect)
        self._writes = np.flatnonzero(~history.is_f("read") & history.may_take_effect)
        self._unknown_writes = self._writes[history.outcome[self._writes] == INFO_CODE]
        self._value, self._is_empty = _number_values(history, self._reads, self._writes, initial)
        self._key_and_value = self._pack_with_key(np.arange(len(self._value)), self._value)
        """For each row, one number for its key and value together."""
        self.unchecked = registers.reasons
        """Why some keys are left out."""
        self.answers = self._find_last_reads()

    def mask_keys(self, rows: Integers) -> Booleans:
        """Return a mask of the keys that these operations use."""
        mask = np.zeros(self._key_count, np.bool_)
        mask[self._key[rows]] = True
        return mask

    def get_key_names(self, keys: Booleans) -> Sequence[Value]:
        # A key's name can be read from any of its rows. Use the answer with the highest row number.
        rows = self._max_by_key(rows=self.answers, numbers=self.answers)[keys]
        return [self._history.key.value(row) for row in rows.tolist()]

    def find_wrong_keys(self) -> Booleans:
        return self.find_lost_keys() | self.find_diverged_keys(self.answers)

    def find_diverged_keys(self, answers: Integers) -> Booleans:
        """Return the keys for which these answers do not all have the same value."""
        if self._checker.partial_writes:
            answers = answers[~self._shares_value(answers, self._unknown_writes)]

        # The answers of a key are all equal exactly if each equals their maximum.
        values = self._value[answers]
        greatest_by_key = self._max_by_key(answers, values)
        differs = values != greatest_by_key[self._key[answers]]
        return self.mask_keys(answers[differs])

    def find_lost_keys(self) -> Booleans:
        """Return the keys that have lost a write, unless the system allows that."""
        if find_weakness(self._evidence, KEEPS_WRITES):
            return np.zeros(self._key_count, np.bool_)
        return self.find_outdated_keys()

    def find_outdated_keys(self) -> Booleans:
        """Return the keys whose answers all show a state from before an acknowledged write."""
        answers = self.answers
        winners = self._find_possible_winners()
        was_written = self._shares_value(answers, self._writes)
        was_replaced = was_written & ~self._shares_value(answers, winners)
        winning_deletes = winners[self._is_empty[winners]]
        may_be_deleted = self.mask_keys(winning_deletes)[self._key[answers]]

        # An empty answer is right only if a delete may have won. Any other answer is outdated if
        # its write cannot have won.
        is_outdated = np.where(self._is_empty[answers], ~may_be_deleted, was_replaced)
        all_outdated = self.mask_keys(answers) & ~self.mask_keys(answers[~is_outdated])
        return all_outdated & self.mask_keys(self._find_durable_writes())

    def _find_possible_winners(self) -> Integers:
        """Return the writes whose value a key may have in the end."""
        history = self._history
        writes = self._writes
        if not self._checker.linearizable_writes:
            return writes

        # An acknowledged write cannot win if another acknowledged write began after it had ended.
        acknowledged = writes[history.took_effect[writes]]
        last_begun = self._max_by_key(acknowledged, history.invoke_index[acknowledged])
        is_followed = history.complete_index[writes] < last_begun[self._key[writes]]
        winners: Integers = writes[~(is_followed & history.took_effect[writes])]
        return winners

    def find_due_answers(self) -> Integers:
        """Return the answers that were read after the system should have converged."""
        history = self._history
        answers = self.answers
        writes = self._writes
        if final_phase(self._evidence) is None:  # an imported history has no recovery bound
            return answers if has_settled(self._evidence) else answers[:0]

        # The bound starts after the last change of the key and the last fault.
        ended_ns = np.where(history.end_ns.present, history.end_ns.items, history.start_ns)
        changes = np.concatenate([writes, self._find_reads_of_unknown_writes()])
        faults_ns = [event.time_ns for _, event in self._evidence.faults or ()]
        quiet_ns = np.maximum(
            self._max_by_key(changes, ended_ns[changes]), max(faults_ns, default=0)
        )
        due_ns = quiet_ns + round(recovery_bound_s(self._evidence.facts) * 1e9)
        late: Integers = answers[history.start_ns[answers] >= due_ns[self._key[answers]]]
        return late

    def describe_loss(self, key: int) -> Description:
        write = self._history[int(self._filter_by_key(self._find_durable_writes(), key)[-1])]
        answers, reads = self._describe_answers(key)
        written = self._phrases.describe(write) + self._phrases.at(write)
        if not self._checker.linearizable_writes:
            written += " and nothing deleted the key"
        return f"{written}, but in the end {answers}", [write, *reads]

    def describe_divergence(self, key: int) -> Description:
        answers, reads = self._describe_answers(key)
        return f"the nodes did not converge after the last write: {answers}", reads

    def _describe_answers(self, key: int) -> Description:
        reads = [self._history[row] for row in self._filter_by_key(self.answers, key).tolist()]
        texts = [self._phrases.describe(read) + self._phrases.at(read) for read in reads]
        return listed(texts), reads

    def _shares_value(self, rows: Integers, others: Integers) -> Booleans:
        """Return for each row whether one of the others has the same key and value."""
        return np.isin(self._key_and_value[rows], self._key_and_value[others])

    def _filter_by_key(self, rows: Integers, key: int) -> Integers:
        key_rows: Integers = rows[self._key[rows] == key]
        return key_rows

    def _max_by_key(self, rows: Integers, numbers: Integers) -> Integers:
        """Return for each key the greatest number among its rows."""
        maximum = np.full(self._key_count, _BEFORE_ALL)
        np.maximum.at(maximum, self._key[rows], numbers)
        return maximum

    def _find_last_reads(self) -> Integers:
        """Return the last read of each key on each node, if it began after the key's writes."""
        history = self._history
        reads = self._reads
        writes = self._writes
        is_open = history.complete_index == OPEN
        ended = np.where(is_open, history.invoke_index, history.complete_index)
        final_after_by_key = self._max_by_key(writes, ended[writes])
        if final := final_phase(self._evidence):
            final_start_index, _ = final
            final_after_by_key = np.maximum(final_after_by_key, final_start_index)

        is_final = history.invoke_index[reads] > final_after_by_key[self._key[reads]]
        latest_first = reads[is_final][::-1]
        node = history.node.items[latest_first].astype(np.int64)
        key_and_node = self._pack_with_key(latest_first, node)
        return np.sort(_keep_first_of_each(latest_first, key_and_node))

    def _pack_with_key(self, rows: Integers, numbers: Integers) -> Integers:
        """Return one number for each pair of a row's key and its number."""
        return numbers * self._key_count + self._key[rows]

    def _find_durable_writes(self) -> Integers:
        """Return the acknowledged writes, unless a fault may have erased their only copy."""
        is_durable = self._history.took_effect
        if not self._checker.linearizable_writes:
            faults = fault_lives(self._evidence.faults)
            is_durable = is_durable & ~mask_erasable(self._history, faults)
        return self._writes[is_durable[self._writes]]

    def _find_reads_of_unknown_writes(self) -> Integers:
        """Return the reads that show by when writes with an unknown outcome had taken effect.

        Only writes whose value is in an answer matter. Usually such a write had taken effect by the
        first read of its value. But if the value is empty, or several writes have it, that read may
        have seen another source. In that case the answer itself is returned as well.
        """
        answers = self.answers[self._shares_value(self.answers, self._unknown_writes)]
        reads = self._reads[self._shares_value(self._reads, answers)]
        first_reads = _keep_first_of_each(reads, self._key_and_value[reads])

        written, write_counts = np.unique(self._key_and_value[self._writes], return_counts=True)
        has_several_writers = np.isin(self._key_and_value[answers], written[write_counts > 1])
        has_other_source = self._is_empty[answers] | has_several_writers
        return np.concatenate([first_reads, answers[has_other_source]])


def _keep_first_of_each(rows: Integers, labels: Integers) -> Integers:
    """Return the first row with each label. The two arrays are parallel."""
    _, first_indexes = np.unique(labels, return_index=True)
    return rows[first_indexes]


def _number_values(
    history: History, reads: Integers, writes: Integers, initial: Value
) -> tuple[Integers, Booleans]:
    """Return for each row the number of the value read or written, and if it is null or initial."""
    is_cas = history.is_f("cas")[writes]
    plain_writes = writes[~is_cas]
    cas_rows = writes[is_cas]
    singles = [history.result.take(reads), history.argument.take(plain_writes)]
    numbered = number_values(singles, history.argument.take(cas_rows), initial)
    values = np.zeros(len(history), np.int64)
    values[reads], values[plain_writes] = numbered.singles
    values[cas_rows] = numbered.new
    return values, (values == _NULL) | (values == numbered.initial)
