"""Whether some order of a single key's operations explains what all sessions saw of it.

In such an order a write and all its reads are contiguous (Gibbons and Korach 1997), and so are all
writes that compare-and-sets link in a chain. Contiguous operations form a block. If a session acts
in block A and then in block B, A must precede B. A key has an order if and only if these
constraints form no cycle.

`Accesses` has the operations as parallel arrays: their `key` and `session`, whether each `reads`
or `writes`, and its `source`. An *entry* is an index into them. A *step* is a pair of consecutive
operations of one session on one key. The value that the first leaves cannot be newer than the value
that the second finds.

The *source* of an entry is the entry whose value it read. A compare-and-set both reads and writes.
A plain write counts as finding its own value, and a read as leaving the value that it found.

For example, one session reads 1 and then 2, and another reads 2 and then 1. These two steps put
each of the blocks of 1 and 2 before the other, so the key has no order.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.checkers.registers.causal_order.causal_past import Past
from splitbrain.checkers.registers.causal_order.graphs import (
    Edges,
    find_strong_components,
    shortest_cycle,
)
from splitbrain.checkers.registers.causal_order.reads_from import (
    INITIAL,
    Accesses,
    pair_with_last_marked,
)
from splitbrain.checkers.registers.register_checker import RegisterHistory
from splitbrain.checkers.shared.findings import PROOFS_SHOWN, AnomalyCollector
from splitbrain.checkers.shared.positions import Columns
from splitbrain.core.arrays import pair_neighbours
from splitbrain.core.columns import Integers
from splitbrain.core.verdict import Anomaly

_Step = tuple[int, int]
"""Two entries of one key that follow each other in a session."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Steps(Columns):
    """Steps as parallel arrays."""

    first: Integers
    second: Integers
    from_value: Integers
    """The value that the first entry left."""
    to_value: Integers
    """The value that the second entry found."""

    def get(self, index: int) -> _Step:
        return int(self.first[index]), int(self.second[index])


@dataclass(frozen=True, slots=True, kw_only=True)
class _Blocks:
    """The blocks of values.

    A value is identified by the entry that wrote it. No entry wrote the initial value of a key, so
    that of key number k is identified by `len(accesses) + k`.

    value_found, value_left: for each entry, the value that it found and the value that it left.

    For example, with the entries 0 to 3 of one key:

        entry  operation    value_found  value_left  block  depth
        0      write a      0            0           0      0
        1      cas a to b   0            1           0      1
        2      read b       1            1           (wrote no value)
        3      write c      3            3           3      0
    """

    block: Integers
    """By value, the first value in its chain of compare-and-sets."""
    depth: Integers
    """By value, how many compare-and-sets lead to it from the first value of its block."""
    value_found: Integers
    value_left: Integers

    @classmethod
    def of(cls, accesses: Accesses) -> _Blocks:
        """Group values into blocks. Compare-and-sets must not form a cycle."""
        entries = np.arange(len(accesses))
        source = np.where(accesses.source == INITIAL, len(accesses) + accesses.key, accesses.source)
        value_found = np.where(accesses.reads, source, entries)
        values = np.arange(len(accesses) + int(accesses.key.max()) + 1)
        # At first, a value that a compare-and-set wrote points to the value that it replaced. Every
        # other value points to itself.
        block = values.copy()
        updates = np.flatnonzero(accesses.writes & accesses.reads)
        block[updates] = value_found[updates]

        # Pointer jumping: each round doubles how far a value points back along its chain.
        depth = (block != values).astype(np.int64)
        while (block[block] != block).any():
            depth += depth[block]
            block = block[block]
        value_left = np.where(accesses.writes, entries, value_found)
        return cls(block=block, depth=depth, value_found=value_found, value_left=value_left)

    def trace_chain(self, value: int, accesses: Accesses) -> set[int]:
        """Return the writes that lead to a value from the beginning of its block."""
        writes = set()
        # Walk backwards until the chain begins, with an initial value or with a plain write.
        while value < len(accesses):
            writes.add(value)
            if not accesses.reads[value]:
                break
            value = int(self.value_found[value])
        return writes


def add_single_key_violations(
    case: RegisterHistory, past: Past, findings: AnomalyCollector
) -> bool:
    """Add the anomalies of single keys that no order explains; return whether there are any.

    There are three tests, and only the first that fails is reported: no chain may fork, no step may
    go back within a chain, and the steps between blocks may form no cycle.

    case: the accesses, with the means to describe them.
    past: their causal order, of which only the order within sessions is used.
    """
    if _add_lost_updates(case, findings):
        return True

    blocks = _Blocks.of(case.accesses)
    steps = _find_steps(past, blocks)
    within_block = blocks.block[steps.from_value] == blocks.block[steps.to_value]
    if _add_backward_steps(case, blocks, steps.take(within_block), findings):
        return True
    return _add_block_cycles(case, blocks, steps.take(~within_block), findings)


