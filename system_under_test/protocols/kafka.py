"""Any server that speaks the protocol of Kafka.

The clients are those of the included system `Kafka`. The base class `KnownProtocol` points them at
the user's brokers. `Kafka(...)` objects are created here only to reuse their methods, and start
nothing.
"""

import socket
import time
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import ip_address, ip_network
from itertools import count
from typing import Any, ClassVar, Literal

from confluent_kafka.admin import AdminClient

from splitbrain.core.errors import SetupError
from splitbrain.core.host import Topology
from splitbrain.core.system import System
from splitbrain.system_under_test.databases.kafka import client
from splitbrain.system_under_test.databases.kafka.system import Kafka, read_from_beginning
from splitbrain.system_under_test.protocols.protocol import ANSWER_LIMIT_S, KnownProtocol, Port


@dataclass(kw_only=True, eq=False)
class KafkaProtocol(KnownProtocol):
    """Our clients of Kafka: `client = KafkaProtocol(port=9092)`."""

    port: Port = client.PORT
    mechanism: Literal["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] = "PLAIN"
    """The SASL mechanism, if there is a `user`."""

    name = "kafka-protocol"
    clients = Kafka.clients
    default_workload = "log"
    recovery_bound_s = 90.0
    failover_s = 12.0
    # The client library finds the leader of each partition itself.
    routes = False
    levels: ClassVar = {"queue": "total-queue"}
    # Restore the empty default: the method of `KnownProtocol` needs `connect`, which is not defined
    # here.
    primaries = System.primaries
    clients_share = Kafka.clients_share

    def driver_settings(self) -> Mapping[str, Any]:
        transport = ("SASL_" if self.user else "") + ("SSL" if self.tls else "PLAINTEXT")
        login = {"username": self.user, "password": self.password, "mechanism": self.mechanism}
        return {
            "port": self.port,
            "security.protocol": transport,
            "enable.ssl.certificate.verification": False,
            **{f"sasl.{name}": value for name, value in login.items() if self.user},
        }

    def _count_brokers(self, address: str) -> int:
        """Return the number of brokers that the broker at `address` knows.

        Raises: SetupError if clients cannot reach the host name that a broker advertises.
        """
        with AdminClient(client.settings(address)) as admin:
            brokers = admin.list_topics(timeout=ANSWER_LIMIT_S).brokers.values()
        for host in (str(broker.host) for broker in brokers):
            if not _is_usable_host(host, address):
                message = f"a broker advertises {host!r}, where clients cannot find it"
                raise SetupError(message, advice="put its IP address into advertised.listeners")
        return len(brokers)

    def after_start(self, topology: Topology) -> None:
        """Create the topic for logs, with three replicas or one on each node.

        Raises: ConnectionError while too few brokers have joined. The harness then tries again.
        """
        served = self.served(topology)
        address = served.addresses[served.nodes[0]]
        if (brokers := self._count_brokers(address)) < min(3, len(served.nodes)):
            raise ConnectionError(f"only {brokers} of {len(served.nodes)} brokers have joined")
        # Sync every record to disk. Otherwise Kafka loses records in a power cut, by design.
        Kafka(flush_messages=1).create_topics(brokers, client.PARTITIONS, address, client.TOPIC)

    def unsettled(self, topology: Topology) -> str | None:
        return Kafka().unsettled(self.served(topology))

    def client_options(self, kind: type[Any], topology: Topology) -> Mapping[str, Any]:
        """Return the arguments for clients. Those of queues create each topic on first use."""

        def create(address: str, topic: str, limit_s: float) -> None:
            """Create the topic of a queue, with one partition, which is consumed from its start."""
            read_from_beginning(address)
            brokers = self._count_brokers(address)
            Kafka(flush_messages=1).create_topics(brokers, 1, address, topic, limit_s=limit_s)

        # `unused` supplies the numbers in the names of new topics. They start at the current time,
        # since the topics of earlier runs may still have elements. The empty `received` says that
        # no topic exists yet.
        queue_options = {"unused": count(time.time_ns() // 1000), "received": {}, "create": create}
        return {
            **Kafka().client_options(kind, topology),
            **(queue_options if kind is client.Queues else {}),
        }


def _is_usable_host(advertised_host: str, broker_address: str) -> bool:
    """Return whether a name resolves, and to loopback only if the broker is on this machine."""
    try:
        is_loopback = _is_own_loopback(advertised_host)
        return not is_loopback or _is_own_loopback(broker_address)
    except OSError:
        return False


def _is_own_loopback(host: str) -> bool:
    # Embedded hosts may have their addresses in the other half of 127.0.0.0/8.
    return ip_address(socket.gethostbyname(host)) in ip_network("127.0.0.0/9")
