"""The actor system sentence by sentence: messages, supervision, watching, what persists."""

import json
from typing import Any, ClassVar

import pytest
from actor_nodes import Nodes

from splitbrain.system_under_test.reference.node.actors import core as core_module
from splitbrain.system_under_test.reference.node.actors.actor import Actor, Handled, Spawn
from splitbrain.system_under_test.reference.node.actors.config import Overflow
from splitbrain.system_under_test.reference.node.actors.messages import (
    MESSAGES,
    Request,
    parse_request,
)
from splitbrain.system_under_test.reference.node.actors.policy import Policy
from splitbrain.system_under_test.reference.node.effects import Requested
from splitbrain.system_under_test.reference.node.errors import RequestError
from splitbrain.system_under_test.reference.node.wire import WireError


def test_the_counter_of_the_seed() -> None:
    nodes = Nodes()
    assert nodes.value("counter/a") == 0
    for f in ("increment", "increment", "decrement"):
        nodes.value("counter/a", f)
    assert nodes.value("counter/a") == 1
    assert nodes.value("counter/b") == 0


def test_an_actor_is_the_same_from_every_node() -> None:
    nodes = Nodes(5)
    for number in range(30):
        for via in nodes.members:
            nodes.value(f"counter/{number}", "increment", via=via)
        assert nodes.value(f"counter/{number}") == 5
    assert {record["node"] for record in nodes.events("started")} == set(nodes.members)


def test_state_persists_as_declared() -> None:
    nodes = Nodes()
    nodes.value("counter/a", "increment")
    first = nodes.events("started")[0]["life"]
    nodes.crash("n1")
    nodes.boot("n1")
    assert nodes.value("counter/a") == 1
    assert nodes.events("started")[1]["life"] > first

    nodes = Nodes(persisted=frozenset())
    nodes.value("counter/a", "increment")
    nodes.crash("n1")
    nodes.boot("n1")
    assert nodes.value("counter/a") == 0


def test_the_log_is_compacted_when_most_records_are_obsolete() -> None:
    nodes = Nodes(compact_records=10)
    for _ in range(25):
        nodes.value("counter/a", "increment")
    assert len(nodes.records["n1"]) < 12
    nodes.crash("n1")
    nodes.boot("n1")
    assert nodes.value("counter/a") == 25


# -- supervision


@pytest.mark.parametrize(
    ("failure", "left"), [("resume", 2), ("restart", 0), ("escalate", 0), ("anything", 0)]
)
def test_each_failure_gets_its_directive(failure: str, left: int) -> None:
    nodes = Nodes()
    nodes.value("family/a", "increment")
    nodes.value("family/a", "increment")
    assert nodes.ask("family/a", "fail", failure)["error"] == "actor-failed"
    assert nodes.value("family/a") == left


def test_a_parent_replaces_a_stopped_worker_after_its_notice() -> None:
    nodes = Nodes()
    nodes.value("family/a", "increment")
    nodes.ask("family/a", "fail", "stop")
    refused = nodes.ask("family/a", "read")
    assert (refused["error"], refused["definite"]) == ("dead-letter", True)
    nodes.wait(200)
    assert nodes.value("family/a") == 0


def test_too_many_restarts_stop_an_actor_and_old_ones_do_not_count() -> None:
    nodes = Nodes(restart_limit=2)

    def fail_often(pause_ms: float) -> list[str]:
        for _ in range(3):
            nodes.ask("counter/a", "fail", "restart")
            nodes.wait(pause_ms)
        return [record["directive"] for record in nodes.events("failed")[-3:]]

    assert fail_often(600) == ["restart"] * 3
    nodes.wait(2000)
    assert fail_often(10) == ["restart", "restart", "stop"]
    assert nodes.value("counter/a") == 0  # the next message begins another life
    assert len(nodes.events("started")) == 2


def test_a_persistent_actor_that_is_restarted_has_its_state() -> None:
    nodes = Nodes()
    nodes.value("counter/a", "increment")
    nodes.ask("counter/a", "fail", "restart")
    assert nodes.value("counter/a") == 1


class Moody(Actor):
    """Notes its hooks; fails at its start as often as `moods` says."""

    moods = 0
    hooks: ClassVar[list[str]] = []

    def pre_start(self) -> None:
        if Moody.moods:
            Moody.moods -= 1
            raise RuntimeError
        self.hooks.append("pre_start")

    def post_stop(self) -> None:
        self.hooks.append("post_stop")
        raise RuntimeError  # keeps nobody alive

    def handle(self, f: str, argument: Any) -> Handled:
        if f == "increment":
            self.actions.append(Spawn("child", Moody))
            return None
        return super().handle(f, argument)


@pytest.fixture
def moody(monkeypatch: pytest.MonkeyPatch) -> type[Moody]:
    monkeypatch.setattr(Policy, "kinds", {"counter": Moody})
    monkeypatch.setattr(Moody, "hooks", [])
    return Moody


def test_hooks_are_called_at_start_restart_and_stop(moody: type[Moody]) -> None:
    nodes = Nodes()
    nodes.value("counter/a")
    nodes.ask("counter/a", "fail", "restart")
    assert moody.hooks == ["pre_start", "post_stop", "pre_start"]
    nodes.value("counter/a", "stop")
    assert moody.hooks[3:] == ["post_stop"]


