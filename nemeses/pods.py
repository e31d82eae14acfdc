"""Faults of Kubernetes: pods are deleted or evicted, and their owner replaces them.

A fault is active once the pod's processes have ended, and healed once the new pod is ready.
"""

import time
from typing import Annotated

import msgspec

from splitbrain.core.effects import Effect
from splitbrain.core.errors import NotInjectedYetError, StillInjectingError
from splitbrain.core.facets import Testbed
from splitbrain.core.fault import DrawContext, Fault, Injection, ResolvedFault
from splitbrain.core.randomness import Keyed
from splitbrain.core.value import Value
from splitbrain.nemeses.shared.node_fault import (
    VariedFault,
    get_valid_nodes,
    require_facet,
    require_ready,
)


class RemovalParameters(msgspec.Struct, frozen=True, kw_only=True):
    """How long containers have after SIGTERM; None for the pod's own grace period."""

    grace_s: Annotated[int, msgspec.Meta(ge=1)] | None = None


class PodDelete(VariedFault[RemovalParameters]):
    """Deletes pods, like `kubectl delete pod`."""

    kind = "pod-delete"
    effects = (Effect.ENDS_PROCESS,)
    parameters = RemovalParameters
    facet = "pods"
    unavailable_reason = "only pods can be deleted or evicted: see --cluster kubernetes"
    evicts = False

    def __init__(self) -> None:
        self._removed: dict[str, dict[str, Value]] = {}
        """By fault id, the proofs of the faults whose pods are still terminating. `inject` is
        called again after each `StillInjectingError`, and must remove the pods only the first
        time."""

    def varied(self, fault: Fault, rng: Keyed, context: DrawContext) -> Fault:
        """Choose a short grace period: a pod's own may be longer than the run."""
        return msgspec.structs.replace(fault, params={"grace_s": 1 + rng.integer(5)})

    def inject(self, testbed: Testbed, resolved: ResolvedFault) -> Injection:
        """Remove the pods; the proof names each, or says why it stays.

        Raises: NotInjectedYetError if all stay, StillInjectingError until they have ended.
        """
        pods = require_facet(testbed.pods, self.unavailable_reason)
        fault = resolved.fault
        if fault.id not in self._removed:
            grace_s = self.read_parameters(fault).grace_s
            nodes = get_valid_nodes(testbed, resolved)
            proofs = {node: pods.remove(node, evict=self.evicts, grace_s=grace_s) for node in nodes}
            # If a pod was not removed, its proof has the reason under "unproved". For example, a
            # disruption budget may forbid the eviction.
            if all("unproved" in proof for proof in proofs.values()):
                raise NotInjectedYetError(str(proofs[nodes[0]]["unproved"]))
            self._removed[fault.id] = {**proofs}
        if any(map(pods.is_ending, resolved.nodes)):
            time.sleep(0.1)
            raise StillInjectingError("its pods are terminating")
        return Injection(resolved=resolved, proof=self._removed.pop(fault.id))

    def heal(self, testbed: Testbed, injection: Injection) -> None:
        """Raise NotReadyYetError until the new pods are ready."""
        require_ready(testbed, injection.resolved.nodes)


class PodEvict(PodDelete):
    """Evicts pods, like `kubectl drain`: as far as their disruption budget allows."""

    kind = "pod-evict"
    evicts = True
