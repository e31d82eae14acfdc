"""Hosts: their addresses, and what the harness can do on one."""

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Protocol

from msgspec import structs

from splitbrain.core.errors import HarnessError
from splitbrain.core.roles import Roles, require_role

SHARED = "/var/log/splitbrain"
"""The folder on a host in which its programs leave files for the harness."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Completed:
    """A command that finished on a node.

    stdout, stderr: its output.
    """

    argv: tuple[str, ...]
    exit_status: int
    stdout: bytes
    stderr: bytes
    duration_s: float


class Host(Protocol):
    """Control of one node. Every call has a deadline and raises RemoteError beyond it."""

    @property
    def node(self) -> str:
        """The node's name."""

    def run(
        self,
        argv: Sequence[str],
        *,
        stdin: bytes = b"",
        timeout_s: float = 30.0,
        check: bool = True,
    ) -> Completed:
        """Run a command and wait for it.

        Raises: RemoteError if the node cannot be reached, if the command times out, and, unless
        `check` is off, for an exit status other than 0.
        """

    def put(self, data: bytes, path: str, *, mode: int = 0o644) -> None:
        """Write a file atomically and create its parent directories."""

    def get(self, path: str, *, limit_bytes: int = 64 * 1024 * 1024, offset: int = 0) -> bytes:
        """Read a regular file from `offset`, at most `limit_bytes` of it.

        Raises: RemoteError if the file does not exist.
        """


class Container(Host, Protocol):
    """A host that is a container, and so has the programs of its own image."""

    @property
    def root(self) -> Path:
        """The path of the container's root directory on this machine."""

    def execute(
        self, program: str, environment: Mapping[str, str], limit_s: float
    ) -> tuple[int | None, bytes]:
        """Run a program; return its exit status, and its output. Raises: RemoteError.

        The status is None if the program was killed, at its time limit or with the container.
        """


@dataclass(frozen=True, slots=True, kw_only=True)
class Topology:
    """The nodes of a cluster."""

    addresses: Mapping[str, str]
    """IP address by node, as nodes and clients reach it."""
    pace: float = 1.0
    """How much slower than plain hardware this cluster is (1.0); systems multiply their heartbeats
    and timeouts by it."""
    loses_unsynced: bool = False
    """Whether a power cut loses whatever a host has not synced. Traces, which are evidence, must
    then be synced too."""
    control: Callable[[str], Host] | None = field(default=None, compare=False, repr=False)
    """Returns the `Host` of a node by its name; None in the simulator, which has no hosts."""
    roles: Roles = field(default_factory=dict)
    """The roles by name, each with its `nodes`; empty if all nodes are alike."""
    _whole: Topology | None = field(default=None, compare=False, repr=False)
    """For the topology of one role, that of the whole cluster."""

    @property
    def nodes(self) -> tuple[str, ...]:
        return tuple(self.addresses)

    @property
    def client_nodes(self) -> tuple[str, ...]:
        """The nodes that clients connect to.

        These are the nodes of the roles that set `clients`. If no role does, they are those of the
        roles that run no other `system`, such as an included database. The last resort is all
        nodes.
        """
        roles = self.roles.values()
        serving = [role for role in roles if role.clients]
        if not serving:
            serving = [role for role in roles if not role.system]
        return tuple(node for role in serving for node in role.nodes) or self.nodes

    def of(self, role: str) -> Topology:
        """Return the topology of a role's nodes. Raises: UsageError if there is no such role.

        The result has no `roles`, but can be asked for others, as a standby asks for its source.
        """
        whole = self if self.roles or self._whole is None else self._whole
        addresses = {node: whole.addresses[node] for node in require_role(role, whole.roles).nodes}
        return replace(self, addresses=addresses, roles={}, _whole=whole)

    def without(self, nodes: Collection[str]) -> Topology:
        """Return the topology of the other nodes."""
        if not nodes:
            return self
        addresses = {node: self.addresses[node] for node in self.nodes if node not in nodes}
        roles = {
            name: structs.replace(
                role, nodes=tuple(node for node in role.nodes if node in addresses)
            )
            for name, role in self.roles.items()
        }
        return replace(self, addresses=addresses, roles=roles)

    def addresses_of(self, role: str) -> list[str]:
        """Return the addresses of a role's nodes. Raises: UsageError if there is no such role."""
        return [*self.of(role).addresses.values()]

    def role_of(self, node: str) -> str:
        """Return the name of a node's role; "" if there are no roles."""
        return next((name for name, role in self.roles.items() if node in role.nodes), "")

    def host(self, node: str) -> Host:
        """Return the `Host` of a node, for example to run a program there that shows the leader.

        Raises: HarnessError if there are no hosts, or not yet.
        """
        if self.control is None:
            raise HarnessError(f"the host {node} is not available: there are no hosts, or not yet")
        return self.control(node)
