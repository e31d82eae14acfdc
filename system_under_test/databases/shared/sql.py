"""Clients of SQL databases, one for each data type.

All values are stored as JSON text in these tables; (k) is the primary key unless stated:

    register (k, v)    element (k, v)    counter (k, v bigint)
    account (k, v bigint), with the opening balances
    entry (k, items, single), with a list as its JSON items joined by commas, or a single value
    item (k, n, v), with the nth item of a list; (k, n) is the primary key

Each database implements `SqlClient` for its driver and dialect, and `sql_clients` combines that
class with each data type. An operation is a method that gets the connection, the key and the
argument. `has_changed` tells the base class that an error may now leave the outcome unknown.
"""

import json
from abc import abstractmethod
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, ClassVar, Literal, cast

from splitbrain.core.client import Ok, Reply
from splitbrain.core.errors import UsageError
from splitbrain.core.operation import OPENING_BALANCES
from splitbrain.core.value import Value
from splitbrain.system_under_test.client.database_client import DatabaseClient
from splitbrain.system_under_test.client.json_text import json_text
from splitbrain.system_under_test.databases.shared.data_types import CounterClient, transfer_of
from splitbrain.system_under_test.databases.shared.long_values import shortened_text

Rows = Sequence[Any]
Lists = Literal["value", "rows"]


class SqlClient[C](DatabaseClient[C]):
    """Runs statements, each in a transaction of its own unless it is within `transaction`."""

    on_conflict: ClassVar[str]
    """The dialect's words that turn an INSERT into an upsert, such as "on duplicate key update"."""
    inserted: ClassVar[str]
    """How an upsert refers to the new value of the column `{}`, such as "excluded.{}"."""
    add_element = "insert into element values (%s, %s)"
    locks_balances = False
    """Whether transfers lock the balances that they read, where the isolation level does not
    protect them."""
    lists: Lists = "value"
    """Whether a list is stored as one "value" in `entry`, or as "rows" in `item`."""

    @abstractmethod
    def run(self, connection: C, statement: str, *values: str | int) -> tuple[int, Rows]:
        """Run a statement; return the number of rows that it matched, and those it returned."""

    def query(self, connection: C, statement: str, *values: str | int) -> Rows:
        """Run a read-only statement, possibly at another node than `run`."""
        return self.run(connection, statement, *values)[1]

    @abstractmethod
    def transaction(self, connection: C, *, read_only: bool = False) -> AbstractContextManager[C]:
        """Run the block in a transaction, which may take effect when the block ends.

        The context yields the connection to use in the block, which callers name `session`.
        read_only: whether the block calls only `query`, and never `run`.
        """

    def change(self, connection: C, statement: str, *values: str | int) -> tuple[int, Rows]:
        """Run a statement that may take effect even if no answer arrives."""
        self.has_changed = True
        return self.run(connection, statement, *values)

    def upsert(self, table: str, column: str, value: str = "{new}") -> str:
        """Return a statement that inserts a key and a column, or updates the column.

        value: the updated value, where {old} is the present one and {new} the inserted one.
        """
        updated = value.format(old=f"{table}.{column}", new=self.inserted.format(column))
        insert = f"insert into {table} (k, {column}) values (%s, %s)"
        return f"{insert} {self.on_conflict} {column} = {updated}"


class Registers[C](SqlClient[C]):
    """Registers, each a row."""

    def read(self, connection: C, key: Value, _: Value) -> Reply:
        rows = self.query(connection, "select v from register where k = %s", json_text(key))
        return Ok(json.loads(rows[0][0]) if rows else None)

    def write(self, connection: C, key: Value, value: Value) -> Reply:
        self.change(connection, self.upsert("register", "v"), json_text(key), json_text(value))
        return Ok()

    def cas(self, connection: C, key: Value, argument: Value) -> Reply:
        old, new = map(json_text, cast("list[Value]", argument))
        statement = "update register set v = %s where k = %s and v = %s"
        if old != "null":
            matched, _ = self.change(connection, statement, new, json_text(key), old)
            return Ok(applied=matched == 1)
        # A key without a row counts as null too. So first insert a null row, which leaves an
        # existing row unchanged.
        with self.transaction(connection) as session:
            self.run(session, self.upsert("register", "v", "{old}"), json_text(key), old)
            matched, _ = self.run(session, statement, new, json_text(key), old)
        return Ok(applied=matched == 1)

    def delete(self, connection: C, key: Value, _: Value) -> Reply:
        self.change(connection, "delete from register where k = %s", json_text(key))
        return Ok()


class Sets[C](SqlClient[C]):
    """Sets, whose elements are rows."""

    def add(self, connection: C, key: Value, element: Value) -> Reply:
        self.change(connection, self.add_element, json_text(key), json_text(element))
        return Ok()

    def read(self, connection: C, key: Value, _: Value) -> Reply:
        rows = self.query(connection, "select v from element where k = %s", json_text(key))
        return Ok([json.loads(text) for (text,) in rows])


