"""Uses Kubernetes pods as the nodes of a run.

A *machine* is what Kubernetes calls a node. The run starts a privileged *fault pod* on each machine
with pods under test. The agents of those pods run in it. One fault pod is also the *relay*, through
which the clients' tunnel reaches the pod network.

Kubernetes may replace a pod at any time, which counts as a reboot of its node. A thread for each
node then starts an agent for the new pod, injects the active faults again, and redirects the node's
former addresses to the new one.

`up` registers the undoing of each step in `_undo`, and `down` runs that in reverse order.
"""

import contextlib
import logging
import secrets
import threading
from collections.abc import Mapping, Sequence
from dataclasses import replace

from splitbrain.cluster.agent_client import ask
from splitbrain.cluster.agent_cluster import AgentCluster
from splitbrain.cluster.clock_libraries import compiled_libraries
from splitbrain.cluster.clocks import PreloadClocks
from splitbrain.cluster.kubernetes import namespaces
from splitbrain.cluster.kubernetes.client_network import ClientNetwork
from splitbrain.cluster.kubernetes.daemons import START_LIMIT_S, PodDaemons
from splitbrain.cluster.kubernetes.fault_pods import FaultPod, FaultPods
from splitbrain.cluster.kubernetes.host import OUTPUT, PodHost
from splitbrain.cluster.kubernetes.kind import KIND
from splitbrain.cluster.kubernetes.kubectl import Kubectl
from splitbrain.cluster.kubernetes.network import TAGS, PodNetwork
from splitbrain.cluster.kubernetes.pods import Pod
from splitbrain.cluster.kubernetes.removal import PodRemoval
from splitbrain.cluster.kubernetes.target import Target, find_target, require_consent
from splitbrain.cluster.kubernetes.watch import PodWatch
from splitbrain.cluster.layers import skewed_ns
from splitbrain.cluster.parallel import on_nodes
from splitbrain.core.errors import (
    DaemonStartError,
    HarnessError,
    RemoteError,
    SetupError,
    UsageError,
)
from splitbrain.core.host import Topology
from splitbrain.core.system import DaemonSpec
from splitbrain.core.value import Value
from splitbrain.util.polling import tries

logger = logging.getLogger(__name__)
progress = logging.getLogger("splitbrain.progress")


