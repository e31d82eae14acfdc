"""Removes what an anomaly does not need from a failing run: faults, operations, nodes, time.

Randomness in the simulator is keyed by its purpose, so the remaining parts behave as before.

Each pass proposes smaller plans to `try_plan`, which asks the oracle to run them, and adopts those
that still fail. So `plan` and `result` change while a pass is at work.

The proof is the set of operations that the checker cites for the anomaly. A threshold is an option
that says how soon something periodic happens, such as the number of entries between snapshots. A
worker is a client thread; with N nodes, worker w begins at the node with the index w % N.
"""

import math
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from splitbrain.core.fault import At, Fault
from splitbrain.core.meanings import Meanings
from splitbrain.core.operation import Operation
from splitbrain.core.run import LIMITS, Plan, PlannedOperation, RunResult, planned_of
from splitbrain.core.value import Value, canonical
from splitbrain.core.verdict import Failure
from splitbrain.shrinking.oracle import Oracle
from splitbrain.shrinking.plan_edits import (
    fault_times,
    free_workers,
    of_nodes,
    postpone,
    with_faults,
    with_fixed_targets,
    with_pause_after,
    with_round_times,
)
from splitbrain.util.delta_debugging import reduced

LEAST_NODES = 3
ROUNDS = 4
"""How often at most `_drop_repeatedly` repeats its passes."""
SECOND_NS = 1_000_000_000
END_S = 0.1
"""The precision of the search for the end of the load."""

UNKNOWN_DOUBLINGS = 8
"""How often a threshold's minimum is doubled if its default is unknown."""

LEADS_S = (1, 2, 5)
"""The idle times that `_cut_beginning` tries to leave before the first operation or fault."""

OPERATIONS_WITHOUT_PROOF = 8
"""With more operations than this, `keep_proof` is tried before they are removed one by one."""

OPERATIONS_GOOD_ENOUGH = 3
"""A plan with at most this many operations is not worth the costly passes."""
OPERATIONS_WORTH_SEEDS = 6
"""With more operations than this, removing each one is also tried with other seeds."""
OPERATIONS_IN_BULK = 16
"""From this many operations on they are removed in bulk; below it, every range is tried."""

SEEDS_PER_STEP = 8
"""How many other seeds are tried when one step of shrinking loses the failure."""
SEEDS_WHEN_STUCK = 20
"""How many other seeds are tried for the last few operations alone, once removal is stuck."""
SEEDS_FOR_PROOF = 40
"""How many other seeds are tried for the proof alone. Success saves all other passes."""

_Group = tuple[PlannedOperation, ...]
"""Operations that are kept or removed together."""


