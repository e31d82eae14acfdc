"""Adapts a user's checker."""

from __future__ import annotations

from typing import Any

from splitbrain.core.verdict import Checker
from splitbrain.plugins.adapter import Adapter


class CheckerAdapter(Adapter, Checker):
    """A user's checker. A plain class needs no evidence unless it says so."""

    def _completed(self, own: dict[str, Any]) -> dict[str, Any]:
        default = Checker.needs if self._inherits else ()
        return {**own, "needs": frozenset(own.get("needs", default))}


def adapted(checker: object) -> Checker:
    """Return a checker that may have come from a user's code. Raises: ContractError."""
    return CheckerAdapter.of(checker, type(checker).__name__)
