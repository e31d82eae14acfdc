"""The final state: in the end, every node has every acknowledged change.

The problem: many guarantees only say how reads relate to each other. A store that always returns
empty lists is serializable, a counter that stays 0 is monotonic, and a bank that forgets all
transfers keeps its total.

The method: a node's *answer* for a key is its last final read that began after all changes of the
key had ended. `states.py` says which answers these changes allow. A wrong answer may only be late,
so the run reads the key again, and the answer counts once it is *due*: the recovery bound has
passed since the last fault and the key's last change. If all answers are wrong, the data is lost.
If one is wrong after another node was right, the replicas have diverged.

A fault that erases files may excuse a loss (see `shared/erasure.py`). So if all answers are wrong,
they are judged again as if the changes that it may have erased had an unknown outcome.

`registers/eventual.py` does the same for registers outside of transactions.
"""

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import combinations
from typing import ClassVar, NamedTuple

from splitbrain.checkers.data_types.final_state.states import (
    AllowedStates,
    CollectionStates,
    CounterStates,
    ListStates,
    Mismatch,
    RegisterStates,
)
from splitbrain.checkers.data_types.final_state.steps import split_operation
from splitbrain.checkers.shared.checker import DataclassChecker, UnsupportedHistoryError
from splitbrain.checkers.shared.erasure import mask_erasable
from splitbrain.checkers.shared.findings import AnomalyCollector, final_phase
from splitbrain.checkers.shared.phrases import shown
from splitbrain.checkers.shared.weaknesses import find_weakness, warn_of_weakness
from splitbrain.core.evidence import Evidence, Need
from splitbrain.core.facts import Facts
from splitbrain.core.fault_history import fault_lives
from splitbrain.core.guarantee import KEEPS_WRITES, REPAIRS_REPLICAS_FACT, REPLICATES_TRANSACTIONS
from splitbrain.core.operation import Operation, Outcome
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Verdict, unknown
from splitbrain.util.plurals import count_text

_DIVERGED = "diverged-replicas"


class _DataType(NamedTuple):
    states: type[AllowedStates]
    initial_fact: str = "initial"
    """The name of the fact that holds the value with which each key starts."""
    convergence_facts: tuple[str, ...] = (REPAIRS_REPLICAS_FACT,)
    """The facts with which a system promises that changes reach all nodes. `REPAIRS_REPLICAS_FACT`
    promises to repair a replica that missed a write, and `REPLICATES_TRANSACTIONS` that
    transactions become visible. If the system declares one of them false, missing changes are
    excused."""


_DATA_TYPES: Mapping[str, _DataType] = {
    "set": _DataType(CollectionStates),
    "counter": _DataType(CounterStates),
    "account": _DataType(CounterStates, initial_fact="opening_balance"),
    "list-append": _DataType(
        ListStates, convergence_facts=(REPAIRS_REPLICAS_FACT, REPLICATES_TRANSACTIONS)
    ),
    "rw-register": _DataType(
        RegisterStates, convergence_facts=(REPAIRS_REPLICAS_FACT, REPLICATES_TRANSACTIONS)
    ),
}


class _Answer(NamedTuple):
    read: Operation
    value: Value


class _Problem(NamedTuple):
    """What is wrong with the answers for one key."""

    key: Value
    anomaly: str
    text: str
    proof: Sequence[Operation | None]
    is_proved: bool
    """False if the answers are wrong, but the system may not yet have had time to converge."""


