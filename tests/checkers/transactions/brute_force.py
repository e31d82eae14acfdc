"""Definitions of consistency levels by brute force, for a few transactions.

Serializability tries all orders, snapshot isolation all moments of start and commit; the weaker
levels try all orders of appends, and examine the graph of each (Adya 1999).
"""

import random
from collections.abc import Iterator
from dataclasses import replace
from itertools import chain, combinations, pairwise, permutations, product
from typing import Any

from splitbrain.core.history import History
from splitbrain.core.operation import Operation, Outcome

Txn = Operation
State = dict[Any, list[Any]]


def levels_that_hold(history: History) -> set[str]:
    """Return the levels that some explanation of the history has."""
    return _holding(
        {
            "read-committed": lambda: read_committed(history, atomic=False),
            "read-atomic": lambda: read_committed(history, atomic=True),
            "monotonic-view": lambda: has_view(history, is_whole=False),
            "consistent-view": lambda: has_view(history, is_whole=True),
        },
        history,
    )


def register_levels_that_hold(history: History) -> set[str]:
    """Return the same for registers, whose weak levels include session order."""
    weak = {
        "read-uncommitted": lambda: reads_what_was_written(history),
        "read-committed": lambda: some_commit_order(history, _seen_before),
        "read-atomic": lambda: some_commit_order(history, _seen_at_all),
        "causal": lambda: some_commit_order(history, _seen_through_others),
        "consistent-view": lambda: has_view_of_registers(history),
    }
    return _holding(weak, history)


def reads_what_was_written(history: History) -> bool:
    """Return whether each read has a write, committed or not. Any order of writers avoids G0."""
    steps = [step for txn in history for step in micro_of(txn)]
    return all(value is None or ["w", key, value] in steps for _, key, value in steps)


def _holding(weak: dict[str, Any], history: History) -> set[str]:
    tests = {
        **weak,
        "snapshot-isolation": lambda: snapshot_isolated(history),
        "strong-session-snapshot-isolation": lambda: snapshot_isolated(history, in_process),
        "strong-snapshot-isolation": lambda: snapshot_isolated(history, in_time),
        "serializable": lambda: serializable(history),
        "strong-session-serializable": lambda: serializable(history, in_process),
        "strict-serializable": lambda: serializable(history, in_time),
    }
    if tests["strict-serializable"]():  # which implies all the others
        return set(tests)
    return {name for name, test in tests.items() if test()}


def in_time(one: Txn, other: Txn) -> bool:
    return one.complete_index is not None and one.complete_index < other.invoke_index


def in_process(one: Txn, other: Txn) -> bool:
    return one.process == other.process and one.invoke_index < other.invoke_index


def never(_one: Txn, _other: Txn) -> bool:
    return False


def possible(history: History) -> Iterator[list[Txn]]:
    """Return the sets of transactions that may have taken effect."""
    sure = [op for op in history if op.outcome is Outcome.OK]
    unsure = [op for op in history if op.outcome is Outcome.INFO]
    picks = chain.from_iterable(combinations(unsure, n) for n in range(len(unsure) + 1))
    return (sure + list(pick) for pick in picks)


def micro_of(txn: Txn) -> list[list[Any]]:
    return txn.argument if txn.result is None else txn.result


def applied(txn: Txn, state: State) -> State | None:
    """Return the state after a transaction that runs alone; None if its reads contradict that."""
    state = {key: list(items) for key, items in state.items()}
    for f, key, value in micro_of(txn):
        if f != "r":
            state.setdefault(key, []).append(value)
        elif txn.outcome is Outcome.OK and not _shows(value, state.get(key, [])):
            return None
    return state


def _shows(value: Any, items: list[Any]) -> bool:
    """Return whether a read of a list, or of a register that held all this, returns the value."""
    return value == (items if isinstance(value, list) else items[-1] if items else None)


def serializable(history: History, early: Any = never) -> bool:
    """Return whether some order of all transactions explains their reads."""
    return any(_ordered(txns, {}, early) for txns in possible(history))


