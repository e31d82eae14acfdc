"""Finds the keys that the final reads could not read, in a system that served after healing.

Checkers of consistency pass over a read that failed, so a store that answers only errors for its
old data would satisfy them all. The final operations are known by their phase and not by their
name, so that this holds for users' own workloads too. A transaction has no key of its own: each
read-only one stands for the keys that it reads.

The recovery bound of a key begins with its own first failure. A few failures long after healing may
be a passing election. Only if the system has reported all along that it has not settled does the
bound begin with the healing.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import numpy as np

from splitbrain.core.client import ABSENT
from splitbrain.core.columns import Integers
from splitbrain.core.value import Value, canonical
from splitbrain.service.kinds import CONDITIONAL, READ_ONLY_TXN, READS
from splitbrain.service.model import Service

IS_ABSENT = re.compile(f"^{re.escape(ABSENT)}")
""""Does not exist" is an answer about data, which `total-loss` judges."""


@dataclass(frozen=True, slots=True, kw_only=True)
class FailedRead:
    """A final operation that never succeeded."""

    kind: str
    keys: tuple[Value, ...]
    """Its key, or those of a transaction; none for a read of all data."""
    rows: Integers
    """Its attempts."""
    from_ns: int
    """When its recovery bound began."""
    outlasts_bound: bool
    others_worked: bool
    """Whether any final operation succeeded."""


def failed_reads(service: Service) -> Sequence[FailedRead]:
    """Return the final operations that only failed, although something succeeded after healing.

    Their kind and their key must have worked once: a client may fail for a key that was never
    written. A system that reports a problem itself need only have served some final operation.
    """
    is_final = service.started >= service.final_ns
    failed = is_final & service.completed & ~service.ok
    if not failed.any() or not service.has_served_again:
        return ()
    served = service.ok & is_final
    others_worked = bool(served.any())
    is_reported = others_worked and bool(service.unsettled)
    if not is_reported:
        existing = service.keys[service.history.took_effect]
        failed &= ~service.has_error(IS_ABSENT) & np.isin(service.keys, existing)
    found = []
    for kind, own in service.kinds.items():
        if not (is_reported or service.ok[own].any()):
            continue
        suspects = failed & own
        if kind in CONDITIONAL and not is_reported:
            suspects &= service.unserved
        read = np.flatnonzero(own & served)
        for keys, rows in _never_read(service, kind, np.flatnonzero(suspects), read):
            from_ns = service.healed_ns if is_reported else int(service.started[rows[0]])
            found.append(
                FailedRead(
                    kind=kind,
                    keys=keys,
                    rows=rows,
                    from_ns=from_ns,
                    outlasts_bound=service.outlasts_bound(rows, from_ns),
                    others_worked=others_worked,
                )
            )
    return found


def keys_of(reads: Sequence[FailedRead]) -> Sequence[Value]:
    """Return the keys of these reads, each once."""
    return [*{canonical(key): key for read in reads for key in read.keys}.values()]


def _never_read(
    service: Service, kind: str, failed: Integers, read: Integers
) -> Iterator[tuple[tuple[Value, ...], Integers]]:
    """Group the rows of failures by their keys, and leave out those that were also read."""
    history = service.history

    def keys_at(row: int) -> list[Value]:
        if kind != READ_ONLY_TXN:
            return [] if (key := history.key.value(row)) is None else [key]
        argument = history.argument.value(row)
        steps = argument if isinstance(argument, list) else []
        return [step[1] for step in steps if isinstance(step, list) and len(step) > 1]

    groups: dict[str, list[int]] = defaultdict(list)
    for row in failed.tolist():
        groups[canonical(keys_at(row))].append(row)
    for row in read.tolist() if groups else ():
        groups.pop(canonical(keys_at(row)), None)
    for rows in groups.values():
        if (keys := keys_at(rows[0])) or kind in READS:
            yield tuple(keys), np.array(rows)