class Counters[C](SqlClient[C], CounterClient[C]):
    """Counters, each a row."""

    def read(self, connection: C, key: Value, _: Value) -> Reply:
        rows = self.query(connection, "select v from counter where k = %s", json_text(key))
        return Ok(rows[0][0] if rows else 0)

    def _add(self, connection: C, key: Value, by: int) -> Reply:
        self.change(connection, self.upsert("counter", "v", "{old} + {new}"), json_text(key), by)
        return Ok()


class Banks[C](SqlClient[C]):
    """Bank accounts; a transfer reads two balances and writes new ones, as applications do."""

    takes_keys = False

    def read(self, connection: C, _: Value, __: Value) -> Reply:
        return Ok(dict(self.query(connection, "select k, v from account")))

    def transfer(self, connection: C, _: Value, argument: Value) -> Reply:
        payer, payee, amount = transfer_of(argument)
        lock = " order by k for update" if self.locks_balances else ""
        select = f"select k, v from account where k in (%s, %s){lock}"
        update = "update account set v = %s where k = %s"
        with self.transaction(connection) as session:
            balances = dict(self.query(session, select, payer, payee))
            if balances[payer] < amount:
                return Ok(applied=False)
            for account, by in ((payer, -amount), (payee, amount)):
                balances[account] += by
                self.run(session, update, balances[account], account)
        return Ok()


class Transactions[C](SqlClient[C]):
    """Transactions of micro-operations on rows that hold a list or a single value.

    With `lists = "rows"` each item of a list is a row, and a read scans their range. No row ever
    changes, so a database that guards only the rows that it returned shows phantoms.
    """

    def txn(self, connection: C, _: Value, argument: Value) -> Reply:
        operations = cast("list[tuple[str, Value, Value]]", argument)
        read_only = all(f == "r" for f, _, _ in operations)
        with self.transaction(connection, read_only=read_only) as session:
            done: list[Value] = [
                [f, key, self._perform(session, f, json_text(key), value)]
                for f, key, value in operations
            ]
        return Ok(done)

    def _perform(self, session: C, f: str, key: str, value: Value) -> Value:
        """Perform a read ("r"), write ("w") or "append"; return the value read or written."""
        if self.lists == "rows" and f == "append":
            self._insert_item(session, key, value)
            return value
        # A key without items may hold a single value, which is read from `entry` below.
        if self.lists == "rows" and f == "r" and (scanned := self._scan(session, key)):
            return scanned
        if f == "append":
            append = self.upsert("entry", "items", "concat_ws(',', {old}, {new})")
            self.run(session, append, key, json_text(value))
            return value
        if f == "w":
            self.run(session, self.upsert("entry", "single"), key, json_text(value))
            return value
        rows = self.query(session, "select items, single from entry where k = %s", key)
        if not rows:
            return None
        items, single = rows[0]
        stored_value: Value = json.loads(single if items is None else f"[{items}]")
        return stored_value

    def _insert_item(self, session: C, key: str, value: Value) -> None:
        """Append a row to a list. If two appends pick the same `n`, the primary key refuses one."""
        count = self.query(session, "select count(*) from item where k = %s", key)[0][0]
        self.run(session, "insert into item values (%s, %s, %s)", key, count, json_text(value))

    def _scan(self, session: C, key: str) -> list[Value]:
        rows = self.query(session, "select v from item where k = %s order by n", key)
        return [json.loads(text) for (text,) in rows]


def require_ordered(lists: Lists, isolation: str) -> Lists:
    """Return `lists`. Raises: UsageError if the rows of a list could get out of order."""
    if lists == "rows" and isolation == "read-uncommitted":
        message = "with read-uncommitted, lists=rows would count rows that are rolled back"
        raise UsageError(message, advice="choose another isolation level")
    return lists


def sql_clients[C](base: type[SqlClient[C]]) -> Sequence[type[SqlClient[C]]]:
    """Return a class for each data type, based on the client of one database."""
    kinds: tuple[type[Any], ...] = (Registers, Sets, Counters, Banks, Transactions)
    return [type(kind.__name__, (kind, base), {"__doc__": kind.__doc__}) for kind in kinds]


def rows_by_key(tables: Sequence[str], ask: Callable[[str], Rows]) -> Mapping[str, str]:
    """Return all rows by table and first column, for comparing replicas. ask: runs a query."""
    grouped_rows: dict[str, list[str]] = {}
    for table in tables:
        for key, *columns in ask(f"select * from {table}"):
            row = "|".join(shortened_text(str(column)) for column in columns)
            grouped_rows.setdefault(f"{table} {key}", []).append(row)
    return {key: ", ".join(sorted(rows)) for key, rows in grouped_rows.items()}


def initial_accounts() -> str:
    """Return the rows of the table `account` for an INSERT."""
    return ", ".join(f"('{name}', {balance})" for name, balance in OPENING_BALANCES.items())