def _ordered(left: list[Txn], state: State, early: Any) -> bool:
    for txn in left:
        if any(early(other, txn) for other in left):
            continue
        after = applied(txn, state)
        rest = [item for item in left if item is not txn]
        if after is not None and _ordered(rest, after, early):
            return True
    return not left


def snapshot_isolated(history: History, early: Any = never) -> bool:
    """Return whether starts and commits can be ordered so that snapshots explain all.

    Each reads what was committed when it started, with its own appends; of two that overlap, no
    more than one changes a key.
    """
    return any(_snapshots(txns, {}, {}, early) for txns in possible(history))


def _snapshots(left: list[Txn], begun: dict[int, frozenset[Any]], state: State, early: Any) -> bool:
    """left: not committed. begun: by transaction, the keys changed since it started."""
    for txn in left:
        position = txn.invoke_index
        if position not in begun:
            if applied(txn, state) is None or any(early(other, txn) for other in left):
                continue
            if _snapshots(left, {**begun, position: frozenset()}, state, early):
                return True
            continue
        keys = {key for f, key, _ in txn.argument if f != "r"}
        if keys & begun[position]:
            continue
        after = {key: list(items) for key, items in state.items()}
        for f, key, value in txn.argument:
            if f != "r":
                after.setdefault(key, []).append(value)
        rest = [item for item in left if item is not txn]
        changed = {other: done | keys for other, done in begun.items() if other != position}
        if _snapshots(rest, changed, after, early):
            return True
    return not left


def some_commit_order(history: History, has_seen: Any) -> bool:
    """Return whether an order of registers' transactions keeps the axiom (Biswas and Enea, 2019).

    If a reader had seen one of two writers of a key and read the value of the other, the one it had
    seen comes first.
    """
    alive = [op for op in history if op.outcome is not Outcome.FAIL]
    done = [op for op in alive if op.outcome is Outcome.OK]
    writer = {(key, value): txn for txn in alive for f, key, value in micro_of(txn) if f == "w"}
    last = {(txn.invoke_index, key): value for (key, value), txn in writer.items()}
    reads, edges = [], set()
    for txn in done:
        known: dict[Any, Any] = {}
        for position, (f, key, value) in enumerate(txn.result):
            if f == "w":
                known[key] = value
                continue
            if key in known and known[key] != value and has_seen is not _seen_before:
                return False
            source = None if value is None else writer.get((key, value))
            if value is not None and source is None:
                return False
            if source is txn:
                if value not in [v for f, k, v in txn.result[:position] if (f, k) == ("w", key)]:
                    return False
            elif source is not None:
                if last[source.invoke_index, key] != value:
                    return False
                edges.add((source.invoke_index, txn.invoke_index))
            if source is not txn:
                reads.append((txn, position, key, source))
            known.setdefault(key, value)
    order = {(a.invoke_index, b.invoke_index) for a in alive for b in alive if in_process(a, b)}
    for txn, position, key, source in reads:
        for other in {
            item.invoke_index: item for (k, _), item in writer.items() if k == key
        }.values():
            if other in (source, txn):
                continue
            if has_seen(txn, position, other, edges, edges | order, writer):
                if source is None:
                    return False
                order.add((other.invoke_index, source.invoke_index))
    return not _is_cyclic(edges | order)


def _seen_before(txn: Txn, position: int, other: Txn, _reads: Any, _all: Any, writer: Any) -> bool:
    return any(
        f == "r" and writer.get((key, value)) is other for f, key, value in txn.result[:position]
    )


def _seen_at_all(txn: Txn, _place: int, other: Txn, _reads: Any, edges: Any, _writer: Any) -> bool:
    return (other.invoke_index, txn.invoke_index) in edges


def _seen_through_others(txn: Txn, _p: int, other: Txn, _r: Any, edges: Any, _w: Any) -> bool:
    ahead, seen = [other.invoke_index], set()
    while ahead:
        now = ahead.pop()
        seen.add(now)
        ahead += [head for tail, head in edges if tail == now and head not in seen]
    return txn.invoke_index in seen


def read_committed(history: History, *, atomic: bool) -> bool:
    """Return whether some order of appends has neither G0 nor G1; atomic: nor fractured reads."""
    return _some_order(history, lambda txns, order: _is_committed(txns, order, atomic=atomic))


