"""What the clients of each node got during an outage."""

import numpy as np

from splitbrain.analysis.failures import typical_failures
from splitbrain.analysis.suspects import nodes_of
from splitbrain.core.history import OK_CODE, History
from splitbrain.core.value import from_canonical
from splitbrain.core.verdict import Anomaly
from splitbrain.engine.report.explanation.account import Account
from splitbrain.engine.report.glyphs import Glyphs
from splitbrain.engine.report.pictures.picture import Cell, Picture, mark_cell, nodes_shown
from splitbrain.engine.store.outage_scope import infer_outage_scope


def outage_picture(account: Account, anomaly: Anomaly, glyphs: Glyphs) -> Picture | None:
    """Return the successes, the failures and the most frequent error at each node."""
    history = account.evidence.history
    proof = anomaly.operations
    if anomaly.name not in ("no-failover", "no-recovery") or not history or not proof:
        return None
    scope = anomaly.scope or infer_outage_scope(anomaly)
    from_ns, until_ns = proof[0].start_ns, proof[-1].start_ns
    if scope.is_since_healing:
        from_ns, until_ns = _widen_period(account, history, from_ns, until_ns)
    is_counted = (history.start_ns >= from_ns) & (history.start_ns <= until_ns)
    what = "operations"

    if scope.kind == proof[0].f:
        is_counted &= history.is_f(proof[0].f)
        what = f"{proof[0].f} operations"
    if scope.is_of_one_key and proof[0].key is not None:
        keys = history.key.codes().items
        key = keys[history.invoke_index == proof[0].invoke_index]
        is_counted &= keys == key
        what += " on that key"
    codes = {str(from_canonical(name)): code for code, name in enumerate(history.node.dictionary)}
    rows = []
    for node in nodes_shown(codes, nodes_of(anomaly)):
        tried = np.flatnonzero(is_counted & (history.node.items == codes[node]))
        if not len(tried):
            continue
        failed = tried[history.outcome[tried] != OK_CODE]
        typical = typical_failures(history, failed, account.evidence)
        error = history[int(typical[0])].error if len(typical) else None
        rows.append(
            [
                Cell(account.label(node)),
                mark_cell(f"{len(tried) - len(failed):,}", is_wrong=len(tried) == len(failed)),
                Cell(f"{len(failed):,}"),
                Cell(f"{len(typical):,}{glyphs.times} {error}" if error else ""),
            ]
        )
    return Picture(
        headings=["node", "ok", "errors", "most frequent error"],
        rows=rows,
        caption=f"{what} begun from {account.moment(from_ns)} to {account.moment(until_ns)}",
    )


def _widen_period(
    account: Account, history: History, first_ns: int, last_ns: int
) -> tuple[int, int]:
    """Return when the first and the last failure of an outage since the last healing began.

    first_ns, last_ns: the same for its proof, which is only a few operations in a row.
    """
    healed_ns = max([account.origin_ns, *(fault.healed_ns or 0 for fault in account.faults)])
    is_in_outage = history.start_ns >= min(healed_ns, first_ns)
    is_recovery = (history.outcome == OK_CODE) & (history.start_ns > last_ns)
    if is_recovery.any():
        is_in_outage &= history.start_ns < history.start_ns[is_recovery].min()
    starts_ns = history.start_ns[is_in_outage]
    return int(starts_ns.min(initial=first_ns)), int(starts_ns.max(initial=last_ns))
