"""Redis with Sentinel: the first node starts as the primary, and each node has a sentinel.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

A `role` is a server's answer to the command ROLE: `["master", ...]`, or `["slave", the primary's
address, its port, the state of the link, ...]`.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from functools import partial
from typing import Any, Literal

from redis import BusyLoadingError, RedisError

from splitbrain.core.host import Host, Topology
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.conda import CondaPackage
from splitbrain.releases.debian import is_packaged
from splitbrain.system_under_test.client.every_node import (
    LEADER_LIMIT_S,
    ask_every_node,
    no_common_leader,
    node_at,
    silent,
)
from splitbrain.system_under_test.client.home import program
from splitbrain.system_under_test.databases.redis.client import (
    DATA_TYPES,
    PORT,
    PRIMARY,
    SENTINEL_PORT,
    Locks,
    RedisConnection,
    primary_of,
)
from splitbrain.system_under_test.databases.redis.replicas import read_replica
from splitbrain.system_under_test.databases.shared.database import Database, mentions
from splitbrain.system_under_test.databases.shared.versions import ask_version, parse_series
from splitbrain.util.polling import wait_until

_CRASH = r"=== \w+ BUG REPORT START|\bcrashed by signal: \d|\bGuru Meditation: "
"""How Redis and Valkey start their report of a crash, an assertion or a panic, in `debug.c`."""
_ANSWER_LIMIT_S = 0.5
_CONNECT_LIMIT_S = 20.0
_RECOVERY_S = 25.0
_TILT_S = 30.0
"""The length of TILT mode, in which a sentinel does nothing after a pause or a jump of its
clock."""


@dataclass(kw_only=True, eq=False)
class Redis(Database):
    """A store with asynchronous replication, and failover by Sentinel."""

    server: Literal["redis", "valkey"] = "redis"
    """The program: Redis or its fork Valkey."""
    min_replicas: int = 0
    """How many connected replicas the primary needs to accept writes. It sets
    `min-replicas-to-write`."""
    down_ms: int = 1000
    """Silence after which the sentinels consider the primary down. It sets
    `down-after-milliseconds`."""
    waitaof: bool = False
    """Whether the log is synced only once a second, and each operation waits for that by `WAITAOF`.
    A release without that command, before 7.2, keeps syncing every write."""
    retries: bool = False
    """Whether a command is sent again after a broken connection, as `redis.Redis` does by default.
    Redis does not recognise it, so it may take effect twice; hunts therefore never draw this."""

    name = "redis"
    # The largest value that runs write. It is far below the limit of Redis itself.
    max_value_bytes = 1_100_000
    """A string may have 512 MB (`proto-max-bulk-len` in redis.conf)."""
    documentation = "https://redis.io/docs/latest/operate/oss_and_stack/management/sentinel/"
    clients = DATA_TYPES
    recovery_bound_s = _TILT_S + _RECOVERY_S
    # The default is a sixth of `recovery_bound_s`. This takes the same share without `_TILT_S`.
    failover_s = _RECOVERY_S / 6
    tolerates_after_faults = False  # Sentinel skips a replica that was disconnected for long
    upgrade_order = "followers-first"  # "Upgrading or restarting a Redis instance without downtime"
    consistency_levels = {"queue": "fifo-queue", "mutex": "lease"}
    # The lease is short, so that a stalled holder of a lock can outlast it.
    lock_lease_s = 2.0
    admin_commands = {
        "rewrite-log": lambda topology, node: _command(topology, node, "BGREWRITEAOF"),
        "snapshot": lambda topology, node: _command(topology, node, "BGSAVE"),
    }
    log_lines = LogLines(alarming=(_CRASH,))
    goals = {"replica promoted": "+switch-master"}

    @property
    def packages(self) -> Sequence[str]:  # type: ignore[override]
        return (f"{self.server}-server", f"{self.server}-sentinel")

    @property
    def releases(self) -> CondaPackage:  # type: ignore[override]
        return CondaPackage(f"{self.server}-server")

    @property
    def default_release(self) -> str | None:  # type: ignore[override]
        """A release of Valkey where apt has no package of it, as on Debian 12."""
        release = self.release_for_guests
        return release if release and not is_packaged("valkey-server") else None

    @property
    def release_for_guests(self) -> str | None:
        """The release of Valkey for virtual machines, which may run Debian 12; None for Redis."""
        return "9.1.0" if self.server == "valkey" else None

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Let hunts try `WAITAOF` instead of syncing every write."""
        return {"waitaof": (True,)}

    def install(self, host: Host, topology: Topology) -> None:
        """Write both configuration files, which Redis and Sentinel rewrite later."""
        first_node = topology.nodes[0]
        address = topology.addresses[host.node]
        primary = topology.addresses[first_node]
        down_ms = round(self.down_ms * topology.pace)
        # `mentions` searches the server's binary, to see whether this release has the command.
        uses_waitaof = self.waitaof and mentions(host, self._server(), "WAITAOF")
        redis = (
            f"port {PORT}",
            f"bind {address}",
            "protected-mode no",
            f"dir {self.data}/redis",
            "appendonly yes",
            f"appendfsync {'everysec' if uses_waitaof else 'always'}",
            f"min-replicas-to-write {self.min_replicas}",
            "min-replicas-max-lag 2",
            "repl-diskless-sync-delay 0",
            *((f"replicaof {primary} {PORT}",) if host.node != first_node else ()),
        )
        sentinel = (
            f"port {SENTINEL_PORT}",
            f"bind {address}",
            "protected-mode no",
            f"dir {self.data}/sentinel",
            f"sentinel monitor {PRIMARY} {primary} {PORT} {len(topology.nodes) // 2 + 1}",
            f"sentinel down-after-milliseconds {PRIMARY} {down_ms}",
            f"sentinel failover-timeout {PRIMARY} {3 * down_ms}",
        )
        self.write_config(host, "redis.conf", redis)
        self.write_config(host, "sentinel.conf", sentinel)

    def _server(self) -> str:
        name = f"{self.server}-server"
        return program(self.home, (name, "valkey-server", "redis-server"), f"/usr/bin/{name}")

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        lease = {"lease_s": self.lock_lease_s} if kind is Locks and self.lock_lease_s else {}
        return {"waitaof": self.waitaof, "retries": self.retries, **lease}

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """A majority of sentinels promotes a replica, which then needs `min_replicas` others."""
        replicas = len(topology.nodes) - 1
        # The number of nodes that may fail has two limits: a majority of the sentinels must remain,
        # and so must a primary with `min_replicas` replicas.
        spare_nodes = max(0, min(replicas // 2, replicas - self.min_replicas))
        # Promise a failover only if detecting the failure (`down_ms`) takes at most a twentieth of
        # the time that is allowed for recovery.
        is_in_time = 20 * self.down_ms <= 1000 * min(self.recovery_bound_s, _RECOVERY_S)
        return spare_nodes if is_in_time else 0

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        daemons = (("redis", PORT, ()), ("sentinel", SENTINEL_PORT, ("--sentinel",)))
        return [
            self.daemon(
                topology,
                *(self._server(), f"{self.config}/{name}.conf", *arguments),
                name=name,
                data_dirs=(f"{self.data}/{name}",),
                rewritten_dirs=(self.config,),
                port=port,
                ports=(port,),
                ready=partial(_has_loaded, topology.addresses[node]) if port == PORT else None,
            )
            for name, port, arguments in daemons
        ]

    def after_start(self, topology: Topology) -> None:
        """Make the sentinels rediscover the replicas, which they otherwise do every ten seconds.

        They started before the replicas had connected to the primary.
        """

        def find_first_unconnected() -> str | None:
            return next(iter(_find_unconnected(_ask(topology, PORT, "ROLE"))), None)

        wait_until(find_first_unconnected, _CONNECT_LIMIT_S * topology.pace)
        _ask(topology, SENTINEL_PORT, "SENTINEL", "RESET", PRIMARY)

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that report to be the primary, by how many sentinels agree."""
        roles = _ask(topology, PORT, "ROLE", limit_s=LEADER_LIMIT_S, enough=_leads)
        leading = [node for node, role in roles.items() if _leads(role)]
        reported = list(_reported_primaries(topology).values()) if len(leading) > 1 else []
        return tuple(sorted(leading, key=lambda node: -reported.count(node)))

    read_replica = staticmethod(read_replica)

    def find_release(self, home: str | None) -> str | None:
        return ask_version(self._server())

    def supports_upgrade(self, old: str, new: str) -> bool:
        """An earlier minor release may be unable to load the snapshots of a later one."""
        return parse_series(old) <= parse_series(new)

    def needs_upgrade_order(self, old: str, new: str) -> bool:
        """So an old replica may be unable to follow a primary of a later minor release."""
        return parse_series(old) != parse_series(new)

    def version(self, topology: Topology) -> str:
        """Return the version of Redis or Valkey, which also reports that of its Redis protocol."""
        text = next(iter(_ask(topology, PORT, "INFO", "server").values()))
        lines = dict(line.split(":", 1) for line in text.splitlines() if ":" in line)
        # Valkey reports a `redis_version` too, so look for its own field first.
        name = "Valkey" if "valkey_version" in lines else "Redis"
        return f"{name} {lines[f'{name.lower()}_version']}"

    def unsettled(self, topology: Topology) -> str | None:
        roles = _ask(topology, PORT, "ROLE")
        followed = {
            node: node if _leads(role) else node_at(topology.addresses, role[1])
            for node, role in roles.items()
        }
        unconnected = _find_unconnected(roles)
        if (reason := no_common_leader(topology, followed)) is not None:
            return reason
        if unconnected:
            return f"{unconnected[0]} is not connected to the primary"
        reported = _reported_primaries(topology)
        # Each node's sentinel must answer, and name the primary that the node's server follows.
        if reported != followed:
            return f"the sentinels report other primaries: {reported}"
        return self._check_discovery(topology)

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether all replicas follow the primary, and each sentinel could promote any."""
        if self.unsettled(topology) is not None:
            return False

        answers = ask_every_node(topology, lambda node: _can_promote(topology, node))
        return all(answers.get(node) for node in topology.nodes)

    def _check_discovery(self, topology: Topology) -> str | None:
        """Return which sentinel does not know all other nodes yet: it could not fail over."""
        answers = _ask(topology, SENTINEL_PORT, "SENTINEL", "MASTER", PRIMARY)
        if (reason := silent(topology, answers)) is not None:
            return reason
        for node, words in answers.items():
            fields = _parse_fields(words)
            least = min(int(fields["num-slaves"]), int(fields["num-other-sentinels"]))
            if least < len(topology.nodes) - 1:
                return f"the sentinel of {node} does not know all others"
        return None


def _has_loaded(address: str, host: Host) -> bool:  # noqa: ARG001 - connects as clients do
    """Return False while a server, whose port is open by then, is still reading its data."""
    try:
        with closing(RedisConnection(address, PORT, LEADER_LIMIT_S)) as connection:
            connection.ask("PING")
    except RedisError as error:  # any other error may be due to a test's own settings
        return not isinstance(error, BusyLoadingError)
    return True


def _can_promote(topology: Topology, node: str) -> bool:
    """Return whether a node's sentinel could promote a replica now.

    It must be out of TILT mode, consider all servers and sentinels healthy, and see every replica
    linked to the primary.
    """
    address = topology.addresses[node]
    with closing(RedisConnection(address, SENTINEL_PORT, topology.pace)) as sentinel:
        is_active = "sentinel_tilt:0" in sentinel.ask("INFO", "sentinel").split()
        primary = _parse_fields(sentinel.ask("SENTINEL", "MASTER", PRIMARY))
        replicas = [*map(_parse_fields, sentinel.ask("SENTINEL", "SLAVES", PRIMARY))]
        peers = [*map(_parse_fields, sentinel.ask("SENTINEL", "SENTINELS", PRIMARY))]

    # The first flag is the role. Any other, such as `s_down` or `disconnected`, means trouble.
    are_healthy = all("," not in fields["flags"] for fields in (primary, *replicas, *peers))
    are_linked = all(replica["master-link-status"] == "ok" for replica in replicas)
    return is_active and are_healthy and are_linked


def _parse_fields(words: Sequence[str]) -> Mapping[str, str]:
    return dict(zip(words[::2], words[1::2], strict=True))


def _command(topology: Topology, node: str, word: str) -> object:
    with closing(RedisConnection(topology.addresses[node], PORT, topology.pace)) as connection:
        return connection.ask(word)


def _leads(role: Sequence[Any]) -> bool:
    return bool(role[0] == "master")


def _find_unconnected(roles: Mapping[str, Any]) -> Sequence[str]:
    """Return the replicas that are not connected to their primary."""
    return [node for node, role in roles.items() if role[0] == "slave" and role[3] != "connected"]


def _reported_primaries(topology: Topology) -> Mapping[str, str | None]:
    """Return the primary that each node's sentinel reports."""
    limit_s = _ANSWER_LIMIT_S * topology.pace
    return ask_every_node(
        topology,
        lambda node: node_at(topology.addresses, primary_of(topology.addresses[node], limit_s)),
        limit_s=_ANSWER_LIMIT_S,
    )


def _ask(
    topology: Topology,
    port: int,
    *words: str,
    limit_s: float = _ANSWER_LIMIT_S,
    enough: Callable[[Any], bool] | None = None,
) -> Mapping[str, Any]:
    """Send one command to every node, and return the answers by node; see `ask_every_node`."""

    def ask(node: str) -> Any:  # noqa: ANN401 - as Redis answers
        address = topology.addresses[node]
        with closing(RedisConnection(address, port, limit_s * topology.pace)) as connection:
            return connection.ask(*words)

    return ask_every_node(topology, ask, limit_s=limit_s, enough=enough)
