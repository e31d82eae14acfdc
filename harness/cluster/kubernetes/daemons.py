"""Containers as daemons: the agent kills and pauses them, and the kubelet starts them.

A fault *holds* a container down or paused until it is healed. The kubelet restarts killed
containers by itself, so the agent is told to hold them down, and later to release them. A restarted
container has a new id. After repeated restarts the kubelet delays the next (CrashLoopBackOff); with
SPLITBRAIN_SKIP_BACKOFF=1 the pod is deleted instead, since its replacement starts at once.
"""

import logging
import os
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import cast, override

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.daemons import AgentDaemons
from splitbrain.cluster.kubernetes.host import PodHost
from splitbrain.cluster.kubernetes.pods import Container
from splitbrain.cluster.layers import Hold, Target
from splitbrain.core.errors import DaemonStartError
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value

progress = logging.getLogger("splitbrain.progress")

SKIP_BACKOFF = "SPLITBRAIN_SKIP_BACKOFF"
START_LIMIT_S = 330.0
"""The kubelet waits up to five minutes before it restarts a container."""
_READY_LIMIT_S = 30.0
"""How long to wait for a restarted container to become ready once it runs. The wait is short,
because another fault that is still active may keep the readiness probe from passing."""
_NO_CONTAINER = Container.of({})
"""Stands for a container that does not exist at the moment. Its id is empty."""


class PodDaemons(AgentDaemons):
    """One daemon for each container of a pod.

    A `Target` is the pair of a node and a container's name. The base class keeps this state:

    - `_specs`: the daemons of each node, by name;
    - `_layers`: which fault holds which targets. `held(target)` is `DOWN`, `PAUSED` or None;
    - `_starting`: the restarted targets for which a thread waits until they are ready.

    It calls `_hold` to inject a fault, and `_start` and then `_await_daemon` to bring daemons back.
    """

    # The harness does not write the exits of containers into their logs.
    starts_specs = False
    marks_exits = False

    def __init__(self, host: Callable[[str], PodHost], addresses: Mapping[str, str]) -> None:
        super().__init__(host, addresses, {})
        self._pod_host = host
        self._hit_container_ids: dict[str, dict[Target, str]] = {}
        """For each layer, the ids of the containers that it has hit, by node and container name."""
        # The ids of the containers whose back-off has been reported.
        self._reported_backoffs: set[str] = set()

    def stop(self) -> None:
        """Leave the containers as they are from now on."""
        self._ended = True

    @override
    def why_over(self, layer: str) -> Mapping[str, str]:
        """Return, by node, why a fault has ended early: its container has been replaced."""
        return {
            node: f"Kubernetes has replaced the container {name}"
            for (node, name), held_id in self._hit_container_ids.get(layer, {}).items()
            if self._container(node, name).id not in (held_id, _NO_CONTAINER.id)
        }

    def heal(self, layer: str) -> None:
        self._hit_container_ids.pop(layer, None)
        super().heal(layer)

    def has_processes(self, node: str) -> bool:
        """Return whether any container of a node runs, or is paused."""
        is_paused = any(
            self._layers.held((node, name)) is Hold.PAUSED for name in self._specs[node]
        )
        return is_paused or any(self.running(node).values())

    def expect_new(self, node: str) -> None:
        """Count the containers of a node as starting, since its pod has been removed."""
        self._follow_start(node, self._specs[node])

    def _container(self, node: str, name: str) -> Container:
        pod = self._pod_host(node).pod
        return pod.containers.get(name, _NO_CONTAINER) if pod else _NO_CONTAINER

    def _hold(
        self, layer: str, hold: Hold, command: str, nodes: Sequence[str], daemon: str | None
    ) -> Value:
        """Kill or pause containers, and return the agents' proof.

        Before a kill, the agents are told to keep the containers down if the kubelet restarts them.

        command: the agent's command that kills or pauses.
        daemon: the name of the container; None for all containers of each node.
        """
        with self._lock:
            targets = [(node, name) for node in nodes for name in self._names(node, daemon)]
            ids = {target: self._container(*target).id for target in targets}
            # The base class records this too, but only after the requests below. If one of those
            # fails, healing must still release the containers that are already held.
            self._layers.add(layer, hold, targets)
            if hold is Hold.DOWN:
                for node in nodes:
                    ask(self._host(node), "hold", {"names": [*self._names(node, daemon)]})
            proof = super()._hold(layer, hold, command, nodes, daemon)
            if _has_hit_any_process(proof):
                self._hit_container_ids[layer] = ids
            return proof

    def _get_default_grace_s(self, node: str) -> float:
        pod = self._pod_host(node).pod
        return pod.grace_s if pod else super()._get_default_grace_s(node)

    def _start(self, node: str, specs: Mapping[str, DaemonSpec]) -> Collection[str]:
        """Let the kubelet start containers again; return those that do not run yet."""
        host = self._pod_host(node)
        released = ask(host, "release", {"names": [*specs]})["released"]
        # The kubelet delays the start of a container that it has restarted before.
        expects_backoff = any(self._container(node, name).restarts for name in released)
        if expects_backoff and os.environ.get(SKIP_BACKOFF) == "1":
            self._replace_pod_if_safe(node, specs)
        running = self.running(node)
        return [name for name in specs if not running[name]]

    def _replace_pod_if_safe(self, node: str, starting: Mapping[str, DaemonSpec]) -> None:
        """Delete a pod, unless that would end a fault or nothing would replace the pod."""
        other_containers = self._specs[node].keys() - starting.keys()
        if any(self._layers.held((node, name)) is not None for name in other_containers):
            return
        host = self._pod_host(node)
        # Only an owner, such as a StatefulSet, creates a new pod.
        if host.pod and host.pod.owner:
            host.kubectl.run("delete", "pod", host.pod.name, "--wait=false", "--ignore-not-found")

    def _await_daemon(self, node: str, spec: DaemonSpec) -> None:
        """Wait until a container runs and is ready. Raises: SetupError if that takes too long."""
        deadline_s = time.monotonic() + START_LIMIT_S
        # Stop waiting if `stop` was called, or if the start has already failed on another node.
        while not (self._ended or self._is_given_up()):
            container = self._container(node, spec.name)
            if container.is_running and self.running(node)[spec.name]:
                if container.is_ready:
                    return
                is_restart = (node, spec.name) in self._starting
                if is_restart:
                    deadline_s = min(deadline_s, time.monotonic() + _READY_LIMIT_S)
            self._report_backoff_once(node, container)
            if time.monotonic() > deadline_s:
                why = container.waits_for or "its readiness probe fails"
                raise DaemonStartError(f"{node}: the container {spec.name} is not ready: {why}")
            time.sleep(0.2)

    def _report_backoff_once(self, node: str, container: Container) -> None:
        is_backing_off = "CrashLoopBackOff" in container.waits_for
        if is_backing_off and container.id not in self._reported_backoffs:
            self._reported_backoffs.add(container.id)
            progress.info("%s: the kubelet delays the restart; see %s", node, SKIP_BACKOFF)


def _has_hit_any_process(proof: Value) -> bool:
    """Return whether the answer of any node's agent has an entry that is not empty."""
    answer_by_node = cast("dict[str, dict[str, Value]]", proof)
    return any(any(answer.values()) for answer in answer_by_node.values())
