"""The reply of MariaDB's clients if a transaction and its rollback both fail."""

import pymysql
import pytest

from splitbrain import Fail, Info
from splitbrain.system_under_test.databases.galera.client import MariaClient
from splitbrain.system_under_test.databases.shared.sql import sql_clients

LOST = pymysql.OperationalError(2013, "Lost connection to MySQL server during query")
DEADLOCK = pymysql.OperationalError(1213, "Deadlock found")


class Broken:
    """A connection that fails at one statement and all later ones."""

    def __init__(self, fails_at, error):
        self.fails_at, self.error, self.is_closed = fails_at, error, False

    def run(self, statement, *values):
        if self.is_closed or statement == "rollback":
            raise pymysql.InterfaceError(0, "")
        if statement.startswith(self.fails_at):
            raise self.error
        return 0, ()

    def close(self):
        self.is_closed = True


@pytest.mark.parametrize(
    ("fails_at", "error", "kind"),
    [("insert", LOST, Fail), ("commit", LOST, Info), ("commit", DEADLOCK, Fail)],
)
def test_the_first_error_is_reported_and_the_connection_closed(fails_at, error, kind):
    connection = Broken(fails_at, error)
    *_, transactions = sql_clients(MariaClient)
    client = transactions({}, {})
    client.open("n1", 1)
    client.connect = lambda _: connection
    reply = client.invoke("txn", None, [["append", 1, 5]], 1.0)
    assert isinstance(reply, kind)
    assert str(error.args[0]) in str(reply)
    assert connection.is_closed
