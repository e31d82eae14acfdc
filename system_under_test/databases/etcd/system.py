"""etcd on every node, as Debian packages it.

A run calls `install` for each node, starts its `daemons`, and then polls `unsettled`. That
method returns a text with the reason to keep waiting, or None when all is well. `home` is the
directory of a release that was fetched or that the user gave, and None without one. The base class
`System` documents the other attributes and methods.

`weaker_levels` yields pairs of a setting and a table with the consistency level of each workload
under that setting. The first table that has a workload applies. The level None means that nothing
is promised to that workload, and the setting None that no option is the cause.
"""

from collections.abc import Callable, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from typing import Annotated, Any

from msgspec import Meta

from splitbrain.core.errors import SetupError
from splitbrain.core.host import Host, Topology
from splitbrain.core.plugin import computed_default
from splitbrain.core.system import DaemonSpec, LogLines
from splitbrain.core.value import Value
from splitbrain.releases.go_module import GoModule
from splitbrain.system_under_test.client.every_node import (
    LEADER_LIMIT_S,
    ask_every_node,
    no_common_leader,
)
from splitbrain.system_under_test.client.home import program
from splitbrain.system_under_test.databases.etcd import admin
from splitbrain.system_under_test.databases.etcd.client import (
    DATA_TYPES,
    FAILURES,
    PORT,
    ROOT,
    TOKENS,
    USER,
    Gateway,
    Locks,
)
from splitbrain.system_under_test.databases.etcd.logs import Logs
from splitbrain.system_under_test.databases.etcd.members import PEER_PORT, change, members
from splitbrain.system_under_test.databases.etcd.replicas import read_replica
from splitbrain.system_under_test.databases.etcd.watches import Watches
from splitbrain.system_under_test.databases.shared.database import Database, LevelsBySetting
from splitbrain.system_under_test.databases.shared.stale_reads import STALE_READS
from splitbrain.system_under_test.databases.shared.versions import (
    ask_version,
    parse_series,
    parse_version,
)
from splitbrain.util.polling import wait_until

_STATUS_LIMIT_S = 0.5
_SETUP_LIMIT_S = 30.0
_ALL_KEYS = {"permType": "READWRITE", "key": "AA==", "range_end": "AA=="}
"""A permission for all keys: "AA==" is a zero byte, which at both ends means the whole range."""
_AUTHENTICATION: Sequence[tuple[str, Mapping[str, Any]]] = (
    *(("role/add", {"name": name}) for name in (ROOT, USER)),
    *(("user/add", {"name": name, "password": name}) for name in (ROOT, USER)),
    *(("user/grant", {"user": name, "role": name}) for name in (ROOT, USER)),
    ("role/grant", {"name": USER, "perm": _ALL_KEYS}),
    ("enable", {}),
)
"""The path and the body of each request that sets up authentication, in order."""
_FATAL = r'^\S+ \S+ C \| |"level":"(?:fatal|panic)"'
"""How etcd logs fatal errors: as text up to 3.4, and as JSON from 3.5 on."""
_REMOVED = r"\bfailed to find local ID (?:\w+ )?in cluster\b"
"""How a member may exit that was just removed, if its status is requested at that moment: a
harmless defect of etcd (https://github.com/etcd-io/etcd/issues/21966)."""
_STOPPING = r'"msg":"listener failed","error":"server is stopping"'
"""How a member exits that learns of its removal while it starts."""
_NO_PEERS = r"cannot fetch cluster info from peer urls"
"""How a new member exits if a fault keeps it from reaching the others."""

WITH_STALE_READS: Mapping[str, str | None] = {**STALE_READS, "list-append": "serializable"}
"""Levels with serializable reads. Even a session may read an older state than before, after a
restart or at another node."""


def _get_lock_lease_s(system: object) -> float | None:
    """Return the option `lease_s`, unless a subclass has another client, with its own leases."""
    # `lock_lease_s` may also be read on the class, but only an instance has options.
    if not isinstance(system, Etcd):
        return None
    has_our_client = type(system).client is Etcd.client and system.client_class is None
    return system.lease_s if has_our_client else None


_LEAST_PATCH_TO_LEAVE = {(3, 5): 26, (3, 6): 11}
"""The patch that members need before the next minor release, by its "Upgrade checklists". The
repairs of 3.5.32 are not needed, since they concern only the v2 store."""


