"""PostgreSQL managed by Patroni, which fails over with the help of an etcd on each node.

The primary holds the *leader lock*, a key in etcd that expires after `ttl` seconds unless it is
renewed. Then Patroni promotes a standby.

A run calls `install` for each node, starts its `daemons`, and then waits for `unsettled`. Such
checks return a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.
"""

import http.client
import json
import re
from collections.abc import Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Literal

from splitbrain.core.errors import SetupError, UsageError
from splitbrain.core.host import Host, Topology
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.every_node import LEADER_LIMIT_S, leading_nodes
from splitbrain.system_under_test.databases.etcd.client import PORT as ETCD_PORT
from splitbrain.system_under_test.databases.etcd.system import Etcd
from splitbrain.system_under_test.databases.postgres.client import PORT, Connections, connect
from splitbrain.system_under_test.databases.postgres.system import (
    ACCESS,
    CRASHES,
    END_OF_WAL,
    SETTINGS,
    Postgres,
    make_schema,
)

REST_PORT = 8008
PROGRAM = "/usr/bin/patroni"
TTL_S = 6
"""The `ttl` of the leader lock that the harness uses by default with Patroni 3.1 and earlier."""
LEAST_TTL_S = 20
"""Minimum `ttl` of later versions (https://patroni.readthedocs.io/en/latest/releases.html)."""


class NoPrimaryError(Exception):
    """No reachable node reports that it is the primary."""


@dataclass(kw_only=True, eq=False)
class Patroni(Postgres):
    """Clients read and write at the node that Patroni reports as the primary."""

    synchronous: bool = False
    """Commits wait for a standby, without exception. It sets `synchronous_mode` and
    `synchronous_mode_strict`."""
    quorum: bool = False
    """With `synchronous`: any standby may confirm a commit, not only the one that Patroni chose. It
    sets `synchronous_mode: quorum`, and needs Patroni 4."""
    failsafe: bool = False
    """`failsafe_mode`: a primary that cannot reach etcd stays primary if it reaches all members."""
    ttl_s: int | None = None
    """How long a silent primary keeps the leader lock; None: the minimum of this Patroni version.
    That is 6, and 20 from Patroni 3.2 on."""
    cancels: bool = False
    """Clients cancel statements that time out, as many drivers do, instead of leaving them running.
    """
    # These two options of `Postgres` are fixed here, so users cannot set them.
    reads: Literal["primary"] = field(default="primary", init=False)
    mixed_commits: Literal[False] = field(default=False, init=False)

    name = "patroni"
    documentation = "https://patroni.readthedocs.io/en/latest/replication_modes.html"
    packages = ["patroni", "postgresql", "python3-etcd", *Etcd.packages]
    packages_with_home = ("patroni", "python3-etcd", *Etcd.packages)
    recovery_bound_s = 45.0
    failover_s = 20.0
    consistency_levels = {"queue": "unordered-queue"}
    # Patroni logs the exceptions that it handles, such as an etcd that does not answer.
    log_lines = LogLines(alarming=CRASHES, ordinary=("^Traceback ", END_OF_WAL))
    goals = {"standby promoted": "received promote request"}
    _stop_signal = "SIGTERM"  # Patroni then shuts PostgreSQL down

    def __post_init__(self) -> None:
        super().__post_init__()
        if self.quorum and not self.synchronous:
            raise UsageError("patroni: quorum=true needs synchronous=true")

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        # Hunts may try `failsafe=true` as well as the default.
        return {**super().drawable_options(workload), "failsafe": (True,)}

    def install(self, host: Host, topology: Topology) -> None:
        """Write Patroni's configuration, as JSON, which is valid YAML.

        Raises: SetupError if the installed version does not allow this `ttl_s`, or `quorum`.
        """
        Etcd().install(host, topology)
        version = host.run([self._patroni(), "--version"]).stdout.decode(errors="replace")
        if self.quorum and _is_before(version, (4, 0)):
            message = f"{version.strip()} has no quorum commit, which came with version 4"
            raise SetupError(message, advice="leave out --option quorum, or add --home")
        times = timing(version, self.ttl_s, topology.pace)
        config = json.dumps(self._configuration(host.node, topology, times), indent=1)
        self.write_config(host, "patroni.yml", [config])
        self._install_programs(host)

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        command = (self._patroni(), f"{self.config}/patroni.yml")
        patroni = self.postgres_daemon(node, topology, *command, ports=(PORT, REST_PORT))
        # Until etcd has seen all its members, it reports a version that Patroni cannot talk to.
        etcd = (replace(spec, serves_all_nodes=True) for spec in Etcd().daemons(node, topology))
        return [*etcd, patroni]

    def after_start(self, topology: Topology) -> None:
        make_schema(topology.addresses[_primary(topology, topology.nodes)], topology.pace)

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        limit_s = LEADER_LIMIT_S * topology.pace
        return leading_nodes(topology, lambda node: _is_primary(topology, node, limit_s))

    def version(self, topology: Topology) -> str:
        """Return the versions of Patroni and of PostgreSQL."""
        address = next(iter(topology.addresses.values()))
        with closing(http.client.HTTPConnection(address, REST_PORT, timeout=10.0)) as connection:
            connection.request("GET", "/patroni")
            state = json.loads(connection.getresponse().read())
        return f"Patroni {state['patroni']['version']}, {super().version(topology)}"

    def unsettled(self, topology: Topology) -> str | None:
        leading = self.primaries(topology)
        return f"{len(leading)} lead" if len(leading) != 1 else super().unsettled(topology)

    def _patroni(self) -> str:
        """Return the path of Patroni's executable: in `home` if it is there, or else Debian's."""
        program = Path(self.home or "/usr", "bin/patroni")
        return str(program) if program.is_file() else PROGRAM

    def _connect(self, topology: Topology, node: str, timeout_s: float) -> Connections:
        """Connect to the primary. To find it, ask `node` first and then the others in turn."""
        own_index = topology.nodes.index(node)
        primary = _primary(
            topology, (*topology.nodes[own_index:], *topology.nodes[:own_index]), timeout_s / 2
        )
        address = topology.addresses[primary]
        writer = connect(address, timeout_s / 2, default_transaction_isolation=self.isolation)
        writer.cancels = self.cancels
        # Reads and writes share the one connection to the primary.
        return Connections(writer=writer, reader=writer, nodes=(primary, primary))

    def _configuration(
        self, node: str, topology: Topology, times: Mapping[str, int]
    ) -> Mapping[str, Any]:
        """Return the content of a node's patroni.yml. times: the result of `timing`."""
        address = topology.addresses[node]
        settings = dict(line.split(" = ", 1) for line in self.settings)
        return {
            "scope": "splitbrain",
            "name": node,
            "restapi": {
                "listen": f"{address}:{REST_PORT}",
                "connect_address": f"{address}:{REST_PORT}",
            },
            "etcd3": {"hosts": [f"{at}:{ETCD_PORT}" for at in topology.addresses.values()]},
            "bootstrap": {
                # The settings of the whole cluster, which Patroni keeps in etcd.
                "dcs": {
                    **times,
                    "maximum_lag_on_failover": 1 << 20,
                    "synchronous_mode": "quorum" if self.quorum else self.synchronous,
                    "synchronous_mode_strict": self.synchronous,
                    "failsafe_mode": self.failsafe,
                    "postgresql": {
                        "use_pg_rewind": True,
                        "parameters": {**SETTINGS, "wal_log_hints": "on", **settings},
                    },
                },
                "initdb": [{"encoding": "UTF8"}, {"locale": "C"}, {"auth": "trust"}],
            },
            "postgresql": {
                "listen": f"{address}:{PORT}",
                "connect_address": f"{address}:{PORT}",
                "data_dir": f"{self.data}/data",
                # Without `bin_dir`, it finds the programs in its path, which an upgrade changes.
                "pgpass": "/tmp/pgpass",
                "authentication": {
                    role: {"username": "postgres"}
                    for role in ("superuser", "replication", "rewind")
                },
                "parameters": {"unix_socket_directories": "/tmp"},
                "pg_hba": ACCESS,
            },
            "watchdog": {"mode": "off"},
        }


