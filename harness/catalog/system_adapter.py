"""Adapts a user's system: what it must define, and what it gets from a known protocol."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping, Sequence
from typing import Any

from splitbrain.catalog.builtins import MAELSTROM_WORKLOADS, WORKLOADS
from splitbrain.core.errors import ContractError
from splitbrain.core.system import System
from splitbrain.plugins.adapter import AdapterWithFacts
from splitbrain.references import declared_name, with_named_systems


class SystemAdapter(AdapterWithFacts, System):
    """A user's system."""

    _known_facts = (
        *WORKLOADS,
        *MAELSTROM_WORKLOADS,
        "opening_balance",
        "persisted",
        "offset_reset",
    )

    def __init__(self, plugin: object, source: str) -> None:
        super().__init__(plugin, source)
        limits: dict[str, Any] = {
            "recovery_bound_s": self.facts.get("recovery_bound_s", 1.0),
            "failover_s": self.facts.get("failover_s", 1.0),
            "settle_limit_s": 1.0 if self.settle_limit_s is None else self.settle_limit_s,
        }
        for name, limit_s in limits.items():
            if type(limit_s) not in (int, float) or not 0 < limit_s < math.inf:
                message = f"{source}: {name!r} must be a number of seconds, not {limit_s!r}"
                raise ContractError(message)
        for name, role in self.roles.items():
            if (
                type(role.count) is not int
                or role.count < 1
                or not re.fullmatch(r"[\w-]+", str(name))
            ):
                problem = f"the role {name!r} needs a name of one word, and a count from 1 on"
                raise ContractError(f"{source}: {problem}")

    def _also_required(self, given: Mapping[str, Any]) -> Sequence[str]:
        """Containers bring their daemons, and some workloads their clients."""
        if "daemons" in given:
            return ()
        if given.keys() & {"client", "client_class"}:
            return ("daemons",) if "install" in given else ()
        return ("daemons", "client")

    def _completed(self, own: dict[str, Any]) -> dict[str, Any]:
        if "default_workload" in own:
            own["default_workload"] = declared_name(own["default_workload"], "workload")
        if "checkers" in own:
            numbered = enumerate(own["checkers"], 1)
            own["checkers"] = tuple(declared_name(one, f"checker-{at}") for at, one in numbered)
        if "roles" in own:
            own["roles"] = with_named_systems(own["roles"])
        lend = getattr(getattr(self.__wrapped__, "client", None), "complete_abilities", None)
        return lend(own, self.facts) if lend else own