def has_view(history: History, *, is_whole: bool) -> bool:
    """Return whether some order has neither G1 nor a cycle with a single anti-dependency.

    is_whole: of whole transactions (Adya's PL-2+), which read what they appended themselves; else
    such that the read which missed something came after what depends on it (PL-2L).
    """

    def test(txns: list[Txn], order: dict[Any, Any]) -> bool:
        return _is_committed(txns, order, atomic=False) and _has_view(txns, order, is_whole)

    return _some_order(history, test)


def has_view_of_registers(history: History) -> bool:
    """Return the same for registers, each represented as the list of its values so far."""

    def test(txns: list[Txn], order: dict[Any, Any]) -> bool:
        values = {key: [None, *(value for _, value in items)] for key, items in order.items()}

        def listed(f: str, key: Any, value: Any) -> list[Any]:
            if f == "w":
                return ["append", key, value]
            return [f, key, values.get(key, [None])[1:][: values.get(key, [None]).index(value)]]

        try:
            known = [replace(t, result=t.result and [listed(*m) for m in t.result]) for t in txns]
        except ValueError:  # it was never written
            return False
        known = [replace(t, argument=[listed(f, k, v) for f, k, v in t.argument if f == "w"])
                for t in known]  # fmt: skip
        return _is_committed(known, order, atomic=False) and _has_view(known, order, is_whole=True)

    return _some_order(history, test, "w")


def _has_view(txns: list[Txn], order: dict[Any, Any], is_whole: bool) -> bool:
    into: list[
        tuple[int, int, int]
    ] = []  # (writer, reader, index of the operation) of each dependency
    missed: list[
        tuple[int, int, int]
    ] = []  # (reader, index of the operation, writer) of each missed write
    for number, txn in enumerate(txns):
        for position, (f, key, value) in enumerate(micro_of(txn)):
            items = order.get(key, [])
            if f == "append":
                at = items.index((number, value))
                into += [(items[at - 1][0], number, position)] if at else []
            elif txn.outcome is Outcome.OK:
                own = [v for g, k, v in txn.result[:position] if (g, k) == ("append", key)]
                if is_whole and own != [v for n, v in items[: len(value)] if n == number]:
                    return False
                into += [(items[len(value) - 1][0], number, position)] if value else []
                missed += [(number, position, items[len(value)][0])] if items[len(value) :] else []
    edges = {(tail, head) for tail, head, _ in into if tail != head}
    for number, position, other in missed:
        ahead, seen = [other], {other}
        while ahead and other != number:
            now = ahead.pop()
            for tail, head, at in into:
                if tail == now and head == number != tail and (is_whole or at <= position):
                    return False
            seen.add(now)
            ahead += [head for tail, head in edges if tail == now and head not in seen]
    return True


def _some_order(history: History, test: Any, changes: str = "append") -> bool:
    """Return whether a test holds for some order of what was appended."""
    for txns in possible(history):
        appended: dict[Any, list[tuple[int, Any]]] = {}
        for number, txn in enumerate(txns):
            for f, key, value in micro_of(txn):
                if f == changes:
                    appended.setdefault(key, []).append((number, value))
        orders = [_orders(items) for items in appended.values()]
        for picked in product(*orders):
            if test(txns, dict(zip(appended, picked, strict=True))):
                return True
    return False


def _orders(items: list[tuple[int, Any]]) -> list[list[tuple[int, Any]]]:
    """Yield the orders that keep the appends of each transaction together. Others have G0."""
    writers = list(dict.fromkeys(number for number, _ in items))
    return [
        [item for number in order for item in items if item[0] == number]
        for order in permutations(writers)
    ]


