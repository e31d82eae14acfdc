"""The price service as a system: HAProxy, two API servers, and Redis."""

import json
import sys
from pathlib import Path

import splitbrain as sb

SERVER = Path(__file__).with_name("server.py")
PORT = 8000
CONFIG = "/etc/prices-haproxy.cfg"
HAPROXY = [
    "global",
    "  maxconn 256",
    "listen api",
    f"  bind :{PORT}",
    "  mode http",
    "  balance roundrobin",
    "  retries 0",
    "  option httpchk HEAD /",
    *(f"  timeout {phase} 10s" for phase in ("connect", "check", "client", "server")),
]


class Client(sb.ConnectedClient[sb.HTTPConnection]):
    def connect(self, timeout_s: float) -> sb.HTTPConnection:
        return sb.HTTPConnection(self.address, PORT, timeout=timeout_s)

    def read(self, http: sb.HTTPConnection, article: sb.Value, argument: None) -> sb.Reply:
        http.request("GET", f"/{article}")
        return self._receive(http)

    def write(self, http: sb.HTTPConnection, article: sb.Value, cents: int) -> sb.Reply:
        http.request("PUT", f"/{article}", str(cents))
        return self._receive(http)

    def _receive(self, http: sb.HTTPConnection) -> sb.Reply:
        response = http.getresponse()
        body = response.read()
        if response.status != 200:
            return sb.Info(f"{response.status} {response.reason}")
        answer = json.loads(body)
        return sb.Ok(answer["cents"], served_by=answer["node"])


class Prices(sb.System):
    roles = {
        "store": sb.Role(1, system="redis", spared=True),
        "api": sb.Role(2),
        "proxy": sb.Role(1, spared=True, clients=True),
    }
    packages = ("haproxy",)
    client_class = Client
    consistency_levels = {"register": "eventual"}
    recovery_bound_s = 10.0

    def __init__(self, *, version: float = 1) -> None:
        self._version = f"{version:g}"

    def install(self, host: sb.Host, topology: sb.Topology) -> None:
        servers = [
            f"  server {node} {address}:{PORT} check inter 300ms fall 2 rise 1"
            for node, address in topology.of("api").addresses.items()
        ]
        host.put("\n".join([*HAPROXY, *servers, ""]).encode(), CONFIG)

    def daemons(self, node: str, topology: sb.Topology) -> list[sb.DaemonSpec]:
        if topology.role_of(node) == "proxy":
            haproxy = ("/usr/sbin/haproxy", "-db", "-f", CONFIG)
            return [sb.DaemonSpec(name="haproxy", argv=haproxy, ready_port=PORT, after=("api",))]

        server = (sys.executable, str(SERVER), self._version, node, *topology.addresses_of("store"))
        return [sb.DaemonSpec(name="api", argv=server, ready_port=PORT, grace_s=10)]
