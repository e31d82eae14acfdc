"""Lets the firewall rules of a fault expire in the kernel, on Kubernetes.

Normally the agent's watchdog removes them when the controller is gone. But on Kubernetes it runs in
a separate *fault pod*, which may be killed while its rules stay in the pods under test. So each
chain begins with a rule that accepts every packet unless a set has the element 0, and that element
times out unless the watchdog renews it.
"""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterable

from .. import paths
from ..tool import RefusedError, nft

RUN = "SPLITBRAIN_POD_RUN"
"""The environment variable with the id of the run, which only fault pods have."""
TIMEOUT_S = 25
_RENEW_S = 5
_TABLES = paths.VOLATILE / "expiring"
"""Has a file for each table with such a set, whose time of change is that of the last renewal."""


def set_chain(table: str, chain: str, hook: str, rules: Iterable[str]) -> None:
    """Add or replace a filter chain that can expire, in one transaction. Raises: RefusedError."""
    nft(
        f"add table {table}",
        f"add chain {table} {chain} {{ type filter hook {hook}; policy accept; }}",
        f"flush chain {table} {chain}",
        *guard(table, chain),
        *(f"add rule {table} {chain} {rule}" for rule in rules),
    )


def guard(table: str, chain: str) -> list[str]:
    """Return the commands that make an empty chain expire; none outside of fault pods."""
    if RUN not in os.environ:
        return []
    _TABLES.mkdir(exist_ok=True)
    (_TABLES / table).touch()
    return [
        f"add set {table} lease {{ type mark; flags timeout; }}",
        *_renewal(table),
        f"add rule {table} {chain} meta mark & 0 != @lease accept",
    ]


def renew() -> None:
    """Renew the rules of all tables for which that is due."""
    for record in _TABLES.glob("*") if paths.intents() else ():
        if abs(time.time() - record.stat().st_mtime) > _RENEW_S:
            record.touch()
            with contextlib.suppress(RefusedError):  # its faults are healed
                nft(*_renewal(record.name))


def _renewal(table: str) -> list[str]:
    return [f"flush set {table} lease", f"add element {table} lease {{ 0 timeout {TIMEOUT_S}s }}"]
