"""Logs of etcd are read through watches, which stay open, and are listed after a compaction."""

import socket
from contextlib import closing

import pytest
from one_node import one_node

from splitbrain import Fail, Ok
from splitbrain.core.operation import LOG
from splitbrain.system_under_test.databases.etcd import logs
from splitbrain.system_under_test.databases.etcd.client import RANGE, Gateway

pytestmark = pytest.mark.embedded


@pytest.fixture(scope="module")
def etcd():
    with one_node("etcd") as started:
        yield started


@pytest.fixture
def client(etcd):
    system, topology = etcd
    with closing(system.client(LOG, topology)()) as opened:
        opened.open("n1", 1)
        yield opened


@pytest.fixture
def watches(monkeypatch):
    """The connection of each watch that was opened."""
    opened, stream = [], Gateway.stream

    def recorded(gateway, *request):
        lines = stream(gateway, *request)
        opened.append(gateway._http.socket)
        return lines

    monkeypatch.setattr(Gateway, "stream", recorded)
    return opened


def result(client, f, key, argument=None):
    reply = client.invoke(f, key, argument, 10.0)
    assert isinstance(reply, Ok), reply
    return reply.value


def sent(client, key, *values):
    return [[result(client, "send", key, value), value] for value in values]


def test_compacted_entries_are_listed_and_later_ones_are_watched(client, watches):
    old = sent(client, "compacted", 10, 9, 8, 7)
    with closing(Gateway(client.address, 10.0)) as gateway:
        gateway.post("/v3/kv/compaction", {"revision": old[-1][0], "physical": True})
    assert result(client, "poll", "compacted", old[1][0]) == old[1:]
    new = sent(client, "compacted", 6)
    assert result(client, "poll", "compacted") == new
    assert [is_open(watch) for watch in watches] == [False, True]


def test_watch_stays_open_while_its_node_does_not_answer_reads(client, watches, monkeypatch):
    first = sent(client, "cut", 1)
    assert result(client, "poll", "cut", first[0][0]) == first
    second = sent(client, "cut", 2)
    paths = []

    def time_out(_, path, __):
        paths.append(path)
        raise TimeoutError

    with monkeypatch.context() as cut:
        cut.setattr(Gateway, "post", time_out)
        assert isinstance(client.invoke("poll", "cut", None, 10.0), Fail)
        assert isinstance(client.invoke("send", "cut", 3, 10.0), Fail)
    assert paths == [RANGE, RANGE]
    third = sent(client, "cut", 4)
    assert result(client, "poll", "cut") == second + third
    assert len(watches) == 1


def test_client_closes_its_oldest_watches_and_all_at_its_end(client, watches):
    now = result(client, "send", "other", 1)
    for number in range(logs.MOST_WATCHES + 1):
        assert result(client, "poll", f"many/{number}", now) == []
    assert [is_open(watch) for watch in watches] == [False, *[True] * logs.MOST_WATCHES]
    entries = sent(client, "many/0", 1)
    assert result(client, "poll", "many/0") == entries
    client.close()
    assert not any(map(is_open, watches))


def is_open(connection: socket.socket) -> bool:
    return connection.fileno() >= 0
