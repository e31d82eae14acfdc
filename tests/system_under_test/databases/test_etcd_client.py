"""etcd's clients, against a server with predefined responses."""

import threading
import time

import pytest

from splitbrain import Fail, Info, Ok
from splitbrain.core.host import Topology
from splitbrain.system_under_test.databases.etcd import client as etcd
from splitbrain.system_under_test.databases.etcd.client import (
    Counters,
    Locks,
    Registers,
    Transactions,
)
from splitbrain.system_under_test.databases.etcd.members import members

HEADER = {"revision": "7"}
EMPTY = {"header": HEADER, "responses": [{"response_range": {}}]}
UNAVAILABLE = {"error": "etcdserver: request timed out", "code": 14}
ADDRESSES = {"n1": "127.0.0.1"}


@pytest.fixture
def server(monkeypatch, json_server):
    """An etcd that returns the next of a path's `answers`, and repeats the last one."""
    monkeypatch.setattr(etcd, "PORT", json_server.server_port)
    json_server.answers, json_server.requests = {}, []

    def answer(path, body):
        json_server.requests.append((path, body))
        answers = json_server.answers[path]
        return answers.pop(0) if len(answers) > 1 else answers[0]

    json_server.answer = answer
    return json_server


def open_client(kind, **options):
    client = kind(ADDRESSES, serializable=False, **options)
    client.open("n1", 1)
    return client


@pytest.mark.parametrize(
    ("kind", "operation"),
    [
        (Counters, ("increment", "c", 1)),
        (Transactions, ("txn", None, [["r", 1, None], ["append", 1, 5]])),
    ],
)
def test_an_operation_is_unknown_only_once_its_write_was_sent(server, kind, operation):
    client = open_client(kind)
    server.answers["/v3/kv/txn"] = [UNAVAILABLE, EMPTY, UNAVAILABLE]
    assert isinstance(client.invoke(*operation, 5.0), Fail)
    assert isinstance(client.invoke(*operation, 5.0), Info)
    client.close()


def test_a_write_that_exceeds_the_quota_may_have_happened(server):
    client = open_client(Registers)
    full = {"error": "etcdserver: mvcc: database space exceeded", "code": 8}
    busy = {"error": "etcdserver: too many requests", "code": 8}
    server.answers["/v3/kv/put"] = [full, busy]
    assert isinstance(client.invoke("write", "r", 1, 5.0), Info)
    assert isinstance(client.invoke("write", "r", 2, 5.0), Fail)
    client.close()


def renewals():
    return [thread for thread in threading.enumerate() if "_renew" in thread.name]


def test_a_lease_is_not_renewed_if_its_lock_was_never_requested(server, monkeypatch):
    client = open_client(Locks)
    server.answers["/v3/lease/grant"] = [{"ID": "5"}]
    create = etcd.Gateway.__init__

    def refuse_the_second(self, address, timeout_s):
        if server.requests:
            raise ConnectionRefusedError
        create(self, address, timeout_s)

    monkeypatch.setattr(etcd.Gateway, "__init__", refuse_the_second)
    assert isinstance(client.invoke("acquire", "l", None, 5.0), Fail)
    deadline = time.monotonic() + 5
    while renewals() and time.monotonic() < deadline:
        time.sleep(0.01)
    assert not renewals()


def test_a_failed_release_may_still_happen_when_the_lease_expires(server):
    client = open_client(Locks, lease_s=60.0)
    server.answers["/v3/lease/grant"] = [{"ID": "5"}]
    server.answers["/v3/lock/lock"] = [{"header": HEADER, "key": "a"}]
    server.answers["/v3/lease/revoke"] = [{"error": "etcdserver: too many requests", "code": 8}]
    assert client.invoke("acquire", "l", None, 5.0) == Ok(7)
    assert isinstance(client.invoke("release", "l", None, 5.0), Info)
    client.close()


def test_the_members_are_read_with_a_quorum(server):
    listed = {"members": [{"name": "n1", "ID": "9"}]}
    server.answers["/v3/cluster/member/list"] = [listed]
    assert members(Topology(addresses=ADDRESSES)) == {"n1": "9"}
    assert server.requests == [("/v3/cluster/member/list", {"linearizable": True})]


def test_a_request_is_sent_again_with_a_token_when_etcd_asks_for_one(server, monkeypatch):
    monkeypatch.setattr(etcd, "TOKENS", {("127.0.0.1", etcd.USER): "from before a restart"})
    client = open_client(Registers)
    server.answers["/v3/auth/authenticate"] = [{"token": "new"}]
    server.answers["/v3/kv/put"] = [
        {"error": "etcdserver: user name is empty", "code": 3},
        {"error": "etcdserver: invalid auth token", "code": 16},
        {"header": HEADER},
    ]
    assert isinstance(client.invoke("write", "r", 1, 5.0), Ok)
    asked = [path.rpartition("/")[2] for path, _ in server.requests]
    assert asked == ["put", "put", "authenticate", "put"]
    assert [*etcd.TOKENS.values()] == ["new"]
    client.close()