def timing(version: str, ttl_s: int | None, pace: float) -> Mapping[str, int]:
    """Return the `ttl`, `loop_wait` and `retry_timeout` for the output of `patroni --version`.

    They must satisfy loop_wait + 2 * retry_timeout <= ttl.
    Raises: SetupError if the version does not allow this `ttl_s`.
    """
    is_old = _is_before(version, (3, 2))
    if ttl_s is not None and ttl_s < LEAST_TTL_S and not is_old:
        message = f"{version.strip() or 'Patroni'} needs ttl_s={LEAST_TTL_S} or more, not {ttl_s}"
        raise SetupError(message)
    ttl = round((ttl_s or (TTL_S if is_old else LEAST_TTL_S)) * pace)
    loop_wait = max(1, ttl // 6)
    return {"ttl": ttl, "loop_wait": loop_wait, "retry_timeout": max(1, (ttl - loop_wait) // 2)}


def _is_before(version: str, release: tuple[int, int]) -> bool:
    """Return whether the output of `patroni --version` names an earlier release."""
    numbers = re.search(r"(\d+)\.(\d+)", version)
    return numbers is not None and (int(numbers[1]), int(numbers[2])) < release


def _primary(topology: Topology, nodes: Sequence[str], timeout_s: float = 10.0) -> str:
    """Return the first node that reports to be the primary.

    Raises: NoPrimaryError when none does.
    """
    for node in nodes:
        try:
            if _is_primary(topology, node, timeout_s / len(nodes)):
                return node
        except OSError, http.client.HTTPException:
            continue
    raise NoPrimaryError(f"none of {', '.join(nodes)} reports to be the primary")


def _is_primary(topology: Topology, node: str, timeout_s: float) -> bool:
    address = topology.addresses[node]
    with closing(http.client.HTTPConnection(address, REST_PORT, timeout=timeout_s)) as connection:
        connection.request("GET", "/primary")
        return connection.getresponse().status == http.HTTPStatus.OK
