"""Wraps a user's checker, which may be a plain class, so that it has all members of `Checker`."""

import inspect
from contextlib import suppress
from functools import partial
from typing import Any

from splitbrain.core.plugin import read_signature
from splitbrain.core.value import Value, require_value
from splitbrain.core.verdict import Checker
from splitbrain.user_code.adapter import Adapter


class CheckerAdapter(Adapter, Checker):
    """A user's checker. A plain class needs no evidence unless it says so."""

    def _completed(self, own: dict[str, Any]) -> dict[str, Any]:
        """Return the members that the user defined (`own`), with defaults for the missing ones."""
        default = Checker.needs if self._inherits else ()
        return {
            "parameters": partial(_infer_parameters, self.__wrapped__),
            **own,
            "needs": frozenset(own.get("needs", default)),
        }


def _infer_parameters(checker: object) -> dict[str, Value]:
    """Return the constructor arguments that are JSON, and kept as `self.NAME` or `self._NAME`."""
    constructor = type(checker).__init__
    if not inspect.isfunction(constructor):
        return {}

    parameters = {}
    for name in read_signature(constructor).parameters:
        for attribute in (f"_{name}", name):
            with suppress(AttributeError, ValueError):
                parameters[name] = require_value(getattr(checker, attribute))
    return parameters


def adapt_checker(checker: object) -> Checker:
    """Return a checker that may have come from a user's code. Raises: ContractError."""
    return CheckerAdapter.of(checker, type(checker).__name__)