@dataclass
class _Key:
    """The changes and final reads of one key, which are added in the order of their invocation."""

    name: Value
    states: AllowedStates
    """The values that the changes allow. Its `find_mismatch` returns None for such a value."""
    states_after_erasure: AllowedStates | None = None
    """The same if any of the erasable changes may be missing. None if the run has no such ones."""
    changed_ns: int = 0
    changed_index: int = -1
    """When the last change ended, as an index in the journal. `changed_ns` is the same as a
    time."""
    reads: list[_Answer] = field(default_factory=list)
    """The final reads that began after all changes had ended."""

    def add_change(self, operation: Operation, argument: Value, *, is_erasable: bool) -> None:
        self.states.add_change(operation, argument)
        if self.states_after_erasure is not None:
            kept = replace(operation, outcome=Outcome.INFO) if is_erasable else operation
            self.states_after_erasure.add_change(kept, argument)
        self.changed_ns = max(self.changed_ns, operation.end_ns or operation.start_ns)
        end_index = operation.complete_index or operation.invoke_index
        self.changed_index = max(self.changed_index, end_index)
        # The reads so far began before this change, so they do not show the final state.
        self.reads.clear()

    def add_final_read(self, read: Operation, value: Value) -> None:
        if read.invoke_index > self.changed_index:
            self.reads.append(_Answer(read, value))

    def find_problem(self, due_ns: int) -> _Problem | None:
        """Return what is wrong with the last answers of the nodes, or None.

        The latest wrong answer is reported: as a divergence if another node is right, and otherwise
        under the name of its mismatch. Answers that are all allowed may still conflict.

        due_ns: a wrong answer is proof only if its read began at or after this time.
        """
        last_by_node = {answer.read.node: answer for answer in self.reads}
        answers = sorted(last_by_node.values(), key=lambda answer: -answer.read.invoke_index)
        states = self.states
        mismatches = [states.find_mismatch(answer.value) for answer in answers]
        if all(mismatches) and self.states_after_erasure is not None:
            states = self.states_after_erasure
            mismatches = [states.find_mismatch(answer.value) for answer in answers]
        is_some_node_right = not all(mismatches)

        for answer, mismatch in zip(answers, mismatches, strict=True):
            if mismatch is None:
                continue
            if is_some_node_right:
                return self._describe_lagging_node(states, answer.read, mismatch, due_ns)
            proof = [mismatch.change, *(other.read for other in answers)]
            is_due = answer.read.start_ns >= due_ns
            return _Problem(self.name, mismatch.anomaly, mismatch.text, proof, is_due)
        return self._find_conflict(answers, due_ns)

    def _describe_lagging_node(
        self, states: AllowedStates, read: Operation, mismatch: Mismatch, due_ns: int
    ) -> _Problem:
        right_read = next(
            answer.read for answer in self.reads if not states.find_mismatch(answer.value)
        )
        # If the right read came later, the change may have reached all nodes in between.
        is_after_right = (right_read.complete_index or 0) < read.invoke_index
        text = f"at {read.node} {mismatch.text}; {right_read.node} had all changes"
        if states is self.states_after_erasure:
            text += " that no fault can have erased"
        proof = [mismatch.change, right_read, read]
        is_proved = is_after_right and read.start_ns >= due_ns
        return _Problem(self.name, _DIVERGED, text, proof, is_proved)

    def _find_conflict(self, latest_first: Sequence[_Answer], due_ns: int) -> _Problem | None:
        """Return a divergence if two answers are each allowed, but contradict each other."""
        conflicts = [
            (later, earlier)
            for later, earlier in combinations(latest_first, 2)
            if self.states.are_conflicting(later.value, earlier.value)
        ]
        if not conflicts:
            return None

        later, earlier = conflicts[0]
        text = (
            f"is {shown(earlier.value)} at {earlier.read.node} "
            f"and {shown(later.value)} at {later.read.node}"
        )
        is_due = earlier.read.start_ns >= due_ns
        return _Problem(self.name, _DIVERGED, text, [earlier.read, later.read], is_due)