def _is_committed(txns: list[Txn], order: dict[Any, Any], *, atomic: bool) -> bool:
    edges = set()
    for items in order.values():
        edges |= {(a, b) for (a, _), (b, _) in pairwise(items) if a != b}
    for number, txn in enumerate(txns):
        if txn.outcome is not Outcome.OK:
            continue
        sources, seen = set(), {}
        for at, (f, key, value) in enumerate(txn.result):
            if f == "append":
                continue
            own = [v for g, k, v in txn.result[:at] if (g, k) == ("append", key)]
            items = order.get(key, [])
            if value != [v for _, v in items[: len(value)]]:
                return False
            is_whole = value[len(value) - len(own) :] == own and len(value) >= len(own)
            if atomic and not is_whole:
                return False
            length = len(value) - len(own) if is_whole else len(value)
            if length and items[length - 1][0] == number:
                if items[length - 1][1] not in own:
                    return False  # its own later append
            elif length:
                if length < len(items) and items[length - 1][0] == items[length][0]:
                    return False  # an intermediate state of another
                edges.add((items[length - 1][0], number))
                sources.add(items[length - 1][0])
            if atomic and seen.setdefault(key, length) != length:
                return False
        if atomic and any(
            writer in sources
            for key, length in seen.items()
            for writer, _ in order.get(key, [])[length:]
        ):
            return False
    return not _is_cyclic(edges)


def _is_cyclic(edges: set[tuple[int, int]]) -> bool:
    while edges:
        heads = {head for _, head in edges}
        rest = {(tail, head) for tail, head in edges if tail in heads}
        if rest == edges:
            return True
        edges = rest
    return False


def random_history(rng: random.Random, size: int = 4) -> History:
    """Generate a history of transactions on replicas that lag, lose and reorder a little."""
    keys, elements, count = rng.choice([1, 2, 2, 3]), iter(range(1, 100)), rng.randint(2, size)
    starts = sorted(rng.sample(range(3 * count), count))
    ends = [start + rng.randint(1, 6) for start in starts]
    events = [(at, 1, n) for n, at in enumerate(starts)] + [(at, 0, n) for n, at in enumerate(ends)]
    index = {(kind, n): position for position, (_, kind, n) in enumerate(sorted(events))}
    state: State = {}
    past: list[State] = [{}]
    is_strict = rng.random() < 0.3
    last_end: dict[int, float] = {}
    operations = []
    for n in range(count):
        lag = 1 if is_strict else min(3, len(past))
        mine = {key: list(items) for key, items in past[-rng.randint(1, lag)].items()}
        micro: list[Any] = []
        fate = rng.random()
        outcome = Outcome.OK if fate < 0.8 else Outcome.INFO if fate < 0.92 else Outcome.FAIL
        takes = rng.random() < {Outcome.OK: 1, Outcome.INFO: 0.5, Outcome.FAIL: 0.1}[outcome]
        for _ in range(rng.randint(1, 3)):
            key = rng.randrange(keys)
            if rng.random() < 0.5:
                element = next(elements)
                mine.setdefault(key, []).append(element)
                micro.append(["append", key, element])
                if takes:
                    state = {k: list(v) for k, v in state.items()}
                    state.setdefault(key, []).append(element)
                    if rng.random() < 0.1:
                        past.append(state)
                continue
            if rng.random() < 0.1:
                mine = {k: list(v) for k, v in rng.choice([*past, state]).items()}
            value = list(mine.get(key, []))
            if rng.random() < 0.02:
                rng.shuffle(value)
            micro.append(["r", key, value])
        past.append(state)
        begun, done = index[1, n], index[0, n]
        process = next(p for p in range(100) if last_end.get(p, -1) < begun)
        last_end[process] = float("inf") if outcome is Outcome.INFO else done
        operations.append(
            Operation(
                process=process,
                session=process,
                f="txn",
                outcome=outcome,
                invoke_index=begun,
                complete_index=None if outcome is Outcome.INFO else done,
                argument=[[f, key, None if f == "r" else value] for f, key, value in micro],
                result=micro if outcome is Outcome.OK else None,
            )
        )
    return History.of(operations)


def as_registers(history: History) -> History:
    """Return the history with a register for each list: the last element is its value."""

    def last(value: Any) -> Any:
        return value if not isinstance(value, list) else value[-1] if value else None

    def changed(micro: Any) -> Any:
        return micro and [["r" if f == "r" else "w", key, last(value)] for f, key, value in micro]

    return History.of(
        replace(item, argument=changed(item.argument), result=changed(item.result))
        for item in history
    )
