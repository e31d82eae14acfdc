"""Adapts a user's nemesis: checks its proofs, and gives it the testbed that it was written for."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from msgspec import json

from splitbrain.core.facets import Testbed
from splitbrain.core.fault import Injection, ResolvedFault
from splitbrain.core.nemesis import Nemesis
from splitbrain.core.value import require_value
from splitbrain.deprecated.testbed import with_former_testbed
from splitbrain.plugins.adapter import Adapter
from splitbrain.plugins.tracebacks import definition_location


class NemesisAdapter(Adapter, Nemesis):
    """A user's nemesis. A plain class without a `kind` has the name under which it was loaded."""

    def _also_required(self, given: Mapping[str, Any]) -> Sequence[str]:
        return () if self._inherits else ("heal",)

    def _completed(self, own: dict[str, Any]) -> dict[str, Any]:
        if not self._inherits:
            own["kind"] = own.get("kind") or self._source.rpartition(":")[2]
        own["inject"] = partial(_injected, own["inject"])
        for name in own.keys() & {"unavailable", "prepare", "inject", "heal"}:
            own[name] = with_former_testbed(own[name])
        return own


def _injected(
    inject: Callable[..., object], testbed: Testbed, resolved: ResolvedFault
) -> Injection:
    """Inject a fault; the nemesis may return an Injection, only a proof, or nothing."""
    result = inject(testbed, resolved)
    injection = result if isinstance(result, Injection) else Injection(resolved=resolved)
    try:
        if injection is result:
            json.encode(injection.proof)
            return injection
        return replace(injection, proof=require_value(result))
    except (TypeError, ValueError) as error:  # the fault was injected all the same
        reason = f"its inject must return a proof in JSON: {error} ({definition_location(inject)})"
        return replace(injection, proof={"unproved": reason})
