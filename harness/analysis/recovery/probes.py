"""Chooses the operations that a run retries after healing, to see whether all works again.

A run ends with a final phase: first the final reads, then rounds of retries. Before each round,
`controller/final/prober.py` asks this module for *probes*. A probe is a goal such as "a write must
succeed at n2" or "a read of key 7 must succeed". It comes with *examples*: earlier operations from
which the retries are made. The *kind* of an operation is its name, such as `read`; transactions are
split into those that write and those that only read.

Probes cover what is failing, and the nodes that nobody has tried since the system became whole
again. That moment is `Service.rejoined_ns`, when the last node came back. It may be later than
`healed_ns`, the end of the last fault. Successes in between prove little, because it is often the
return of a node that does the harm. After these retries, a *sample* of probes goes to the keys that
the load has not used since then.

Variables such as `is_kind` are masks, with one element for each row of the history.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import cycle, islice

import numpy as np

from splitbrain.analysis.recovery.checklist import Checklist
from splitbrain.analysis.recovery.exemptions import Circumstances, find_exemption
from splitbrain.analysis.recovery.model import Service, keep_last_of_each
from splitbrain.core.columns import Booleans, Integers
from splitbrain.core.generator import Invocation
from splitbrain.core.operation import RELEASE, WRITE
from splitbrain.core.value import canonical

EXAMPLES = 16
"""How many earlier operations a probe gets as examples."""


@dataclass(frozen=True, slots=True)
class Probe:
    """A kind of operation that is to succeed once."""

    kind: str
    examples: Sequence[Invocation]
    """Earlier operations of this kind. Attempts take them in turn, since a key may be broken."""
    node: str | None = None
    """None if any node will do."""
    keys: frozenset[str] = frozenset()
    """The keys on which it must succeed, in canonical form; empty if any will do, or with steps."""
    steps: Sequence[Invocation] = ()
    """The exact operations of each attempt. If this is empty, the workload chooses them."""


def plan_node_probes(checklist: Checklist) -> Iterator[Probe]:
    """Yield a probe for each pair of a kind and a node that is failing, or is still untried.

    A failing kind is probed at every node, because another node may have taken over. A node that
    serves nothing is probed with every kind.
    """
    service = checklist.service

    # These outages are undecided, or already count against the system (no rule excuses them).
    unexcused = [item.outage for item in checklist.items if item.is_pending or item.rule is None]
    # An open outage still goes on. None for its `keys` or its `kind` stands for all of them.
    failing_kinds = {outage.kind for outage in unexcused if outage.keys is None and outage.is_open}
    failing_nodes = {outage.node for outage in unexcused if outage.kind is None and outage.is_open}

    since_rejoin = service.started_ns >= service.rejoined_ns
    # An attempt in the final phase always counts. An earlier one counts only if it took effect.
    counts_as_test = service.is_final | service.history.took_effect
    for kind, is_kind in list_kinds_to_retry(service):
        recent_attempts = is_kind & since_rejoin
        nodes_to_probe = [
            node
            for node in _list_nodes_to_ask(checklist, recent_attempts)
            if kind in failing_kinds
            or node in failing_nodes
            or not (recent_attempts & counts_as_test & service.node_masks[node]).any()
        ]
        if not nodes_to_probe:
            continue

        # Each node starts with another example, so that the probes use different keys.
        examples = _choose_examples(service, is_kind)
        for node_index, node in enumerate(nodes_to_probe):
            offset = node_index % len(examples)
            yield Probe(kind, [*examples[offset:], *examples[:offset]], node)


def _list_nodes_to_ask(checklist: Checklist, attempts: Booleans) -> Collection[str]:
    """Return the nodes at which a kind of operation may be probed.

    If one of the attempts has worked, these are the nodes that are expected to serve. Otherwise
    they are all nodes with clients, even those that were removed from the cluster.
    """
    service = checklist.service
    # `shows_service` leaves out replies like "the lock is held", which a stuck system gives too.
    has_worked = (attempts & service.shows_service).any()
    return checklist.circumstances.nodes.expected_to_serve if has_worked else service.node_masks


def plan_failing_key_probes(checklist: Checklist) -> Iterator[Probe]:
    """Yield a probe for each key that has failed in the final phase without an excuse."""
    for outage in checklist.failing_keys:
        if outage.outlasts_bound:
            continue  # the key has had the whole recovery bound, so more retries decide nothing

        if find_exemption(checklist.circumstances, outage) is None:
            example = checklist.service.get_invocation(int(outage.rows[-1]))
            keys = frozenset(map(canonical, outage.keys or ()))
            yield Probe(str(outage.kind), [example], outage.node, keys)


def plan_control(service: Service) -> Iterator[Probe]:
    """Yield a read that has worked. If it fails too, the cause is wider than what is retried."""
    for kind, is_kind in list_kinds_to_retry(service):
        if service.meanings[kind].only_reads:
            yield Probe(kind, _choose_examples(service, is_kind))


def plan_stuck_lock_probes(checklist: Checklist) -> Iterator[Probe]:
    """Yield a probe for some of the locks that are refused after their release.

    Each attempt repeats the last refused acquire, and then releases the lock.
    """
    outages = [
        item.outage for item in checklist.items if item.outage.is_stuck_lock and item.is_pending
    ]
    for outage in outages[:EXAMPLES]:
        acquire = checklist.service.get_invocation(int(outage.rows[-1]))
        release = Invocation(RELEASE.name, acquire.key)
        yield Probe(acquire.f, [acquire], steps=[acquire, release])


def plan_struck_key_probes(service: Service) -> Iterator[Probe]:
    """Yield a probe for the last write at each node before a fault, unless it was repeated since.

    A node that dies in the middle of a write may leave its key locked.
    """
    for kind, is_kind in list_kinds_to_retry(service):
        writes = np.flatnonzero(is_kind & service.is_in_load & service.meanings[kind].writes)
        is_struck = np.zeros_like(is_kind)
        for period in service.quiet_periods[:-1][-EXAMPLES:]:
            earlier = writes[service.started_ns[writes] < period.until_ns]
            is_struck[keep_last_of_each(earlier, service.node_indexes)] = True
            is_struck[earlier[service.ended_ns[earlier] >= period.until_ns]] = True
        is_struck &= _select_unreached(service, is_kind & service.is_proper_reply)
        for row in _sample(_find_last_on_each_key(service, is_struck), EXAMPLES):
            yield Probe(kind, [service.get_invocation(row)])


def has_plain_writes(service: Service) -> bool:
    """Return whether the load overwrites its keys with unique numbers, so that any will do."""
    history = service.history
    rows = np.flatnonzero(history.is_f(WRITE.name) & history.took_effect)[-1000:]
    values = [history.argument.value(row) for row in rows.tolist()]
    are_unique = all(type(value) is int for value in values) and len({*values}) == len(values)
    overwrites = len(np.unique(service.key_codes[rows])) < len(rows)
    return are_unique and overwrites and not service.meanings[WRITE.name].may_be_refused


def plan_sample(
    run: Circumstances,
    sizes: Mapping[str, int],
    *,
    has_load: bool,
    spares_keys: bool,
    repeats: bool = False,
) -> list[Probe]:
    """Return probes for what the load has not reached. Any first part covers all nodes evenly.

    They follow operations of the load, so no key gets more requests than it has had before. Once
    keys have failed, they get up to three quarters, which finds a shard that fails now and then.

    sizes: how many attempts each node gets at most, by kind.
    has_load: whether the load has been a sample of the keys that it used since healing.
    spares_keys: write only to those keys. If the replicas of another key differ, a write would
        remove that difference before a dump can show it.
    repeats: follow each operation several times if there are too few, as in a short test.
    """
    service = run.service
    nodes = [*run.nodes.expected_to_serve]
    attempts: list[tuple[int, Probe]] = []
    for kind, size in sizes.items():
        is_kind = service.kind_masks[kind]
        is_unreached = _select_unreached(service, is_kind & ~service.is_final)
        is_example = is_kind & service.is_in_load & (is_unreached | (not has_load))
        if spares_keys and service.meanings[kind].writes:
            is_example = is_kind & ~_select_unreached(service, is_kind) & (not has_load)

        failed = is_kind & service.is_final & run.has_failed
        if not service.is_proper_reply[is_kind & service.is_before_faults].all():
            failed &= service.has_unknown_outcome  # keys may differ in how often they refuse
        suspects = _sample(_find_last_on_each_key(service, failed), EXAMPLES)
        # Each stretch of a sample has other examples, since the history has grown.
        rows = _sample(np.flatnonzero(is_example), size * len(nodes), seed=len(is_kind))
        if repeats:
            rows = [*islice(cycle(rows), size * len(nodes))]
        for turn, row in enumerate(rows):
            example = suspects[turn // 4 % len(suspects)] if suspects and turn % 4 else row
            probe = Probe(kind, [service.get_invocation(example)], nodes[turn % len(nodes)])
            attempts.append((turn, probe))
    return [probe for _, probe in sorted(attempts, key=lambda attempt: attempt[0])]


def _select_unreached(service: Service, among: Booleans) -> Booleans:
    """Return the operations on the keys that none of some others has had since `rejoined_ns`."""
    reached = service.key_codes[among & (service.started_ns >= service.rejoined_ns)]
    # An operation without a key of its own, such as a transaction, has a negative code.
    return ~np.isin(service.key_codes, reached[reached >= 0])


def find_untried_writes(service: Service) -> Sequence[str]:
    """Return all kinds that write if no write at all was tried since healing, and else none."""
    writes = {
        kind: is_kind
        for kind, is_kind in list_kinds_to_retry(service)
        if service.meanings[kind].writes
    }
    since_healing = service.started_ns >= service.healed_ns
    return () if any(since_healing[is_kind].any() for is_kind in writes.values()) else [*writes]


def list_kinds_to_retry(service: Service) -> Iterator[tuple[str, Booleans]]:
    """Yield the name and the mask of each kind that has worked once, and so must work again.

    A kind that writes must have succeeded during the load. For a kind that only reads, a success in
    the final phase is enough.
    """
    worked = service.is_ok & (service.is_in_load | service.is_final)
    for kind, is_kind in service.kind_masks.items():
        successes = is_kind & worked
        if not service.meanings[kind].only_reads:
            successes &= ~service.is_final
        if successes.any():
            yield kind, is_kind


def _choose_examples(service: Service, is_kind: Booleans) -> list[Invocation]:
    """Return a sample of a kind's successful operations, on different keys if they have keys.

    The oldest come first, because the newest keys are those that the last faults have hit.
    """
    rows = _find_last_on_each_key(service, is_kind & service.is_ok)
    return [service.get_invocation(row) for row in sorted(_sample(rows, EXAMPLES))]


def _find_last_on_each_key(service: Service, selected: Booleans) -> Integers:
    """Return the last selected row of each key, in the order of the history.

    Operations without a key of their own, such as transactions, cannot be grouped like this. For
    them, all selected rows are returned.
    """
    rows = np.flatnonzero(selected)
    if not len(rows) or service.get_invocation(int(rows[-1])).key is None:
        return rows
    return keep_last_of_each(rows, service.key_codes)


def _sample(rows: Integers, count: int, seed: int = 0) -> list[int]:
    """Return up to `count` random rows. The seed is fixed, so a replay chooses the same ones.

    Taking every n-th row instead could miss a shard, if keys are dealt to the shards in turn.
    """
    return [int(row) for row in np.random.RandomState(seed).permutation(rows)[:count]]