class Kubernetes(AgentCluster[PodHost]):
    """The `Cluster` of some pods. source: names them, see `find_target`.

    Their containers are the daemons. `topology.addresses` has the present address of each node.
    """

    name = "kubernetes"
    is_attached = True
    cluster_kind = KIND
    network: PodNetwork
    daemons: PodDaemons
    pods: PodRemoval

    def __init__(self, source: str = "", node_count: int = 3, *, attach: bool = False) -> None:
        del attach  # the source says whether the pods run already
        self._source = source
        self._target = find_target(source)
        containers_by_node = {name: node.containers for name, node in self._target.nodes.items()}
        # The names of each node's containers. If no pods are known yet, these are placeholders.
        self._nodes = containers_by_node or {
            f"n{number + 1}": ["pod"] for number in range(node_count)
        }
        self.roles = self._target.roles()
        # Each pod needs its own tag for its packets, so `TAGS` limits the number of pods.
        if len(self._nodes) != node_count or node_count > len(TAGS):
            message = f"{source} has {len(self._nodes)} pods"
            raise UsageError(message, advice=f"leave out --nodes; a run can have {len(TAGS)} pods")

        self._addresses = dict.fromkeys(self._nodes, "")
        self._node_by_address: dict[str, str] = {}
        """The node of each address that a pod has had during the run."""
        self._hosts: Mapping[str, PodHost] = {}
        self._client_network = ClientNetwork()
        self._undo = contextlib.ExitStack()
        self._down = threading.Event()
        """Set when the run is interrupted or over, which ends the waits and the threads."""
        self._redirect_lock = threading.Lock()

        # Create the usual facets, and then replace those that work differently for pods.
        self._create_facets(Topology(addresses=self._addresses), real_clock=False)
        self.network = PodNetwork(self.host, self._addresses, self._list_spared_addresses)
        self.clocks = PodClocks(self.host, self._addresses)
        self.daemons = PodDaemons(self.host, self._addresses)
        self.pods = PodRemoval(self.host, self.daemons)
        # These families of faults are not available for pods.
        self.disks = self.data_files = self.resets = self.threads = None

    def _get_hosts(self) -> Mapping[str, PodHost]:
        return self._hosts

    def precheck(self) -> None:
        require_consent(self._source, self._target)

    def daemons_of(self, node: str) -> Sequence[DaemonSpec]:
        """Describe each container. Kubernetes starts it, so `argv` is only a placeholder."""
        return [DaemonSpec(name=name, argv=("container",)) for name in self._nodes[node]]

    def entered(self) -> contextlib.AbstractContextManager[None]:
        return self._client_network.entered()

    def up(self) -> None:
        """Apply the manifests if there are any, start an agent for each pod, open the tunnel."""
        self.precheck()
        run_id = secrets.token_hex(4)
        target = self._target
        if target.manifests:
            kubectl = self._undo.enter_context(namespaces.applied(target, run_id))
            target = replace(target, kubectl=kubectl)
        self._create_hosts(target, run_id)
        self._start_agents(target)
        self._connect_clients()
        self._start_followers()

    def _create_hosts(self, target: Target, run_id: str) -> None:
        """Begin to watch the pods, and create a host for each node, so far without an agent."""
        self._fault_pods = FaultPods(target.kubectl, self._prepare_clock_library(), run_id)
        self._undo.callback(self._fault_pods.close)
        self._watch = PodWatch(target, [*self._nodes])
        self._undo.callback(self._watch.end)
        self._hosts = {node: PodHost(node, target.kubectl) for node in self._nodes}
        for host in self._hosts.values():
            self._undo.callback(host.end_logs)
        # `leave` lets an agent heal its faults and end.
        self._undo.callback(on_nodes, self._hosts, lambda node: self._hosts[node].leave())

    def _start_agents(self, target: Target) -> None:
        """Wait for each node's pod, start its agent, and register its containers with that."""
        pods = self._await_pods(target.kubectl)
        ran_before = not target.manifests
        self._nodes = {node: [*pods[node].containers] for node in self._nodes}
        on_nodes(pods, lambda node: self._await_entry(node, pods[node]))
        # `adopt` registers the containers, follows their logs, and stores the pod as `host.pod`.
        # With `is_old`, whatever a pod has logged before the run is skipped.
        on_nodes(pods, lambda node: self._hosts[node].adopt(pods[node], is_old=ran_before))

    def _connect_clients(self) -> None:
        """Open the tunnel, and let clients resolve names as the first pod does."""
        self._redirect_former_addresses()
        first_host = self.host(next(iter(self._nodes)))
        resolv_conf = ask(first_host, "resolv-conf", {})["text"]
        self._client_network.connect(self._relay(), resolv_conf, self._down)

    def _start_followers(self) -> None:
        """Start a thread for each node, which reacts to changes of its pod."""
        for node in self._nodes:
            follower = threading.Thread(target=self._follow, args=(node,), name=node, daemon=True)
            follower.start()
            self._undo.callback(follower.join, 30.0)

    def start(self, specs: Mapping[str, Sequence[DaemonSpec]]) -> None:
        """Wait until all containers are ready."""
        self.daemons.start(specs)

    def log_paths(self, node: str, spec: DaemonSpec) -> Sequence[str]:
        """Return the pseudo-path under which the host serves a container's output."""
        return (f"{OUTPUT}{spec.name}",)

    def data_paths(self, node: str) -> Sequence[str]:
        pod = self.host(node).pod
        return pod.volumes if pod else ()

    def expired(self) -> Mapping[str, Value]:
        """Return the fault pods that have died or lost their lease, and so ended their faults."""
        if not self._hosts:
            return {}
        fault_pods = [*self._fault_pods.by_machine.items()]
        return {
            machine: ["its fault pod has ended"]
            for machine, fault_pod in fault_pods
            if not _try_to_renew_lease(fault_pod)
        }

    def interrupt(self) -> None:
        super().interrupt()
        self.daemons.stop()
        self._down.set()
        if self._hosts:
            self._fault_pods.ended.set()

    def down(self) -> None:
        """Heal all faults, and remove what the run has created; idempotent."""
        self._down.set()
        self.daemons.stop()
        self._undo.close()
        self._hosts = {}

    def _prepare_clock_library(self) -> Mapping[str, bytes]:
        """Return the library that skews clocks, by file name. On failure, disable clock faults."""
        try:
            libraries = compiled_libraries()
            return {
                name: libraries[name].read_bytes() for name in libraries.keys() & {"vdso_clock.so"}
            }
        except SetupError as error:
            self.clocks = None
            self.clocks_reason = str(error)
            return {}

    def _await_pods(self, kubectl: Kubectl) -> Mapping[str, Pod]:
        """Wait until each node has a pod, and show the warnings of Kubernetes meanwhile."""
        warnings: list[str] = []
        for _ in tries(START_LIMIT_S, 0.5):
            pods = self._watch.pods
            missing = [node for node in self._nodes if node not in pods or not pods[node].address]
            if not missing:
                return pods
            if self._down.is_set():
                break
            events = kubectl.get("events", "--field-selector=type=Warning")["items"]
            if not self._target.manifests:
                continue  # in an existing namespace, the warnings may be old
            for event in events:
                if event["message"] not in warnings:
                    warnings.append(event["message"])
                    progress.info("%s: %s", event["involvedObject"]["name"], event["message"])
        raise DaemonStartError(": ".join([f"no pod runs for {', '.join(missing)}", *warnings[-1:]]))

    def _follow(self, node: str) -> None:
        """Keep up with the changes of a node's pod until the run ends."""
        while not self._down.wait(0.02):
            try:
                self._catch_up(node)
            except HarnessError as error:
                logger.warning("%s: its pod cannot be followed: %s", node, error)
                self._down.wait(1.0)

    def _catch_up(self, node: str) -> None:
        """Bring a node's agent, faults and logs up to date with its pod; can be repeated."""
        host = self._hosts[node]
        pod = self._watch.pods.get(node)
        # `pod` is what Kubernetes reports now, and `host.pod` is what was last adopted.
        if host.pod is not None and pod is not None and _is_same_pod(host.pod, pod):
            # If the pod is being deleted, partitions must expect its successor at a new address.
            if pod.is_leaving:
                self.network.vacate(node)
            host.adopt(pod)  # its containers may have restarted
            return

        if host.pod is not None:
            self._forget_pod(host, node)
        if pod is not None and pod.address and not pod.is_leaving:
            self._take_new_pod(host, node, pod)

    def _forget_pod(self, host: PodHost, node: str) -> None:
        """Record that a node's pod is gone, and let partitions expect one at an unknown address."""
        self.network.vacate(node)
        host.pod = None
        self._redirect_former_addresses()

    def _take_new_pod(self, host: PodHost, node: str, pod: Pod) -> None:
        """Assign a new pod to a node, and apply the active faults to it.

        Do nothing if the pod has no process yet. `_follow` then tries again.
        """
        if not self._enter(node, pod):
            return
        self.network.occupy(node)
        self._inject_again(node)
        host.adopt(pod)
        self._redirect_former_addresses()
        progress.info("%s: the new pod %s is at %s", node, pod.name, pod.address)

    def _await_entry(self, node: str, pod: Pod) -> None:
        """Wait until a pod has a process, and start an agent in its network."""
        for _ in tries(START_LIMIT_S):
            if self._enter(node, pod):
                return
            if self._down.is_set():
                break
        raise DaemonStartError(f"the pod {pod.name} has no process that its machine can see")

    def _enter(self, node: str, pod: Pod) -> bool:
        """Start an agent in a pod's network; return False if the pod has no process yet.

        With the container runtime CRI-O, a pod has no process until its first container starts.
        """
        pod.require_own_network()
        fault_pod = self._fault_pods.on(pod.machine)
        if not ask(fault_pod, "pod-processes", {"pod": pod.uid})["count"]:
            return False
        self._hosts[node].enter(pod, fault_pod)
        self._addresses[node] = pod.address
        self._node_by_address[pod.address] = node
        return True

    def _relay(self) -> FaultPod:
        return next(iter(self._fault_pods.by_machine.values()))

    def _redirect_former_addresses(self) -> None:
        """Tell the relay the present address, or None, for each former address of a node."""
        with self._redirect_lock:
            present = {node: host.pod.address for node, host in self._hosts.items() if host.pod}
            redirects: dict[str, Value] = {}
            for address, node in [*self._node_by_address.items()]:
                if address != present.get(node):
                    redirects[address] = present.get(node)
            ask(self._relay(), "redirect", {"former": redirects})

    def _list_spared_addresses(self) -> Sequence[str]:
        """Return the addresses that faults must spare: the fault pods and the API server."""
        fault_pods = [*self._fault_pods.by_machine.values()]
        return [
            address
            for fault_pod in fault_pods
            for address in (fault_pod.pod.address, fault_pod.api)
        ]


def _try_to_renew_lease(fault_pod: FaultPod) -> bool:
    """Return whether a fault pod still has its lease, without which it heals its faults."""
    if fault_pod.has_lapsed:
        return False
    try:
        fault_pod.renew()
    except RemoteError:
        return False
    return True


def _is_same_pod(old: Pod, new: Pod) -> bool:
    return old.uid == new.uid and old.address == new.address


class PodClocks(PreloadClocks):
    """Clocks of containers.

    The proof that a skew took hold is read in the containers' processes. Samples of the clock are
    computed instead, from the machine's time and the active skews.
    """

    def _read_ns(self, node: str) -> int:
        real_ns = int(ask(self._host(node), "wall-clock-now", {}, timeout_s=10.0)["time_ns"])
        return real_ns + skewed_ns(real_ns, self._layers.on(node).values())
