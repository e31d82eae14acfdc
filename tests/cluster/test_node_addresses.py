"""The further addresses by which nodes reach each other."""

import json
import time
from typing import Any

from splitbrain.cluster.node_addresses import NodeAddresses

NODES = [f"n{number}" for number in range(1, 6)]


class Hosts:
    """Hosts whose addresses all change from one call of `renumber` to the next."""

    def __init__(self) -> None:
        self.prefix = 0

    def renumber(self) -> None:
        self.prefix += 1

    def address(self, node: str) -> str:
        return f"fd00:{self.prefix:x}::{node[1:]}"

    def host(self, node: str) -> Host:
        return Host(self, node)


class Host:
    def __init__(self, hosts: Hosts, node: str) -> None:
        self.hosts, self.node = hosts, node

    def converse(self, _argv: object, line: bytes, *, timeout_s: float) -> bytes:
        message = json.loads(line)
        if message["command"] == "addresses":
            return json.dumps({"answer": {"addresses": [self.hosts.address(self.node)]}}).encode()
        return json.dumps({"answer": {"reached": message["request"]["addresses"]}}).encode()


class SlowDict(dict[Any, Any]):
    """A dictionary that lets other threads run before each deletion."""

    def __delitem__(self, key: object) -> None:
        time.sleep(0.001)
        super().__delitem__(key)


def test_changed_addresses_are_probed_again() -> None:
    hosts = Hosts()
    routes = NodeAddresses(hosts.host, dict.fromkeys(NODES, "127.0.0.1"), _reached=SlowDict())  # type: ignore[arg-type]
    grudge = {node: [other for other in NODES if other != node] for node in NODES}
    for _ in range(2):
        hosts.renumber()
        routes.learn(grudge, is_whole=True)
        for victim, peers in grudge.items():
            assert {routes.reachable(peer, victim) for peer in peers} == {(hosts.address(victim),)}


def test_neither_an_address_of_the_node_itself_nor_of_the_controller_is_cut() -> None:
    main = {"n1": "192.0.2.1", "n2": "192.0.2.2"}
    further = {"n1": ("10.0.2.15",), "n2": ("10.0.2.15", "192.0.2.50", "192.0.2.99", "fd00::2")}
    known = NodeAddresses(Hosts().host, main, {"192.0.2.99"}, further)  # type: ignore[arg-type]
    assert known.of_peers("n1", ["n2"]) == ["192.0.2.50"]
