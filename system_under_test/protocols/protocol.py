"""Lets the clients of an included database test any server that speaks the same protocol.

For example, the PostgreSQL clients can test a user's PostgreSQL-compatible server. They expect a
server that splitbrain has deployed itself, so a `KnownProtocol` supplies what differs: how to log
in, how to create the tables, and how to find a node that accepts writes. It is used in two ways:

- As the `client` of a user's system: `client = PostgresProtocol(port=5432)`. That system starts the
  servers. The harness calls the protocol like the method `client`, and asks `complete_abilities`
  for the attributes and methods that the system leaves out.
- As a whole system, if something else starts the servers, such as a Compose file.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Annotated, Any, ClassVar

from msgspec import Meta

from splitbrain.core.client import ClientFactory
from splitbrain.core.errors import UsageError
from splitbrain.core.guarantee import Guarantee
from splitbrain.core.host import Host, Topology
from splitbrain.core.operation import Vocabulary
from splitbrain.core.plugin import implemented, is_harness_module
from splitbrain.core.system import LEAST_VALUE_BYTES, DaemonSpec
from splitbrain.system_under_test.client.address import Address
from splitbrain.system_under_test.client.connected_client import Meaning, client_for
from splitbrain.system_under_test.client.database_client import DatabaseClient
from splitbrain.system_under_test.client.every_node import ask_every_node, leading_nodes, silent
from splitbrain.system_under_test.databases.shared.database import Database
from splitbrain.user_code.tracebacks import client_error_text
from splitbrain.util.masking import learn_secrets

Port = Annotated[int, Meta(ge=1, le=65535)]
ANSWER_LIMIT_S = 2.0
SET_UP_LIMIT_S = 10.0
_PROVIDED_MEMBERS = (
    *("functions", "default_workload", "clients_share", "primaries", "unsettled", "stores_texts"),
    "lock_lease_s",
)
"""The attributes and methods of `System` that a user's system gets from its protocol, unless it
defines them itself."""


@dataclass(kw_only=True, eq=False)
class KnownProtocol(Database):
    """The `client` of a user's system, or a whole system if its servers run already.

    Subclasses define `driver_settings`, `connect`, and what else differs.
    """

    port: Port
    """The port on every node that clients connect to."""
    user: str | None = None
    """The name to log in with."""
    password: str | None = field(default=None, repr=False)
    """By default that of the environment variable `SPLITBRAIN_PASSWORD`."""
    tls: bool = False
    """Whether connections are encrypted. The server's certificate is not verified."""
    # With a limit below `LEAST_VALUE_BYTES`, clients write integers instead of texts.
    max_value_bytes: Annotated[int, Meta(ge=0)] | None = None
    """The length of the longest value, by default 100,000 at most. Below 32: integers."""

    usual_value_bytes: ClassVar[int] = 100_000
    """The default of `max_value_bytes`. It is modest, since a compatible server may accept less
    than the included database, but it still exceeds 65,535, the most that a 16-bit length field
    can express."""
    settle_limit_s = 60.0
    only_connects: ClassVar[bool] = True
    """Tells the harness that this system starts no server. A run that needs it to start one is then
    refused before any host is created."""
    routes: ClassVar[bool] = True
    """Whether clients connect through `writer`, which looks for a node that accepts writes. If
    False, they keep their own `connect`."""
    levels: ClassVar[Mapping[str, str | None]] = {}
    """The consistency level of each workload whose default level does not apply. None means that
    nothing is promised to the workload."""

    def __post_init__(self) -> None:
        super().__post_init__()
        self.password = self.password or os.environ.get("SPLITBRAIN_PASSWORD")
        learn_secrets({"password": self.password})

        limit = self.max_value_bytes
        # A user's subclass may have other clients or tables, which need not store long values. So
        # it gets only the limit that its class declares, which by default is None.
        if limit is None:
            is_built_in = is_harness_module(type(self).__module__)
            limit = self.usual_value_bytes if is_built_in else type(self).max_value_bytes
        # From here on, None means that clients write integers instead of texts.
        self.max_value_bytes = limit if (limit or 0) >= LEAST_VALUE_BYTES else None

    def driver_settings(self) -> Mapping[str, Any]:
        """Return the arguments for the client library that follow from the options."""
        raise NotImplementedError

    def connect(self, address: str, timeout_s: float) -> Any:  # noqa: ANN401
        """Return a connection as the clients use it, with a method `close`."""
        raise NotImplementedError

    def start_session(self, connection: Any) -> bool:  # noqa: ANN401
        """Prepare a new connection, and return whether its node takes writes. May raise."""
        raise NotImplementedError

    def set_up(self, connection: Any) -> None:  # noqa: ANN401
        """Create what clients need, unless it exists."""

    def meaning(self, error: Exception) -> Meaning | None:
        """Return what an error says about an operation's outcome, or None to let the client decide.

        Subclasses override this for errors that may mean something else at a compatible server than
        at the included database.
        """
        del error
        return None

    def served(self, topology: Topology) -> Topology:
        """Return the topology reduced to the nodes that clients connect to.

        Each address in it is an `Address`: a string that also carries the port and the login, which
        the clients then use instead of their defaults.
        """
        addresses = {node: Address(topology.addresses[node]) for node in topology.client_nodes}
        for address in addresses.values():
            address.settings = self.driver_settings()
        return replace(topology, addresses=addresses, roles={})

    def writer(self, addresses: Mapping[str, str], own: str, timeout_s: float) -> tuple[str, Any]:
        """Return a node that accepts writes, and an open connection to it.

        The client's own node, `own`, is tried first, and an error there is passed on. If that node
        is read-only, the others are tried in turn, each with a share of the time limit.

        Raises: ConnectionError if no node accepts writes.
        """
        if (connection := self._connect_if_writable(addresses[own], timeout_s)) is not None:
            return own, connection

        nodes = [*addresses]
        own_index = nodes.index(own)
        for node in (*nodes[own_index + 1 :], *nodes[:own_index]):
            with suppress(Exception):  # a node that is down can fail in any way
                connection = self._connect_if_writable(addresses[node], timeout_s / len(nodes))
            if connection is not None:
                return node, connection
        raise ConnectionError("no node takes writes")

    def _connect_if_writable(self, address: str, timeout_s: float) -> Any:  # noqa: ANN401
        """Return a connection; None if the node takes no writes."""
        with ExitStack() as stack:
            connection = stack.enter_context(closing(self.connect(address, timeout_s)))
            if not self.start_session(connection):
                return None
            # Keep the connection open. On every other way out, the stack closes it.
            stack.pop_all()
            return connection

    def client(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Return a factory of clients that support the operations of a workload."""
        served = self.served(topology)
        # `clients` has a class for each data type of the database, such as registers or sets.
        data_type_client = client_for(vocabulary, self.clients, self.name)

        # Derive a class from it with `type(name, bases, attributes)`. The mixin comes first, so
        # that its `connect` replaces that of the data type's client.
        client_class = (
            type(
                data_type_client.__name__,
                (_WriterFindingClient, data_type_client),
                {"protocol": self},
            )
            if self.routes
            else data_type_client
        )
        return partial(
            client_class, served.addresses, **self.client_options(data_type_client, served)
        )

    def __call__(self, vocabulary: Vocabulary, topology: Topology) -> ClientFactory:
        """Act as the method `client` of a user's system."""
        return self.client(vocabulary, topology)

    def install(self, host: Host, topology: Topology) -> None:
        message = f"{self.name} starts no server, and so cannot be the system of a role"
        raise UsageError(message, advice=f"write `client = {type(self).__name__}(...)` instead")

    def daemons(self, node: str, topology: Topology) -> Sequence[DaemonSpec]:
        """Describe a server that something else has started, so `argv` is only a placeholder."""
        return [DaemonSpec(name="server", argv=("attached",), ready_port=self.port)]

    def after_start(self, topology: Topology) -> None:
        """Run `set_up` on a node that accepts writes."""
        served = self.served(topology)
        limit_s = SET_UP_LIMIT_S * topology.pace
        with closing(self.writer(served.addresses, served.nodes[0], limit_s)[1]) as connection:
            self.set_up(connection)

    def _takes_writes(self, served: Topology, node: str) -> bool:
        limit_s = ANSWER_LIMIT_S * served.pace
        with closing(self.connect(served.addresses[node], limit_s)) as connection:
            return self.start_session(connection)

    def primaries(self, topology: Topology) -> tuple[str, ...]:
        """Return the nodes that accept writes."""
        # Without roles, all nodes count as nodes that clients connect to. So this also asks the
        # servers behind a load balancer.
        served = self.served(replace(topology, roles={}))
        return leading_nodes(served, partial(self._takes_writes, served))

    def unsettled(self, topology: Topology) -> str | None:
        """Return the reason to keep waiting, or None once all nodes answer and one takes writes."""

        def ask(node: str) -> bool | str:
            """Return whether a node accepts writes, or the text of its error."""
            try:
                return self._takes_writes(served, node)
            except Exception as error:  # noqa: BLE001 - it is the reason to wait
                return f"{node}: {client_error_text(error)}"

        served = self.served(topology)
        answers = ask_every_node(served, ask, limit_s=2 * ANSWER_LIMIT_S)
        for answer in answers.values():
            if isinstance(answer, str):
                return answer
        if missing_answers := silent(served, answers):  # such as "n2 does not answer"
            return missing_answers
        return None if any(answers.values()) else "no node takes writes"

    def guarantee(self, workload: str, topology: Topology) -> Guarantee | None:
        if workload in self.levels:
            return Guarantee(self.levels[workload])
        return super().guarantee(workload, topology)

    def complete_abilities(
        self, own: Mapping[str, Any], facts: Mapping[str, Any]
    ) -> dict[str, Any]:
        """Return the attributes and methods of a user's system that has this protocol as `client`.

        What the system defines takes precedence, and the protocol fills the gaps. The two methods
        `after_start` and `guarantee` combine the system's version with the protocol's.

        own: the attributes and methods that the system defines itself, by name.
        facts: the system's facts. They include its `consistency_levels`, by workload.
        """

        def after_start(topology: Topology) -> None:
            # The system's method runs first, since it may create the user or form the cluster.
            if "after_start" in own:
                own["after_start"](topology)
            self.after_start(topology)

        def guarantee(workload: str, topology: Topology) -> object:
            declared = own["guarantee"](workload, topology) if "guarantee" in own else None
            if declared:
                return declared
            if workload in facts:
                return None  # the harness then uses the level that the system's facts name
            return self.guarantee(workload, topology)

        # `implemented` returns None for a method that is only the default of `System`.
        defaults = {
            name: value for name in _PROVIDED_MEMBERS if (value := implemented(getattr(self, name)))
        }
        # The system's own readers of its data may expect integers. If it has any, the limit stays
        # unset, so that clients write no texts.
        own_readers = own.keys() & {"dump", "read_replica", "read_trace"}
        if not own_readers:
            defaults["max_value_bytes"] = self.max_value_bytes
        return {**defaults, **own, "after_start": after_start, "guarantee": guarantee}


class _WriterFindingClient(DatabaseClient[Any]):
    """A mixin that makes a database's client connect through `KnownProtocol.writer`.

    The client's own `connect` may rely on parts of splitbrain's deployment that the user's lacks,
    such as a Redis Sentinel on each node.
    """

    protocol: KnownProtocol
    _writer_node: str | None = None

    def connect(self, timeout_s: float) -> Any:  # noqa: ANN401
        if self.stays_at_node:
            self._writer_node = self.node
            return self._connect_to_own_node(timeout_s)
        self._writer_node, connection = self.protocol.writer(self.addresses, self.node, timeout_s)
        return connection

    def _connect_to_own_node(self, timeout_s: float) -> Any:  # noqa: ANN401
        """Return a connection to this client's node, even if that takes no writes."""
        with ExitStack() as stack:
            connection = self.protocol.connect(self.address, timeout_s)
            stack.callback(connection.close)
            self.protocol.start_session(connection)
            stack.pop_all()
            return connection

    def disconnect(self, connection: Any) -> None:  # noqa: ANN401
        connection.close()

    def served_by(self) -> str | None:
        return self._writer_node

    def meaning(self, error: Exception) -> Meaning:
        return self.protocol.meaning(error) or super().meaning(error)