@dataclass(frozen=True)
class FinalState(DataclassChecker):
    """Checker for the final reads of sets, counters, accounts and transactions."""

    data_type: str = "set"
    only_divergence: bool = False
    """Whether keys that are wrong at all nodes are left to another checker."""
    linearizable_writes: bool = False
    """Whether changes must survive even a fault that erases or damages files."""

    name = "final-state"
    relies_on_final_reads = True
    needs = frozenset({Need.HISTORY, Need.PHASES})
    choices: ClassVar = {"data_type": tuple(_DATA_TYPES)}

    def check(self, evidence: Evidence) -> Verdict:
        try:
            keys = self._collect_keys(evidence)
        except UnsupportedHistoryError as error:
            return unknown(str(error))

        findings = AnomalyCollector()
        excused = Counter[str]()
        unproved = 0
        for problem in self._find_problems(keys, evidence):
            if fact := self._find_excuse(problem, evidence):
                excused[fact] += 1
            elif problem.is_proved:
                subject = "the data" if problem.key is None else f"key {shown(problem.key)}"
                text = f"in the end, {subject} {problem.text}"
                findings.add(problem.anomaly, text, operations=problem.proof)
            else:
                unproved += 1

        if unproved:
            findings.reasons.append(
                f"the last reads of {count_text(unproved, 'key')} differ between nodes or miss "
                "changes, but the system may not have had the time to converge"
            )
        nothing_read = "no key was read at the end, after its last change"
        verdict = findings.verdict(len(keys), nothing_read, keys=len(keys))
        for fact, key_count in excused.items():
            verdict = warn_of_weakness(verdict, fact, key_count)
        return verdict

    def keys_to_read_again(self, evidence: Evidence) -> Sequence[Value]:
        """Return the keys whose answers are wrong so far, whether or not they are due."""
        try:
            keys = self._collect_keys(evidence)
        except UnsupportedHistoryError:
            return []
        problems = self._find_problems(keys, evidence)
        return [problem.key for problem in problems if not self._find_excuse(problem, evidence)]

    def _collect_keys(self, evidence: Evidence) -> Sequence[_Key]:
        """Return the keys that have answers. Raises: UnsupportedHistoryError."""
        final = final_phase(evidence)
        if final is None:
            return []
        final_phase_index, _ = final
        data_type = _DATA_TYPES[self.data_type]
        initial = evidence.facts.get(data_type.initial_fact)

        # Without the fact `initial` a key starts empty, but an opening balance has no default.
        if initial is None and data_type.initial_fact != "initial":
            raise UnsupportedHistoryError(f"the fact {data_type.initial_fact} is missing")

        history = evidence.history
        is_earlier_read = history.is_f("read") & (history.invoke_index < final_phase_index)
        history = history.take(history.may_take_effect & ~is_earlier_read)
        faults = () if self.linearizable_writes else fault_lives(evidence.faults)
        erasable = mask_erasable(history, faults)
        has_erasable = erasable.any()

        keys: dict[str, _Key] = {}
        for operation, is_erasable in zip(history, erasable.tolist(), strict=True):
            is_final = operation.took_effect and operation.invoke_index > final_phase_index
            # A step reads or changes one key. A transfer, for example, has two steps.
            for step in split_operation(operation):
                name = canonical(step.key)
                if name not in keys:
                    after_erasure = data_type.states(initial) if has_erasable else None
                    keys[name] = _Key(step.key, data_type.states(initial), after_erasure)
                if not step.is_read:
                    keys[name].add_change(operation, step.value, is_erasable=is_erasable)
                elif is_final:
                    keys[name].add_final_read(operation, step.value)
        return [key for key in keys.values() if key.reads]

    def _find_problems(self, keys: Sequence[_Key], evidence: Evidence) -> Sequence[_Problem]:
        healed_ns = max((event.time_ns for _, event in evidence.faults or ()), default=0)
        bound_ns = round(recovery_bound_s(evidence.facts) * 1e9)
        problems = []
        for key in keys:
            problem = key.find_problem(due_ns=max(healed_ns, key.changed_ns) + bound_ns)
            if problem and (problem.anomaly == _DIVERGED or not self.only_divergence):
                problems.append(problem)
        return problems

    def _find_excuse(self, problem: _Problem, evidence: Evidence) -> str | None:
        """Return the fact with which the system allows a problem, or None."""
        # No weakness excuses a value that was never written.
        if problem.anomaly == "thin-air-read":
            return None

        # A system may declare that only some kinds of key survive a crash. The kind is the part of
        # the key before the slash, such as "cart" in "cart/7".
        persisted = Facts(evidence.facts).persisted_kinds
        if persisted is not None and str(problem.key).partition("/")[0] not in persisted:
            return "persisted"

        # A weakness is one of these promises that the system has declared false.
        facts = _DATA_TYPES[self.data_type].convergence_facts
        if problem.anomaly == _DIVERGED:
            return find_weakness(evidence, *facts)
        return find_weakness(evidence, KEEPS_WRITES, *facts)
