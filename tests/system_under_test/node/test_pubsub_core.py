"""Brokers spoken to by hand: what each sentence of the protocol's promise rests on."""

from collections.abc import Mapping, Sequence
from typing import Any

import pytest

from splitbrain.system_under_test.reference.node.canonical import Json
from splitbrain.system_under_test.reference.node.effects import (
    Effect,
    Gone,
    Persist,
    Push,
    Received,
    Reply,
    Requested,
    Send,
    Tick,
)
from splitbrain.system_under_test.reference.node.errors import RequestError
from splitbrain.system_under_test.reference.node.protocol import NodeService
from splitbrain.system_under_test.reference.node.pubsub.config import Options
from splitbrain.system_under_test.reference.node.pubsub.protocol import PROTOCOL

MS = 1_000_000


class Brokers:
    """Three brokers whose messages arrive at once, unless their link is cut."""

    def __init__(self, **options: Any) -> None:
        self.names = ("n1", "n2", "n3")
        self.options = options
        self.disks: dict[str, list[Json]] = {name: [] for name in self.names}
        self.services: dict[str, NodeService] = {}
        self.cut: set[frozenset[str]] = set()
        self.now_ns = 0
        self.token = 0
        self.pushed: dict[int, list[Any]] = {}
        self.replies: dict[int, Mapping[str, Any]] = {}
        for name in self.names:
            self.start(name)

    def start(self, name: str) -> None:
        options = Options(
            node=name, members=self.names, **{"heartbeat_ns": 50 * MS, **self.options}
        )
        service = NodeService(PROTOCOL, options, list(self.disks[name]), self.now_ns)
        self.services[name] = service
        self.perform(name, service.core.start())

    def perform(self, name: str, effects: Sequence[Effect]) -> None:
        for effect in effects:
            if isinstance(effect, Persist):
                if effect.replaces:
                    self.disks[name].clear()
                self.disks[name] += effect.records
            elif isinstance(effect, Push):
                self.pushed.setdefault(effect.token, []).append(effect.body)
            elif isinstance(effect, Reply):
                assert effect.token not in self.replies
                self.replies[effect.token] = effect.body
            elif isinstance(effect, Send) and frozenset({name, effect.to}) not in self.cut:
                there = self.services[effect.to]
                value = self.services[name].encode_message(effect.message)
                message = there.decode_message(value)
                self.perform(effect.to, there.core.handle_batch([Received(name, message)]))

    def after(self, ms: int) -> None:
        """Advance the time for all."""
        for _ in range(ms // 50):
            self.now_ns += 50 * MS
            for name, service in self.services.items():
                self.perform(name, service.core.handle_batch([Tick(self.now_ns)]))

    def request(self, broker: str, /, **fields: Any) -> int:
        """Ask a broker, and return the token."""
        self.token += 1
        service = self.services[broker]
        request = service.decode_request(fields)
        token = self.token
        self.perform(broker, service.core.handle_batch([Requested(token, request)]))
        return token

    def ask(self, broker: str, /, **fields: Any) -> Mapping[str, Any]:
        return self.replies[self.request(broker, **fields)]

    def publish(self, name: str, value: int, sequence: int | None = None) -> Mapping[str, Any]:
        number = value if sequence is None else sequence
        fields = {"topic": "t", "value": value, "publisher": f"p@{name}", "sequence": number}
        return self.ask(name, f="publish", **fields)

    def subscribe(self, name: str) -> Mapping[str, int]:
        """Subscribe s to t, and return the cursor."""
        answer = self.ask(name, f="subscribe", name="s", filter="t", epoch=1)
        assert answer["ok"] is True
        cursor: Mapping[str, int] = answer["value"]
        return cursor

    def listen(self, name: str, epoch: int, cursor: Mapping[str, int]) -> int:
        wanted = {"name": "s", "filter": "t", "epoch": epoch, "cursor": cursor}
        return self.request(name, f="listen", subscriptions=[wanted])

    def got(self, token: int) -> list[Any]:
        """Return the values that were pushed, in order."""
        bodies = self.pushed.get(token, [])
        return [message[2] for body in bodies for message in body.get("messages", ())]

    def kept(self, name: str) -> Any:
        return self.services[name].core.status()["messages"]

    def isolate(self, name: str) -> None:
        self.cut = {frozenset({name, other}) for other in self.names if other != name}


def test_a_message_reaches_a_subscriber_at_another_broker_once() -> None:
    brokers = Brokers()
    token = brokers.listen("n2", 2, brokers.subscribe("n2"))
    assert brokers.publish("n1", 7)["ok"] is True
    assert brokers.got(token) == [7]
    brokers.after(1000)  # he does not acknowledge it, so it is sent again, and not pushed again
    assert brokers.got(token) == [7]
    assert brokers.kept("n1") == 1
    message = {"name": "s", "epoch": 2, "broker": "n1", "position": 1}
    assert brokers.ask("n2", f="acknowledge", **message)["ok"] is True
    brokers.after(100)
    assert brokers.kept("n1") == 0


def test_a_message_is_sent_only_to_brokers_with_subscribers() -> None:
    brokers = Brokers()
    brokers.listen("n2", 2, brokers.subscribe("n2"))
    sent = brokers.services["n1"].core
    fields = {"publisher": "p", "topic": "other", "value": 1, "sequence": 1}
    request = brokers.services["n1"].decode_request({"f": "publish", **fields})
    assert not [item for item in sent.handle_batch([Requested(99, request)]) if type(item) is Send]


def test_a_message_is_kept_until_all_brokers_have_reported_their_subscriptions() -> None:
    brokers = Brokers()
    brokers.after(100)
    brokers.isolate("n3")
    token = brokers.listen("n3", 2, brokers.subscribe("n3"))
    assert brokers.publish("n1", 7)["ok"] is True
    brokers.after(1000)
    assert brokers.kept("n1") == 1
    assert brokers.got(token) == []
    brokers.cut = set()
    brokers.after(500)
    assert brokers.got(token) == [7]


def test_what_was_published_before_the_subscribe_is_not_delivered() -> None:
    brokers = Brokers()
    brokers.isolate("n3")  # so that n1 keeps what it took
    brokers.publish("n1", 6)
    brokers.after(100)
    token = brokers.listen("n2", 2, brokers.subscribe("n2"))
    brokers.publish("n1", 7)
    brokers.after(500)
    assert brokers.got(token) == [7]


def test_a_crash_of_the_publishers_broker_loses_nothing() -> None:
    brokers = Brokers()
    token = brokers.listen("n2", 2, brokers.subscribe("n2"))
    brokers.isolate("n2")
    for value in (1, 2, 3):
        brokers.publish("n1", value)
    brokers.start("n1")
    assert brokers.publish("n1", 4)["index"] == 4
    brokers.cut = set()
    brokers.after(1000)
    assert brokers.got(token) == [1, 2, 3, 4]


def test_a_subscriber_continues_after_its_cursor_at_another_broker() -> None:
    brokers = Brokers()
    cursor = brokers.subscribe("n2")
    token = brokers.listen("n2", 2, cursor)
    brokers.publish("n1", 1)
    assert brokers.got(token) == [1]
    brokers.isolate("n2")
    brokers.publish("n1", 2)
    later = brokers.listen("n3", 3, {**cursor, "n1": 1})
    assert brokers.got(later) == [2]
    brokers.cut = set()
    brokers.after(500)
    assert brokers.got(token) == [1]
    assert brokers.replies[token] == {"ok": True}  # n2 hears that he is elsewhere, and lets go


def test_a_retried_publish_is_published_once() -> None:
    brokers = Brokers()
    token = brokers.listen("n1", 2, brokers.subscribe("n1"))
    for _ in range(2):
        assert brokers.publish("n1", 5, sequence=1)["ok"] is True
    brokers.start("n1")
    assert brokers.publish("n1", 5, sequence=1)["ok"] is True
    assert brokers.got(token) == [5]
    assert brokers.services["n1"].core.status()["messages"] == 1


def test_an_unsubscribe_applies_at_brokers_that_did_not_know_the_subscription() -> None:
    brokers = Brokers()
    brokers.isolate("n3")
    brokers.listen("n3", 2, brokers.subscribe("n3"))
    assert brokers.ask("n1", f="unsubscribe", name="s", epoch=2)["ok"] is True
    brokers.cut = set()
    brokers.after(200)
    for name in brokers.names:
        assert brokers.ask(name, f="subscribers", topic="t")["value"] == []


def test_all_brokers_list_the_subscribers_of_a_topic() -> None:
    brokers = Brokers()
    brokers.subscribe("n1")
    for name in brokers.names:
        assert brokers.ask(name, f="subscribers", topic="t")["value"] == ["s"]
        assert brokers.ask(name, f="subscribers", topic="u")["value"] == []


def test_an_absent_subscriber_is_reported_and_its_messages_are_kept() -> None:
    brokers = Brokers()
    token = brokers.listen("n1", 2, brokers.subscribe("n1"))
    core = brokers.services["n1"].core
    assert core.status()["away"] == {}
    core.handle_batch([Gone(token)])
    brokers.after(200)
    brokers.publish("n1", 1)
    assert core.status()["away"] == {"s": 200}
    assert core.status()["waiting"] == {"s": 1}


def test_a_newer_version_of_a_subscription_is_not_replaced() -> None:
    brokers = Brokers()
    cursor = brokers.subscribe("n1")
    brokers.listen("n2", 3, cursor)
    late = brokers.listen("n1", 2, cursor)
    assert brokers.replies[late]["error"] == "superseded"
    assert brokers.replies[late]["definite"] is True


def test_a_full_broker_refuses_messages() -> None:
    brokers = Brokers(max_messages=2)
    brokers.subscribe("n1")
    assert [brokers.publish("n1", value).get("error") for value in (1, 2, 3)] == [
        None,
        None,
        "overloaded",
    ]


def test_the_log_is_compacted_to_the_records_still_needed() -> None:
    brokers = Brokers(compact_records=50)
    brokers.after(100)
    for value in range(1, 200):
        brokers.publish("n1", value)
        brokers.after(50)
    assert len(brokers.disks["n1"]) < 60
    brokers.subscribe("n2")
    brokers.start("n1")
    assert brokers.publish("n1", 200)["index"] == 200
    assert brokers.publish("n1", 150, sequence=150)["index"] == 200  # known, though long gone
    brokers.after(100)
    assert brokers.kept("n1") == 1


def test_a_retry_is_recognised_after_compaction_kept_only_an_older_message() -> None:
    brokers = Brokers(compact_records=20)

    def publish(publisher: str, sequence: int, topic: str) -> Any:
        fields = {"topic": topic, "value": 0, "publisher": publisher, "sequence": sequence}
        return brokers.ask("n1", f="publish", **fields)["index"]

    brokers.subscribe("n1")
    publish("p", 1, "t")
    publish("p", 2, "unwanted")
    for sequence in range(1, 21):
        brokers.after(100)
        publish("q", sequence, "unwanted")
    assert ["publisher", "p", 2] in brokers.disks["n1"], "the log was compacted"

    brokers.start("n1")
    assert publish("p", 2, "unwanted") == 22, "the retry gets no new position"


@pytest.mark.parametrize(
    ("request_fields", "code"),
    [
        ({"f": "read"}, "unknown-operation"),
        ({"f": "publish", "topic": "a"}, "bad-request"),
        ({"f": "subscribe", "name": "s", "filter": "regex:(", "epoch": 1}, "bad-request"),
        ({"f": "subscribers", "topic": "a/#"}, "bad-request"),
        ({"f": "listen", "subscriptions": [{"name": "s"}]}, "bad-request"),
    ],
)
def test_invalid_requests_are_refused(request_fields: dict[str, Any], code: str) -> None:
    with pytest.raises(RequestError) as raised:
        Brokers().services["n1"].decode_request(request_fields)
    assert raised.value.code == code