def _add_backward_steps(
    case: RegisterHistory, blocks: _Blocks, steps: _Steps, findings: AnomalyCollector
) -> bool:
    """Add the steps within a block that go back along its chain; return whether there are any."""
    backwards = np.flatnonzero(blocks.depth[steps.from_value] > blocks.depth[steps.to_value])
    if not len(backwards):
        return False

    shown = [steps.get(index) for index in backwards[:PROOFS_SHOWN].tolist()]
    findings.extend([_explain_steps(case, blocks, [step]) for step in shown], len(backwards))
    return True


def _add_block_cycles(
    case: RegisterHistory, blocks: _Blocks, steps: _Steps, findings: AnomalyCollector
) -> bool:
    """Add the cycles that steps between blocks form; return whether there are any."""
    from_block = blocks.block[steps.from_value]
    to_block = blocks.block[steps.to_value]

    # The block of the initial value precedes all others, so any step into it is a violation. Adding
    # the opposite edge turns that step into a cycle, which the search below finds.
    into_initial = to_block >= len(case.accesses)
    cost = 1  # all edges count alike in the search for a shortest cycle
    edges = Edges.concatenate(
        (from_block, to_block, cost), (to_block[into_initial], from_block[into_initial], cost)
    )

    components = find_strong_components(edges)
    for component in components[:PROOFS_SHOWN]:
        cycle = shortest_cycle(component)
        cycle_steps = []
        for before, after in zip(cycle, [*cycle[1:], cycle[0]], strict=True):
            # An edge out of the initial block may have no step, and needs no explanation.
            matching = np.flatnonzero((from_block == before) & (to_block == after))
            if len(matching):
                cycle_steps.append(steps.get(int(matching[0])))
        findings.extend([_explain_steps(case, blocks, cycle_steps)])
    return bool(components)


def _find_steps(past: Past, blocks: _Blocks) -> _Steps:
    """Return all steps.

    An entry is *detached* if its outcome is unknown and its session went on. It may take effect
    late, so no step starts at it.
    """
    accesses = past.accesses
    is_attached = ~past.program.detached
    key_and_session = accesses.key * accesses.session_count + accesses.session

    # Entries are numbered by invocation, so a stable sort keeps the order within each session.
    entries = np.argsort(key_and_session, kind="stable")
    # Pair each entry with the nearest attached entry before it. Then drop the pairs that reach into
    # another key or session.
    first, second = pair_with_last_marked(entries, is_attached[entries])
    is_step = key_and_session[first] == key_and_session[second]
    first = first[is_step]
    second = second[is_step]
    return _Steps(
        first=first,
        second=second,
        from_value=blocks.value_left[first],
        to_value=blocks.value_found[second],
    )


def _add_lost_updates(case: RegisterHistory, findings: AnomalyCollector) -> bool:
    """Add pairs of compare-and-sets that took the same value, which was set once."""
    accesses = case.accesses
    updates = np.flatnonzero(accesses.writes & accesses.reads)
    source = accesses.source[updates]

    # Give the initial value of each key its own negative number.
    taken = np.where(source >= 0, source, -1 - accesses.key[updates])
    earlier, later = pair_neighbours(taken)

    anomalies = []
    for first, second in updates[np.stack([earlier, later], 1)[:PROOFS_SHOWN]].tolist():
        setter = int(accesses.source[first])
        anomalies.append(
            case.anomaly(
                "lost-update",
                f"{case.describe(first)} and {case.describe(second)}: both found the same value, "
                "which was there only once",
                [first, second, *([setter] if setter >= 0 else [])],
            )
        )
    findings.extend(anomalies, len(earlier))
    return bool(anomalies)


def _explain_steps(case: RegisterHistory, blocks: _Blocks, steps: Sequence[_Step]) -> Anomaly:
    """Describe steps within sessions that cannot all be in one order."""
    accesses = case.accesses
    entries = {entry for step in steps for entry in step}
    for before, after in steps:
        entries |= blocks.trace_chain(int(blocks.value_left[before]), accesses)
        entries |= blocks.trace_chain(int(blocks.value_found[after]), accesses)

    sentences = [f"{case.describe(a)} before {case.describe(b)} in one session" for a, b in steps]
    explanation = "no order of the operations of this key explains that "
    explanation += "; and that ".join(sentences)
    if any(accesses.writes[entry] and accesses.reads[entry] for entry in entries):
        explanation += ", and nothing can come between a value and the compare-and-set that took it"
    return case.anomaly("cyclic-coherence", explanation, entries)