def test_an_actor_that_cannot_start_is_supervised_too(moody: type[Moody]) -> None:
    nodes = Nodes(restart_limit=3)
    moody.moods = 2
    assert nodes.value("counter/a") is None
    assert [r["directive"] for r in nodes.events("failed")] == ["restart"] * 2
    moody.moods = 4
    assert nodes.ask("counter/b", "read")["error"] == "dead-letter"
    assert nodes.events("failed")[-1]["directive"] == "stop"


def test_children_are_stopped_before_their_parents(moody: type[Moody]) -> None:
    nodes = Nodes()
    nodes.value("counter/a", "increment")
    nodes.value("counter/a", "stop")
    assert [r["path"] for r in nodes.events("stopped")] == ["counter/a/child", "counter/a"]


# -- messages


def test_a_waiting_actor_handles_nothing_else_and_its_mailbox_is_bounded() -> None:
    nodes = Nodes(2, mailbox=2)
    chain = nodes.find("chain/{}", "n1", "chain/{}.1", "n2")
    nodes.cut = {("n1", "n2")}
    tokens = [nodes.request(chain, "ping", number) for number in range(5)]
    assert [nodes.replies.get(token, {}).get("error") for token in tokens] == [
        *(None, None, None),  # one in hand, two in the mailbox
        *("overloaded", "overloaded"),
    ]
    assert len(nodes.events("begin")) == 1


@pytest.mark.parametrize(("overflow", "lost"), [("newest", [3, 4]), ("oldest", [1, 2])])
def test_the_overflow_policy_selects_the_dropped_message(overflow: str, lost: list[int]) -> None:
    # All of a batch is put into mailboxes before anybody handles any of it.
    nodes = Nodes(mailbox=2, overflow=Overflow(overflow))
    requests = [Requested(token, Request("counter/a", "read", None)) for token in (1, 2, 3, 4)]
    nodes.do("n1", *requests)
    errors = {token: body.get("error") for token, body in nodes.replies.items()}
    assert errors == {token: "overloaded" if token in lost else None for token in (1, 2, 3, 4)}


def test_an_ask_without_an_answer_times_out_and_a_late_answer_changes_nothing() -> None:
    nodes = Nodes(2)
    path = nodes.find("counter/{}", "n2")
    nodes.cut = {("n2", "n1")}
    read, increment = nodes.request(path, "read"), nodes.request(path, "increment")
    nodes.wait(800)
    assert not nodes.replies
    nodes.wait(200)
    assert (nodes.replies[read]["error"], nodes.replies[read]["definite"]) == ("timeout", True)
    assert nodes.replies[increment]["definite"] is False
    nodes.cut = set()
    assert nodes.value(path) == 1


def test_a_ping_returns_from_the_end_of_its_chain() -> None:
    nodes = Nodes(5)
    for number in range(10):
        assert nodes.value(f"chain/{number}", "ping", number) == number


def test_a_stopping_node_answers_all_waiting_clients() -> None:
    nodes = Nodes(2)
    path = nodes.find("counter/{}", "n2")
    nodes.cut = {("n1", "n2")}
    token = nodes.request(path, "increment")
    nodes.stop("n1")
    assert nodes.replies[token]["error"] == "interrupted"


def test_many_messages_are_handled_in_several_batches(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(core_module, "STEPS", 3)
    nodes = Nodes()
    request = Request("counter/a", "increment", None)
    nodes.do("n1", *(Requested(token, request) for token in range(100, 120)))
    assert 0 < len(nodes.replies) < 20
    nodes.wait(0)
    assert len(nodes.replies) == 20
    assert nodes.value("counter/a") == 20


# -- watching


def test_a_watcher_is_notified_once_and_only_of_real_terminations() -> None:
    nodes = Nodes(2)
    family = nodes.find("family/{}", "n2", "observer/{}", "n1")
    observer = family.replace("family", "observer")
    nodes.value(family)
    nodes.cut = {("n1", "n2"), ("n2", "n1")}
    nodes.wait(5000)
    assert nodes.value(observer) == 0, "silence proves nothing"
    nodes.crash("n2")
    nodes.boot("n2")
    nodes.cut = set()
    nodes.wait(500)
    assert nodes.value(observer) == 1
    nodes.wait(500)
    assert nodes.value(observer) == 1


# -- what comes from outside


@pytest.mark.parametrize(
    "request_",
    [
        {"f": "write", "key": "counter/a"},
        {"f": "terminated", "key": "observer/a"},
        {"f": "read", "key": "nobody/a"},
        {"f": "read", "key": "counter//a"},
        {"f": "read", "key": 7},
        {"f": "ping", "key": "chain/a", "argument": "x" * (1 << 21)},
    ],
)
def test_invalid_requests_are_refused(request_: dict[str, Any]) -> None:
    with pytest.raises(RequestError):
        parse_request(request_)


def test_invalid_messages_are_refused() -> None:
    nodes = Nodes(2)
    nodes.request(nodes.find("counter/{}", "n2"), "read")
    message = MESSAGES.decode(json.loads(nodes.mail[0][2]))
    good = MESSAGES.encode(message)
    for change in ({"type": "x"}, {"id": 3}, {"to": None}, {"more": 1}, {"ask": ["n1", "a", 2]}):
        with pytest.raises(WireError):
            MESSAGES.decode({**good, **change})
