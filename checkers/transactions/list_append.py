"""Transactions over lists: find the consistency levels that their history satisfies.

Clients append each element once to its key, and read whole lists. So reads show the version order,
and with it the dependencies between transactions (Kingsbury and Alvaro, "Elle: inferring isolation
anomalies from experimental observations", VLDB 2020). A cycle is an anomaly, named as in Elle.

An append is *unseen* if it took effect but no read returned its element. Unseen appends come after
all others to their key, in an unknown order. Whether a weaker level than serializability holds may
depend on that order; see `_find_undecided_levels`.

If an element was appended twice to a key, a read does not show which of the appends it saw. Such a
key is only checked for elements that no committed transaction appended.
"""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import ClassVar

import numpy as np

from splitbrain.checkers.shared.shapes import EVERY_OPERATION, Shape, build_transaction_form
from splitbrain.checkers.transactions import levels
from splitbrain.checkers.transactions.accesses import APPEND, READ, Accesses, split_transactions
from splitbrain.checkers.transactions.cycles import find_cycles
from splitbrain.checkers.transactions.dependencies import (
    build_dependency_graph,
    find_nonmonotonic_views,
)
from splitbrain.checkers.transactions.direct import (
    find_direct_anomalies,
    find_uncommitted_elements,
    make_edge_explainer,
)
from splitbrain.checkers.transactions.levels import (
    LevelChecker,
    build_cycle_anomaly,
    describe_repeated_change,
)
from splitbrain.checkers.transactions.versions import (
    States,
    Versions,
    compute_read_states,
    infer_version_order,
)
from splitbrain.core.evidence import Evidence
from splitbrain.core.facts import Facts
from splitbrain.core.history import History
from splitbrain.core.verdict import Anomaly, Verdict, unknown


@dataclass(frozen=True)
class ListAppend(LevelChecker):
    """Checker for transactions of appends and reads.

    consistency: the level that is checked; see `transactions.levels`.
    """

    name = "list-append"
    judges_retries = True
    shapes: ClassVar = {EVERY_OPERATION: Shape(argument=build_transaction_form(*READ, *APPEND))}
    unchecked = "anomalies of predicates, such as phantoms"

    def judge(self, history: History, evidence: Evidence) -> Verdict:
        accesses = split_transactions(history)
        if not accesses.committed.any():
            return unknown("no transaction is known to be committed")
        order = infer_version_order(accesses)
        reasons = [*accesses.reasons]
        anomalies = list[Anomaly]()
        if len(order.ambiguous_appends):
            reasons.append(
                describe_repeated_change(
                    accesses, order.ambiguous_appends, "append the same element"
                )
            )

            # The writer of an element that was appended twice is unknown. Such keys are only
            # checked for elements that no committed transaction appended.
            is_ambiguous_key = np.zeros(accesses.key_limit, np.bool_)
            is_ambiguous_key[accesses.appends.key[order.ambiguous_appends]] = True
            ambiguous_accesses = accesses.select_keys(is_ambiguous_key)
            accesses = accesses.select_keys(~is_ambiguous_key)
            anomalies += find_uncommitted_elements(
                ambiguous_accesses, infer_version_order(ambiguous_accesses)
            )
            order = infer_version_order(accesses)

        state = compute_read_states(accesses, order)
        has_time = Facts(evidence.facts).has_real_time
        anomalies += find_direct_anomalies(accesses, order, state)
        anomalies += _find_cycle_anomalies(accesses, order, state, has_time=has_time)
        undecided = _find_undecided_levels(accesses, order, state, anomalies)
        return self.verdict(history, anomalies, undecided, has_time=has_time, reasons=reasons)


def _find_cycle_anomalies(
    accesses: Accesses, order: Versions, state: States, *, has_time: bool
) -> Iterator[Anomaly]:
    reason = make_edge_explainer(accesses, order)
    ordinary = find_cycles(build_dependency_graph(accesses, order, state, has_time=has_time))
    for cycle in ordinary:
        yield build_cycle_anomaly(accesses.history, cycle, reason)
    # A view is nonmonotonic if a transaction misses a write that it already depends on. That
    # requires a cycle with a read-write edge (its name contains "-item"), or a read that
    # contradicts its own transaction. Otherwise the search can be skipped.
    if len(state.self_contradicting_reads) or any("-item" in cycle.name for cycle in ordinary):
        for cycle in find_nonmonotonic_views(accesses, order, state):
            yield build_cycle_anomaly(accesses.history, cycle, reason, "G-monotonic")


def _find_undecided_levels(
    accesses: Accesses, order: Versions, state: States, anomalies: Sequence[Anomaly]
) -> Sequence[str]:
    """Return the levels that depend on the order of appends that no read shows.

    Serializability does not depend on that order: if the known dependencies have no cycle, the
    unseen appends can be ordered to agree with them. Weaker levels may depend on it. For example,
    snapshot isolation needs an order in which no two overlapping transactions change the same key.
    Two orders are tried: by completion and by invocation. A level that fails in both is undecided,
    since it might hold in a third.
    """
    # A weaker level is in question only if the anomalies rule out just the stronger one.
    excluded = set(levels.find_ruled_out(item.name for item in anomalies))
    undecided = [
        weaker
        for stronger, weaker in levels.WRITE_ORDER_DEPENDENT
        if stronger in excluded and weaker not in excluded
    ]

    # Fewer than two such appends have only one order.
    if len(order.unseen_appends) < 2:
        return ()

    # A level holds if either order satisfies it, so keep only those that both rule out.
    for guess in (accesses.history.complete_index, accesses.history.invoke_index):
        if not undecided:
            break
        cycles = find_cycles(build_dependency_graph(accesses, order, state, guess=guess))
        names = [cycle.name for cycle in cycles]
        if any(find_nonmonotonic_views(accesses, order, state, guess=guess)):
            names.append("G-monotonic")
        undecided = [level for level in levels.find_ruled_out(names) if level in undecided]
    return undecided
