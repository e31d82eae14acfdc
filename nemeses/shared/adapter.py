"""Adapts a user's nemesis: names it, and checks its proofs.

The base class `Adapter` reads the attributes and methods (*members*) of a user's object, and then
stands in for that object. It calls the two hooks below while it does so. The user's class either
inherits from `Nemesis` (`_inherits`), or is a *plain* class that merely has the right methods.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from msgspec import json

from splitbrain.core.facets import Testbed
from splitbrain.core.fault import Injection, ResolvedFault
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.value import require_value
from splitbrain.user_code.adapter import Adapter
from splitbrain.user_code.tracebacks import definition_location


class NemesisAdapter(Adapter, Nemesis):
    """A user's nemesis. A plain class without a `kind` has the name under which it was loaded."""

    def _also_required(self, given: Mapping[str, Any]) -> Sequence[str]:
        """Require `heal` from a plain class, which does not inherit from `Nemesis`."""
        return () if self._inherits else ("heal",)

    def _completed(self, members: dict[str, Any]) -> dict[str, Any]:
        """Return the members of the user's class, with a wrapper around `inject`."""
        if not self._inherits:
            # `_source` is the name that the user gave. "faults.py:Flood" yields the kind "Flood".
            members["kind"] = members.get("kind") or self._source.rpartition(":")[2]
        members["inject"] = partial(_inject_and_check_proof, members["inject"])
        return members


def _inject_and_check_proof(
    inject: Callable[..., object], testbed: Testbed, resolved: ResolvedFault
) -> Injection:
    """Call the user's `inject`, which may return an Injection, only a proof, or nothing.

    A proof is what was observed of the fault's effect. If it is not valid JSON, the fault has still
    been injected, so it is marked as unproved instead of failing.
    """
    returned = inject(testbed, resolved)
    injection = returned if isinstance(returned, Injection) else Injection(resolved=resolved)
    try:
        if isinstance(returned, Injection):
            json.encode(returned.proof)  # raises if the proof cannot be stored
            return returned
        return replace(injection, proof=require_value(returned))
    except (TypeError, ValueError) as error:
        reason = f"its inject must return a proof in JSON: {error} ({definition_location(inject)})"
        return replace(injection, proof={"unproved": reason})
