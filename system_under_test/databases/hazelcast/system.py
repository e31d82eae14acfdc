"""Hazelcast as a system under test: one cluster of all nodes, which keeps everything in memory.

This system and its clients use only the public interface, so you can copy them to start your own.

The *CP subsystem* is the part of Hazelcast that uses Raft.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.
"""

import json
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast
from urllib.request import ProxyHandler, build_opener

from splitbrain import (
    ClientFactory,
    DaemonSpec,
    Host,
    LogLines,
    System,
    Topology,
    UsageError,
    Value,
    Vocabulary,
    ask_every_node,
)
from splitbrain.core.options import check_options
from splitbrain.releases.maven import MavenProject
from splitbrain.system_under_test.client.every_node import silent
from splitbrain.system_under_test.client.home import server_jar
from splitbrain.system_under_test.databases.hazelcast.client import (
    PORT,
    Client,
    CpClient,
    MemberClient,
    Sets,
)

CP_FUNCTIONS = frozenset({"read", "write", "cas", "acquire", "release"})
CP_MEMBERS = "rest/cp-subsystem/members"
LARGEST_CP_GROUP = 7
ANSWER_LIMIT_S = 2.0


@dataclass(kw_only=True, eq=False)
class Hazelcast(System):
    """A cluster of equal members, each with a part of the data and backups of another part."""

    cp: bool = False
    """Whether the CP subsystem has registers and locks, on which members agree by Raft."""
    heap_mb: int = 128
    """Java heap size of a member."""

    name = "hazelcast"
    # The most data that a hunt writes to fill the store. All of it must fit into the Java heap.
    max_fill_bytes = 24 * 1024 * 1024
    max_value_bytes = 100_000
    """Only the heap limits an entry, and all entries are in `heap_mb`."""
    documentation = "https://docs.hazelcast.com/hazelcast/5.4/cp-subsystem/cp-subsystem"
    # With `cp`, `__post_init__` replaces this by `CpClient`. The cast allows both classes.
    client_class = cast("type[MemberClient]", Client)
    functions = CP_FUNCTIONS | {"add", "enqueue", "dequeue"}
    needed_memory_mb = 125
    usual_nodes = 3
    home = None
    packages_with_home = ("default-jre-headless",)
    releases = MavenProject("com.hazelcast", "hazelcast", "hazelcast.xml")
    default_release = "5.4.0"
    can_roll_back = False
    survives_full_stop = False  # its data is only in memory
    recovery_bound_s = 60.0
    # A CP member that was killed never votes again, so it cannot help in the next failover.
    tolerates_after_faults = False
    settle_limit_s = 120.0
    failover_s = 8.0
    consistency_levels = {"queue": "fifo-queue"}
    log_lines = LogLines(ordinary=("Integrity Checker is disabled",))

    def __post_init__(self) -> None:
        check_options(self, owner=self.name)
        if self.cp:
            self.client_class = CpClient
            self.functions = CP_FUNCTIONS

    @property
    def data(self) -> str:
        """The data directory on a host."""
        return f"/var/lib/splitbrain/{self.name}"

    @property
    def config(self) -> str:
        """The directory for configuration files on a host."""
        return f"/etc/splitbrain/{self.name}"

    def write_config(self, host: Host, name: str, lines: Iterable[str]) -> None:
        """Write a configuration file on a host."""
        host.put("".join(f"{line}\n" for line in lines).encode(), f"{self.config}/{name}")

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Use `client_class`, except for sets: their `read` is not that of a register."""
        if all(hasattr(self.client_class, f) for f in vocabulary.functions):
            return super().client(vocabulary, topology)
        if all(hasattr(Sets, f) for f in vocabulary.functions) and not self.cp:
            return Sets
        operations = ", ".join(sorted(vocabulary.functions))
        raise UsageError(f"{self.name} has no data type with the operations {operations}")

    def install(self, host: Host, topology: Topology) -> None:
        if self.cp and len(topology.nodes) < 3:
            raise UsageError("hazelcast: cp=true needs three nodes", advice="add --nodes 3")
        config = {
            "network": {
                "public-address": topology.addresses[host.node],
                "port": {"port": PORT, "auto-increment": False},
                "join": {
                    "auto-detection": {"enabled": False},
                    "multicast": {"enabled": False},
                    "tcp-ip": {"enabled": True, "member-list": [*topology.addresses.values()]},
                },
                "rest-api": {
                    "enabled": True,
                    "endpoint-groups": {
                        group: {"enabled": True} for group in ("HEALTH_CHECK", "CP")
                    },
                },
            },
            "cp-subsystem": {
                "cp-member-count": len(topology.nodes) if self.cp else 0,
                # Otherwise a change is repeated if its leader fails, and may take effect twice.
                "fail-on-indeterminate-operation-state": True,
                "raft-algorithm": {"leader-heartbeat-period-in-millis": 1000},
            },
            "properties": {
                # By default a member that gets SIGTERM ends without handing over its data.
                "hazelcast.shutdownhook.policy": "GRACEFUL",
                "hazelcast.phone.home.enabled": "false",
                "hazelcast.operation.fail.on.indeterminate.state": "true",
                # A silent member is removed after 5 s instead of a minute, and parts of a cluster
                # merge after 5 s instead of minutes.
                "hazelcast.heartbeat.interval.seconds": "1",
                "hazelcast.max.no.heartbeat.seconds": "5",
                "hazelcast.merge.first.run.delay.seconds": "5",
                "hazelcast.merge.next.run.delay.seconds": "5",
            },
        }
        # JSON is also YAML.
        self.write_config(host, "hazelcast.yaml", [json.dumps({"hazelcast": config}, indent=2)])

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """Return how many nodes may fail: a minority of a CP group, or 1 for the single backup."""
        # A Raft group survives the loss of a minority. Without `cp`, each entry has one backup, so
        # one node may fail.
        group_size = min(len(topology.nodes), LARGEST_CP_GROUP)
        return (group_size - 1) // 2 if self.cp else 1

    def promises_failover(self, vocabulary: Vocabulary) -> bool:
        """Return False for locks, since a client of the failed node may hold one."""
        return "acquire" not in vocabulary

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        argv = (
            "/usr/bin/java",
            f"-Xmx{self.heap_mb}m",
            "-XX:+UseSerialGC",
            "-XX:TieredStopAtLevel=1",
            f"-Dhazelcast.config={self.config}/hazelcast.yaml",
            "-cp",
            str(self._jar()),
            "com.hazelcast.core.server.HazelcastMemberStarter",
        )
        member = DaemonSpec(
            name=self.name,
            argv=argv,
            data_dirs=(self.data,),
            ready_port=PORT,
            ready_line="is STARTED",
            ready_timeout_s=120.0 * topology.pace,
            stop_timeout_s=60.0,
        )
        return [member]

    def _jar(self) -> Path:
        stem = "lib/hazelcast"
        return server_jar(self.home, stem, system="Hazelcast", release=self.default_release)

    def find_release(self, home: str | None) -> str | None:
        return self._jar().stem.removeprefix("hazelcast-")

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Members of the open-source edition join only those of the same minor release."""
        return old.split(".")[:2] == new.split(".")[:2]

    def version(self, topology: Topology) -> str:
        return f"Hazelcast {self.find_release(self.home)}"

    def unsettled(self, topology: Topology) -> str | None:
        count = len(topology.nodes)

        def ask(node: str) -> Mapping[str, Any]:
            # This raises until the CP subsystem is initialized, and `silent` then reports the node.
            if self.cp:
                _get_json(topology, node, CP_MEMBERS)
            health: Mapping[str, Any] = _get_json(topology, node, "health")
            return health

        health_by_node = ask_every_node(topology, ask, limit_s=ANSWER_LIMIT_S)
        if reason := silent(topology, health_by_node):
            return reason
        for node, health in health_by_node.items():
            if health["clusterSize"] != count:
                return f"{node} is in a cluster with {health['clusterSize']} of {count} nodes"
            if not health["clusterSafe"]:
                return f"{node} lacks backups"
        return None

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether the cluster is whole, and with `cp` each node is still a CP member."""
        if self.unsettled(topology) is not None:
            return False
        if not self.cp:
            return True

        def is_cp_member(node: str) -> bool:
            uuids = [member["uuid"] for member in _get_json(topology, node, CP_MEMBERS)]
            return _get_json(topology, node, f"{CP_MEMBERS}/local")["uuid"] in uuids

        answers = ask_every_node(topology, is_cp_member, limit_s=ANSWER_LIMIT_S)
        return all(answers.get(node) for node in topology.nodes)


def _get_json(topology: Topology, node: str, path: str) -> Any:  # noqa: ANN401 - JSON
    """Ask a member's REST API. Raises: OSError or ValueError."""
    url = f"http://{topology.addresses[node]}:{PORT}/hazelcast/{path}"
    opener = build_opener(ProxyHandler({}))  # a proxy cannot reach the nodes
    with opener.open(url, timeout=ANSWER_LIMIT_S) as answer:
        return json.load(answer)
