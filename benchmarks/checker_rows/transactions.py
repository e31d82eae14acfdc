"""Transactions over registers, of the size that AWDIT was measured with."""

import numpy as np

from checker_rows.micro_operations import transactions
from checker_rows.registers import SEED, last_before
from checker_rows.row import Case, Row, sizes
from splitbrain.checkers.transactions.rw_register import RwRegister
from splitbrain.core.evidence import Evidence

OPERATIONS = 4
"""In each transaction."""


def _registers(case: Case) -> Evidence:
    """Reads and writes of random keys, half and half; each transaction acts at its number.

    In broken ones it reads what was there a moment before, but never before its process had begun
    it: they are causal, and no order explains them.
    """
    rng, number = np.random.default_rng(SEED), np.arange(case.size)
    micro = np.arange(OPERATIONS * case.size)
    is_write = rng.random(len(micro)) < 0.5
    key = rng.integers(0, case.keys, len(micro))
    seen = last_before(key, is_write)
    if case.broken:
        behind = rng.integers(0, case.concurrency, case.size)
        snapshot = np.repeat(np.maximum(0, number - behind) * OPERATIONS, OPERATIONS)
        is_own = seen >= micro // OPERATIONS * OPERATIONS
        written = np.flatnonzero(is_write)
        written = written[np.argsort(key[written], kind="stable")]
        code = key[written] * len(micro) + written
        at = np.searchsorted(code, key * len(micro) + snapshot) - 1
        is_there = (at >= 0) & (key[written[at]] == key)
        seen = np.where(is_own, seen, np.where(is_there, written[at], -1))

    return transactions(
        rng,
        case.concurrency,
        np.full(case.size, OPERATIONS),
        key=key,
        is_write=is_write,
        value=np.where(is_write, micro, seen),
        is_there=seen >= 0,
        crashed=case.crashed,
    )


def _contended(name: str, crashed: float, *, broken: bool = False) -> Row:
    """Ten clients share ten keys, so that only a search finds the order of the writes."""
    cases = tuple(Case(size, 10, crashed, keys=10, broken=broken) for size in (10_000, 100_000))
    return Row(f"rw-register-{name}", RwRegister(), _registers, cases)


ROWS = (
    _contended("search", 0.0),
    _contended("timeouts", 0.05),
    _contended("broken", 0.05, broken=True),
    Row("rw-register", RwRegister(), _registers, sizes(50, keys=10_000)),
    Row(
        "rw-register-causal",
        RwRegister("causal"),
        _registers,
        sizes(50, keys=10_000, broken=True),
    ),
)
