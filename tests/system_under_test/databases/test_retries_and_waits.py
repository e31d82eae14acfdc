"""What a reply means when a client library retries, or a client waits for the disk."""

from unittest.mock import Mock

import pytest
import redis
from pymongo.errors import NotPrimaryError

from splitbrain import Fail, Info, Meaning, Ok
from splitbrain.system_under_test.databases.mongodb.client import MongoDbClient
from splitbrain.system_under_test.databases.redis import client as redis_client

ADDRESSES = {"n1": "127.0.0.1"}


def add_to_redis(monkeypatch, answers, **options):
    """Return the reply to an addition, and the commands that were sent."""
    connection = Mock(**{"ask.side_effect": answers})
    monkeypatch.setattr(redis_client, "primary_of", lambda address, _: address)
    monkeypatch.setattr(redis_client, "RedisConnection", lambda *_: connection)
    client = redis_client.Sets(ADDRESSES, **options)
    client.open("n1", 1)
    reply = client.invoke("add", "s", 1, 5.0)
    return reply, [call.args[0] for call in connection.ask.call_args_list]


@pytest.mark.parametrize(
    ("answer", "kind"),
    [
        ([1, 0], Ok),
        (redis.ResponseError("unknown command 'WAITAOF'"), Ok),
        (redis.ResponseError("WAITAOF cannot be used with replica instances"), Info),
        (redis.TimeoutError(), Info),
    ],
)
def test_a_write_to_redis_is_acknowledged_only_after_its_wait(monkeypatch, answer, kind):
    reply, commands = add_to_redis(monkeypatch, [1, 1, answer], waitaof=True)
    assert (type(reply), commands[-1]) == (kind, "WAITAOF")


def test_a_poll_of_redis_whose_wait_failed_is_repeated_from_the_same_position(monkeypatch):
    entries = [("5-0", ["value", "7"])]
    answers = [entries, 1, redis.ConnectionError(), entries, 1, [1, 0], [], 1, [1, 0]]
    connection = Mock(ask=Mock(side_effect=answers))
    monkeypatch.setattr(redis_client.Streams, "connect", lambda *_: connection)
    client = redis_client.Streams(ADDRESSES, waitaof=True)
    client.open("n1", 0)
    client._primary = "n1"
    assert [type(client.invoke("poll", "k", None, 1.0)) for _ in range(3)] == [Fail, Ok, Ok]
    asked = [call.args for call in connection.ask.call_args_list]
    assert [command[2] for command in asked if command[0] == "XRANGE"] == ["0-0", "0-0", "5-1"]


@pytest.mark.parametrize(("retries", "kind"), [(False, Fail), (True, Info)])
def test_a_refusal_by_redis_says_nothing_of_earlier_attempts(monkeypatch, retries, kind):
    reply, _ = add_to_redis(monkeypatch, [redis.ReadOnlyError()], retries=retries)
    assert type(reply) is kind


@pytest.mark.parametrize(("retries", "meaning"), [(False, Meaning.MOVED), (True, Meaning.UNKNOWN)])
def test_a_refusal_by_mongodb_says_nothing_of_earlier_attempts(retries, meaning):
    client = MongoDbClient(ADDRESSES, {}, retries=retries)
    assert client.meaning(NotPrimaryError("not primary", {"code": 10107})) is meaning
