"""What the known protocols share: routing, settings, errors, and what a system gets from them."""

from dataclasses import dataclass, field

import pymysql
import pytest
import redis
from psycopg import errors

from splitbrain import Guarantee, Meaning, MySqlProtocol, PostgresProtocol, RedisProtocol, Role
from splitbrain.catalog.system_adapter import SystemAdapter
from splitbrain.core.errors import UsageError
from splitbrain.core.host import Topology
from splitbrain.system_under_test.client.address import settings_at
from splitbrain.user_code.adapter import warnings_of

THREE = Topology(addresses={"n1": "127.0.0.1", "n2": "127.0.0.2", "n3": "127.0.0.3"})


@dataclass
class Session:
    state: str
    is_open: bool = True

    def close(self) -> None:
        self.is_open = False


@dataclass(kw_only=True, eq=False)
class Scripted(RedisProtocol):
    """Its nodes are "primary", "replica" or "down"."""

    states: tuple[str, ...] = ()
    sessions: list = field(default_factory=list, init=False)
    steps: list = field(default_factory=list, init=False)

    def connect(self, address, timeout_s):
        state = self.states[int(address[-1]) - 1]
        if state == "down":
            raise ConnectionRefusedError("nobody listens")
        self.sessions.append(Session(state))
        return self.sessions[-1]

    def start_session(self, connection):
        return connection.state == "primary"

    def set_up(self, connection):
        self.steps.append("tables")


@pytest.mark.parametrize(
    ("states", "own", "expected"),
    [
        (("primary", "primary", "primary"), "n2", "n2"),
        (("primary", "replica", "replica"), "n2", "n1"),
        (("replica", "down", "primary"), "n1", "n3"),
    ],
)
def test_a_client_of_a_replica_takes_the_next_node_that_takes_writes(states, own, expected):
    protocol = Scripted(states=states)
    node, session = protocol.writer(THREE.addresses, own, 1.0)
    assert node == expected
    assert [item for item in protocol.sessions if item.is_open] == [session]


def test_a_client_does_not_leave_a_node_that_is_down():
    with pytest.raises(ConnectionRefusedError):
        Scripted(states=("down", "primary", "primary")).writer(THREE.addresses, "n1", 1.0)


@pytest.mark.parametrize(
    ("states", "reason", "primaries"),
    [
        (("replica", "primary", "replica"), None, ("n2",)),
        (("replica", "replica", "replica"), "no node takes writes", ()),
        (("primary", "replica", "down"), "n3: ConnectionRefusedError: nobody listens", ("n1",)),
    ],
)
def test_the_reason_to_wait_and_the_primaries(states, reason, primaries):
    protocol = Scripted(states=states)
    assert (protocol.unsettled(THREE), protocol.primaries(THREE)) == (reason, primaries)


def test_only_the_roles_of_clients_are_asked():
    roles = {"db": Role(2, nodes=("n1", "n2")), "proxy": Role(nodes=("n3",), clients=True)}
    topology = Topology(addresses=THREE.addresses, roles=roles)
    assert Scripted(states=("down", "down", "primary")).unsettled(topology) is None


def test_a_system_keeps_what_it_has_and_gets_the_rest():
    class Own:
        name, facts = "own", {"queue": "total-queue"}
        client = Scripted(states=("primary",) * 3)

        def after_start(self, topology):
            self.client.steps.append("user")

        def primaries(self, topology):
            return ("n3",)

    system = SystemAdapter(Own(), "own")
    system.after_start(THREE)
    assert Own.client.steps == ["user", "tables"]
    assert system.primaries(THREE) == ("n3",)
    assert {"txn", "enqueue"} <= set(system.functions)
    assert Own.client.guarantee("queue", THREE) == Guarantee("fifo-queue")
    assert system.guarantee("queue", THREE) is None  # so that the fact counts
    assert warnings_of(system) == ()


def test_the_password_comes_from_the_environment_and_is_not_shown(monkeypatch):
    monkeypatch.setenv("SPLITBRAIN_PASSWORD", "secret")
    protocol = PostgresProtocol(port=6543, tls=True)
    found = settings_at(protocol.served(THREE).addresses["n2"], port=5432)
    assert (found["port"], found["password"], found["sslmode"]) == (6543, "secret", "require")
    assert "secret" not in repr(protocol)
    assert settings_at("127.0.0.1", port=5432) == {"port": 5432}


@pytest.mark.parametrize("given", [{"port": 0}, {"isolation": "snapshot"}, {"database": "a`b"}])
def test_a_wrong_option_is_refused(given):
    with pytest.raises(UsageError, match=next(iter(given))):
        MySqlProtocol(**given)


@pytest.mark.parametrize(
    ("protocol", "error", "expected"),
    [
        (PostgresProtocol, errors.StatementCompletionUnknown(), Meaning.UNKNOWN),
        (PostgresProtocol, errors.InternalError_(), Meaning.UNKNOWN),
        (PostgresProtocol, errors.SerializationFailure(), None),
        (RedisProtocol, redis.ResponseError("timeout of the backend"), Meaning.UNKNOWN),
        (RedisProtocol, redis.ReadOnlyError("replica"), None),
        (MySqlProtocol, pymysql.OperationalError(1290, "read-only"), Meaning.MOVED),
        (MySqlProtocol, OSError(1290, "no error of the server"), None),
    ],
)
def test_errors_that_other_servers_may_use_for_a_timeout_are_unknown(protocol, error, expected):
    assert protocol().meaning(error) is expected