@dataclass(kw_only=True, eq=False)
class Etcd(Database):
    """A store that guarantees strict serializability."""

    serializable: bool = False
    """Any node answers reads from its own state, which may be old."""
    lease_s: float = 2.0
    """How long a lock lasts after the last renewal by its holder."""
    heartbeat_ms: int = 100
    """etcd's `heartbeat-interval`."""
    election_ms: int = 1000
    """etcd's `election-timeout`."""
    snapshot_count: Annotated[int, Meta(ge=0)] = 0
    """After how many entries a member takes a snapshot; 0: etcd's default. It sets
    `snapshot-count`."""
    catchup_entries: Annotated[int, Meta(ge=0)] = 0
    """By how many entries a member may lag before it is sent a snapshot; 0: etcd's default of
    5,000, which early releases of 3.5 and older ones always use. It sets
    `snapshot-catchup-entries`."""
    compaction_s: Annotated[int, Meta(ge=0)] = 0
    """How long old revisions are kept; 0: they are never compacted. It sets
    `auto-compaction-retention`."""
    authentication: bool = False
    """Whether clients authenticate, as a user who may read and write all keys but is not root."""
    failpoint_port: Annotated[int, Meta(ge=0, le=65535)] = 0
    """Where a build with gofail, given by `--home`, serves its failpoints; 0: nowhere."""

    name = "etcd"
    max_value_bytes = 750_000
    """A compare-and-set has two values, and `--max-request-bytes` is 1.5 MiB ("System limits")."""
    documentation = "https://etcd.io/docs/v3.5/learning/api_guarantees/"
    clients = (*DATA_TYPES, Logs, Watches)
    packages = ("etcd-server",)
    releases = GoModule("etcd", "go.etcd.io/etcd/server/v3", "go.etcd.io/etcd/server/v3/etcdmain")
    can_roll_back = True  # the cluster keeps its version until the last member is upgraded
    stops_leaders_last = True  # a leader waits 7 s for a successor that is stopping too
    recovery_bound_s = 15.0
    lock_lease_s = computed_default(_get_lock_lease_s)
    admin_commands = admin.COMMANDS
    log_lines = LogLines(alarming=(_FATAL,), ordinary=(_REMOVED, _STOPPING, _NO_PEERS))
    # Events that should occur in some run, each with the text by which etcd logs it.
    goals = {
        "leader changed": {"match": "became leader", "count": 2},
        "leader lost": "lost leader",
        "leader without a quorum stepped down": "stepped down to follower since quorum is not",
        "node restarted with its data": "restarting ",
        "snapshot taken": "saved snapshot",
        "revisions compacted": "finished scheduled compaction",
        "snapshot installed": "received and saved database snapshot",
    }

    read_replica = staticmethod(read_replica)

    def drawable_options(self, workload: str) -> Mapping[str, Sequence[Value]]:
        """Return settings with which elections, snapshots and compactions are frequent."""
        return {
            "election_ms": (500,),
            "snapshot_count": (20, 500),
            "catchup_entries": (5, 50, 200),
            "authentication": (True,),
            # In the workload `watch`, the clients request compactions themselves.
            **({} if workload == "watch" else {"compaction_s": (1, 3)}),
        }

    def install(self, host: Host, topology: Topology) -> None:
        self.install_script(host, __package__, "start.sh")

    def tolerates_for(
        self, workload: str, params: Mapping[str, Value], topology: Topology
    ) -> int | str:
        """Return "minority" if ten election timeouts fit into the recovery bound, otherwise 0.

        See "What is failure tolerance?" in etcd's FAQ.
        """
        return "minority" if 10 * self.election_ms <= 1000 * self.recovery_bound_s else 0

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        address = topology.addresses[node]
        members = (f"{name}=http://{at}:{PEER_PORT}" for name, at in topology.addresses.items())
        options = {
            "name": node,
            "listen-peer-urls": f"http://{address}:{PEER_PORT}",
            "initial-advertise-peer-urls": f"http://{address}:{PEER_PORT}",
            "listen-client-urls": f"http://{address}:{PORT}",
            "advertise-client-urls": f"http://{address}:{PORT}",
            "initial-cluster": ",".join(members),
            "heartbeat-interval": round(self.heartbeat_ms * topology.pace),
            "election-timeout": round(self.election_ms * topology.pace),
        }
        if self.snapshot_count:
            options["snapshot-count"] = self.snapshot_count
        if self.authentication:
            options["bcrypt-cost"] = 4  # the minimum, to make checking passwords cheap
        if self.compaction_s:
            options["auto-compaction-retention"] = f"{self.compaction_s}s"
        # This setting is passed in the environment, because older releases ignore an unknown
        # variable but refuse an unknown option.
        catchup = {"ETCD_SNAPSHOT_CATCHUP_ENTRIES": str(self.catchup_entries)}
        gofail = {"GOFAIL_HTTP": f"{address}:{self.failpoint_port}"} if self.failpoint_port else {}
        etcd = program(self.home, ("etcd",), "/usr/bin/etcd")
        arguments = (f"--{name}={value}" for name, value in options.items())
        return [
            self.daemon(
                topology,
                *(f"{self.config}/start.sh", etcd, self.data, *arguments),
                port=PORT,
                ports=(PORT, PEER_PORT),
                env=(catchup if self.catchup_entries else {}) | gofail,
                restarts=True,  # etcd exits when its node is removed, and starts when it is added
            )
        ]

    def after_start(self, topology: Topology) -> None:
        """Create the users and enable authentication. Raises: SetupError when that fails."""
        # Forget the authentication tokens that clients have cached in an earlier run.
        TOKENS.clear()
        steps = [*_AUTHENTICATION] if self.authentication else []

        def run_remaining_steps() -> str | None:
            address = topology.addresses[topology.nodes[0]]
            while steps:
                try:
                    with closing(Gateway(address, _SETUP_LIMIT_S * topology.pace)) as gateway:
                        gateway.post(f"/v3/auth/{steps[0][0]}", steps[0][1])
                except FAILURES as error:
                    # An earlier attempt may have taken effect without an answer.
                    if "already exists" not in str(error):
                        return str(error)
                del steps[0]
            return None

        if reason := wait_until(run_remaining_steps, _SETUP_LIMIT_S * topology.pace):
            raise SetupError(f"cannot enable etcd's authentication: {reason}")

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        lease = {"lease_s": self.lease_s * topology.pace} if kind is Locks else {}
        return {"serializable": self.serializable, **lease}

    def weaker_levels(self, topology: Topology) -> LevelsBySetting:
        if self.serializable and len(topology.nodes) > 1:
            yield "serializable=true", WITH_STALE_READS

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that consider themselves leader, the one with the newest term first."""
        answers = statuses(topology, limit_s=LEADER_LIMIT_S, enough=_leads)
        leading = [
            (int(status["raftTerm"]), node) for node, status in answers.items() if _leads(status)
        ]
        return tuple(node for _, node in sorted(leading, reverse=True))

    def find_release(self, home: str | None) -> str | None:
        return ask_version(program(home, ("etcd",), "/usr/bin/etcd"))

    def supports_upgrade(self, old: str, new: str) -> bool:
        """Allow patch releases, and one minor release at a time ("Upgrade policy")."""
        major, minor = parse_series(old)
        return parse_series(new) in ((major, minor), (major, minor + 1))

    def advise_against_upgrade(self, old: str, new: str) -> str | None:
        major, minor, patch = parse_version(old)
        least = _LEAST_PATCH_TO_LEAVE.get((major, minor), 0)
        if parse_series(new) > (major, minor) and patch < least:
            return f"etcd's upgrade checklist asks for {major}.{minor}.{least} or later first"
        return None

    def is_upgrade_final(self, old: str, new: str) -> bool:
        """With its last member the cluster takes a new minor version, and refuses older members."""
        return parse_series(old) != parse_series(new)

    def version(self, topology: Topology) -> str:
        return f"etcd {next(iter(statuses(topology).values()))['version']}"

    def members(self, topology: Topology) -> tuple[str, ...]:
        return tuple(members(topology))

    def change_members(self, topology: Topology, wish: str, node: str) -> str | None:
        """Remove a node, add it again without data, or transfer the leadership to it."""
        leading = self.primaries(topology)
        return change(
            topology, wish, node, leading[0] if leading else None, (self.config, self.data)
        )

    def unsettled(self, topology: Topology) -> str | None:
        answers = statuses(topology)
        node_by_id = {status["header"]["member_id"]: node for node, status in answers.items()}
        leader_ids = {node: status.get("leader", "0") for node, status in answers.items()}
        revisions = {status["header"].get("revision") for status in answers.values()}
        # A lagging member matters only if it answers reads from its own state.
        lags = self.serializable and len(revisions) > 1
        return no_common_leader(
            topology, {node: node_by_id.get(leader) for node, leader in leader_ids.items()}
        ) or ("the members are at different revisions" if lags else None)

    def all_rejoined(self, topology: Topology) -> bool:
        """Return whether each member answers, and all follow the same leader."""
        answers = statuses(topology)
        leaders = {status.get("leader") for status in answers.values()}
        has_leader = any(_leads(status) for status in answers.values())
        return len(answers) == len(topology.nodes) and len(leaders) == 1 and has_leader


def statuses(
    topology: Topology,
    *,
    limit_s: float = _STATUS_LIMIT_S,
    enough: Callable[[Mapping[str, Any]], bool] | None = None,
) -> Mapping[str, Mapping[str, Any]]:
    """Return the status that every node reports; see `ask_every_node`."""

    def status(node: str) -> Mapping[str, Any]:
        with closing(Gateway(topology.addresses[node], limit_s * topology.pace)) as gateway:
            return gateway.post("/v3/maintenance/status", {})

    return ask_every_node(topology, status, limit_s=limit_s, enough=enough)


def _leads(status: Mapping[str, Any]) -> bool:
    """Return whether a node reports that it is the leader."""
    return bool(status.get("leader") == status["header"]["member_id"])