@dataclass(slots=True)
class Shrinker:
    """Holds the smallest failing plan so far, and its result."""

    plan: Plan
    result: RunResult
    target: Failure
    oracle: Oracle
    thresholds: Mapping[str, int] = field(default_factory=dict)
    """Options of the plan's system that may be lowered, each with its minimum."""
    defaults: Mapping[str, object] = field(default_factory=dict)
    """The defaults of such options, as far as they are known."""
    is_slow: bool = False
    """Whether a run takes about a minute. Then long shots, such as other seeds, are left out."""
    _rejected: set[str] = field(default_factory=set)
    """The `repr` of each plan that did not fail, so that none is run twice."""

    def shrink(self) -> None:
        """Make the plan as small as possible within the oracle's limits.

        Smaller means fewer faults, operations and nodes. Each pass keeps a change only if the plan
        still fails, so the order decides only the cost. Passes that make every later run cheaper
        come first: low thresholds, few nodes, and removal in bulk. Passes that try other seeds cost
        many runs each, so they wait until plain removal is stuck. The last ones make the result
        easy to read, by restoring options and rounding times, which may allow further removal.
        """
        # At first, lower only the thresholds that the plan sets itself.
        original_options = self.plan.options
        self._lower_thresholds(names=original_options.keys())
        self._drop_nodes()
        if len(self._operations) >= OPERATIONS_IN_BULK:
            self._reduce_at_once()
        self._drop_repeatedly()
        self._try_costly_passes()
        self._tidy_up(original_options)

    def _try_costly_passes(self) -> None:
        """Change thresholds, workers and seeds. Each success may let the basic passes go on."""
        if not self._is_good_enough and self._lower_thresholds(self.thresholds):
            self._drop_repeatedly()
        if not self._is_good_enough and self._try_own_workers():
            self._drop_repeatedly()
        if self._try_last_operations(SEEDS_WHEN_STUCK):
            self._drop_repeatedly()
        self._drop_operations_with_other_seeds()

    @property
    def _is_good_enough(self) -> bool:
        return len(self._operations) <= OPERATIONS_GOOD_ENOUGH

    def _tidy_up(self, original_options: Mapping[str, Value]) -> None:
        """Make the plan easy to read, and remove what that has made needless."""
        self._restore_thresholds(original_options)
        self._drop_nodes(seeds=SEEDS_PER_STEP)
        self._drop_workers()
        self.round_faults()
        self._drop_faults()
        self._drop_operations()

    def _reduce_at_once(self) -> None:
        """Reduce many operations to few at once, since removing them part by part takes long."""
        self._cut_end()
        if self.keep_proof():
            return
        # The other operations may be needed only to reach a threshold.
        if self._lower_thresholds(self.thresholds) and self.keep_proof():
            return
        self._try_last_operations(SEEDS_PER_STEP)

    def _drop_repeatedly(self) -> None:
        """Repeat the basic passes until the plan stops changing: one removal may allow another."""
        for _ in range(ROUNDS):
            before = self.plan
            self._cut_end()
            if len(self._operations) > OPERATIONS_WITHOUT_PROOF:
                self.keep_proof()
            self._drop_faults()
            self._cut_beginning()
            self._drop_operations()
            self._drop_nodes()
            if self.plan == before:
                break

    def shrink_slowly(self) -> None:
        """Shrink a plan whose runs are slow: apply only the most rewarding passes, once each."""
        self._drop_faults()
        if len(self._operations) > OPERATIONS_WITHOUT_PROOF:
            self.keep_proof()
        self._drop_operations()
        self.round_faults()

    def try_plan(self, plan: Plan) -> bool:
        """Adopt a plan if it still fails; return whether it does."""
        if plan == self.plan or repr(plan) in self._rejected or not self.oracle.may_go_on():
            return False
        result = self.oracle.fails(plan)
        if result is None:
            self._rejected.add(repr(plan))
            return False
        self.plan = plan
        self.result = result
        return True

    # -- operations

    @property
    def _operations(self) -> tuple[PlannedOperation, ...]:
        return self.plan.operations or ()

    def _with_operations(self, operations: Iterable[PlannedOperation]) -> Plan:
        return replace(self.plan, operations=tuple(operations))

    def keep_proof(self) -> bool:
        """Keep only the operations of the checker's proof, or those on the same keys.

        Return False, with the plan unchanged, if none of these plans fails.
        """
        cited = self._get_proof_operations()
        indexes = {item.invoke_index for item in cited}
        history = self.result.evidence.history
        if history is None:
            return False

        # The checker cites operations of the history. Find their counterparts in the plan.
        recorded = planned_of(self.result.evidence, self.plan.concurrency)
        proof = {
            _identity(planned)
            for planned, operation in zip(recorded, history, strict=True)
            if operation.invoke_index in indexes
        }

        # Try the proof alone, then with all writes of its keys, then with everything on its keys.
        keys = {canonical(item.key) for item in cited}
        meanings = Meanings.of(self.result.evidence.facts)
        proof_and_writes = [
            item
            for item in self._operations
            if _identity(item) in proof or (canonical(item.key) in keys and meanings[item.f].writes)
        ]
        only_proof = [item for item in self._operations if _identity(item) in proof]
        same_keys = [item for item in self._operations if canonical(item.key) in keys]
        plans = [
            self._with_operations(operations)
            for operations in (only_proof, proof_and_writes, same_keys)
        ]
        return any(map(self.try_plan, plans)) or self._try_other_seeds(plans[0], SEEDS_PER_STEP)

    def keep_proof_with_own_workers(self) -> bool:
        """Keep only the proof, with a separate worker for each operation, and end right after it.

        A client that moves between nodes would need all the operations that brought it to a node,
        while a separate worker begins there. The order in which a node receives requests depends on
        the seed. These runs are short, so many seeds are tried.
        """
        indexes = {item.invoke_index for item in self._get_proof_operations()}
        proof_plan = self._with_own_workers(keeps_chains=False, only=indexes)
        planned = proof_plan.operations or ()
        if not planned:
            return False
        if all(item.phase == "main" for item in planned):
            last_s = max(item.at_ns for item in planned) / SECOND_NS
            limit_s = min(proof_plan.time_limit_s, round(last_s + END_S, 1))
            proof_plan = replace(proof_plan, time_limit_s=limit_s)
        return self.try_plan(proof_plan) or self._try_other_seeds(proof_plan, SEEDS_FOR_PROOF)

    def _get_proof_operations(self) -> Sequence[Operation]:
        anomaly = self.target.find_smallest_anomaly(self.result.verdicts)
        return anomaly.operations if anomaly is not None else ()

    def drop_all_operations(self) -> bool:
        """Remove all operations: errors in the protocol between nodes need no clients."""
        return self.try_plan(self._with_operations(()))

    def _try_own_workers(self) -> bool:
        """Assign each operation to a worker of its own, at the node where it was performed.

        A client that moves between nodes performs some operations only to reach the node of a later
        one, or to delay it. With separate workers each operation keeps its node and time, and those
        can be removed.
        """
        plans = [
            self._with_own_workers(keeps_chains=keeps_chains) for keeps_chains in (False, True)
        ]
        return any(
            self.try_plan(plan) or self._try_other_seeds(plan, SEEDS_PER_STEP) for plan in plans
        )

    def _with_own_workers(self, *, keeps_chains: bool, only: Container[int] | None = None) -> Plan:
        """Return the plan in which each operation has a worker of its own, at the same node.

        keeps_chains: whether an operation that began just when its worker's previous one ended
        shares a worker with that one, and so still waits for it.
        only: the invoke indexes of the operations to keep; None keeps all.
        """
        node_count = self.plan.node_count
        evidence = self.result.evidence
        node_numbers = {f"n{number + 1}": number for number in range(node_count)}
        take_free_worker = free_workers(node_count)

        # For each original worker, these describe its most recent operation.
        new_workers: dict[int, int] = {}
        ends_ns: dict[int, int | None] = {}
        operations = []
        recorded = planned_of(evidence, self.plan.concurrency)
        for planned, performed in zip(recorded, evidence.history or (), strict=True):
            if only is not None and performed.invoke_index not in only:
                continue
            has_waited = ends_ns.get(planned.worker) == performed.start_ns
            if not (keeps_chains and has_waited):
                node_index = node_numbers.get(performed.node or "", planned.worker % node_count)
                new_workers[planned.worker] = take_free_worker(node_index)
            ends_ns[planned.worker] = performed.end_ns
            operations.append(replace(planned, worker=new_workers[planned.worker]))

        workers = max((item.worker for item in operations), default=0) + 1
        return replace(self._with_operations(operations), concurrency=workers)

    def _try_last_operations(self, seeds: int) -> bool:
        """Try only the last few operations, with other seeds.

        Removing an operation changes the random draws of later ones, so some may be needed only for
        their effect on the draws. With other seeds they can be removed. Events that happen every n
        operations need a certain number of them, so every number is tried if there are few.
        """
        operations = self._operations
        if any(
            self.try_plan(self._with_operations(operations[-count:]))
            for count in range(1, min(OPERATIONS_IN_BULK, len(operations)))
        ):
            return True
        count = 2
        while count < len(operations):
            last = self._with_operations(operations[-count:])
            if self.try_plan(last) or self._try_other_seeds(last, seeds):
                return True
            count *= 2
        return False

    def _drop_operations_with_other_seeds(self) -> None:
        """Remove single operations with other seeds, too, while there are still many."""

        def try_dropping_one() -> bool:
            operations = self._operations
            rests = (
                (*operations[:index], *operations[index + 1 :]) for index in range(len(operations))
            )
            return any(
                self._try_other_seeds(self._with_operations(rest), SEEDS_PER_STEP) for rest in rests
            )

        while (
            OPERATIONS_WORTH_SEEDS < len(self._operations) < OPERATIONS_IN_BULK
            and try_dropping_one()
        ):
            self._drop_operations()

    def _try_other_seeds(self, plan: Plan, count: int) -> bool:
        if self.is_slow:
            return False
        numbers = range(1, count + 1)
        return any(self.try_plan(replace(plan, seed=plan.seed + number)) for number in numbers)

    def _drop_operations(self) -> None:
        """Remove whole keys, then single operations, then ranges of consecutive operations."""
        by_key: dict[str, list[PlannedOperation]] = {}
        for item in self._operations:
            by_key.setdefault(canonical(item.key), []).append(item)
        if len(by_key) > 1:
            self._reduce([tuple(group) for group in by_key.values()])
        self._reduce([(item,) for item in self._operations])
        self._drop_ranges()

    def _drop_ranges(self) -> None:
        """Remove ranges of neighbours, if there are few operations: some can only go together."""
        if self.is_slow:
            return
        length = len(self._operations) - 1
        while 1 < length < OPERATIONS_IN_BULK and self.oracle.may_go_on():
            operations = self._operations
            indexes = range(len(operations) - length + 1)
            rests = [(*operations[:index], *operations[index + length :]) for index in indexes]
            if any(self.try_plan(self._with_operations(rest)) for rest in rests):
                length = min(length, len(self._operations) - 1)
            else:
                length -= 1

    def _reduce(self, groups: list[_Group]) -> None:
        """Remove as many of these groups of operations as possible, by delta debugging."""

        def try_without(kept: tuple[_Group, ...], indexes: range) -> tuple[_Group, ...] | None:
            rest = tuple(group for index, group in enumerate(kept) if index not in indexes)
            remaining_ids = {id(item) for group in rest for item in group}
            operations = [item for item in self._operations if id(item) in remaining_ids]
            return rest if self.try_plan(self._with_operations(operations)) else None

        reduced(groups, try_without, self.oracle.may_go_on)

    # -- faults

    @property
    def _faults(self) -> tuple[Fault, ...]:
        return self.plan.schedule.faults if self.plan.schedule is not None else ()

    def _drop_faults(self) -> None:
        def try_without(kept: tuple[Fault, ...], indexes: range) -> tuple[Fault, ...] | None:
            rest = with_fixed_targets(
                (fault for index, fault in enumerate(kept) if index not in indexes),
                self.result.evidence,
            )
            return rest if self.try_plan(with_faults(self.plan, rest)) else None

        reduced(self._faults, try_without, self.oracle.may_go_on)

    def round_faults(self) -> None:
        """Give faults short durations and round times, if the plan still fails."""
        for fault in self._faults:
            for form in with_round_times(fault):
                faults = (form if item.id == fault.id else item for item in self._faults)
                if self.try_plan(with_faults(self.plan, faults)):
                    break

    def add_pauses(self) -> None:
        """Insert idle time after each fault begins or ends, if the plan still fails.

        Faults take effect later on real hosts than in the simulator. Without such a gap, an
        operation that must follow a fault would often come too early there.
        """
        index = 0
        while index < len(times_s := fault_times(self.plan)):
            for plan in with_pause_after(self.plan, times_s[index]):
                if self.try_plan(plan):
                    break
            index += 1

    # -- thresholds, time, nodes, workers

    def _lower_thresholds(self, names: Container[str]) -> bool:
        """Lower thresholds, so that periodic events need fewer operations."""
        before = self.plan
        for name in [name for name in self.thresholds if name in names]:
            for lower in self._list_lower_values(name, self.thresholds[name]):
                if self.try_plan(replace(self.plan, options={**self.plan.options, name: lower})):
                    break
        return self.plan != before

    def _list_lower_values(self, name: str, least: int) -> Iterator[int]:
        """Yield the values of a threshold to try, the lowest first."""
        value = self.plan.options.get(name, self.defaults.get(name))
        if type(value) is int:
            current = value
        elif name in self.plan.options:
            return  # the plan sets it to something that is no number
        else:
            current = (least or 1) << UNKNOWN_DOUBLINGS

        lower = least
        while lower < current:
            yield lower
            lower = 1 if lower == 0 else 2 * lower

    def _restore_thresholds(self, options: Mapping[str, Value]) -> None:
        """Reset each threshold to what the original options say, if the plan still fails."""
        for name in self.thresholds:
            before = {name: options[name]} if name in options else {}
            others = {item: value for item, value in self.plan.options.items() if item != name}
            self.try_plan(replace(self.plan, options={**others, **before}))

    def _cut_end(self) -> None:
        """End the load as early as possible, and remove later operations.

        This is a binary search between a time limit that is too short and one that still fails.
        """
        too_short_s = LIMITS["time_limit_s"][0]
        failing_s = self.plan.time_limit_s
        while failing_s - too_short_s > END_S and self.oracle.may_go_on():
            limit_s = round((too_short_s + failing_s) / 2, 1)
            if not too_short_s < limit_s < failing_s:
                return
            early = [
                item
                for item in self._operations
                if item.phase != "main" or item.at_ns < limit_s * SECOND_NS
            ]
            if self.try_plan(replace(self._with_operations(early), time_limit_s=limit_s)):
                failing_s = limit_s
            else:
                too_short_s = limit_s

    def _cut_beginning(self) -> None:
        """Remove the time before the first event, which every later run would spend again.

        Only whole seconds are removed, so that periodic actions of nodes keep their times.
        """
        times_s = [item.at_ns / SECOND_NS for item in self._operations if item.phase == "main"]
        times_s += [item.start.s for item in self._faults if isinstance(item.start, At)]
        first_s = int(min(times_s, default=0.0))
        plans = [
            # The delay is negative, so this moves the whole plan earlier.
            postpone(self.plan, lead_s - first_s, since_s=-math.inf)
            for lead_s in LEADS_S
            if lead_s < first_s
        ]
        if plans and not any(map(self.try_plan, plans)):
            self._try_other_seeds(plans[0], SEEDS_PER_STEP)

    def _drop_nodes(self, *, seeds: int = 0) -> None:
        """Reduce the number of nodes.

        seeds: how many other seeds to try if the smaller plan passes with its own seed.
        """
        for count in range(LEAST_NODES, self.plan.node_count):
            smaller = of_nodes(self.plan, count)
            if self.try_plan(smaller) or self._try_other_seeds(smaller, seeds):
                return

    def _drop_workers(self) -> None:
        """Reduce the number of workers.

        First try to give each worker in use the lowest free number at its node. If that loses the
        failure, keep the numbers, and drop only the unused workers above the highest one.
        """
        node_count = self.plan.node_count
        take_free_worker = free_workers(node_count)
        used = sorted({item.worker for item in self._operations})
        new_numbers = {worker: take_free_worker(worker % node_count) for worker in used}
        renumbered = self._with_operations(
            replace(item, worker=new_numbers[item.worker]) for item in self._operations
        )
        for plan in (renumbered, self.plan):
            worker_count = max((item.worker for item in plan.operations or ()), default=0) + 1
            if self.try_plan(replace(plan, concurrency=worker_count)):
                break


def _identity(item: PlannedOperation) -> tuple[str, int, int, str]:
    return item.phase, item.worker, item.at_ns, item.f
