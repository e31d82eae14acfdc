"""Any server that speaks the protocol of etcd, with its JSON gateway.

The clients are those of the included database. The base class `KnownProtocol` points them at the
user's server, and documents the methods here. Where a workload's consistency level is None, nothing
is promised to it.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, ClassVar

from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.etcd.client import PORT, RANGE, Gateway, encode_value
from splitbrain.system_under_test.databases.etcd.system import Etcd
from splitbrain.system_under_test.protocols.protocol import KnownProtocol, Port


@dataclass(kw_only=True, eq=False)
class EtcdProtocol(KnownProtocol):
    """Our clients of etcd: `client = EtcdProtocol(port=2379)`."""

    port: Port = PORT
    user: str | None = "root"

    name = "etcd-protocol"
    clients = Etcd.clients
    # Any member accepts writes, so clients need not look for the leader.
    routes = False
    levels: ClassVar = {"mutex": None}  # a lease may expire while its holder works

    def driver_settings(self) -> Mapping[str, Any]:
        login = {"name": self.user, "password": self.password or ""}
        return {"port": self.port, "tls": self.tls, "login": login}

    def connect(self, address: str, timeout_s: float) -> Gateway:
        return Gateway(address, timeout_s)

    def start_session(self, connection: Gateway) -> bool:
        """Return whether the node answers a read of an arbitrary key; any member takes writes."""
        return "header" in connection.post(RANGE, {"key": encode_value("ready")})

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        return Etcd().client_options(kind, topology)

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        return Etcd().primaries(self.served(topology))
