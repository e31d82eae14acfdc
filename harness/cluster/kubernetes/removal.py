"""The facet `pods`: deletes and evicts pods."""

import time
from collections.abc import Callable

from splitbrain.cluster.kubernetes.daemons import START_LIMIT_S, PodDaemons
from splitbrain.cluster.kubernetes.host import PodHost
from splitbrain.cluster.kubernetes.kubectl import KubectlError
from splitbrain.core.errors import HarnessError
from splitbrain.core.value import Value


class PodRemoval:
    """Removes pods through the API server."""

    def __init__(self, host: Callable[[str], PodHost], daemons: PodDaemons) -> None:
        self._host = host
        self._daemons = daemons
        self._ending: dict[str, tuple[str, float]] = {}
        """By node, the uid of the removed pod and when that was."""

    def remove(self, node: str, *, evict: bool, grace_s: int | None) -> dict[str, Value]:
        """Delete or evict a node's pod; return the proof, or the reason under "unproved"."""
        pod = self._host(node).pod
        kubectl = self._host(node).kubectl
        if pod is None or pod.is_leaving or not pod.owner:
            return {"unproved": f"{node} has no pod that an owner would replace"}
        path = f"--raw=/api/v1/namespaces/{kubectl.namespace}/pods/{pod.name}"
        options = {"gracePeriodSeconds": grace_s, "preconditions": {"uid": pod.uid}}
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "deleteOptions": options}
        try:
            if evict:
                body = {**eviction, "metadata": {"name": pod.name}}
                kubectl.run("create", f"{path}/eviction", "-f=-", body=body)
            else:
                kubectl.run("delete", path, "-f=-", body=options)
        except KubectlError as error:  # such as by a disruption budget
            return {"unproved": str(error)}
        self._ending[node] = pod.uid, time.monotonic()
        return {"pod": pod.name, "uid": pod.uid, "address": pod.address}

    def is_ending(self, node: str) -> bool:
        """Return whether a removed pod is still shutting down; after that, expect a new one.

        Raises: HarnessError if it takes too long.
        """
        if node in self._ending:
            pod = self._host(node).pod
            (uid, since_s) = self._ending[node]
            if time.monotonic() - since_s > START_LIMIT_S:
                raise HarnessError(f"the pod of {node} does not end")
            if pod is None or pod.uid != uid or not self._daemons.has_processes(node):
                del self._ending[node]
                self._daemons.expect_new(node)
        return node in self._ending
