"""How a MySQL server gets back into its group, and which node a client's statements go to."""

from types import SimpleNamespace

import pytest

from splitbrain.system_under_test.databases.galera.client import Connection
from splitbrain.system_under_test.databases.mysql import client, group_member
from splitbrain.system_under_test.databases.mysql.group_member import Member

NODES = ("a", "b", "c")


def offline(transactions: int) -> Member:
    return Member("OFFLINE", (), str(transactions))


def online(*group: str) -> Member:
    return Member("ONLINE", group, "9")


@pytest.mark.parametrize(
    ("members", "expected"),
    [
        ({"a": offline(5), "b": offline(5), "c": offline(4)}, "bootstrapped the group"),
        (
            {"a": offline(4), "b": offline(5), "c": offline(4)},
            "waiting for b to bootstrap the group",
        ),
        ({"a": offline(5), "b": offline(5)}, "waiting for c"),
        ({"a": offline(5), "b": offline(5), "c": Member("RECOVERING", "c", "4")}, "waiting for c"),
        ({"a": Member("ERROR", (), "5"), "b": online("b", "c"), "c": online("b", "c")}, "joined"),
        ({"a": offline(5), "b": online(*NODES)}, "waiting for the group to remove this node"),
        ({"a": online(*NODES)}, "ONLINE"),
        ({"a": online("a"), "b": offline(5), "c": offline(5)}, "ONLINE"),
    ],
)
def test_a_server_joins_its_group_or_bootstraps_it(
    members: dict[str, Member], expected: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    statements = []

    def run(_: object, statement: str, *values: str) -> list[tuple[bool]]:
        statements.append(statement)
        return [(int(values[0]) <= int(values[1]),)] if values else []

    monkeypatch.setattr(group_member, "run", run)
    monkeypatch.setattr(group_member, "connect", lambda *_: SimpleNamespace(close=lambda: None))
    monkeypatch.setattr(group_member, "ask", members.__getitem__)
    monkeypatch.setattr(group_member, "ask_all", lambda _: members)
    assert group_member.keep("a", NODES) == expected
    assert any(text.startswith("start") for text in statements) == (
        expected in ("joined", "bootstrapped the group")
    )
    is_online = members["a"].state == "ONLINE"
    assert statements[0] == f"set global offline_mode = {'OFF' if is_online else 'ON'}"


def test_a_server_that_joins_again_listens_at_another_port(monkeypatch: pytest.MonkeyPatch) -> None:
    members = {
        "a": offline(5),
        "b": Member("ONLINE", ("b", "c"), "9", "b:1"),
        "c": Member("ONLINE", ("b", "c"), "9", "c:2"),
    }
    statements: list[str] = []
    monkeypatch.setattr(group_member, "run", lambda _, statement: statements.append(statement))
    monkeypatch.setattr(group_member, "connect", lambda *_: SimpleNamespace(close=lambda: None))
    monkeypatch.setattr(group_member, "ask", members.__getitem__)
    monkeypatch.setattr(group_member, "ask_all", lambda _: members)
    for _ in range(20):
        assert group_member.keep("a", NODES) == "joined"
    assert "set global group_replication_group_seeds = 'b:1,c:2'" in statements
    assert len({text for text in statements if "local_address" in text}) > 1


def test_the_last_server_leaves_a_group_that_most_have_left(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    members = {"a": online(*NODES), "b": offline(5), "c": Member("ERROR", (), "5")}
    statements = []
    monkeypatch.setattr(group_member, "run", lambda _, statement: statements.append(statement))
    monkeypatch.setattr(group_member, "connect", lambda *_: SimpleNamespace(close=lambda: None))
    monkeypatch.setattr(group_member, "ask", members.__getitem__)
    monkeypatch.setattr(group_member, "ask_all", lambda _: members)
    group_member.keep("a", NODES)
    assert statements == ["stop group_replication"]


class Recorded(Connection):
    """Records statements instead of sending them."""

    def __init__(self, node: str, sent: list[tuple[str, str]]) -> None:
        self.node, self.sent = node, sent

    def run(self, statement: str, *_: str | int) -> tuple[int, list[tuple[str, None]]]:
        self.sent.append((self.node, statement.split(maxsplit=1)[0]))
        return 1, []

    def close(self) -> None:
        pass


class RecordedReplica(Recorded, client.ReplicaConnection):
    """The same, with a connection to the primary."""


def test_clients_write_to_the_primary_and_read_from_their_own_node() -> None:
    sent: list[tuple[str, str]] = []
    replica = RecordedReplica("own", sent)
    replica.primary = Recorded("primary", sent)
    kinds = {kind.__name__: kind({"n1": "", "n2": ""}, {}) for kind in client.DATA_TYPES}
    for kind, f, argument in (
        ("Registers", "read", None),
        ("Registers", "write", 1),
        ("Transactions", "txn", [["r", 1, None]]),
        ("Transactions", "txn", [["r", 1, None], ["append", 1, 2]]),
    ):
        kinds[kind].open("n2", 1)
        kinds[kind]._connection = replica
        kinds[kind].invoke(f, 1, argument, 1.0)
    primary = ("insert", "begin", "select", "insert", "commit")
    own = ("select", "begin", "select", "commit")
    assert [word for node, word in sent if node == "primary"] == [*primary]
    assert [word for node, word in sent if node == "own"] == [*own]
