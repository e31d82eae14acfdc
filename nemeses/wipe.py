"""Replaced disks: a node is killed, and starts again with empty data directories.

Systems promise to survive that only for one node, while all others are up to date and stay so. So
this fault runs alone: it waits until no other is active and the system has settled, keeps the node
down until the others have failed over, and is active only once the system has settled again.
"""

import time
from collections.abc import Mapping
from functools import partial

from msgspec import structs

from splitbrain.core.effects import KILL, Effect
from splitbrain.core.episode import failover_s
from splitbrain.core.errors import HarnessError, StillInjectingError, UsageError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import ClusterView, DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.system import recovery_bound_s
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.attempts import BackgroundAttempts
from splitbrain.nemeses.shared.node_fault import (
    NoParameters,
    VariedFault,
    get_valid_nodes,
    require_facet,
)

_DEAD_DAEMON_LIMIT_S = 10.0
_POLL_S = 0.2


class Wipe(VariedFault[NoParameters]):
    """Replaces the disk of one node with an empty one; see the module."""

    kind = "wipe"
    effects = (*KILL, Effect.LOSES_ALL_DATA)
    # This field of the testbed is no real facet. It is None unless the system survives a wipe, and
    # the base class then reports the fault as unavailable, with `unavailable_reason`.
    facet = "kept_by_wipe"
    unavailable_reason = (
        "this system does not declare by `survives_wipe` and `unsettled` that it survives it"
    )
    runs_alone = True

    def __init__(self) -> None:
        self._attempts = BackgroundAttempts()

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        return structs.replace(fault, target="leader" if fault.target == "leader" else "one")

    def aimed(self, target: str, rng: Keyed, context: DrawContext) -> Mapping[str, Value] | None:
        # None tells a hunt not to aim at this target. {} accepts it, without parameters.
        return None if target == "all" else {}

    def resolve(self, fault: Fault, view: ClusterView) -> ResolvedFault:
        resolved = super().resolve(fault, view)
        if len(resolved.nodes) > 1:
            raise UsageError('a wipe hits one node at a time: use the target "one"')
        assert isinstance(resolved.detail, dict)
        # This tells checkers that the fault keeps to the conditions of `survives_wipe`.
        return structs.replace(resolved, detail={**resolved.detail, "promised": True})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Replace the disk; the proof is how many files and bytes were deleted.

        Raises: StillInjectingError meanwhile, HarnessError if the system is not settled before.
        """
        # The wipe runs in a background thread, so that the scheduler is not blocked. Each call
        # waits up to `_POLL_S` for the same attempt, which `key` identifies.
        attempt = partial(self._inject, testbed, resolved)
        key = (resolved.fault.id, "inject")
        return self._attempts.start_or_poll(key, attempt, _POLL_S, StillInjectingError)

    def _inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        kept_files = require_facet(testbed.kept_by_wipe, self.unavailable_reason)
        files = require_facet(testbed.data_files, self.unavailable_reason)
        nodes = get_valid_nodes(testbed, resolved)
        bound_s = recovery_bound_s(testbed.facts)
        failover_time_s = failover_s(testbed.facts, bound_s) * testbed.pace
        if reason := _await_settled(testbed, failover_time_s, nodes[0]):
            raise HarnessError(f"no disk is replaced before the system has settled: {reason}")

        testbed.daemons.kill(resolved.fault.id, nodes)
        # "stays" records that the change is permanent: healing does not bring the files back.
        proof: dict[str, Value] = {nodes[0]: files.wipe(nodes[0], kept_files), "stays": True}
        time.sleep(failover_time_s)
        testbed.daemons.heal(resolved.fault.id)
        refill_limit_s = max(bound_s, testbed.settle_limit_s or 0.0) * testbed.pace
        proof["unsettled"] = _await_settled(testbed, refill_limit_s, nodes[0])
        return Injection(resolved=resolved, proof=proof)

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Start the daemons, if injecting failed half-way."""
        testbed.daemons.heal(injection.layer)


def _await_settled(testbed: Testbed, limit_s: float, node: str) -> str | None:
    """Wait until the system has settled. Return None if it has, or else the reason why not.

    The wait ends after `limit_s`, or once a daemon of the node has been down for
    `_DEAD_DAEMON_LIMIT_S`.
    """
    began_s = last_up_s = time.monotonic()
    while (reason := testbed.unsettled()) and time.monotonic() < began_s + limit_s:
        if all(testbed.daemons.running(node).values()):
            last_up_s = time.monotonic()
        elif time.monotonic() > last_up_s + _DEAD_DAEMON_LIMIT_S * testbed.pace:
            break
        time.sleep(_POLL_S)
    return reason
