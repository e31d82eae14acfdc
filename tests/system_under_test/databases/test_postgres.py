"""When an operation of PostgreSQL's clients may have happened despite an error."""

import threading
from contextlib import ExitStack, contextmanager

import psycopg
import pytest
from one_node import one_node
from psycopg import errors
from psycopg.pq import DiagnosticField

from splitbrain import Fail, Info, Ok
from splitbrain.core.operation import LOG
from splitbrain.system_under_test.databases.postgres.client import (
    Connections,
    PostgresClient,
    connect,
)
from splitbrain.system_under_test.databases.shared.sql import sql_clients

Registers, _, _, Banks, Transactions = sql_clients(PostgresClient)
LOST = psycopg.OperationalError("the connection is lost")


def server_error(state: str, severity: str = "ERROR") -> psycopg.Error:
    """Return the error that psycopg raises for the server's answer."""
    fields = {
        DiagnosticField.SEVERITY_NONLOCALIZED: severity.encode(),
        DiagnosticField.SQLSTATE: state.encode(),
    }
    return errors.lookup(state)("refused", info=fields)


class Server:
    """A connection whose statements succeed until the one that begins with `fails_at`."""

    rowcount, description = 2, ("name", "balance")

    def __init__(self, fails_at: str, error: Exception) -> None:
        self._fails_at, self._error = fails_at, error
        self.deadline_s = None

    def execute(self, text, values=()):
        if text.startswith(self._fails_at):
            raise self._error
        return self

    def fetchall(self):
        return [("0", 100), ("1", 100)]

    @contextmanager
    def transaction(self):
        self.execute("begin")
        yield
        self.execute("commit")

    def close(self):
        pass


def outcome(kind: type[PostgresClient], fails_at: str, error: Exception, f: str, argument=None):
    """Return the kind of reply if the connection fails at a statement."""
    connection = Server(fails_at, error)
    connections = Connections(writer=connection, reader=connection, nodes=("n1", "n1"))
    client = kind({}, lambda *_: connections)
    client.open("n1", 1)
    return type(client.invoke(f, "k", argument, 1.0))


@pytest.mark.parametrize("state", ["53100", "53200", "40001", "40P01", "23505", "57014", "XX000"])
def test_an_error_rolls_the_transaction_back(state: str) -> None:
    assert outcome(Registers, "insert", server_error(state), "write", 1) is Fail


@pytest.mark.parametrize(("state", "severity"), [("57P01", "FATAL"), ("58030", "PANIC")])
def test_the_outcome_is_unknown_if_an_error_ends_the_session(state: str, severity: str) -> None:
    assert outcome(Registers, "insert", server_error(state, severity), "write", 1) is Info


@pytest.mark.parametrize("fails_at", ["begin", "select", "insert"])
def test_nothing_happened_before_the_commit_was_sent(fails_at: str) -> None:
    micro = [["r", 1, None], ["append", 1, 5]]
    assert outcome(Transactions, fails_at, LOST, "txn", micro) is Fail
    assert outcome(Transactions, "commit", LOST, "txn", micro) is Info
    assert outcome(Transactions, "commit", server_error("40001"), "txn", micro) is Fail
    assert outcome(Transactions, "commit", LOST, "txn", [["r", 1, None]]) is Fail


@pytest.mark.parametrize("fails_at", ["begin", "select", "update"])
def test_a_transfer_did_not_happen_before_its_commit_was_sent(fails_at: str) -> None:
    transfer = {"from": "0", "to": "1", "amount": 1}
    assert outcome(Banks, fails_at, LOST, "transfer", transfer) is Fail
    assert outcome(Banks, "commit", LOST, "transfer", transfer) is Info


SLOW = """
create function wait() returns trigger language plpgsql as $$
begin
    if new.v = '"slow"' then
        perform pg_notify('slow', ''), pg_sleep(1);
    end if;
    return new;
end $$;
create trigger wait after insert on log_entry for each row execute function wait();
"""


@pytest.mark.slow("other cases in CI take all its branches")
@pytest.mark.embedded
def test_messages_become_visible_in_the_order_of_their_offsets() -> None:
    """The first message has its offset and is not committed while the second is sent."""
    with (
        one_node("postgres") as (system, topology),
        connect(topology.addresses["n1"], 10.0) as connection,
        ExitStack() as stack,
    ):
        connection.execute(SLOW)
        make = system.client(LOG, topology)
        clients = [make() for _ in range(3)]
        for session, client in enumerate(clients):
            client.open("n1", session)
            stack.callback(client.close)
        slow, fast, consumer = clients
        assert consumer.invoke("poll", "log/1", None, 10.0) == Ok([], served_by="n1")
        thread = threading.Thread(target=slow.invoke, args=("send", "log/1", "slow", 10.0))
        thread.start()
        while not connection.execute(
            "select from pg_stat_activity where wait_event = 'PgSleep'"
        ).rowcount:
            assert thread.is_alive()
        assert isinstance(fast.invoke("send", "log/1", "fast", 10.0), Ok)
        seen = []
        while len(seen) < 2:
            polled = consumer.invoke("poll", "log/1", None, 10.0)
            assert thread.is_alive() or polled.value, f"only {seen} were ever seen"
            seen += [value for _, value in polled.value]
        thread.join()
        assert seen == ["slow", "fast"]
