"""What a run needs to know about pods, and which pod stands for which node.

A *node* is splitbrain's name for a member of the tested cluster, and outlives its pods. What
Kubernetes calls a node is a *machine* here. A pod is *leaving* once its deletion has begun.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from splitbrain.analysis.differences import common_prefix_length
from splitbrain.core.errors import UsageError

RUN_LABEL = "splitbrain-run"
"""The label on every Kubernetes object that a run creates."""
_DEFAULT_CONTAINER = "kubectl.kubernetes.io/default-container"
_DEFAULT_GRACE_S = 30
_DATA_VOLUME_TYPES = {"persistentVolumeClaim", "ephemeral", "emptyDir"}


class Container(NamedTuple):
    """The latest instance of a container. Its id is empty if it has never been started."""

    id: str
    is_running: bool
    is_ready: bool
    restarts: int
    waits_for: str
    """Why it does not start, in the kubelet's words."""

    @classmethod
    def of(cls, status: Mapping[str, Any]) -> Container:
        state = status.get("state", {})
        waiting = state.get("waiting", {})
        return cls(
            id=status.get("containerID", "").rpartition("/")[2],
            is_running="running" in state,
            is_ready=status.get("ready", False),
            restarts=status.get("restartCount", 0),
            waits_for=": ".join(filter(None, map(waiting.get, ("reason", "message")))),
        )


@dataclass(frozen=True, slots=True, kw_only=True)
class Pod:
    """A pod; its machine and address are empty until it has them."""

    name: str
    uid: str
    owner: str
    """The pod's StatefulSet, Deployment or the like; empty if it has none."""
    machine: str
    address: str
    machine_address: str
    is_leaving: bool
    has_machine_network: bool
    containers: Mapping[str, Container]
    probed_ports: Sequence[int]
    """The ports to which the kubelet connects for its probes."""
    volumes: Sequence[str]
    """Where the default container has volumes for data."""
    grace_s: float = _DEFAULT_GRACE_S

    @classmethod
    def of(cls, item: Mapping[str, Any]) -> Pod:
        metadata = item["metadata"]
        spec = item["spec"]
        status = item["status"]
        states = {state["name"]: state for state in status.get("containerStatuses", ())}
        names = (container["name"] for container in spec["containers"])
        all_containers = (*spec["containers"], *spec.get("initContainers", ()))
        owner = next((owner["name"] for owner in metadata.get("ownerReferences", ())), "")
        return cls(
            name=metadata["name"],
            uid=metadata["uid"],
            # A Deployment's pods belong to a ReplicaSet that is named DEPLOYMENT-HASH.
            owner=owner.removesuffix(f"-{metadata.get('labels', {}).get('pod-template-hash')}"),
            machine=spec.get("nodeName", ""),
            address=status.get("podIP", ""),
            machine_address=status.get("hostIP", ""),
            is_leaving="deletionTimestamp" in metadata,
            has_machine_network=spec.get("hostNetwork", False),
            containers={name: Container.of(states.get(name, {})) for name in names},
            probed_ports=sorted(
                {port for container in all_containers for port in _probed_ports(container)}
            ),
            volumes=_volumes(spec, metadata.get("annotations", {}).get(_DEFAULT_CONTAINER)),
            grace_s=spec.get("terminationGracePeriodSeconds", _DEFAULT_GRACE_S),
        )

    def require_own_network(self) -> None:
        """Raise UsageError if network faults in this pod would hit its machine."""
        if self.has_machine_network:
            raise UsageError(f"{self.name} has hostNetwork: faults would hit its whole machine")


def _probed_ports(container: Mapping[str, Any]) -> Iterator[int]:
    number_by_name = {
        port.get("name", ""): port["containerPort"] for port in container.get("ports", ())
    }
    for probe in ("startupProbe", "livenessProbe", "readinessProbe"):
        for probe_type in ("httpGet", "tcpSocket", "grpc"):
            port = container.get(probe, {}).get(probe_type, {}).get("port")
            # A probe gives its port either as a number or by name.
            if isinstance(number := number_by_name.get(port, port), int):
                yield number


def _volumes(spec: Mapping[str, Any], default_container: str | None) -> list[str]:
    """Return the paths at which a pod's default container mounts volumes for data."""
    # False sorts first, so this picks the container with that name, or else the first one.
    container = min(
        spec["containers"], key=lambda candidate: candidate["name"] != default_container
    )
    names = {
        volume["name"] for volume in spec.get("volumes", ()) if volume.keys() & _DATA_VOLUME_TYPES
    }
    return [
        mount["mountPath"] for mount in container.get("volumeMounts", ()) if mount["name"] in names
    ]


def pods_in(items: Iterable[Any]) -> list[Pod]:
    """Return the pods that may be nodes, in order: not those of Jobs, nor those that have ended."""
    pods = [
        Pod.of(item)
        for item in items
        if item["status"].get("phase") not in ("Succeeded", "Failed")
        and "job-name" not in item["metadata"].get("labels", {})
    ]
    # Shorter names come first, so that db-9 precedes db-10.
    return sorted(pods, key=lambda pod: (pod.owner, len(pod.name), pod.name))


def assign_pods(
    nodes: Sequence[str], before: Mapping[str, Pod], pods: Sequence[Pod]
) -> dict[str, Pod]:
    """Return the pod of each node that has one.

    A node keeps its pod until that is gone. Then it gets the one of its own name or, since
    operators and Deployments choose new names, the new pod whose name is most like its own.
    """
    unassigned = {pod.uid: pod for pod in pods}
    pod_by_node = {
        node: unassigned.pop(pod.uid) for node, pod in before.items() if pod.uid in unassigned
    }
    new_pods = [pod for pod in unassigned.values() if not pod.is_leaving]
    # List the possible matches; a pod that is named like a node is reserved for it. Then match
    # greedily, the longest common prefix first.
    pairs = [
        (node, pod)
        for node in nodes
        for pod in new_pods
        if pod.name == node or pod.name not in nodes
    ]
    pairs.sort(key=lambda pair: -common_prefix_length(pair[0], pair[1].name))
    for node, pod in pairs:
        if node not in pod_by_node and pod.uid in unassigned:
            pod_by_node[node] = unassigned.pop(pod.uid)
    return pod_by_node
